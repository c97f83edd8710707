package query

import (
	"slices"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/statefixture"
)

// What fails is trouble at once and for an hour; what waits is trouble only when it takes too long.
func TestTroubleListsFailingAndStuckDrivers(t *testing.T) {
	n := statefixture.New()
	of := make(map[fsm.DriverState]string)
	for _, s := range []fsm.DriverState{fsm.DriverQueued, fsm.DriverLaunching, fsm.DriverRunning, fsm.DriverKilling, fsm.DriverRetrying, fsm.DriverFinished, fsm.DriverKilled} {
		of[s] = n.In(s)
	}
	failed := n.In(fsm.DriverQueued)
	n.Launch(failed, fsm.TaskFailed)
	now := n.State.View().TimeMs()
	for _, tc := range []struct {
		after          time.Duration
		impossible     map[string]string
		failing, stuck []string
	}{
		{0, nil, []string{failed, of[fsm.DriverRetrying]}, nil},
		{0, map[string]string{of[fsm.DriverQueued]: "0 of 3 agents have rack:z"}, []string{failed, of[fsm.DriverRetrying]}, []string{of[fsm.DriverQueued]}},
		{2 * time.Minute, nil, []string{failed, of[fsm.DriverRetrying]}, []string{of[fsm.DriverLaunching], of[fsm.DriverKilling]}},
		{2 * time.Hour, nil, []string{of[fsm.DriverRetrying]}, []string{of[fsm.DriverQueued], of[fsm.DriverLaunching], of[fsm.DriverKilling]}},
	} {
		got := TroubleIn(n.State.View(), Now{Ms: now + tc.after.Milliseconds(), Impossible: tc.impossible})
		if failing, stuck := ids(Page{Drivers: got.Failing}), ids(Page{Drivers: got.Stuck}); !slices.Equal(failing, tc.failing) || !slices.Equal(stuck, tc.stuck) || got.Cut {
			t.Errorf("after %v: failing %v, not %v; stuck %v, not %v", tc.after, failing, tc.failing, stuck, tc.stuck)
		}
		p := Drivers{Stuck: &Now{Ms: now + tc.after.Milliseconds(), Impossible: tc.impossible}, Limit: 10}.Page(n.State.View())
		if listed := ids(p); len(listed) != len(tc.stuck) || p.Older != 0 {
			t.Errorf("after %v: listed %v, not %v", tc.after, listed, tc.stuck)
		}
	}
}

func TestHeldRunsAreNotStuckAndDetachedOnesHaveNoSchedule(t *testing.T) {
	d := &fsm.Driver{State: fsm.DriverQueued, Run: fsm.Run{Schedule: "job", TimeMs: 1000, Held: true}}
	if (Now{Ms: 1 << 40}).stuck(fsm.New().View(), d) || !Summary(d, nil).Held {
		t.Error("a held run is stuck, or not shown as held")
	}
	if d.Run.Detached = true; Summary(d, nil).Schedule != "" {
		t.Error("a detached run belongs to a schedule")
	}
}
