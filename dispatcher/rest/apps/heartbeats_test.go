package apps

import (
	"context"
	"fmt"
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
	for i := range maxHeartbeats {
		g.byApp[fmt.Sprint(i)] = heartbeat{lastCommitted: time.Now()}
	}
	g.record(&api.AppStatus{ID: "a"})
	g.wait()
	if len(g.byApp) != 1 || g.lastCommitted("a").IsZero() {
		t.Errorf("got %d entries, want only that of a", len(g.byApp))
	}
}
