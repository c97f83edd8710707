package rest

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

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
	s.apps.Wait()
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
		s.apps.Wait()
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
