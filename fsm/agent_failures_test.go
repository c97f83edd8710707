package fsm

import (
	"fmt"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// rebooted makes a status the one that an agent sends after its host has rebooted.
func rebooted(st *Status) {
	reason(1)(st)
	st.Message = "Abnormal executor termination: unknown container"
}

func TestOnlyAnExecutorsOwnFaultExcludesItsAgent(t *testing.T) {
	for _, c := range []struct {
		what          string
		state         TaskState
		change        func(*Status)
		before, since ExecutorState
	}{
		{"a reboot", TaskFailed, rebooted, ExecutorFailed, ExecutorLost},
		{"an agent marked gone", TaskGoneByOperator, reason(31), ExecutorFailed, ExecutorLost},
		{"an ACL", TaskError, reason(15), ExecutorLost, ExecutorFailed},
	} {
		for set, want := range map[uint32]ExecutorState{commandset.FaultsSince - 1: c.before, commandset.FaultsSince: c.since} {
			n := newNode(t)
			n.set = set
			app := n.app("app", 2)
			for _, task := range []string{n.executor(app, "a1"), n.executor(app, "a1")} {
				if c.state != TaskError {
					n.execStatus(app, task, TaskRunning)
				}
				n.execStatus(app, task, c.state, c.change)
				n.wantExecutor(app, task, want)
			}
			a, _ := n.s.App(app)
			if got := a.Excluded("a1", "", n.logMs()) != nil; got != (set < commandset.FaultsSince) {
				t.Errorf("%s, set %d: excluded = %t", c.what, set, got)
			}
		}
	}
}

func TestADriverIsLostWhenItsHostReboots(t *testing.T) {
	for set, want := range map[uint32]DriverState{commandset.FaultsSince - 1: DriverFailed, commandset.FaultsSince: DriverLost} {
		n := subscribed(t)
		n.set = set
		id := n.submit(nil)
		task := n.launch(id)
		n.status(task, TaskRunning)
		n.status(task, TaskFailed, rebooted)
		assert.Equal(t, "state", n.driver(id).State, want)
	}
}

// delayAfter lets two executors on a1 run for a while and end in state. It returns the delay that follows, and lets it pass.
func (n *node) delayAfter(app string, ranMs int64, state TaskState) int64 {
	tasks := []string{n.executor(app, "a1"), n.executor(app, "a1")}
	for _, task := range tasks {
		if state != TaskError {
			n.execStatus(app, task, TaskRunning)
		}
	}
	n.now += ranMs
	for _, task := range tasks {
		n.execStatus(app, task, state)
	}
	a, _ := n.s.App(app)
	if x := a.Excluded("a1", "", n.logMs()); x != nil {
		n.t.Fatalf("the agent is excluded: %v", x)
	}
	delay := a.NotBeforeMs("a1") - n.logMs()
	n.now += delay
	return delay
}

func TestRefusedLaunchesAreRepeatedMoreAndMoreSlowly(t *testing.T) {
	n := newNode(t)
	app := n.app("app", 2)
	var delays []int64
	for range 8 {
		delays = append(delays, n.delayAfter(app, 0, TaskError))
	}
	assert.Equal(t, "delays", fmt.Sprint(delays), "[1000 2000 4000 8000 16000 32000 60000 60000]")
}

func TestAPoolBacksOffInsteadOfExcludingAnAgent(t *testing.T) {
	n := newNode(t)
	app := n.app("app", 2)
	n.ok(NumberRegisterApp, &fsmpb.RegisterApp{AppId: app, MaxAgentFailures: 2, Options: &fsmpb.AppOptions{MaxBackoffMs: 5000}})
	n.ok(NumberRegisterApp, &fsmpb.RegisterApp{AppId: app, MaxAgentFailures: 2, Name: "as when a node starts"})
	var delays []int64
	for _, state := range []TaskState{TaskFailed, TaskFinished, TaskFailed, TaskFailed, TaskFailed} {
		delays = append(delays, n.delayAfter(app, 10, state))
	}
	delays = append(delays, n.delayAfter(app, 5000, TaskFailed))
	assert.Equal(t, "delays", fmt.Sprint(delays), "[1000 2000 4000 5000 5000 1000]")
	checkInvariants(t, n.s)
}

func TestAForcedStopEndsAnApplicationAtOnce(t *testing.T) {
	for _, set := range []uint32{commandset.ForcedStopSince - 1, commandset.ForcedStopSince} {
		n := newNode(t)
		n.set = set
		n.execStatus("app", n.executor(n.app("app", 1), "a1"), TaskRunning)
		n.ok(NumberRegisterApp, &fsmpb.RegisterApp{AppId: "new", FrameworkId: "never-subscribed"})
		for _, id := range []string{"app", "new"} {
			n.ok(NumberStopApp, &fsmpb.StopApp{AppId: id, Force: true})
			if a, _ := n.s.App(id); a.Over() != (set == commandset.ForcedStopSince) {
				t.Errorf("set %d: %s is over = %t", set, id, a.Over())
			}
			wantCode(t, n.do(NumberStopApp, &fsmpb.StopApp{AppId: id, Force: true}).Code, CodeUnchanged)
		}
		checkInvariants(t, n.s)
	}
}

func TestAnAgentThatLosesEveryContainerIsExcluded(t *testing.T) {
	const containerUpdateFailed = 22
	n := newNode(t)
	app := n.app("app", 1)
	for range 2 {
		task := n.executor(app, "a1")
		n.execStatus(app, task, TaskRunning)
		n.execStatus(app, task, TaskGone, reason(containerUpdateFailed))
		n.wantExecutor(app, task, ExecutorLost)
	}
	if a, _ := n.s.App(app); a.Excluded("a1", "", n.logMs()) == nil {
		t.Error("the agent is not excluded")
	}
}

func TestADroppedLaunchDoesNotShortenADelay(t *testing.T) {
	n := newNode(t)
	app := n.app("app", 2)
	refused, dropped := n.executor(app, "a1"), n.executor(app, "a1")
	n.execStatus(app, refused, TaskError)
	n.execStatus(app, dropped, TaskDropped)
	a, _ := n.s.App(app)
	assert.Equal(t, "delay", a.NotBeforeMs("a1")-n.logMs(), backoffMs)
}

func TestAFailedFetchOfUploadsIsNoFailure(t *testing.T) {
	const containerLaunchFailed = 21
	for _, set := range []uint32{commandset.BundlesSince - 1, commandset.BundlesSince} {
		n := newNode(t)
		n.set = set
		app := n.app("app", 1)
		n.ok(NumberLaunchExecutors, &fsmpb.LaunchExecutors{AppId: app, Launches: []*fsmpb.ExecutorLaunch{{AgentId: "a1", Uploads: true}}})
		n.execStatus(app, "0", TaskFailed, reason(containerLaunchFailed))
		a, _ := n.s.App(app)
		if counted := a.Exclusions[0].Failures > 0; counted != (set < commandset.BundlesSince) {
			t.Errorf("set %d: counted = %t", set, counted)
		}
	}
}

func TestAnExecutorWithUploadsFailsIfItExceedsALimitBeforeItStarts(t *testing.T) {
	const memoryLimit = 8
	n := newNode(t)
	app := n.app("app", 1)
	n.ok(NumberLaunchExecutors, &fsmpb.LaunchExecutors{AppId: app, Launches: []*fsmpb.ExecutorLaunch{{AgentId: "a1", Uploads: true}}})
	n.execStatus(app, "0", TaskFailed, reason(memoryLimit))
	n.wantExecutor(app, "0", ExecutorFailed)
}
