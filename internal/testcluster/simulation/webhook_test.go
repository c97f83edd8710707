package simulation

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

const receiverHost = "127.0.0.9"

var webhook = api.NewWebhook{URL: "http://" + receiverHost + ":80/hook", Secret: api.WebhookSecretPrefix + strings.Repeat("A", 32)}

// receiver is what the queue's webhook has accepted. ledger.mu guards it.
type receiver struct {
	failed  map[string]string // by driver, the id of the message that reported it
	omitted map[string]int    // by message, the number of failures that it only counted
}

// startReceiver serves the webhook. It refuses some messages, and is slow to accept others.
func startReceiver(p *program) *receiver {
	r := &receiver{failed: map[string]string{}, omitted: map[string]int{}}
	rng, host := p.NewRNG("webhook"), p.Net.Start(receiverHost)
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		var m api.Notification
		var pause time.Duration
		err := json.NewDecoder(request.Body).Decode(&m)
		p.ledger.locked(func() {
			if err != nil || rng.OneIn(4) {
				w.WriteHeader(http.StatusServiceUnavailable)
				return
			}
			pause = rng.LogUniform(time.Millisecond, 5*time.Second)
			r.accept(p, m)
		})
		time.Sleep(pause)
	})}
	go server.Serve(assert.Must(host.Listen(receiverHost + ":80")))
	p.T.Cleanup(func() {
		server.Close()
		host.PowerOff()
	})
	return r
}

// accept records a message. Unless the cluster has gone back in time, a failure may be repeated only in the same message.
func (r *receiver) accept(p *program, m api.Notification) {
	if m.Kind == "summary" {
		r.omitted[m.ID] = int(m.Count) - len(m.Failures)
	}
	for _, one := range append(m.Failures, m) {
		if one.Kind != fsmpb.NoticeDriverFailed {
			continue
		}
		if earlier, found := r.failed[one.Subject]; found && earlier != m.ID && p.ledger.unbrokenSince(0) {
			p.Failf("the failure of %s was reported in both %s and %s", one.Subject, earlier, m.ID)
		}
		r.failed[one.Subject] = m.ID
	}
}

// checkWebhook waits for all deliveries, and compares them with the ends of the jobs.
func (p *program) checkWebhook() {
	p.await("the webhook to be told of everything", func(v *fsm.View) error {
		if h, found := v.Webhook("default"); !found || h.Waiting != nil || h.Sending != nil {
			return fmt.Errorf("it is %v", h)
		}
		return nil
	})
	v := p.view()
	p.ledger.locked(func() {
		if !p.ledger.unbrokenSince(0) {
			return
		}
		omitted := 0
		for _, n := range p.receiver.omitted {
			omitted += n
		}
		var unreported []string
		for d := range v.Finished {
			_, reported := p.receiver.failed[d.ID]
			if j := p.ledger.jobs[d.Name]; !reported && j != nil && j.code != 0 && d.Failed() {
				unreported = append(unreported, d.ID)
			}
			if reported && d.State == fsm.DriverFinished {
				p.Failf("%s has succeeded, but was reported as failed", d.ID)
			}
		}
		if len(unreported) > omitted {
			p.Failf("the webhook was not told of the failures of %v, and its summaries have omitted only %d", unreported, omitted)
		}
	})
}
