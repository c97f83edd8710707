package apps

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// heard is a Host to which all drivers are known.
type heard struct{ Host }

func (heard) Heard(context.Context, string) error { return nil }

func TestHeartbeatsOfApplicationsThatAreGoneAreForgotten(t *testing.T) {
	g := newHeartbeats(heard{})
	defer g.wait()
	defer g.stop()
	for i := range maxHeartbeats {
		g.of[fmt.Sprint(i)] = heartbeat{heard: time.Now()}
	}
	g.note(&api.AppStatus{ID: "a"})
	g.wait()
	if len(g.of) != 1 || g.heard("a").IsZero() {
		t.Errorf("got %d entries, want only that of a", len(g.of))
	}
}
