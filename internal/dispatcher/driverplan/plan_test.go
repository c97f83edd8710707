package driverplan_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher/driverplan"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// queue is a replicated state with drivers, and their needs.
type queue struct {
	tb    testing.TB
	state *fsm.State
	index uint64
	nowMs int64
	needs map[string]launch.Requirements
	// executors has the smallest executors of the drivers that get theirs from the nodes.
	executors map[string]launch.Requirements
}

func newQueue(tb testing.TB) *queue {
	q := &queue{tb: tb, state: fsm.New(), nowMs: 1_000_000, needs: make(map[string]launch.Requirements), executors: make(map[string]launch.Requirements)}
	p := fsm.DefaultPolicy()
	p.MaxDrivers = 1_000_000
	q.apply(fsmpb.NumberSetPolicy, p)
	q.apply(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: "fw"})
	return q
}

func (q *queue) apply(n fsmpb.Number, body proto.Message) *fsmpb.Result {
	q.index++
	var id fsm.RequestID
	copy(id[:], fmt.Sprintf("%016d", q.index))
	data, err := fsm.Encode(n, fsm.Stamp{RequestID: id, TimeMs: q.nowMs}, body)
	if err != nil {
		q.tb.Fatal(err)
	}
	r, err := fsmpb.DecodeResult(q.state.Apply(q.index, fsm.StampClock(data, q.nowMs, fsm.CommandVersion)))
	if err == nil {
		err = fsm.ResultError(r)
	}
	if err != nil {
		q.tb.Fatal(err)
	}
	return r
}

// submit queues a driver; its id ends with its position in the log.
func (q *queue) submit(priority float64, need launch.Requirements) string {
	id := q.apply(fsmpb.NumberSubmitDriver,
		&fsmpb.SubmitDriver{IdPrefix: "d", Priority: priority, Cores: need.CPUs, MemMib: int64(need.MemMiB), Supervise: true}).DriverId
	q.needs[id] = need
	return id
}

// launch commits the launch intent for a driver's next attempt.
func (q *queue) launch(id, agentID string) string {
	d, _ := q.state.Driver(id)
	task := fsm.TaskID(id, d.NextAttempt)
	q.apply(fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{{DriverId: id, Attempt: d.NextAttempt, TaskId: task,
		AgentId: agentID, FrameworkId: "fw-" + task}}})
	return task
}

func (q *queue) status(task string, s fsm.TaskState) {
	q.apply(fsmpb.NumberRecordStatuses, &fsmpb.RecordStatuses{Statuses: []*fsm.Status{{TaskId: task, State: int32(s)}}})
}

// fail brings a driver to the state RETRYING.
func (q *queue) fail(id string) {
	task := q.launch(id, "a")
	q.status(task, fsmpb.TaskRunning)
	q.status(task, fsmpb.TaskFailed)
}

func (q *queue) decide(offers ...mesos.Offer) *planner.Plan { return q.decideMost(0, offers...) }

func (q *queue) decideMost(most int, offers ...mesos.Offer) *planner.Plan {
	s := q.situation(nil, offers...)
	s.MaxLaunches = most
	s.HoldAfter = 0 // no queued driver claims room
	return planner.Make(s)
}

func (q *queue) need(d *fsm.Driver) (planner.DriverNeeds, error) {
	need := driverplan.NewNeed(q.needs[d.ID])
	if executor, found := q.executors[d.ID]; found {
		need.Executor = driverplan.NewNeed(executor)
	}
	return need.ForPlanner(), nil
}

func needs(cpus, mem float64) launch.Requirements {
	return launch.Requirements{CPUs: cpus, MemMiB: mem}
}

// offer returns an offer of an agent, whose host name is its id.
func offer(id, agent string, resources ...mesos.Resource) mesos.Offer {
	return mesos.Offer{ID: mesos.OfferID{Value: id}, AgentID: mesos.AgentID{Value: agent}, Hostname: agent, Resources: resources}
}

func scalars(cpus, mem float64) []mesos.Resource {
	return []mesos.Resource{mesosutil.NewScalarResource("cpus", cpus, "", nil), mesosutil.NewScalarResource("mem", mem, "", nil)}
}

// placed returns a plan as text: agent:driver… in order.
func placed(p *planner.Plan) []string {
	var out []string
	for _, a := range p.Accepts {
		line := a.AgentID + ":"
		for _, d := range a.Drivers {
			line += " " + d.ID
		}
		out = append(out, line)
	}
	return out
}

func wantPlan(t *testing.T, p *planner.Plan, want ...string) {
	t.Helper()
	if diff := cmp.Diff(want, placed(p)); diff != "" {
		t.Errorf("plan (-want +got):\n%s", diff)
	}
}

func TestDriversArePlacedFirstFitInSubmissionOrder(t *testing.T) {
	q := newQueue(t)
	a, b, c := q.submit(0, needs(2, 100)), q.submit(0, needs(1, 100)), q.submit(0, needs(2, 100)) // in the same millisecond
	p := q.decide(offer("o1", "x", scalars(3, 1000)...), offer("o2", "y", scalars(2, 1000)...))
	wantPlan(t, p, "x: "+a+" "+b, "y: "+c)
	if p.NumUnplaced != 0 || len(p.Declines) != 0 || p.More {
		t.Errorf("the plan has %d unplaced drivers, declines %v and More %t, want 0, none and false", p.NumUnplaced, p.Declines, p.More)
	}
}

func TestGPUsAndPortsAreTaken(t *testing.T) {
	q := newQueue(t)
	gpu, port := needs(1, 100), needs(1, 100)
	gpu.GPUs, port.Ports = 1, []uint64{31005}
	g1, g2 := q.submit(0, gpu), q.submit(0, gpu)
	p1, p2 := q.submit(0, port), q.submit(0, port)
	ports := mesos.Resource{Name: "ports", Type: mesos.RANGES.Enum(), Ranges: &mesos.Value_Ranges{Range: []mesos.Value_Range{{Begin: 31000, End: 31010}}}}
	with := append(scalars(8, 1000), mesosutil.NewScalarResource("gpus", 1, "", nil), ports)
	p := q.decide(offer("o", "x", with...))
	wantPlan(t, p, "x: "+g1+" "+p1)
	if p.NumUnplaced != 2 {
		t.Errorf("%d unplaced, want %s and %s", p.NumUnplaced, g2, p2)
	}
}

func TestADueRetryKeepsItsPlaceInTheQueue(t *testing.T) {
	q := newQueue(t)
	first := q.submit(0, needs(1, 100))
	second := q.submit(0, needs(1, 100))
	q.fail(first)
	one := offer("o", "x", scalars(1, 100)...)
	p := q.decide(one)
	wantPlan(t, p, "x: "+second)
	d, _ := q.state.Driver(first)
	if want := time.UnixMilli(d.NotBeforeMs); !p.ReplanAt.Equal(want) {
		t.Errorf("wake at %v, want %v", p.ReplanAt, want)
	}
	q.nowMs = d.NotBeforeMs
	p = q.decide(one)
	wantPlan(t, p, "x: "+first)
	// A retry prefers another agent, so the plan asks to be reviewed while that preference lasts.
	if want := time.UnixMilli(q.nowMs).Add(10 * time.Second); !p.ReplanAt.Equal(want) || p.NumUnplaced != 1 {
		t.Errorf("the plan wakes at %v with %d unplaced drivers, want %v and 1", p.ReplanAt, p.NumUnplaced, want)
	}
}

func TestRetryHasThePriorityOfItsQueue(t *testing.T) {
	q := newQueue(t)
	low, high := q.submit(-1, needs(1, 100)), q.submit(2, needs(1, 100))
	q.fail(low)
	q.fail(high)
	middle := q.submit(1, needs(1, 100))
	q.nowMs += 10_000
	three := offer("o", "x", scalars(3, 1000)...)
	wantPlan(t, q.decide(three), "x: "+high+" "+middle+" "+low)
}

func TestDroppedLaunchWaitsItsTurn(t *testing.T) {
	q := newQueue(t)
	d := q.submit(0, needs(1, 100))
	q.status(q.launch(d, "x"), fsmpb.TaskDropped)
	one := offer("o", "x", scalars(1, 100)...)
	p := q.decide(one)
	wantPlan(t, p)
	if p.ReplanAt.UnixMilli() <= q.nowMs {
		t.Errorf("wake at %v", p.ReplanAt)
	}
	q.nowMs = p.ReplanAt.UnixMilli()
	wantPlan(t, q.decide(one), "x: "+d)
}

func TestPlanIsBounded(t *testing.T) {
	q := newQueue(t)
	var ids []string
	for range 5 {
		ids = append(ids, q.submit(0, needs(1, 100)))
	}
	x, y := offer("o1", "x", scalars(2, 1000)...), offer("o2", "y", scalars(9, 1000)...)
	p := q.decideMost(2, x, y)
	wantPlan(t, p, "x: "+ids[0]+" "+ids[1])
	if !p.More || len(p.Declines) != 0 {
		t.Errorf("the plan has More %t and declines %v, want true and none", p.More, p.Declines)
	}
	if p := q.decideMost(5, x, y); p.More {
		t.Errorf("nothing is left to be launched: %+v", p)
	}
}
