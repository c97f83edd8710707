package fsm

import (
	"fmt"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func (n *node) wantCoreMs(id string, own, executors float64) {
	n.t.Helper()
	for _, s := range []*State{n.s, restored(n.t, snapshot(n.t, n.s))} {
		d, _ := s.Driver(id)
		if a, b := s.View().Cost(d, n.now); a.CoreMs != own || b.CoreMs != executors {
			n.t.Fatalf("the driver has cost %v and its executors %v, want %v and %v core-milliseconds", a, b, own, executors)
		}
	}
}

func TestAJobsCostOutlivesItsExecutorsAndApplications(t *testing.T) {
	n := subscribed(t)
	id := n.submit(nil)
	task := n.launch(id)
	n.hostFor("coarse", "fw-"+task, false)
	n.hostFor("fine", "fw-"+task+"-0001", true)
	executor := n.executor("coarse", "a") // 2 cores
	n.task("fine", "a", 0)                // 1.5 and 0.5
	n.now += 1000
	n.wantCoreMs(id, 1000, 4000)
	n.execStatus("coarse", executor, fsmpb.TaskFinished)
	n.now += 1000
	n.status(task, fsmpb.TaskFinished)
	for _, app := range []string{"coarse", "fine"} {
		n.ok(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: app})
		n.appEvent(app, FrameworkTearDown, "")
	}
	n.now += 1000
	n.wantCoreMs(id, 2000, 6000)
	for i := range retainedApps + 1 {
		n.ok(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: n.host(fmt.Sprint("later-", i)).ID, Force: true})
	}
	if _, kept := n.s.App("fine"); kept {
		t.Fatal("the application is still kept")
	}
	n.wantCoreMs(id, 2000, 6000)
}

func TestNoCostIsStoredBesideAnOldMember(t *testing.T) {
	n := subscribed(t)
	n.set = commandset.CostSince - 1
	n.hostFor("app", "fw-"+n.launch(n.submit(nil)), false)
	n.execStatus("app", n.executor("app", "a"), fsmpb.TaskFinished)
	if spent := n.hostedAs("app").Spent; spent != nil {
		t.Errorf("Spent = %v", spent)
	}
}

func TestADriverIDHasNoCharacterThatMesosRejects(t *testing.T) {
	for _, prefix := range []string{`a\b`, "a\x7f", "a/b", "a b"} {
		wantCode(t, subscribed(t).do(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: prefix}).Code, CodeMalformed)
	}
}

func TestAnAttemptWithoutAReportedEndCostsOnlyUntilItWasGivenUp(t *testing.T) {
	for name, c := range map[string]struct {
		attempts []*Attempt
		seconds  int64
	}{
		"followed by another":         {[]*Attempt{{LaunchedMs: 1000}, {LaunchedMs: 3000, EndedMs: 4000}}, 3},
		"the last one":                {[]*Attempt{{LaunchedMs: 1000}}, 8},
		"launched at an unknown time": {[]*Attempt{{EndedMs: 2000}, {LaunchedMs: 3000, EndedMs: 4000}}, 1},
	} {
		d := &Driver{State: DriverLost, Cores: 1, ChangedMs: 9000, Attempts: c.attempts}
		own, _ := New().View().Cost(d, 60_000)
		assert.Equal(t, name, own.GetCoreMs(), float64(1000*c.seconds))
	}
}

func TestALaunchingDriverThatHasStartedIsBoundByItsRunTime(t *testing.T) {
	d := &Driver{State: DriverLaunching, TimeLimits: &TimeLimits{RunMs: 500}, Attempts: []*Attempt{{
		LaunchedClockMs: 1000, StartedClockMs: 2000,
	}}}
	assert.Equal(t, "deadline", d.Deadline(), 2500)
}
