package dispatcher

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// This file sets webhooks, and delivers the notices that the state has for them; see fsm/webhook.go.

const (
	// A webhook gets up to messageBurst messages in quick succession, and then one each messageInterval.
	messageBurst, messageInterval = 5, time.Minute
	// The pause after a failed delivery doubles from minDeliveryPause to maxDeliveryPause.
	minDeliveryPause, maxDeliveryPause = 2 * time.Second, 5 * time.Minute
)

// SetWebhook sets the webhook of a queue, or removes it if w is nil. Errors: *fsm.RefusedError, and those of the log.
func (s *Service) SetWebhook(ctx context.Context, queue string, w *api.NewWebhook, req Request) error {
	c := &fsmpb.SetWebhook{Queue: queue, User: req.User}
	if w != nil {
		key, err := checkWebhook(*w)
		if err != nil {
			return &fsm.RefusedError{Code: fsm.CodeMalformed, Message: err.Error()}
		}
		c.Url, c.Key = w.URL, key
	}
	// The request ID is a hash of the whole change, so another change with the same key is another request.
	return s.writeKeyed(ctx, fsmpb.NumberSetWebhook, fmt.Sprintf("set webhook %q %q %x", queue, c.Url, c.Key), req, c)
}

// TestWebhook sends a test from this node, once. Errors: *fsm.RefusedError, also if the delivery fails, and those of the log.
func (s *Service) TestWebhook(ctx context.Context, queue string) error {
	v, err := s.View(ctx, Linearizable)
	if err != nil {
		return err
	}
	h, found := v.Webhook(queue)
	if !found {
		return &fsm.RefusedError{Code: fsm.CodeNotFound, Message: "that queue has no webhook; see 'ha-dispatcher queue webhook list'"}
	}
	if err := sendWebhook(ctx, s.cfg.WebhookDialer, h, webhookTestMessage(queue, s.webUI(), s.cfg.Clock()), s.cfg.Clock()); err != nil {
		return &fsm.RefusedError{Code: fsm.CodeConflict, Message: fmt.Sprintf("the test from node %s has failed: %v", s.log.Status().NodeID, err)}
	}
	return nil
}

// webUI returns the URL of this node's web UI.
func (s *Service) webUI() string {
	n, _ := s.state.Node(s.log.Status().NodeID)
	return n.GetWebuiUrl()
}

// courier is what a leader remembers about its deliveries to one webhook. Whoever has set busy may use the other fields.
type courier struct {
	busy      atomic.Bool
	changedMs int64 // of the webhook
	messages  *rate.Limiter
	pauses    retry.Exponential
	notBefore time.Time
}

// callWebhooks delivers notices until ctx is done. Each delivery has its own goroutine, so that a slow receiver delays no
// other. It waits for a tick rather than for a change, so that failures that come together share a message.
//
// Nothing is sent during the pause that follows a restore. The state may then have notices that were delivered after
// its backup was made, or be that of a mere copy of the cluster.
func (l *Leader) callWebhooks(ctx context.Context, w *framework.Writer) {
	var work sync.WaitGroup
	defer work.Wait()
	couriers := make(map[string]*courier)
	for retry.Tick(ctx, time.Second) {
		v := l.svc.state.View()
		for h := range v.Webhooks {
			if v.Pause().GetRestored() || (h.Waiting == nil && h.Sending == nil) {
				continue
			}
			if couriers[h.Queue] == nil {
				couriers[h.Queue] = &courier{messages: rate.NewLimiter(rate.Every(messageInterval), messageBurst)}
			}
			if c := couriers[h.Queue]; c.busy.CompareAndSwap(false, true) {
				work.Go(func() {
					defer c.busy.Store(false)
					l.deliver(ctx, w, c, h)
				})
			}
		}
	}
}

// deliver sends the next message of h, if it is time for that. Whatever fails is tried again after a later tick.
func (l *Leader) deliver(ctx context.Context, w *framework.Writer, c *courier, h *fsm.Webhook) {
	if c.changedMs != h.ChangedMs { // a new URL is tried at once
		c.changedMs, c.notBefore = h.ChangedMs, time.Time{}
		c.pauses = retry.Exponential{Min: minDeliveryPause, Max: maxDeliveryPause}
	}
	if h.Sending == nil {
		take := len(h.Waiting.Notices)
		if c.messages.Tokens() >= float64(take) { // each can have a message of its own
			take = 1
		}
		if !c.messages.Allow() || w.Do(ctx, fsmpb.NumberUpdateWebhook, &fsmpb.UpdateWebhook{Queue: h.Queue, Take: uint32(take)}) != nil {
			return
		}
	}
	v := l.svc.state.View()
	h, _ = v.Webhook(h.Queue)
	if h.GetSending() == nil || time.Now().Before(c.notBefore) {
		return
	}
	result := &fsmpb.UpdateWebhook{Queue: h.Queue, Sent: h.Sending.Index}
	if notices := v.Sendable(h); len(notices) > 0 {
		m := webhookMessage(notices, h.Sending.Omitted, l.svc.webUI())
		if err := sendWebhook(ctx, l.svc.cfg.WebhookDialer, h, m, l.svc.cfg.Clock()); err != nil {
			result.Problem = err.Error()
		}
	}
	if ctx.Err() != nil || l.svc.cfg.failpoint(ctx, FailWebhookCalled) != nil {
		return
	}
	if result.Problem == "" {
		c.pauses.Reset()
	} else {
		c.notBefore = time.Now().Add(c.pauses.Next())
		l.logger.Warn("a webhook has failed, and will be called again", "queue", h.Queue, "problem", result.Problem)
	}
	if result.Problem == "" || result.Problem != h.Problem {
		_ = w.Do(ctx, fsmpb.NumberUpdateWebhook, result) // otherwise, the message is sent again
	}
}
