package query

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
)

// A failed driver is listed at once, and for an hour. A waiting one is listed only when it has waited too long.
func TestTroubleListsFailingAndStuckDrivers(t *testing.T) {
	n := fake.NewState()
	of := make(map[fsm.DriverState]string)
	for _, s := range []fsm.DriverState{fsm.DriverQueued, fsm.DriverLaunching, fsm.DriverRunning, fsm.DriverKilling, fsm.DriverRetrying, fsm.DriverFinished, fsm.DriverKilled} {
		of[s] = n.SubmitInState(s)
	}
	failed := n.SubmitInState(fsm.DriverQueued)
	n.Launch(failed, fsmpb.TaskFailed)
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
		got := FindProblemDrivers(n.State.View(), StuckCriteria{NowMs: now + tc.after.Milliseconds(), Impossible: tc.impossible})
		failing, stuck := ids(Page{Drivers: got.Failing}), ids(Page{Drivers: got.Stuck})
		if !slices.Equal(failing, tc.failing) {
			t.Errorf("after %v: the failing drivers: got %v, want %v", tc.after, failing, tc.failing)
		}
		if !slices.Equal(stuck, tc.stuck) {
			t.Errorf("after %v: the stuck drivers: got %v, want %v", tc.after, stuck, tc.stuck)
		}
		if got.Truncated {
			t.Errorf("after %v: the lists are cut: got true, want false", tc.after)
		}
		p := DriverQuery{Stuck: &StuckCriteria{NowMs: now + tc.after.Milliseconds(), Impossible: tc.impossible}, Limit: 10}.Page(n.State.View())
		listed := ids(p)
		if len(listed) != len(tc.stuck) {
			t.Fatalf("after %v: the listed drivers: got %v, want as many as %v", tc.after, listed, tc.stuck)
		}
		if p.Older != 0 {
			t.Errorf("after %v: the cursor for older drivers: got %v, want 0", tc.after, p.Older)
		}
	}
}

func TestHeldRunsAreNotStuckAndDetachedOnesHaveNoSchedule(t *testing.T) {
	d := &fsm.Driver{State: fsm.DriverQueued, Run: fsm.Run{Schedule: "job", TimeMs: 1000, Held: true}}
	assert.Equal(t, "a held run is stuck", (StuckCriteria{NowMs: 1 << 40}).isStuck(fsm.New().View(), d), false)
	assert.Equal(t, "a held run is shown as held", Summary(d, nil).Held, true)
	if d.Run.Detached = true; Summary(d, nil).Schedule != "" {
		t.Error("a detached run belongs to a schedule")
	}
}

func TestADriverThatWasJustRestartedIsStillFailing(t *testing.T) {
	n := fake.NewState()
	id := n.SubmitInState(fsm.DriverRetrying)
	task := fsm.TaskID(id, 1)
	n.Apply(fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{
		Launches: []*fsmpb.Launch{{DriverId: id, Attempt: 1, TaskId: task, AgentId: "a", FrameworkId: "f"}},
	})
	n.Apply(fsmpb.NumberRecordStatuses, &fsmpb.RecordStatuses{Statuses: []*fsm.Status{{TaskId: task, State: int32(fsmpb.TaskRunning)}}})
	v := n.State.View()
	for after, want := range map[time.Duration]int{0: 1, 2 * launchTimeout: 0} {
		assert.Equal(t, fmt.Sprint("failing after ", after),
			len(FindProblemDrivers(v, StuckCriteria{NowMs: v.TimeMs() + after.Milliseconds()}).Failing), want)
	}
}

func TestAnOutdatedListOfImpossibleDriversAddsNone(t *testing.T) {
	n := fake.NewState()
	launching, queued := n.SubmitInState(fsm.DriverLaunching), n.SubmitInState(fsm.DriverQueued)
	v := n.State.View()
	c := StuckCriteria{
		NowMs: v.TimeMs() + 2*time.Hour.Milliseconds(), Impossible: map[string]string{"gone": "why", launching: "why", queued: ""},
	}
	got := ids(Page{Drivers: FindProblemDrivers(v, c).Stuck})
	slices.Sort(got)
	assert.Elements(t, "stuck", got, []string{launching, queued})
}
