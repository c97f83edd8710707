package fsm

import (
	"fmt"
	"slices"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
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
		{"a reboot", fsmpb.TaskFailed, rebooted, ExecutorFailed, ExecutorLost},
		{"an agent marked gone", fsmpb.TaskGoneByOperator, reason(31), ExecutorFailed, ExecutorLost},
		{"an ACL", fsmpb.TaskError, reason(15), ExecutorLost, ExecutorFailed},
	} {
		for set, want := range map[uint32]ExecutorState{commandset.FaultsSince - 1: c.before, commandset.FaultsSince: c.since} {
			n := newNode(t)
			n.set = set
			app := n.app("app", 2)
			for _, task := range []string{n.executor(app, "a1"), n.executor(app, "a1")} {
				if c.state != fsmpb.TaskError {
					n.execStatus(app, task, fsmpb.TaskRunning)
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
		n.status(task, fsmpb.TaskRunning)
		n.status(task, fsmpb.TaskFailed, rebooted)
		assert.Equal(t, "state", n.driver(id).State, want)
	}
}

// delayAfter lets two executors on a1 run for a while and end in state. It returns the delay that follows, and lets it pass.
func (n *node) delayAfter(app string, ranMs int64, state TaskState) int64 {
	tasks := []string{n.executor(app, "a1"), n.executor(app, "a1")}
	for _, task := range tasks {
		if state != fsmpb.TaskError {
			n.execStatus(app, task, fsmpb.TaskRunning)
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
		delays = append(delays, n.delayAfter(app, 0, fsmpb.TaskError))
	}
	assert.Equal(t, "delays", fmt.Sprint(delays), "[1000 2000 4000 8000 16000 32000 60000 60000]")
}

func TestAPoolBacksOffInsteadOfExcludingAnAgent(t *testing.T) {
	n := newNode(t)
	app := n.app("app", 2)
	n.ok(fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: app, MaxAgentFailures: 2, Options: &fsmpb.AppOptions{MaxBackoffMs: 5000}})
	n.ok(fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: app, MaxAgentFailures: 2, Name: "as when a node starts"})
	var delays []int64
	for _, state := range []TaskState{fsmpb.TaskFailed, fsmpb.TaskFinished, fsmpb.TaskFailed, fsmpb.TaskFailed, fsmpb.TaskFailed} {
		delays = append(delays, n.delayAfter(app, 10, state))
	}
	delays = append(delays, n.delayAfter(app, 5000, fsmpb.TaskFailed))
	assert.Equal(t, "delays", fmt.Sprint(delays), "[1000 2000 4000 5000 5000 1000]")
	checkInvariants(t, n.s)
}

func TestAForcedStopEndsAnApplicationAtOnce(t *testing.T) {
	for _, set := range []uint32{commandset.ForcedStopSince - 1, commandset.ForcedStopSince} {
		n := newNode(t)
		n.set = set
		n.execStatus("app", n.executor(n.app("app", 1), "a1"), fsmpb.TaskRunning)
		n.ok(fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: "new", FrameworkId: "never-subscribed"})
		for _, id := range []string{"app", "new"} {
			n.ok(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: id, Force: true})
			if a, _ := n.s.App(id); a.Over() != (set == commandset.ForcedStopSince) {
				t.Errorf("set %d: %s is over = %t", set, id, a.Over())
			}
			wantCode(t, n.do(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: id, Force: true}).Code, CodeUnchanged)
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
		n.execStatus(app, task, fsmpb.TaskRunning)
		n.execStatus(app, task, fsmpb.TaskGone, reason(containerUpdateFailed))
		n.wantExecutor(app, task, ExecutorLost)
	}
	if a, _ := n.s.App(app); a.Excluded("a1", "", n.logMs()) == nil {
		t.Error("the agent is not excluded")
	}
}

func TestTheExclusionOfAnAgentSparesOtherAgentsOnItsHost(t *testing.T) {
	n := newNode(t)
	app := n.app("app", 1)
	for range 2 {
		n.execStatus(app, n.executor(app, "a1"), fsmpb.TaskFailed)
	}
	a, _ := n.s.App(app)
	assert.Equal(t, "the failing agent is excluded", a.Excluded("a1", "host-a1", n.logMs()) != nil, true)
	assert.Equal(t, "the exclusion of another agent on its host", a.Excluded("a2", "host-a1", n.logMs()), nil)
}

func TestADroppedLaunchDoesNotShortenADelay(t *testing.T) {
	n := newNode(t)
	app := n.app("app", 2)
	refused, dropped := n.executor(app, "a1"), n.executor(app, "a1")
	n.execStatus(app, refused, fsmpb.TaskError)
	n.execStatus(app, dropped, fsmpb.TaskDropped)
	a, _ := n.s.App(app)
	assert.Equal(t, "delay", a.NotBeforeMs("a1")-n.logMs(), initialBackoffMs)
}

func TestAFailedFetchOfUploadsIsNoFailure(t *testing.T) {
	const containerLaunchFailed = 21
	for _, set := range []uint32{commandset.BundlesSince - 1, commandset.BundlesSince} {
		n := newNode(t)
		n.set = set
		app := n.app("app", 1)
		n.ok(fsmpb.NumberLaunchExecutors, &fsmpb.LaunchExecutors{AppId: app, Launches: []*fsmpb.ExecutorLaunch{{AgentId: "a1", Uploads: true}}})
		n.execStatus(app, "0", fsmpb.TaskFailed, reason(containerLaunchFailed))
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
	n.ok(fsmpb.NumberLaunchExecutors, &fsmpb.LaunchExecutors{AppId: app, Launches: []*fsmpb.ExecutorLaunch{{AgentId: "a1", Uploads: true}}})
	n.execStatus(app, "0", fsmpb.TaskFailed, reason(memoryLimit))
	n.wantExecutor(app, "0", ExecutorFailed)
}

// A driver excludes hosts beside the exclusions of others. A request names all of its own
// or none, and may leave the totals as they are.
func TestTheDriverReplacesItsExcludedHosts(t *testing.T) {
	n := newNode(t)
	n.app("app", 1)
	n.ok(fsmpb.NumberExcludeHost, &fsmpb.ExcludeHost{AppId: "app", Host: "c", Reason: "by an operator"})
	excluding := func(hosts ...string) *fsmpb.Hosts { return &fsmpb.Hosts{Names: hosts} }
	for _, c := range []struct {
		request *fsmpb.SetTotals
		total   int64
		are     []string
	}{
		{&fsmpb.SetTotals{Totals: []*ProfileTotal{{Total: 2}}, Excluded: excluding("b", "a")}, 2, []string{"a", "b", "c"}},
		{&fsmpb.SetTotals{Totals: []*ProfileTotal{{Total: 3}}}, 3, []string{"a", "b", "c"}},
		{&fsmpb.SetTotals{KeepTotals: true, Excluded: excluding("d")}, 3, []string{"c", "d"}},
		{&fsmpb.SetTotals{KeepTotals: true, Excluded: excluding()}, 3, []string{"c"}},
	} {
		c.request.AppId = "app"
		n.ok(fsmpb.NumberSetTotals, c.request)
		a, _ := n.s.App("app")
		var excluded []string
		for _, host := range []string{"a", "b", "c", "d"} {
			if a.Excluded("agent", host, n.logMs()) != nil {
				excluded = append(excluded, host)
			}
		}
		if !slices.Equal(excluded, c.are) || a.Total(0) != c.total {
			t.Errorf("%v: excluded hosts %q and total %d, want %q and %d", c.request, excluded, a.Total(0), c.are, c.total)
		}
	}
}

func TestMaintenanceIsAnnouncedToEachExecutorOfTheAgentOnce(t *testing.T) {
	n := newNode(t)
	n.app("app", 3)
	there, elsewhere := n.executor("app", "a1"), n.executor("app", "a2")
	n.execStatus("app", there, fsmpb.TaskRunning)
	announce := func(startMs int64) (Code, []Change) {
		next := n.s.Feed().Next()
		r := n.do(fsmpb.NumberAnnounceMaintenance,
			&fsmpb.AnnounceMaintenance{AppId: "app", Agents: []*fsmpb.Maintenance{{AgentId: "a1", StartMs: startMs}}})
		changes, _, _ := n.s.Feed().Since(next, 0)
		return Code(r.Code), changes
	}
	for _, startMs := range []int64{n.now + 5, n.now + 7} {
		code, changes := announce(startMs)
		assert.Equal(t, "outcome", code, CodeOK)
		assert.Equal(t, "len(changes)", len(changes), 1)
		assert.Equal(t, "changes[0].Event", changes[0].Event, EventMaintenance)
		assert.Equal(t, "changes[0].Executor.MaintenanceMs", changes[0].Executor.MaintenanceMs, startMs)
		if code, changes = announce(startMs); code != CodeUnchanged || len(changes) != 0 {
			t.Errorf("again: %v, %+v; want CodeUnchanged and no changes", code, changes)
		}
	}
	n.wantExecutor("app", there, ExecutorRunning)
	if e := n.wantExecutor("app", elsewhere, ExecutorLaunching); e.MaintenanceMs != 0 {
		t.Errorf("an executor on another agent has MaintenanceMs %d, want 0", e.MaintenanceMs)
	}
	n.wantUnchanged(func() {
		if code, _ := announce(-1); code != CodeMalformed {
			t.Errorf("got %v, want %v", code, CodeMalformed)
		}
	})
}

// aroundAgentRestarts runs a test just before AgentRestartsSince, and with it.
func aroundAgentRestarts(t *testing.T, test func(n *node, since bool)) {
	for _, set := range []uint32{commandset.AgentRestartsSince - 1, commandset.AgentRestartsSince} {
		n := newNode(t)
		n.set = set
		test(n, set == commandset.AgentRestartsSince)
	}
}

func TestOnlyTheFirstRegistrationDecidesOnCheckpointing(t *testing.T) {
	aroundAgentRestarts(t, func(n *node, since bool) {
		n.ok(fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: "app", Checkpoint: true})
		n.set = CommandVersion
		n.ok(fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: "app", Name: "renamed", Checkpoint: !since})
		if a, _ := n.s.App("app"); a.Checkpoint != since {
			t.Errorf("Checkpoint = %t, want %t", a.Checkpoint, since)
		}
	})
}

func TestAnExecutorThatIsLostWithItsAgentIsNoFailure(t *testing.T) {
	for _, c := range []struct {
		state  TaskState
		reason int32
		counts bool
	}{
		{fsmpb.TaskLost, reasonAgentDisconnected, false},
		{fsmpb.TaskLost, reasonAgentRemoved, false},
		{fsmpb.TaskLost, reasonAgentRestarted, false},
		{fsmpb.TaskGone, reasonReregistrationTimeout, false},
		{fsmpb.TaskGone, reasonReconciliation, false},
		{fsmpb.TaskFailed, reasonReconciliation, true},
	} {
		aroundAgentRestarts(t, func(n *node, since bool) {
			app := n.app("app", 1)
			task := n.executor(app, "a1")
			n.execStatus(app, task, fsmpb.TaskRunning)
			n.execStatus(app, task, c.state, reason(c.reason))
			a, _ := n.s.App(app)
			if got, want := len(a.Exclusions) > 0, c.counts || !since; got != want {
				t.Errorf("set %d, %v with reason %d: counted = %t, want %t", n.set, c.state, c.reason, got, want)
			}
		})
	}
}

func TestAdmittingAHostAdmitsOnlyItsAgents(t *testing.T) {
	aroundAgentRestarts(t, func(n *node, since bool) {
		app := n.app("app", 1)
		for _, agent := range []string{"a1", "a1", "a2", "a2"} {
			n.execStatus(app, n.executor(app, agent), fsmpb.TaskFailed)
		}
		n.ok(fsmpb.NumberExcludeHost, &fsmpb.ExcludeHost{AppId: app, Host: "host-a1"})
		n.ok(fsmpb.NumberExcludeHost, &fsmpb.ExcludeHost{AppId: app, Host: "host-a1", Lift: true})
		a, _ := n.s.App(app)
		for agent, want := range map[string]bool{"a1": !since, "a2": true} {
			if got := a.Excluded(agent, "host-"+agent, n.logMs()) != nil; got != want {
				t.Errorf("set %d: %s excluded = %t, want %t", n.set, agent, got, want)
			}
		}
	})
}

func TestARunningExecutorDoesNotLiftTheExclusionOfItsAgent(t *testing.T) {
	n := newNode(t)
	app := n.app("app", 4)
	first, second := n.executor(app, "a1"), n.executor(app, "a1")
	dropped, late := n.executor(app, "a1"), n.executor(app, "a1")
	n.execStatus(app, first, fsmpb.TaskFailed)
	n.execStatus(app, second, fsmpb.TaskFailed)
	n.execStatus(app, dropped, fsmpb.TaskDropped)
	n.execStatus(app, late, fsmpb.TaskRunning)
	a, _ := n.s.App(app)
	assert.Equal(t, "excluded", a.Excluded("a1", "", n.logMs()) != nil, true)
}

func TestAnExecutorThatLeavesAsAskedCausesNoBackoff(t *testing.T) {
	n := newNode(t)
	app := n.app("app", 1)
	n.ok(fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: app, Options: &fsmpb.AppOptions{MaxBackoffMs: 5000}})
	task := n.executor(app, "a1")
	n.execStatus(app, task, fsmpb.TaskRunning)
	n.ok(fsmpb.NumberAnnounceMaintenance,
		&fsmpb.AnnounceMaintenance{AppId: app, Agents: []*fsmpb.Maintenance{{AgentId: "a1", StartMs: n.now}}})
	n.execStatus(app, task, fsmpb.TaskFinished)
	a, _ := n.s.App(app)
	assert.Equal(t, "the end of the delay", a.NotBeforeMs("a1"), 0)
}

func TestLostContainersOfTasksDoNotCountAgainstTheirAgent(t *testing.T) {
	const containerUpdateFailed = 22
	n := subscribed(t)
	app := n.tasksApp("app")
	task := n.task(app, "a1", 0)
	n.execStatus(app, task, fsmpb.TaskRunning)
	n.execStatus(app, task, fsmpb.TaskGone, reason(containerUpdateFailed))
	a, _ := n.s.App(app)
	assert.Equal(t, "agents with failures", len(a.Exclusions), 0)
}

func TestAnApplicationRecordsEachAgentOnceUpToTheLimit(t *testing.T) {
	n := subscribed(t)
	app := n.app("app", 9)
	runOn := func(agents ...string) {
		for _, agent := range agents {
			n.execStatus(app, n.executor(app, agent), fsmpb.TaskRunning)
		}
	}
	runOn("b", "a", "b")
	var got []string
	for _, a := range n.hostedAs(app).Agents {
		got = append(got, a.Id+" on "+a.Host)
	}
	assert.Elements(t, "agents", got, []string{"a on host-a", "b on host-b"})
	n.hostedAs(app).Agents = slices.Repeat([]*Agent{{}}, maxExclusions-1)
	runOn("c", "d")
	assert.Equal(t, "agents at the limit", len(n.hostedAs(app).Agents), maxExclusions)
}

func TestAKnownAgentIsStillExcludedWhenTheListIsFull(t *testing.T) {
	n := subscribed(t)
	app := n.app("app", 9)
	n.hostedAs(app).Exclusions = slices.Repeat([]*Exclusion{{}}, maxExclusions-1)
	for _, wantExcluded := range []bool{false, true, false, true} {
		n.execStatus(app, n.executor(app, "a"), fsmpb.TaskFailed)
		assert.Equal(t, "excluded", n.hostedAs(app).Excluded("a", "", n.logMs()) != nil, wantExcluded)
		if wantExcluded {
			n.now += 60_000 // the exclusion expires
		}
	}
}

func TestFailuresCountAgainstAnAgentForExactlyAnHour(t *testing.T) {
	for _, c := range []struct {
		betweenMs, ranMs int64
		excluded         bool
	}{{failureWindowMs - 1, 0, true}, {failureWindowMs, 0, false}, {0, failureWindowMs - 1, true}, {0, failureWindowMs, false}} {
		n := subscribed(t)
		app := n.app("app", 9)
		first, second := n.executor(app, "a"), n.executor(app, "a")
		n.execStatus(app, first, fsmpb.TaskRunning)
		n.now += c.ranMs
		n.execStatus(app, first, fsmpb.TaskFailed)
		n.now += c.betweenMs
		n.execStatus(app, second, fsmpb.TaskFailed)
		assert.Equal(t, fmt.Sprintf("excluded in %+v", c), n.hostedAs(app).Excluded("a", "", n.logMs()) != nil, c.excluded)
	}
}

func TestARunningExecutorResetsTheDelayButNotTheFailuresOfItsAgent(t *testing.T) {
	n := subscribed(t)
	app := n.app("app", 9)
	failed, dropped := n.executor(app, "a"), n.executor(app, "a")
	running := n.executor(app, "a")
	n.execStatus(app, failed, fsmpb.TaskFailed)
	n.execStatus(app, dropped, fsmpb.TaskDropped)
	n.execStatus(app, running, fsmpb.TaskRunning)
	assert.Equal(t, "the end of the delay", n.hostedAs(app).NotBeforeMs("a"), 0)
	n.execStatus(app, running, fsmpb.TaskFailed)
	assert.Equal(t, "excluded", n.hostedAs(app).Excluded("a", "", n.logMs()) != nil, true)
}
