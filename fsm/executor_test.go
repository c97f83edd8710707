package fsm

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

const executorTable = `
            dropped  starting  running   finished  failed  lost    ended   kill
LAUNCHING   LOST     STARTING  RUNNING   FINISHED  FAILED  LOST    KILLED  DRAINING
STARTING    -        STARTING  RUNNING   FINISHED  FAILED  LOST    KILLED  DRAINING
RUNNING     -        RUNNING   RUNNING   FINISHED  FAILED  LOST    KILLED  DRAINING
DRAINING    KILLED   DRAINING  DRAINING  FINISHED  KILLED  KILLED  KILLED  DRAINING
FINISHED    -        -         -         -         -       -       -       -
FAILED      -        -         -         -         -       -       -       -
KILLED      -        -         -         -         -       -       -       -
LOST        -        -         -         -         -       -       -       -
`

// app registers an application and subscribes its framework.
func (n *node) app(id string, total int64) string {
	n.t.Helper()
	n.ok(fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{
		AppId: id, Name: "pi", Spec: []byte{1, 2}, User: "u", MaxAgentFailures: 2, ExcludeMs: 60_000,
		Totals: []*ProfileTotal{{Total: total}},
	})
	n.appEvent(id, FrameworkSubscribe, "fw-"+id)
	return id
}

func (n *node) appEvent(id, event, framework string) *fsmpb.Result {
	n.t.Helper()
	return n.do(fsmpb.NumberAppFrameworkEvent, &fsmpb.AppFrameworkEvent{
		AppId: id, Event: &fsmpb.FrameworkEvent{Event: event, FrameworkId: framework, Master: "m:5050", Message: "why"},
	})
}

func (n *node) totals(id string, total int64) *fsmpb.Result {
	n.t.Helper()
	return n.do(fsmpb.NumberSetTotals, &fsmpb.SetTotals{AppId: id, Totals: []*ProfileTotal{{Total: total}}})
}

// executor commits the intent to launch the next executor and returns its task id.
func (n *node) executor(app, agent string) string {
	n.t.Helper()
	a, _ := n.s.App(app)
	r := n.ok(fsmpb.NumberLaunchExecutors, &fsmpb.LaunchExecutors{AppId: app, Launches: []*fsmpb.ExecutorLaunch{{
		Number: a.NextNumber, AgentId: agent, Host: "host-" + agent, Cores: 2, MemMib: 1408, Gpus: 1,
	}}})
	if c := Code(r.Launches[0].Code); c != CodeOK {
		n.t.Fatalf("launch: %s %s, want %v", c, r.Launches[0].Message, CodeOK)
	}
	return fmt.Sprint(a.NextNumber)
}

func (n *node) execStatus(app, task string, state TaskState, change ...func(*Status)) *fsmpb.StatusResult {
	n.t.Helper()
	st := &Status{TaskId: task, State: int32(state)}
	for _, c := range change {
		c(st)
	}
	return n.ok(fsmpb.NumberRecordExecutorStatuses, &fsmpb.RecordExecutorStatuses{AppId: app, Statuses: []*Status{st}}).Statuses[0]
}

func (n *node) killExec(app string, tasks ...string) *fsmpb.Result {
	n.t.Helper()
	return n.do(fsmpb.NumberKillExecutors, &fsmpb.KillExecutors{AppId: app, TaskIds: tasks, Reason: "asked"})
}

func (n *node) wantExecutor(app, task string, want ExecutorState) *Executor {
	n.t.Helper()
	e, found := n.s.Executor(app, task)
	if !found || e.State != want {
		n.t.Fatalf("executor %s is %+v, want %s", task, e, want)
	}
	return e
}

// smallApps creates an executor in every state, and some of everything else.
func smallApps(n *node) {
	n.app("app", 20)
	n.ok(fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: "idle", Name: "idle", FrameworkId: "preset",
		Totals: []*ProfileTotal{{Profile: 3, Cores: 2, HeapMib: 512, MemMib: 896, Gpus: 1, Resources: "fpga:1"}, {Total: 4}}})
	n.ok(fsmpb.NumberSetTotals, &fsmpb.SetTotals{AppId: "app", Totals: []*ProfileTotal{{Total: 9}, {Profile: 1, Total: 1}},
		Hosts: []string{"h2", "h1", "h2"}, Excluded: &fsmpb.Hosts{Names: []string{"x2", "x1", "x2"}}})
	n.ok(fsmpb.NumberSetTotals, &fsmpb.SetTotals{AppId: "idle", Totals: []*ProfileTotal{{Total: 4, Hosts: []*HostTasks{{Host: "h2",
		Tasks: 9}, {Host: "h1", Tasks: 1}}}, {Profile: 3, Cores: 2, HeapMib: 512, MemMib: 896, Gpus: 1}}})
	at := make(map[string]string)
	for _, s := range []string{"launching", "starting", "running", "draining", "finished", "failed", "killed", "lost", "dropped"} {
		n.now += 5
		at[s] = n.executor("app", "a"+s[:1])
	}
	for _, c := range []struct {
		name  string
		state TaskState
	}{{"starting", fsmpb.TaskStarting}, {"running", fsmpb.TaskRunning}, {"finished", fsmpb.TaskFinished}, {"failed",
		fsmpb.TaskFailed}, {"killed", fsmpb.TaskKilled}, {"lost", fsmpb.TaskLost}, {"dropped", fsmpb.TaskDropped}} {
		n.execStatus("app", at[c.name], c.state, fillStatus)
	}
	n.killExec("app", at["draining"])
	n.ok(fsmpb.NumberAnnounceMaintenance,
		&fsmpb.AnnounceMaintenance{AppId: "app", Agents: []*fsmpb.Maintenance{{AgentId: "ar", StartMs: n.now + 1}}})
	n.ok(fsmpb.NumberExcludeHost, &fsmpb.ExcludeHost{AppId: "app", Host: "bad", UntilMs: n.now + 1000, Reason: "asked"})
	n.ok(fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: "over", Name: "over"})
	n.ok(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: "over", Reason: "done"})
	smallHosted(n)
}

// checkExecutors checks the invariants of executors.
func checkExecutors(t fataler, v *View) {
	t.Helper()
	if v.records.live.Len()+v.records.ended.Len() != v.records.executors.Len() {
		t.Fatalf("%d executors, %d live and %d ended; want each to be either live or ended",
			v.records.executors.Len(), v.records.live.Len(), v.records.ended.Len())
	}
	v.Apps(func(a *App) bool {
		if a.Hosted() != (a.Heard > 0) || a.Hosted() != (a.HeardMs > 0) {
			t.Fatalf("application %+v, want Heard and HeardMs set exactly if it is hosted", a)
		}
		ended := 0
		v.Executors(a.ID, func(e *Executor) bool {
			_, live := v.records.live.Get(executorKey(a.ID, e.Number))
			if x := a.OnAgent(e.AgentID); live && a.FineGrained && (x == nil || x.First != e.First) {
				t.Fatalf("task %+v of %+v has no executor", e, a)
			}
			if e.Number >= a.NextNumber || live == e.State.Terminal() || e.State.Terminal() != (e.EndedMs != 0) || e.State.Terminal() != (e.EndSeq != 0) {
				t.Fatalf("executor %+v of %+v; live: %v, want a number below NextNumber, and either live or terminal with EndedMs and EndSeq", e, a, live)
			}
			if e.State.Terminal() {
				ended++
			}
			if !e.State.Terminal() && a.Over() {
				t.Fatalf("application %s is over, executor %d is %s; want a terminal state", a.ID, e.Number, e.State)
			}
			return true
		})
		if why := validateAgentExecutors(a); why != "" {
			t.Fatalf("application %s is invalid: %s", a.ID, why)
		}
		if uint64(ended) > a.retentionLimit() {
			t.Fatalf("%d ended executors are kept, want at most %d", ended, a.retentionLimit())
		}
		return true
	})
}

func TestStatusesMoveAnExecutor(t *testing.T) {
	const never = TaskState(-1)
	for _, c := range []struct {
		name           string
		before, status TaskState
		change         func(*Status)
		kill           bool
		want           ExecutorState
		failures       uint32
	}{
		{"staging", never, fsmpb.TaskStaging, nil, false, ExecutorLaunching, 0},
		{"starting", never, fsmpb.TaskStarting, nil, false, ExecutorStarting, 0},
		{"running", fsmpb.TaskStarting, fsmpb.TaskRunning, nil, false, ExecutorRunning, 0},
		{"no way back", fsmpb.TaskRunning, fsmpb.TaskStarting, nil, false, ExecutorRunning, 0},
		{"killing by mesos", fsmpb.TaskRunning, fsmpb.TaskKilling, nil, false, ExecutorRunning, 0},
		{"finished", fsmpb.TaskRunning, fsmpb.TaskFinished, nil, false, ExecutorFinished, 0},
		{"failed", fsmpb.TaskRunning, fsmpb.TaskFailed, nil, false, ExecutorFailed, 1},
		{"failed at once", never, fsmpb.TaskFailed, nil, false, ExecutorFailed, 1},
		{"killed", fsmpb.TaskRunning, fsmpb.TaskKilled, nil, false, ExecutorKilled, 0},
		{"lost", fsmpb.TaskRunning, fsmpb.TaskLost, nil, false, ExecutorLost, 0},
		{"error", never, fsmpb.TaskError, nil, false, ExecutorFailed, 0},
		{"unreachable", fsmpb.TaskRunning, fsmpb.TaskUnreachable, nil, false, ExecutorLost, 0},
		{"gone", fsmpb.TaskRunning, fsmpb.TaskGone, nil, false, ExecutorLost, 0},
		{"gone by operator", fsmpb.TaskRunning, fsmpb.TaskGoneByOperator, nil, false, ExecutorLost, 0},
		{"dropped", never, fsmpb.TaskDropped, nil, false, ExecutorLost, 0},
		{"never arrived", never, fsmpb.TaskLost, reason(reasonReconciliation), false, ExecutorLost, 0},
		{"gone after it ran", fsmpb.TaskRunning, fsmpb.TaskLost, reason(reasonReconciliation), false, ExecutorLost, 0},
		{"draining, running", fsmpb.TaskStarting, fsmpb.TaskRunning, nil, true, ExecutorDraining, 0},
		{"draining, killed", fsmpb.TaskRunning, fsmpb.TaskKilled, nil, true, ExecutorKilled, 0},
		{"draining, failed", fsmpb.TaskRunning, fsmpb.TaskFailed, nil, true, ExecutorKilled, 0},
		{"draining, lost", fsmpb.TaskRunning, fsmpb.TaskLost, nil, true, ExecutorKilled, 0},
		{"draining, finished", fsmpb.TaskRunning, fsmpb.TaskFinished, nil, true, ExecutorFinished, 0},
		{"draining, dropped", never, fsmpb.TaskDropped, nil, true, ExecutorKilled, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			n := newNode(t)
			app := n.app("app", 1)
			task := n.executor(app, "a1")
			if c.before != never {
				n.execStatus(app, task, c.before)
			}
			if c.kill {
				wantCode(t, n.killExec(app, task).Code, CodeOK)
			}
			r := n.execStatus(app, task, c.status, func(st *Status) {
				if c.change != nil {
					c.change(st)
				}
			})
			wantCode(t, r.Code, CodeOK)
			n.wantExecutor(app, task, c.want)
			a, _ := n.s.App(app)
			got := uint32(0)
			if len(a.Exclusions) > 0 {
				got = a.Exclusions[0].Failures
			}
			if got != c.failures {
				t.Errorf("%d failures are held against the agent, want %d", got, c.failures)
			}
			checkInvariants(t, n.s)
		})
	}
}

func TestAStatusDoesNotChangeAnEndedExecutor(t *testing.T) {
	n := newNode(t)
	app := n.app("app", 3)
	task := n.executor(app, "a1")
	uuid := func(st *Status) { st.Uuid = []byte{1} }
	n.execStatus(app, task, fsmpb.TaskFailed, uuid)
	wantCode(t, n.execStatus(app, task, fsmpb.TaskFailed, uuid).Code, CodeDuplicate)
	wantCode(t, n.execStatus(app, task, fsmpb.TaskFailed).Code, CodeStale)
	if r := n.execStatus(app, task, fsmpb.TaskRunning); Code(r.Code) != CodeStale || !r.Kill {
		t.Errorf("a task that came back: %v, want CodeStale with Kill", r)
	}
	if a, _ := n.s.App(app); a.Exclusions[0].Failures != 1 || a.Exclusions[0].Excluded {
		t.Errorf("exclusions %v, want 1 failure that excludes nothing", a.Exclusions)
	}
	if r := n.execStatus(app, "77", fsmpb.TaskRunning); Code(r.Code) != CodeUnknownTask || !r.Kill {
		t.Errorf("got %v, want CodeUnknownTask with Kill", r)
	}
	if r := n.execStatus(app, "00", fsmpb.TaskRunning); Code(r.Code) != CodeUnknownTask {
		t.Errorf("another spelling of a number is taken for it: %v, want %v", r, CodeUnknownTask)
	}
	wantCode(t, n.execStatus(app, task, TaskState(99)).Code, CodeMalformed)
	wantCode(t, n.do(fsmpb.NumberRecordExecutorStatuses, &fsmpb.RecordExecutorStatuses{AppId: "x"}).Code, CodeNotFound)
}

func TestAnAgentIsExcludedAfterTwoFailuresUntilThatExpires(t *testing.T) {
	n := newNode(t)
	app := n.app("app", 10)
	fail := func(agent string) {
		n.execStatus(app, n.executor(app, agent), fsmpb.TaskFailed)
	}
	excluded := func(agent string) bool {
		a, _ := n.s.App(app)
		return a.Excluded(agent, "host-"+agent, n.logMs()) != nil
	}
	fail("a1")
	fail("a2")
	if excluded("a1") || excluded("a2") {
		t.Fatalf("after one failure each: a1 excluded %t, a2 %t, want neither", excluded("a1"), excluded("a2"))
	}
	fail("a1")
	if !excluded("a1") || excluded("a2") {
		t.Fatalf("after a1's second failure: a1 excluded %t, a2 %t, want only a1", excluded("a1"), excluded("a2"))
	}
	n.now += 60_000
	if excluded("a1") {
		t.Fatal("a1 is still excluded after a minute, want the exclusion to expire")
	}
	fail("a1")
	if excluded("a1") {
		t.Fatal("failures from before the exclusion count again")
	}
	t.Run("without a timeout, until it is lifted", func(t *testing.T) {
		n := newNode(t)
		app := n.app("app", 10)
		n.ok(fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: app, Name: "pi", MaxAgentFailures: 1})
		n.execStatus(app, n.executor(app, "a1"), fsmpb.TaskFailed)
		n.now += 1 << 40
		if a, _ := n.s.App(app); a.Excluded("a1", "", n.logMs()) == nil {
			t.Error("the exclusion of a1 has expired, want it to last until it is lifted")
		}
		n.ok(fsmpb.NumberExcludeHost, &fsmpb.ExcludeHost{AppId: app, AgentId: "a1", Lift: true})
		if a, _ := n.s.App(app); a.Excluded("a1", "", n.logMs()) != nil {
			t.Errorf("exclusions %v, want that of a1 lifted", a.Exclusions)
		}
	})
}

// An executor that ran for a long time fails for its own reasons, and failures
// far apart are unrelated.
func TestOutdatedFailuresDoNotExcludeAnAgent(t *testing.T) {
	const long = failureWindowMs
	for name, scenario := range map[string]func(n *node, app string){
		"both ran for long": func(n *node, app string) {
			first, second := n.executor(app, "a"), n.executor(app, "a")
			n.execStatus(app, first, fsmpb.TaskRunning)
			n.execStatus(app, second, fsmpb.TaskRunning)
			n.now += 60 * 24 * long
			n.execStatus(app, first, fsmpb.TaskFailed)
			n.execStatus(app, second, fsmpb.TaskFailed)
		},
		"long apart": func(n *node, app string) {
			n.execStatus(app, n.executor(app, "a"), fsmpb.TaskFailed)
			n.now += long
			n.execStatus(app, n.executor(app, "a"), fsmpb.TaskFailed)
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			app := n.app("app", 10)
			scenario(n, app)
			if a, _ := n.s.App(app); a.Excluded("a", "", n.logMs()) != nil {
				t.Errorf("exclusions %v, want agent a not excluded", a.Exclusions)
			}
		})
	}
}

func TestHostsAndAgentsAreExcludedOnRequest(t *testing.T) {
	n := newNode(t)
	app := n.app("app", 1)
	exclude := func(c *fsmpb.ExcludeHost) Code {
		c.AppId = app
		return Code(n.do(fsmpb.NumberExcludeHost, c).Code)
	}
	for _, c := range []struct {
		body *fsmpb.ExcludeHost
		want Code
	}{
		{&fsmpb.ExcludeHost{Host: "h"}, CodeOK},
		{&fsmpb.ExcludeHost{AgentId: "a", UntilMs: n.now + 5}, CodeOK},
		{&fsmpb.ExcludeHost{}, CodeMalformed},
		{&fsmpb.ExcludeHost{Host: "h", AgentId: "a"}, CodeMalformed},
		{&fsmpb.ExcludeHost{Host: strings.Repeat("h", 300)}, CodeMalformed},
		{&fsmpb.ExcludeHost{Host: "h", UntilMs: -1}, CodeMalformed},
		{&fsmpb.ExcludeHost{Host: "nobody", Lift: true}, CodeUnchanged},
	} {
		if got := exclude(c.body); got != c.want {
			t.Errorf("%v: %s, want %s", c.body, got, c.want)
		}
	}
	a, _ := n.s.App(app)
	if a.Excluded("x", "h", n.logMs()) == nil || a.Excluded("a", "x", n.logMs()) == nil || a.Excluded("a", "x", n.now+5) != nil || a.Excluded("x", "x", n.logMs()) != nil {
		t.Errorf("exclusions %v, want only host h and, until it expires, agent a", a.Exclusions)
	}
	checkInvariants(t, n.s)
}

func TestInvalidOrSurplusExecutorLaunchesAreRefused(t *testing.T) {
	n := newNode(t)
	app := n.app("app", 1)
	try := func(l *fsmpb.ExecutorLaunch) Code {
		r := n.do(fsmpb.NumberLaunchExecutors, &fsmpb.LaunchExecutors{AppId: app, Launches: []*fsmpb.ExecutorLaunch{l}})
		if len(r.Launches) == 0 {
			return Code(r.Code)
		}
		return Code(r.Launches[0].Code)
	}
	for _, c := range []struct {
		name   string
		launch *fsmpb.ExecutorLaunch
		want   Code
	}{
		{"number to come", &fsmpb.ExecutorLaunch{Number: 1}, CodeConflict},
		{"other profile", &fsmpb.ExecutorLaunch{Profile: 1}, CodeConflict},
		{"negative cores", &fsmpb.ExecutorLaunch{Cores: -1}, CodeMalformed},
		{"long host", &fsmpb.ExecutorLaunch{Host: strings.Repeat("h", maxText+1)}, CodeMalformed},
		{"the first", &fsmpb.ExecutorLaunch{}, CodeOK},
		{"number used", &fsmpb.ExecutorLaunch{}, CodeConflict},
		{"beyond the total", &fsmpb.ExecutorLaunch{Number: 1}, CodeConflict},
	} {
		if got := try(c.launch); got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
	n.killExec(app, "0")
	if got := try(&fsmpb.ExecutorLaunch{Number: 1}); got != CodeConflict {
		t.Errorf("a draining executor does not count: %s, want %v", got, CodeConflict)
	}
	n.execStatus(app, "0", fsmpb.TaskKilled)
	if got := try(&fsmpb.ExecutorLaunch{Number: 1}); got != CodeOK {
		t.Errorf("its replacement: %s, want %v", got, CodeOK)
	}
	t.Run("nor without a framework", func(t *testing.T) {
		n := newNode(t)
		n.ok(fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: "new", Totals: []*ProfileTotal{{Total: 1}}})
		launch := func(app string) Code {
			return Code(n.do(fsmpb.NumberLaunchExecutors, &fsmpb.LaunchExecutors{AppId: app, Launches: []*fsmpb.ExecutorLaunch{{}}}).Code)
		}
		wantCode(t, uint32(launch("new")), CodeNotReady)
		wantCode(t, uint32(launch("nobody")), CodeNotFound)
		n.ok(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: "new"})
		wantCode(t, uint32(launch("new")), CodeTerminated)
	})
}

func TestKillExecutorsIsAllOrNothing(t *testing.T) {
	n := newNode(t)
	app := n.app("app", 2)
	a, b := n.executor(app, "a1"), n.executor(app, "a2")
	wantCode(t, n.do(fsmpb.NumberKillExecutors, &fsmpb.KillExecutors{AppId: "nobody", TaskIds: []string{a}}).Code, CodeNotFound)
	for _, unknown := range []string{"2", "x", "", "-1", "00", "0 "} {
		wantCode(t, n.killExec(app, a, unknown).Code, CodeNotFound)
		n.wantExecutor(app, a, ExecutorLaunching)
	}
	wantCode(t, n.killExec(app, a, a, b).Code, CodeOK)
	if e := n.wantExecutor(app, a, ExecutorDraining); e.Reason != "asked" {
		t.Errorf("reason %q, want %q", e.Reason, "asked")
	}
	n.wantExecutor(app, b, ExecutorDraining)
	n.execStatus(app, a, fsmpb.TaskKilled)
	wantCode(t, n.killExec(app, a).Code, CodeUnchanged)
	wantCode(t, n.killExec(app).Code, CodeUnchanged)
	checkInvariants(t, n.s)
}

func TestStopDrainsExecutorsAndTearDownEndsThem(t *testing.T) {
	n := newNode(t)
	app := n.app("app", 3)
	a, b := n.executor(app, "a1"), n.executor(app, "a2")
	n.execStatus(app, a, fsmpb.TaskRunning)
	wantCode(t, n.do(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: app, Reason: "done"}).Code, CodeOK)
	wantCode(t, n.do(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: app}).Code, CodeUnchanged)
	n.wantExecutor(app, a, ExecutorDraining)
	n.wantExecutor(app, b, ExecutorDraining)
	for _, r := range []*fsmpb.Result{n.totals(app, 5), n.do(fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: app}),
		n.do(fsmpb.NumberExcludeHost, &fsmpb.ExcludeHost{AppId: app, Host: "h"})} {
		wantCode(t, r.Code, CodeTerminated)
	}
	n.execStatus(app, a, fsmpb.TaskKilled)
	if s, _ := n.s.App(app); s.Over() {
		t.Error("the application is over, want it to last until its framework is torn down")
	}
	wantCode(t, n.appEvent(app, FrameworkTearDown, "").Code, CodeOK)
	n.wantExecutor(app, b, ExecutorKilled)
	s, _ := n.s.App(app)
	assert.Equal(t, "Over()", s.Over(), true)
	assert.Equal(t, "StopReason", s.StopReason, "done")
	checkInvariants(t, n.s)
}

func TestRemovingAnApplicationsFrameworkLosesItsExecutorsAndAllowsAReset(t *testing.T) {
	n := newNode(t)
	app := n.app("app", 2)
	task := n.executor(app, "a1")
	wantCode(t, n.appEvent(app, FrameworkSubscribe, "other").Code, CodeFrameworkID)
	wantCode(t, n.appEvent(app, FrameworkSubscribe, "").Code, CodeMalformed)
	wantCode(t, n.appEvent("nobody", FrameworkSubscribe, "x").Code, CodeNotFound)
	wantCode(t, n.do(fsmpb.NumberAppFrameworkEvent, &fsmpb.AppFrameworkEvent{AppId: app}).Code, CodeMalformed)
	wantCode(t, n.appEvent(app, FrameworkSubscribe, "fw-app").Code, CodeUnchanged)
	wantCode(t, n.appEvent(app, FrameworkDisconnect, "").Code, CodeOK)
	wantCode(t, n.appEvent(app, FrameworkReset, "").Code, CodeIllegal)
	wantCode(t, n.appEvent(app, FrameworkRemove, "").Code, CodeOK)
	if e := n.wantExecutor(app, task, ExecutorLost); !strings.Contains(e.Reason, "removed") {
		t.Errorf("reason %q, want it to say that the framework was removed", e.Reason)
	}
	if a, _ := n.s.App(app); len(a.Exclusions) != 0 {
		t.Errorf("exclusions after the framework's removal: %v, want none", a.Exclusions)
	}
	wantCode(t, n.appEvent(app, FrameworkReset, "").Code, CodeOK)
	a, _ := n.s.App(app)
	assert.Equal(t, "Framework.ID", a.Framework.ID, "")
	assert.Equal(t, "Framework.State", a.Framework.State, FrameworkNew)
	assert.Equal(t, "NextNumber", a.NextNumber, 1)
	checkInvariants(t, n.s)
}

// tasksApp registers a fine-grained application and subscribes its framework.
func (n *node) tasksApp(id string) string {
	n.t.Helper()
	n.ok(fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: id, Name: "pi", User: "u"})
	n.appEvent(id, FrameworkSubscribe, "fw-"+id)
	return id
}

// tryTask commits the intent to launch a task, with an executor if the agent has none.
func (n *node) tryTask(app, agent string, number uint64) Code {
	n.t.Helper()
	a, _ := n.s.App(app)
	l := &fsmpb.ExecutorLaunch{Number: number, AgentId: agent, Host: "host-" + agent, Cpus: 0.5, Name: "task", Executor: number}
	body := &fsmpb.LaunchTasks{AppId: app, Launches: []*fsmpb.ExecutorLaunch{l}}
	if x := a.OnAgent(agent); x != nil {
		l.Executor = x.First
	} else {
		body.Executors = []*AgentExecutor{{AgentId: agent, First: number, Cpus: 1.5, MemMib: 896, Resources: [][]byte{{1}, {2, 3}}, Fingerprint: 7}}
	}
	r := n.do(fsmpb.NumberLaunchTasks, body)
	if len(r.Launches) == 0 {
		return Code(r.Code)
	}
	return Code(r.Launches[0].Code)
}

func (n *node) task(app, agent string, number uint64) string {
	n.t.Helper()
	wantCode(n.t, uint32(n.tryTask(app, agent, number)), CodeOK)
	return fmt.Sprint(number)
}

func (n *node) endExecutor(app, agent string, first uint64) Code {
	n.t.Helper()
	return Code(n.do(fsmpb.NumberEndAgentExecutor,
		&fsmpb.EndAgentExecutor{AppId: app, AgentId: agent, First: first, Reason: "exit status 9"}).Code)
}

// everyTask creates a fine-grained application with a task in every state.
func (n *node) everyTask() {
	app := n.tasksApp("fine")
	for i, s := range []TaskState{fsmpb.TaskStaging, fsmpb.TaskStarting, fsmpb.TaskRunning, fsmpb.TaskFinished, fsmpb.TaskFailed,
		fsmpb.TaskKilled, fsmpb.TaskLost, fsmpb.TaskDropped} {
		n.now += 5
		n.execStatus(app, n.task(app, fmt.Sprintf("a%d", i%3), uint64(3*i)), s, fillStatus)
	}
	n.killExec(app, "3", "6")
	n.task(app, "gone", 100)
	n.task(app, "gone", 101)
	n.killExec(app, "101")
	wantCode(n.t, uint32(n.endExecutor(app, "gone", 100)), CodeOK)
	n.tasksApp("done")
	n.task("done", "a0", 5)
	n.ok(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: "done", Reason: "done"})
	n.appEvent("done", FrameworkTearDown, "")
}

func TestATaskIDIsNeverUsedTwice(t *testing.T) {
	n := newNode(t)
	app := n.tasksApp("app")
	for _, c := range []struct {
		number uint64
		want   Code
	}{{7, CodeOK}, {7, CodeConflict}, {6, CodeConflict}, {0, CodeConflict}, {8, CodeOK}, {20, CodeOK}, {9, CodeConflict}, {math.MaxInt64, CodeMalformed}, {math.MaxUint64, CodeMalformed}, {math.MaxInt64 - 1, CodeOK}} {
		if got := n.tryTask(app, "a1", c.number); got != c.want {
			t.Errorf("task %d: %s, want %s", c.number, got, c.want)
		}
	}
	a, _ := n.s.App(app)
	assert.Equal(t, "NextNumber", a.NextNumber, math.MaxInt64)
	assert.Equal(t, "FineGrained", a.FineGrained, true)
	assert.Equal(t, "len(AgentExecutors)", len(a.AgentExecutors), 1)
	checkInvariants(t, n.s)
}

func TestTheFirstTaskOnAnAgentStartsItsExecutor(t *testing.T) {
	n := newNode(t)
	app := n.tasksApp("app")
	launch := func(l *fsmpb.ExecutorLaunch, x ...*AgentExecutor) Code {
		r := n.do(fsmpb.NumberLaunchTasks, &fsmpb.LaunchTasks{AppId: app, Launches: []*fsmpb.ExecutorLaunch{l}, Executors: x})
		return Code(r.Launches[0].Code)
	}
	for _, c := range []struct {
		name      string
		number    uint64
		executor  uint64
		executors []*AgentExecutor
		want      Code
	}{
		{"without an executor", 1, 1, nil, CodeConflict},
		{"with that of another agent", 1, 1, []*AgentExecutor{{AgentId: "a2", First: 1}}, CodeConflict},
		{"with one that another task starts", 1, 1, []*AgentExecutor{{AgentId: "a1", First: 2}}, CodeConflict},
		{"on an executor that is gone", 1, 0, []*AgentExecutor{{AgentId: "a1", First: 1}}, CodeConflict},
		{"with negative cpus", 1, 1, []*AgentExecutor{{AgentId: "a1", First: 1, Cpus: -1}}, CodeMalformed},
		{"with cpus that are no number", 1, 1, []*AgentExecutor{{AgentId: "a1", First: 1, Cpus: math.NaN()}}, CodeMalformed},
		{"with negative memory", 1, 1, []*AgentExecutor{{AgentId: "a1", First: 1, MemMib: -1}}, CodeMalformed},
		{"with too many resources", 1, 1, []*AgentExecutor{{AgentId: "a1", First: 1, Resources: [][]byte{make([]byte, maxResources)}}}, CodeMalformed},
		{"with its executor", 1, 1, []*AgentExecutor{{AgentId: "a1", First: 1, Cpus: 1}}, CodeOK},
		{"on that", 2, 1, nil, CodeOK},
		{"on that, with another one", 3, 3, []*AgentExecutor{{AgentId: "a1", First: 3}}, CodeConflict},
	} {
		if got := launch(&fsmpb.ExecutorLaunch{Number: c.number, AgentId: "a1", Host: "h", Cpus: 1, Executor: c.executor}, c.executors...); got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
	a, _ := n.s.App(app)
	x := a.OnAgent("a1")
	if x == nil || x.First != 1 || x.SinceMs != n.now || x.FrameworkId != "fw-app" || x.Host != "h" || a.OnAgent("a2") != nil || a.NextNumber != 3 {
		t.Errorf("executor {%v} of %+v, want only one, on a1 at host h, for fw-app since task 1 at %d, and NextNumber 3", x, a, n.now)
	}
	checkInvariants(t, n.s)
}

func TestInvalidTaskLaunchesAreRefused(t *testing.T) {
	n := newNode(t)
	app := n.tasksApp("app")
	for _, l := range []*fsmpb.ExecutorLaunch{
		{AgentId: ""}, {AgentId: strings.Repeat("a", 300)}, {AgentId: "a", Host: strings.Repeat("h", maxText+1)},
		{AgentId: "a", Name: strings.Repeat("h", maxText+1)}, {AgentId: "a", Cpus: -1}, {AgentId: "a", Cpus: math.Inf(1)}, {AgentId: "a", Cpus: 1e9},
	} {
		r := n.do(fsmpb.NumberLaunchTasks,
			&fsmpb.LaunchTasks{AppId: app, Launches: []*fsmpb.ExecutorLaunch{l}, Executors: []*AgentExecutor{{AgentId: l.AgentId}}})
		wantCode(t, r.Launches[0].Code, CodeMalformed)
	}
	n.ok(fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: "new"})
	wantCode(t, uint32(n.tryTask("new", "a", 1)), CodeNotReady)
	coarse := n.app("coarse", 1)
	wantCode(t, uint32(n.tryTask(coarse, "a", 1)), CodeIllegal)
	n.executor(coarse, "a")
	n.ok(fsmpb.NumberSetTotals, &fsmpb.SetTotals{AppId: coarse})
	wantCode(t, uint32(n.tryTask(coarse, "a", 1)), CodeIllegal)
	n.ok(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: "new"})
	wantCode(t, uint32(n.tryTask("new", "a", 1)), CodeTerminated)
	wantCode(t, n.do(fsmpb.NumberLaunchTasks, &fsmpb.LaunchTasks{AppId: "nobody"}).Code, CodeNotFound)
	n.task(app, "a", 1)
	wantCode(t, n.totals(app, 1).Code, CodeIllegal)
	checkInvariants(t, n.s)
}

func TestTheEndOfAnExecutorEndsItsTasks(t *testing.T) {
	n := newNode(t)
	app := n.tasksApp("app")
	running, killed, done, other := n.task(app, "a1", 1), n.task(app, "a1", 2), n.task(app, "a1", 3), n.task(app, "a2", 4)
	n.execStatus(app, running, fsmpb.TaskRunning)
	n.execStatus(app, done, fsmpb.TaskFinished)
	n.killExec(app, killed)
	for _, c := range []struct {
		app, agent string
		first      uint64
		want       Code
	}{{app, "a1", 2, CodeUnchanged}, {app, "a3", 1, CodeUnchanged}, {"nobody", "a1", 1, CodeNotFound}, {app, "a1", 1, CodeOK}, {app, "a1", 1, CodeUnchanged}} {
		if got := n.endExecutor(c.app, c.agent, c.first); got != c.want {
			t.Errorf("%+v: %s, want %v", c, got, c.want)
		}
	}
	e := n.wantExecutor(app, running, ExecutorLost)
	assert.Equal(t, "Reason", e.Reason, "exit status 9")
	n.wantExecutor(app, killed, ExecutorKilled)
	n.wantExecutor(app, done, ExecutorFinished)
	n.wantExecutor(app, other, ExecutorLaunching)
	a, _ := n.s.App(app)
	if a.OnAgent("a1") != nil || a.OnAgent("a2") == nil || a.NotBeforeMs("a1") != n.logMs()+dropWaitMs || a.NotBeforeMs("a2") != 0 {
		t.Errorf("executors %v with the delays %v, want one only on a2, and only a1 delayed, by %d ms", a.AgentExecutors, a.Exclusions, dropWaitMs)
	}
	n.execStatus(app, n.task(app, "a1", 8), fsmpb.TaskRunning)
	if a, _ := n.s.App(app); len(a.Exclusions) != 0 {
		t.Errorf("exclusions after a task has started: %v, want none", a.Exclusions)
	}
	wantCode(t, uint32(n.endExecutor(app, "a1", 8)), CodeOK)
	n.task(app, "a1", 9)
	a, _ = n.s.App(app)
	assert.Equal(t, `OnAgent("a1").First`, a.OnAgent("a1").First, 9)
	if r := n.execStatus(app, running, fsmpb.TaskRunning); Code(r.Code) != CodeStale || !r.Kill {
		t.Errorf("a task that came back: %v, want CodeStale with Kill", r)
	}
	checkInvariants(t, n.s)
	wantCode(t, n.appEvent(app, FrameworkRemove, "").Code, CodeOK)
	if a, _ := n.s.App(app); len(a.AgentExecutors) != 0 {
		t.Errorf("executors of a removed framework: %v, want none", a.AgentExecutors)
	}
	checkInvariants(t, n.s)
}

func TestTasksDroppedTogetherHoldTheAgentBackOnce(t *testing.T) {
	n := newNode(t)
	app := n.tasksApp("app")
	body := &fsmpb.RecordExecutorStatuses{AppId: app}
	for i := range uint64(50) {
		body.Statuses = append(body.Statuses, &Status{TaskId: n.task(app, "a1", i), State: int32(fsmpb.TaskDropped)})
	}
	n.ok(fsmpb.NumberRecordExecutorStatuses, body)
	a, _ := n.s.App(app)
	if wait := a.NotBeforeMs("a1") - n.logMs(); wait != dropWaitMs {
		t.Errorf("the agent is held back for %d ms, want %v", wait, dropWaitMs)
	}
}

func TestMoreEndedTasksThanExecutorsAreKept(t *testing.T) {
	n := newNode(t)
	app := n.tasksApp("app")
	for i := range uint64(retainedTasks + 10) {
		n.execStatus(app, n.task(app, "a1", i), fsmpb.TaskFinished)
	}
	kept := 0
	n.s.View().Executors(app, func(*Executor) bool { kept++; return true })
	if kept != retainedTasks {
		t.Errorf("%d are kept, want %v", kept, retainedTasks)
	}
	checkInvariants(t, n.s)
}

func TestTaskMemoryCountsFromItsCommandSet(t *testing.T) {
	for _, c := range []struct {
		set       uint32
		mem, want int64
		code      Code
	}{
		{commandset.TaskMemorySince - 1, 64, 0, CodeOK}, {commandset.TaskMemorySince - 1, -1, 0, CodeOK},
		{commandset.TaskMemorySince, 64, 64, CodeOK}, {commandset.TaskMemorySince, -1, 0, CodeMalformed},
	} {
		n := newNode(t)
		n.set = c.set
		app := n.tasksApp("app")
		n.task(app, "a", 0)
		r := n.do(fsmpb.NumberLaunchTasks,
			&fsmpb.LaunchTasks{AppId: app, Launches: []*fsmpb.ExecutorLaunch{{Number: 1, AgentId: "a", MemMib: c.mem}}})
		wantCode(t, r.Launches[0].Code, c.code)
		if e, found := n.s.Executor(app, "1"); found && e.MemMiB != c.want {
			t.Errorf("with command set %d, the task has %d MiB, want %d", c.set, e.MemMiB, c.want)
		}
	}
}

func TestARepeatedUpdateDoesNotKillALiveExecutor(t *testing.T) {
	n := newNode(t)
	task := n.executor(n.app("app", 1), "a1")
	same := func(st *Status) { st.Uuid = []byte("same") }
	n.execStatus("app", task, fsmpb.TaskRunning, same)
	r := n.execStatus("app", task, fsmpb.TaskRunning, same)
	wantCode(t, r.Code, CodeDuplicate)
	assert.Equal(t, "kill", r.Kill, false)
}

func TestTasksAreLaunchedOnlyForAFrameworkThatHasSubscribed(t *testing.T) {
	n := newNode(t)
	n.ok(fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: "new"})
	wantCode(t, n.do(fsmpb.NumberLaunchTasks, &fsmpb.LaunchTasks{AppId: "new"}).Code, CodeNotReady)
}
