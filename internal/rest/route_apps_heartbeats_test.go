package rest

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// acceptingHost is a host to which all drivers are known.
type acceptingHost struct{ Applications }

func (acceptingHost) Heard(context.Context, string) error { return nil }

func TestHeartbeatsOfApplicationsThatAreGoneAreForgotten(t *testing.T) {
	g := newHeartbeats(acceptingHost{})
	defer g.wait()
	defer g.stop()
	for i := range maxTrackedApps {
		g.byApp[fmt.Sprint(i)] = commitState{lastCommitted: time.Now()}
	}
	g.record(&api.AppStatus{ID: "a"})
	g.wait()
	if len(g.byApp) != 1 || g.lastCommitted("a").IsZero() {
		t.Errorf("got %d entries, want only that of a", len(g.byApp))
	}
}

// hangingHost is a host whose log does not respond.
type hangingHost struct {
	Applications
	waiting atomic.Int32
}

func (h *hangingHost) Heard(ctx context.Context, _ string) error {
	h.waiting.Add(1)
	<-ctx.Done()
	return ctx.Err()
}

func TestHeartbeatsDoNotPileUpWhileTheLogHangs(t *testing.T) {
	h := new(hangingHost)
	g := newHeartbeats(h)
	for range 10 {
		g.record(&api.AppStatus{ID: "a"})
	}
	g.stop()
	g.wait()
	if n := h.waiting.Load(); n != 1 {
		t.Errorf("%d commits waited at once, want 1", n)
	}
}

func TestADriversWritesCountAsHeartbeatsAtABoundedRate(t *testing.T) {
	h := newHost()
	secret := h.app(t, "a", 1)
	s := newServer(t, hostConfig(h), h.node)
	for range 20 {
		for _, path := range appReads[:3] {
			do(s, "GET", path, "", secret...)
		}
		do(s, "PUT", "/v1/apps/a/totals", `{"totals":[]}`) // by an operator
	}
	if n := h.heardOf("a"); n != 0 {
		t.Errorf("%d heartbeats of reads and operators", n)
	}
	for range 50 {
		do(s, "PUT", "/v1/apps/a/totals", `{"totals":[]}`, secret...)
		do(s, "POST", "/v1/apps/a/heartbeat", "", secret...)
	}
	s.heartbeats.wait()
	if n := h.heardOf("a"); n < 1 || n > 2 { // a heartbeat does not wait for the one of the write before
		t.Errorf("got %d heartbeats in a moment, want 1 or 2", n)
	}
}

func TestOnlyItsDriverBringsAnApplicationBackByRegisteringItAgain(t *testing.T) {
	h := newHost()
	s := newServer(t, hostConfig(h), h.node)
	for _, c := range []struct {
		key          string
		status, want int
	}{{"mine", 201, 0}, {"a guess", 200, 0}, {"mine", 200, 1}} {
		w := do(s, "POST", "/v1/apps", application(`,"id":"a"`), "Idempotency-Key", c.key)
		s.heartbeats.wait()
		if n := h.heardOf("a"); w.Code != c.status || n != c.want {
			t.Errorf("with the key %q: got status %d and %d heartbeats, want %d and %d: %s", c.key, w.Code, n, c.status, c.want, w.Body)
		}
	}
}

// A heartbeat that cannot be committed must not look as if it were.
func TestAHeartbeatIsAnsweredWhenItIsCommitted(t *testing.T) {
	h := newHost()
	h.app(t, "a", 1)
	s := newServer(t, hostConfig(h), h.node)
	h.deafen(raftstore.ErrNoLeader)
	for range 2 {
		if w := do(s, "POST", "/v1/apps/a/heartbeat", ""); w.Code != 503 {
			t.Fatalf("got status %d, want 503", w.Code)
		}
	}
	h.deafen(nil)
	h.behind = fsm.New().View() // a node that lags behind knows no better than to ask
	if w := do(s, "POST", "/v1/apps/a/heartbeat", ""); w.Code != 200 || h.heardOf("a") != 3 {
		t.Errorf("got status %d, %d heartbeats, want 200 and 3", w.Code, h.heardOf("a"))
	}
}
