package planner

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
)

const delay = 30 // seconds, both before and after the notice

// world is the real state machine with a model of Mesos. Everything needs 1 GiB for each core. Applications
// ignore notices, and take whatever the claims leave them before any driver gets a chance.
type world struct {
	t     testing.TB
	state *fsm.State
	index uint64
	now   time.Time

	agents []int64 // their cores
	others map[string]int64
	quota  int64 // cores of the role "*"; 0: none
	apps   map[string]*App
	wanted map[string]int64 // executors, by driver that has not asked for them yet

	reservedForWeb int64 // cores of each agent, all of them in use

	preempted []string // application/executor
	decided   func(*fsmpb.EnforceGuarantees)
}

func cores(n int64) room.Size { return room.Size{MilliCores: 1000 * n, MemMiB: 1024 * n} }

func newWorld(t testing.TB, agents ...int64) *world {
	w := &world{t: t, state: fsm.New(), now: time.Unix(1e9, 0), agents: agents, others: map[string]int64{}, apps: map[string]*App{}, wanted: map[string]int64{}}
	w.do(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: "fw"})
	return w
}

func (w *world) do(n fsmpb.Number, body proto.Message) *fsmpb.Result {
	w.t.Helper()
	w.index++
	stamp := fsm.Stamp{TimeMs: w.now.Add(time.Hour).UnixMilli() + int64(w.index)}
	binary.BigEndian.PutUint64(stamp.RequestID[:], w.index)
	entry, err := fsm.Encode(n, stamp, body)
	if err != nil {
		w.t.Fatal(err)
	}
	r, err := fsmpb.DecodeResult(w.state.Apply(w.index, fsm.StampClock(entry, w.now.UnixMilli(), fsm.CommandVersion)))
	if err != nil || fsm.Code(r.Code).Refused() {
		w.t.Fatalf("%s: result %v, error %v, want it to be accepted", fsm.CommandName(n), r, err)
	}
	return r
}

func (w *world) guarantee(queue string, n int64) {
	w.do(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: queue, GuaranteedCores: float64(n)}, ClearGuaranteedCores: true})
}

// notebook starts an application in client mode, with as many of its executors as fit.
func (w *world) notebook(id, queue string, executors, size int64) {
	w.host(&fsmpb.HostApp{Queue: queue, App: &fsmpb.RegisterApp{AppId: id, FrameworkId: id, Totals: []*fsm.ProfileTotal{{Total: executors}}}}, size)
	w.launch()
}

func (w *world) host(c *fsmpb.HostApp, size int64) {
	c.FailoverTimeoutMs = 60_000
	w.do(fsmpb.NumberHostApp, c)
	w.do(fsmpb.NumberAppFrameworkEvent, &fsmpb.AppFrameworkEvent{AppId: c.App.AppId,
		Event: &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: c.App.FrameworkId}})
	w.apps[c.App.AppId] = &App{Executor: func(*fsm.ProfileTotal) (Need, bool) { return Need{Size: cores(size)}, false }}
}

// submit queues a driver with one core. Its application will have the same id.
func (w *world) submit(id, queue string, executors, size int64) {
	w.do(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{DriverId: id, Queue: queue, Cores: 1, MemMib: 1024, ExecutorCores: float64(size),
		ExecutorMemMib: 1024 * size})
	w.wanted[id] = executors
}

func resourcesOfRole(role string, total, used int64) []mesosapi.Resource {
	return []mesosapi.Resource{
		{Name: "cpus", Role: role, Total: float64(total), Used: float64(used)},
		{Name: "mem", Role: role, Total: float64(1024 * total), Used: float64(1024 * used)},
	}
}

func (w *world) situation() Snapshot {
	s := Snapshot{
		Rules: Rules{Role: "*", HoldFor: time.Minute, PreemptAfter: delay * time.Second, PreemptGrace: delay * time.Second},
		View:  w.state.View(), Now: w.now, WallTime: w.now.Add(time.Hour), AgentsKnown: true,
		App: func(a *fsm.App) *App { return w.apps[a.ID] },
		Driver: func(d *fsm.Driver) (DriverNeeds, error) {
			return DriverNeeds{Need{Size: cores(1)}, &Need{Size: cores(int64(d.ExecutorCores))}}, nil
		},
	}
	answer, free := MasterResponse{Before: &s, After: &s}, w.free()
	for i, n := range w.agents {
		id := fmt.Sprint(i)
		resources := resourcesOfRole("*", n-w.reservedForWeb, n-w.reservedForWeb-free[id])
		if w.reservedForWeb > 0 {
			resources = append(resources, resourcesOfRole("web", w.reservedForWeb, w.reservedForWeb)...)
		}
		answer.Agents = append(answer.Agents, mesosapi.Agent{ID: id, State: mesosapi.Active, Resources: resources})
	}
	if w.quota > 0 {
		used := float64(w.quota - free[""])
		limit := map[string]float64{"cpus": float64(w.quota)}
		answer.Roles = []mesosapi.Role{{Name: "*", Limit: limit, Allocated: map[string]float64{"cpus": used}}}
	}
	agents := NewAgentTracker(s.View, OfferScope{})
	s.Master = NewMasterState("*", answer)
	agents.ObserveMaster(s.Master, &s, w.now.Add(time.Minute))
	s.Agents = agents.Snapshot()
	return s
}

func (w *world) run(seconds int) {
	for range seconds {
		w.now = w.now.Add(time.Second)
		if c := Make(w.situation()).Enforce; c != nil {
			w.do(fsmpb.NumberEnforceGuarantees, c)
			for _, p := range c.Preemptions {
				for _, e := range p.Executors {
					w.preempted = append(w.preempted, fmt.Sprint(e.AppId, "/", e.Number))
				}
			}
			if w.decided != nil {
				w.decided(c)
			}
			for _, e := range c.Overdue {
				w.report(e.AppId, e.Number, fsmpb.TaskKilled)
			}
		}
		w.launch()
	}
}

func (w *world) report(app string, executor uint64, state fsm.TaskState) {
	w.do(fsmpb.NumberRecordExecutorStatuses,
		&fsmpb.RecordExecutorStatuses{AppId: app, Statuses: []*fsm.Status{{TaskId: fmt.Sprint(executor), State: int32(state)}}})
}

// failOver continues from a snapshot.
func (w *world) failOver() {
	var b bytes.Buffer
	_, err := w.state.View().WriteTo(&b)
	w.state = fsm.New()
	if err = cmp.Or(err, w.state.Restore(&b)); err != nil {
		w.t.Fatal(err)
	}
}

// live returns the executors of an application, or of all if it is "".
func (w *world) live(app string) (all []*fsm.Executor) {
	v := w.state.View()
	for a := range v.Apps {
		v.Live(a.ID, func(e *fsm.Executor) bool {
			if app == "" || app == a.ID {
				all = append(all, e)
			}
			return true
		})
	}
	return all
}

// free returns the free cores by agent, and under the quota as "".
func (w *world) free() map[string]int64 {
	free := map[string]int64{"": cmp.Or(w.quota, 1<<30)}
	for i, n := range w.agents {
		free[fmt.Sprint(i)] = n - w.others[fmt.Sprint(i)]
	}
	for d := range w.state.View().Active {
		free[d.Current().AgentID]--
		free[""]--
	}
	for _, e := range w.live("") {
		free[e.AgentID] -= e.Cores + int64(e.CPUs)
		if w.apps[e.AppID].Role == "" {
			free[""] -= e.Cores
		}
	}
	return free
}

// place returns the agent for the first of a job's launches if all of them fit, or else "".
func (w *world) place(job string, sizes ...int64) string {
	free := w.free()
	var agents []string // its own first
	for _, c := range w.state.View().Claims() {
		own := cmp.Or(c.DriverId, c.AppId) == job
		for _, r := range c.Rooms {
			if own {
				agents = append(agents, r.AgentId)
			} else if agents == nil {
				free[r.AgentId] -= int64(r.Cores)
				free[""] -= int64(r.Cores)
			}
		}
	}
	for i := range w.agents {
		agents = append(agents, fmt.Sprint(i))
	}
	return fit(free, agents, sizes)
}

func fit(free map[string]int64, agents []string, sizes []int64) string {
	for _, a := range agents {
		free[a], free[""] = free[a]-sizes[0], free[""]-sizes[0]
		fits := free[a] >= 0 && free[""] >= 0 && (len(sizes) == 1 || fit(free, agents, sizes[1:]) != "")
		if free[a], free[""] = free[a]+sizes[0], free[""]+sizes[0]; fits {
			return a
		}
	}
	return ""
}

func (w *world) launch() {
	v := w.state.View()
	for a := range v.Apps {
		executor, _ := w.apps[a.ID].Executor(nil)
		size := executor.MilliCores / 1000
		for n := a.NextNumber; int64(len(w.live(a.ID))) < a.Total(0); n++ {
			agent := w.place(a.ID, size)
			if agent == "" {
				break
			}
			w.do(fsmpb.NumberLaunchExecutors, &fsmpb.LaunchExecutors{AppId: a.ID,
				Launches: []*fsmpb.ExecutorLaunch{{Number: n, AgentId: agent, Cores: size, MemMib: 1024 * size}}})
			w.report(a.ID, n, fsmpb.TaskRunning)
		}
	}
	for d := range v.Active {
		if n := w.wanted[d.ID]; n > 0 {
			delete(w.wanted, d.ID)
			w.host(&fsmpb.HostApp{App: &fsmpb.RegisterApp{AppId: d.ID, FrameworkId: d.Current().FrameworkID, Totals: []*fsm.ProfileTotal{{Total: n}}}}, int64(d.ExecutorCores))
		}
	}
	for d := range v.Waiting {
		if agent := w.place(d.ID, 1, int64(d.ExecutorCores)); agent != "" && w.wanted[d.ID] >= 0 {
			w.do(fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{{DriverId: d.ID, TaskId: d.ID, AgentId: agent,
				FrameworkId: "fw-" + d.ID}}})
		}
	}
}

func (w *world) wantPreempted(want ...string) {
	w.t.Helper()
	if !slices.Equal(w.preempted, want) {
		w.t.Fatalf("preempted %v, want %v; claims: %v", w.preempted, want, w.state.View().Claims())
	}
}

func (w *world) wantLive(app string, want int) {
	w.t.Helper()
	if got := len(w.live(app)); got != want {
		w.t.Fatalf("%s has %d executors, want %d; claims: %v", app, got, want, w.state.View().Claims())
	}
}

func (w *world) wantProblem(want claimProblem) {
	w.t.Helper()
	if all := w.state.View().Claims(); len(all) == 0 || problemOf(all[0]) != want || len(all[0].Rooms) > 0 {
		w.t.Fatalf("claims = %v, want one without rooms, because %s", all, want)
	}
}
