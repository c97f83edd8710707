package node

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

const after = 30 * time.Second

// world is a state, its agents and what its applications want. All drivers have one core.
type world struct {
	t      *testing.T
	state  *fsm.State
	index  uint64
	agents []mesosapi.Agent
	roles  []mesosapi.Role
	wants  map[string]deadlockWant
	names  []string // driver ids and their names, in turns
	watch  deadlockWatch
	now    time.Time
}

// newWorld has agents a, b and so on, with these numbers of cores.
func newWorld(t *testing.T, cores ...float64) *world {
	w := &world{t: t, state: fsm.New(), wants: make(map[string]deadlockWant)}
	for i, n := range cores {
		w.agents = append(w.agents, mesosapi.Agent{ID: string(rune('a' + i)), State: mesosapi.Active, Resources: []mesosapi.Resource{
			{Name: "cpus", Role: "*", Total: n}, {Name: "mem", Role: "*", Total: 4096},
		}})
	}
	w.apply(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: "fw"})
	return w
}

func (w *world) apply(n fsmpb.Number, body proto.Message) *fsmpb.Result {
	w.t.Helper()
	w.index++
	var id fsm.RequestID
	copy(id[:], fmt.Sprint(w.index))
	data, err := fsm.Encode(n, fsm.Stamp{RequestID: id, TimeMs: 1}, body)
	if err != nil {
		w.t.Fatal(err)
	}
	r, err := fsmpb.DecodeResult(w.state.Apply(w.index, fsm.StampClock(data, int64(w.index), fsm.CommandVersion)))
	if err == nil {
		err = fsm.ResultError(r)
	}
	if err != nil {
		w.t.Fatal(err)
	}
	return r
}

// driver runs a driver of user ann, and returns the framework id for its application.
func (w *world) driver(name, agent string) string {
	id := w.apply(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: "driver-", Name: name, User: "ann", Cores: 1, MemMib: 1024}).DriverId
	w.names = append(w.names, id, name)
	w.apply(fsmpb.NumberLaunchDrivers,
		&fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{{DriverId: id, TaskId: id, AgentId: agent, FrameworkId: "fw-" + id}}})
	w.apply(fsmpb.NumberRecordStatuses,
		&fsmpb.RecordStatuses{Statuses: []*fsm.Status{{TaskId: id, AgentId: agent, State: int32(mesos.TASK_RUNNING)}}})
	return "fw-" + id
}

// app registers an application that wants total executors of this size. With total 0, it is fine-grained.
func (w *world) app(name, framework string, total int64, cores float64) {
	c := &fsmpb.HostApp{App: &fsmpb.RegisterApp{AppId: name, FrameworkId: framework}, FailoverTimeoutMs: 60_000, RegisteredBy: "ann", FineGrained: total == 0}
	want := deadlockWant{Waiter: new(planner.Waiter), finite: total < fsm.Unlimited}
	want.Executor.Size, want.Executor.Role = room.Of(cores, 512, 0), "*"
	if total > 0 {
		c.App.Totals = []*fsm.ProfileTotal{{Total: total}}
	} else {
		want.Task = room.Of(1, 0, 0)
	}
	w.apply(fsmpb.NumberHostApp, c)
	w.apply(fsmpb.NumberAppFrameworkEvent,
		&fsmpb.AppFrameworkEvent{AppId: name, Event: &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: framework}})
	w.wants[name] = want
}

// job runs a driver and its application, with one executor on each of some agents.
func (w *world) job(name, agent string, total int64, cores float64, executors ...string) {
	w.app(name, w.driver(name, agent), total, cores)
	for _, on := range executors {
		w.executor(name, on)
	}
}

func (w *world) executor(app, agent string) {
	a, _ := w.state.App(app)
	w.apply(fsmpb.NumberLaunchExecutors, &fsmpb.LaunchExecutors{AppId: app, Launches: []*fsmpb.ExecutorLaunch{
		{Number: a.NextNumber, AgentId: agent, Host: agent, Cores: int64(w.wants[app].Executor.Cores()), MemMib: 512},
	}})
}

// idleExecutor leaves a fine-grained application with an executor and no task.
func (w *world) idleExecutor(app, agent string) {
	w.apply(fsmpb.NumberLaunchTasks, &fsmpb.LaunchTasks{
		AppId: app, Launches: []*fsmpb.ExecutorLaunch{{AgentId: agent, Cpus: 1}}, Executors: []*fsm.AgentExecutor{{AgentId: agent, Cpus: 1, MemMib: 512}},
	})
	w.apply(fsmpb.NumberRecordExecutorStatuses, &fsmpb.RecordExecutorStatuses{
		AppId: app, Statuses: []*fsm.Status{{TaskId: "0", AgentId: agent, State: int32(mesos.TASK_FINISHED)}},
	})
}

func (w *world) limit(q *fsm.Quota) { w.apply(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: q}) }

// report describes the deadlocks once this much time has passed.
func (w *world) report(passed time.Duration) string {
	v := w.state.View()
	want := func(a *fsm.App) (deadlockWant, bool) {
		want, ok := w.wants[a.ID]
		want.App = a
		return want, ok
	}
	w.watch.stalled(v, w.now, after, want)
	w.now = w.now.Add(passed)
	s := planner.Snapshot{Rules: planner.Rules{Role: "batch"}, View: v, Agents: planner.NewAgentTracker(v, planner.OfferScope{}).Snapshot()}
	s.WallTime = time.Unix(1000, 0)
	idle := planner.NewIdleCluster(s, planner.MasterResponse{Agents: w.agents, Roles: w.roles})
	var lines []string
	for _, d := range findDeadlocks(v, w.watch.stalled(v, w.now, after, want), idle) {
		lines = append(lines, wording.Deadlock(d))
	}
	return strings.NewReplacer(w.names...).Replace(strings.Join(lines, "\n"))
}

func TestDeadlocksAreFoundAndExplained(t *testing.T) {
	const (
		onAgents = " for executors, but waiting drivers hold the room for them on the agents; "
		xAndY    = "deadlock: x and y wait" + onAgents + "kill y first, or add agents"
	)
	full := func(w *world) {
		w.job("x", "a", 2, 1)
		w.job("y", "a", fsm.Unlimited, 1)
	}
	beside := func(change func(*mesosapi.Agent)) func(*world) {
		return func(w *world) {
			full(w)
			change(&w.agents[1])
		}
	}
	gpu := mesosapi.Resource{Name: "gpus", Role: "*", Total: 1}
	for name, c := range map[string]struct {
		cores []float64
		build func(*world)
		want  string
	}{
		"drivers fill the agents": {[]float64{2}, full, xAndY},
		"an agent has room":       {[]float64{2, 1}, full, ""},
		"the agents are unknown":  {nil, full, ""},
		"other work will end": {[]float64{3}, func(w *world) {
			full(w)
			w.driver("busy", "a")
		}, ""},
		"other work leaves too little": {[]float64{2, 1}, func(w *world) {
			w.job("x", "a", 1, 2)
			w.job("y", "b", 1, 2)
			w.job("z", "a", 1, 1)
		}, "deadlock: y and z wait" + onAgents + "kill x first, or add agents"},
		"one can finish, and then the next": {[]float64{3}, func(w *world) {
			w.job("x", "a", 1, 2)
			w.job("y", "a", 1, 1)
		}, ""},
		"an executor fits no agent":  {[]float64{2}, func(w *world) { w.job("x", "a", 1, 8) }, ""},
		"the free agent is reserved": {[]float64{2, 1}, beside(func(b *mesosapi.Agent) { b.Resources[0].Role = "web" }), xAndY},
		"it is reserved for drivers": {[]float64{2, 1}, beside(func(b *mesosapi.Agent) { b.Resources[0].Role = "batch" }), xAndY},
		"it is draining":             {[]float64{2, 1}, beside(func(b *mesosapi.Agent) { b.State = mesosapi.Draining }), xAndY},
		"it is in maintenance":       {[]float64{2, 1}, beside(func(b *mesosapi.Agent) { b.Maintenance.Begin = time.Unix(1, 0) }), xAndY},
		"a new master awaits it":     {[]float64{2, 1}, beside(func(b *mesosapi.Agent) { b.State = mesosapi.Recovering }), ""},
		"it is kept for GPUs":        {[]float64{2, 1}, beside(func(b *mesosapi.Agent) { b.Resources = append(b.Resources, gpu) }), xAndY},
		"another framework fills it, so offers show nothing": {[]float64{2, 1}, beside(func(b *mesosapi.Agent) {
			b.Resources = append(b.Resources, gpu)
			b.Resources[0].Used = 1
		}), ""},
		"drivers fill only their reservation": {[]float64{1}, func(w *world) {
			w.agents[0].Resources = append(w.agents[0].Resources, mesosapi.Resource{Name: "cpus", Role: "batch", Total: 2})
			full(w)
		}, ""},
		"drivers fill the reservation of their executors": {[]float64{2}, func(w *world) {
			w.agents[0].Resources[0].Role = "batch"
			full(w)
			w.wants["x"].Executor.Role, w.wants["y"].Executor.Role = "batch", "batch/nested"
		}, xAndY},
		"the free agent does not meet the constraints": {[]float64{2, 1}, func(w *world) {
			w.agents[0].Attributes = map[string]any{"ssd": "yes"}
			full(w)
			for _, want := range w.wants {
				want.Executor.Constraints, _ = mesosutil.ParseConstraints("ssd:yes")
			}
		}, xAndY},
		"drivers fill the memory": {[]float64{8}, func(w *world) {
			w.agents[0].Resources[1].Total = 2500
			full(w)
		}, xAndY},
		"an application in client mode waits too": {[]float64{2}, func(w *world) {
			full(w)
			w.app("shell", "own", 1, 1)
		}, "deadlock: application shell, x and y wait" + onAgents + "kill y first, or add agents"},
		"fine-grained executors leave no core for a task": {[]float64{4}, func(w *world) {
			for _, name := range []string{"x", "y"} {
				w.job(name, "a", 0, 1)
				w.idleExecutor(name, "a")
			}
		}, xAndY},
		"a fine-grained task fits beside its executor": {[]float64{5}, func(w *world) {
			for _, name := range []string{"x", "y"} {
				w.job(name, "a", 0, 1)
				w.idleExecutor(name, "a")
			}
		}, ""},
		"a fine-grained task needs a second executor, which exceeds a limit": {[]float64{2, 8}, func(w *world) {
			w.job("x", "a", 0, 1)
			w.idleExecutor("x", "a")
			w.limit(&fsm.Quota{User: "ann", TotalCores: 3})
		}, "deadlock: x waits for an executor, but leaves no room for it under the --total-cores limit of user ann; " +
			"raise the limit to at least 4 cores, or kill x and ask for less"},
		"drivers fill a limit": {[]float64{8}, func(w *world) {
			full(w)
			w.limit(&fsm.Quota{Queue: "default", TotalCores: 2})
		}, "deadlock: x and y wait for executors, but waiting drivers hold the room for them under the --total-cores limit of queue 'default'; " +
			"kill y first, or raise the limit to at least 3 cores"},
		"one driver fills a limit": {nil, func(w *world) {
			w.job("x", "a", 1, 1)
			w.limit(&fsm.Quota{User: "ann", TotalMemMib: 1200})
		}, "deadlock: x waits for an executor, but leaves no room for it under the --total-memory limit of user ann; " +
			"raise the limit to at least 1536 MiB, or kill x and ask for less"},
		"a driver whose executor fits no agent is in the way": {[]float64{3}, func(w *world) {
			w.job("big", "a", 1, 8)
			full(w)
		}, "deadlock: x and y wait" + onAgents + "kill big first, or add agents"},
		"it is in the way of a single driver": {[]float64{2}, func(w *world) {
			w.job("x", "a", 1, 1)
			w.job("big", "a", 1, 8)
		}, "deadlock: x waits" + onAgents + "kill big first, or add agents"},
		"two such drivers are": {[]float64{3}, func(w *world) {
			w.job("big", "a", 1, 8)
			w.job("huge", "a", 1, 8)
			w.job("x", "a", 1, 2)
		}, "deadlock: x waits" + onAgents + "kill huge first, or add agents"},
		"an executor in client mode exceeds an unused limit": {[]float64{8}, func(w *world) {
			w.app("shell", "own", 1, 2)
			w.limit(&fsm.Quota{User: "ann", TotalCores: 1})
		}, ""},
		"applications in client mode hold each other's room": {[]float64{2}, func(w *world) {
			for _, name := range []string{"p", "q"} {
				w.app(name, "fw-"+name, 2, 1)
				w.executor(name, "a")
			}
		}, "probable deadlock: application p and application q wait for more executors, as in a barrier stage, " +
			"but waiting applications hold the room for them on the agents; if they make no progress, stop application q first, or add agents"},
		"a driver is being killed": {[]float64{2}, func(w *world) {
			full(w)
			w.apply(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: w.names[0]})
		}, ""},
		"other work fills a limit": {[]float64{8}, func(w *world) {
			w.job("x", "a", 1, 1)
			w.driver("busy", "a")
			w.limit(&fsm.Quota{User: "ann", TotalCores: 2})
		}, ""},
		"barrier stages": {[]float64{6}, func(w *world) {
			w.job("x", "a", 3, 1, "a", "a")
			w.job("y", "a", 3, 1, "a", "a")
		}, "probable deadlock: x and y wait for more executors, as in a barrier stage, but waiting applications hold the room for them on the agents; " +
			"if they make no progress, kill y first, or add agents"},
		"applications take all that they can get": {[]float64{4}, func(w *world) {
			w.job("x", "a", fsm.Unlimited, 1, "a")
			w.job("y", "a", fsm.Unlimited, 1, "a")
		}, ""},
		"one application lacks some executors, and another all": {[]float64{3}, func(w *world) {
			w.job("x", "a", 3, 1, "a")
			w.job("y", "a", 1, 1)
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, c.cores...)
			c.build(w)
			if got := w.report(time.Hour); got != c.want {
				t.Errorf("got  %s\nwant %s", got, c.want)
			}
		})
	}
}

func TestADeadlockIsReportedOnlyAfterAWhile(t *testing.T) {
	w := newWorld(t, 2)
	w.job("x", "a", 1, 1)
	w.job("y", "a", 1, 1)
	if got := w.report(after - time.Second); got != "" {
		t.Errorf("too early: %s", got)
	}
	if w.report(time.Second) == "" {
		t.Error("not reported")
	}
	w.watch = deadlockWatch{}
	if got := w.report(time.Second); got != "" {
		t.Errorf("right after a failover: %s", got)
	}
}

func TestALaunchPostponesAProbableDeadlock(t *testing.T) {
	w := newWorld(t, 5)
	w.job("x", "a", 3, 1, "a")
	w.job("y", "a", 3, 1, "a")
	w.report(time.Hour)
	w.executor("x", "a")
	if got := w.report(9 * time.Minute); got != "" {
		t.Errorf("too early: %s", got)
	}
	if got := w.report(time.Minute); !strings.HasPrefix(got, "probable deadlock: x and y") {
		t.Errorf("report = %q, want a probable deadlock of x and y", got)
	}
}

func TestDriversThatFillAMesosQuotaAreDeadlockedUnlessExecutorsHaveAnotherRole(t *testing.T) {
	for role, want := range map[string]string{
		"other": "",
		"batch": "deadlock: x and y wait for executors, but waiting drivers hold the room for them under the quota of Mesos role 'batch'; " +
			"kill y first, or raise the quota to at least 3 cores",
	} {
		w := newWorld(t, 8)
		w.roles = []mesosapi.Role{{Name: "batch", Limit: map[string]float64{"cpus": 2}}}
		for _, name := range []string{"x", "y"} {
			w.job(name, "a", 1, 1)
			w.wants[name].Executor.Role = role
		}
		if got := w.report(after); got != want {
			t.Errorf("executors in role %s: got %q, want %q", role, got, want)
		}
	}
}

func TestConstraintsMatchListedAttributesByType(t *testing.T) {
	for text, matches := range map[string]bool{
		"rack:a": true, "rack:b": false, "level:2": true, "level:4": false, "slots:8": true, "slots:6": false,
	} {
		w := newWorld(t, 2)
		w.agents[0].Attributes = map[string]any{"rack": "a", "level": 3.0, "slots": "[1-4, 8-9]"}
		for _, name := range []string{"x", "y"} {
			w.job(name, "a", 1, 1)
			w.wants[name].Executor.Constraints, _ = mesosutil.ParseConstraints(text)
		}
		if got := w.report(after); (got != "") != matches { // an executor that suits no agent is not deadlocked
			t.Errorf("%s: report = %q, want a deadlock = %t", text, got, matches)
		}
	}
}

func TestADeadlockIsFoundAmongManyAgentsOfAnotherRole(t *testing.T) {
	w := newWorld(t, slices.Repeat([]float64{4}, 10_000)...)
	for i := range w.agents {
		w.agents[i].ID = fmt.Sprintf("a%05d", i)
		if i >= 250 {
			w.agents[i].Resources[0].Role = "web"
		}
	}
	for i := range 1000 {
		w.job(fmt.Sprint("j", i), w.agents[i/4].ID, 1, 3) // no single victim is enough
	}
	if got := w.report(time.Hour); !strings.Contains(got, "and 995 more wait for executors") {
		t.Errorf("the report is %q, want a deadlock of all jobs", got)
	}
}
