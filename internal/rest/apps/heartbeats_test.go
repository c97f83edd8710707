package apps

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// acceptingHost is a Host to which all drivers are known.
type acceptingHost struct{ Host }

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

// hangingHost is a Host whose log does not respond.
type hangingHost struct {
	Host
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
