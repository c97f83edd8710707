package jobs

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/node"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/node/nodetest"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/mesostest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// The only server that the client was given never returns.
func TestAWaitOutlastsALongOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := mesostest.Start(t, mesostest.Options{VirtualTime: true})
		c := nodetest.Start(t, m, node.Config{}, storetest.Options{})
		given := c.Leader()
		others := c.Others(given)
		cl, err := client.New(client.Config{Servers: []string{given.Inside().URL()}, Dialer: m.Network()})
		assert.NoError(t, err)
		defer cl.Close()
		job := api.CreateRequest{SparkProperties: map[string]string{"spark.app.name": "d", "spark.mesos.dispatcher.command": "true"}}
		reply, err := cl.Submit(t.Context(), job, "")
		assert.NoError(t, err)
		time.Sleep(5 * time.Second)
		result := make(chan error)
		go func() {
			d, err := (&waiter{client: cl, retryForever: true, progress: progressPrinter{out: io.Discard}}).awaitEnd(t.Context(), reply.SubmissionID)
			if err == nil {
				err = checkSucceeded(d)
			}
			result <- err
		}()
		time.Sleep(time.Second)
		for _, n := range append(others, given) {
			n.Crash()
		}
		m.EndTask(m.Tasks(mesos.TASK_RUNNING)[0], 0)
		time.Sleep(5 * time.Minute)
		for _, n := range others {
			n.Start()
		}
		select {
		case err := <-result:
			assert.NoError(t, err)
		case <-time.After(time.Minute):
			t.Fatal("the wait has not ended")
		}
	})
}

func TestProgressReportsChangesOfStateAndReason(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		p := &progressPrinter{out: &out}
		ended := time.Now()
		waits := func(reason string) *api.Placement { return &api.Placement{Reason: reason} }
		for _, d := range []api.Driver{
			{Summary: api.Summary{State: "QUEUED"}, Waiting: waits("no agent has 9 cpus free")},
			{Summary: api.Summary{State: "QUEUED"}, Waiting: waits("no agent has 9 cpus free")},
			{Summary: api.Summary{State: "QUEUED"}, Waiting: waits("too early to say something else")},
			{Summary: api.Summary{State: "LAUNCHING", AgentHost: "h1"}, AppResource: "a.jar"},
			{Summary: api.Summary{State: "RUNNING", AgentHost: "h1"}, AppResource: "a.jar"},
			{Summary: api.Summary{State: "RETRYING", AgentHost: "h1"}, Waiting: waits("not due before 10:00\x1b[2J")},
			{Summary: api.Summary{State: "RUNNING", AgentHost: "h2"}},
			{Summary: api.Summary{State: "FINISHED", AgentHost: "h2", FinishedAt: &ended}},
		} {
			d.ID = "d"
			p.report(&d)
		}
		want := `d QUEUED: no agent has 9 cpus free
d LAUNCHING on h1, which is fetching its files
d RUNNING on h1
d RETRYING: not due before 10:00\x1b[2J
d RUNNING on h2
d FINISHED
`
		if out.String() != want {
			t.Errorf("%s\nwant\n%s", out.String(), want)
		}
		p.report(&api.Driver{Summary: api.Summary{State: "QUEUED"}, Waiting: waits("a")})
		time.Sleep(minReasonInterval)
		out.Reset()
		if p.report(&api.Driver{Summary: api.Summary{State: "QUEUED"}, Waiting: waits("b")}); !strings.Contains(out.String(), "b") {
			t.Error("the new reason is not told")
		}
	})
}

// Whoever follows a driver learns of its progress before there is any output, whatever fails in between.
func TestAQueuedDriverIsWatched(t *testing.T) {
	var asked atomic.Int32
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if asked.Add(1) == 1 {
			http.Error(w, "{}", http.StatusInternalServerError)
			return
		}
		fmt.Fprint(w, `{"id":"d","state":"QUEUED","waiting":{"reason":"no offer yet"}}`)
	}))
	defer s.Close()
	c, err := client.New(client.Config{Servers: []string{s.URL}})
	assert.NoError(t, err)
	defer c.Close()
	var out testutil.LogBuffer
	stopped := make(chan struct{})
	ctx, stop := context.WithCancel(t.Context())
	go func() {
		defer close(stopped)
		_, _ = (&waiter{client: c, retryForever: true, progress: progressPrinter{out: &out}}).awaitEnd(ctx, "d") // it never ends
	}()
	for !out.Contains("d QUEUED: no offer yet\n") && t.Context().Err() == nil {
		time.Sleep(time.Millisecond)
	}
	stop()
	<-stopped
}

func TestAWrongAddressOrCAEndsAWaitOnlyBeforeTheFirstContact(t *testing.T) {
	for cause, retries := range map[error]bool{
		&net.DNSError{IsNotFound: true}:                false,
		&net.DNSError{IsTimeout: true}:                 true,
		&tls.CertificateVerificationError{Err: io.EOF}: false,
		http.ErrSchemeMismatch:                         false,
	} {
		err := fmt.Errorf("%w: %w", client.ErrUnavailable, cause)
		w := &waiter{retryForever: true, silent: true, awaitingFirstContact: true}
		assert.Equal(t, fmt.Sprintf("retries %#v at first", cause), w.observeResult(err), retries)
		w.observeResult(nil)
		assert.Equal(t, fmt.Sprintf("retries %#v later", cause), w.observeResult(err), true)
	}
}

// clientInMemory returns a client of a server that works in virtual time.
func clientInMemory(t *testing.T, handle http.HandlerFunc) *client.Client {
	network := make(pipes, 10)
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: handle}
	go func() { _ = server.Serve(network) }() // until Close
	t.Cleanup(func() { assert.NoError(t, server.Close()) })
	c := assert.Must(client.New(client.Config{Servers: []string{"node"}, Dialer: network}))
	t.Cleanup(func() { c.Close() })
	return c
}

func TestAWaitGivesTheLeaderAMomentToFindTheCauseOfAFailure(t *testing.T) {
	for delay, want := range map[time.Duration]string{time.Second: "out of memory", time.Minute: "exit 1"} {
		synctest.Test(t, func(t *testing.T) {
			found := time.Now().Add(delay)
			c := clientInMemory(t, func(w http.ResponseWriter, _ *http.Request) {
				fields := `"reason":"out of memory","attempts":[{"failure":{}}]`
				if time.Now().Before(found) {
					fields = `"reason":"exit 1","attempts":[{"failure":{}},{}]`
				}
				fmt.Fprintf(w, `{"state":"FAILED","finishedAt":"2000-01-01T00:00:00Z",%s}`, fields)
			})
			d, err := (&waiter{client: c}).awaitFinalReason(t.Context(), "d")
			assert.NoError(t, err)
			assert.Equal(t, "the reason", d.Reason, want)
		})
	}
}

func TestAKillAfterASignalSucceedsOnlyIfTheDriverIsGone(t *testing.T) {
	for driver, want := range map[string]string{`"state":"RUNNING"`: "may still be running", `"finishedAt":"2000-01-01T00:00:00Z"`: "<nil>"} {
		synctest.Test(t, func(t *testing.T) {
			c := clientInMemory(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintf(w, `{"success":false,%s}`, driver) })
			assert.Contains(t, fmt.Sprint((&waiter{client: c}).kill(t.Context(), "d")), want)
		})
	}
}
