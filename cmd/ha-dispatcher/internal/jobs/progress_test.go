package jobs

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/logbuffer"
)

func TestProgressReportsChangesOfStateAndReason(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		p := &progress{out: &out}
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
		time.Sleep(reasonInterval)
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
	var out logbuffer.Buffer
	stopped := make(chan struct{})
	ctx, stop := context.WithCancel(t.Context())
	go func() {
		defer close(stopped)
		_, _ = (&waiter{c: c, patient: true, progress: progress{out: &out}}).untilEnded(ctx, "d") // it never ends
	}()
	for !out.Contains("d QUEUED: no offer yet\n") && t.Context().Err() == nil {
		time.Sleep(time.Millisecond)
	}
	stop()
	<-stopped
}
