package placement_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/placement"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/slow"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

var allSeeds = flag.Uint64("seeds", 100, "number of random clusters to simulate")

func seeds() uint64 { return slow.Sample(*allSeeds*2/5, *allSeeds) }

const (
	tick      = 5 * time.Second
	lastTick  = 3000
	holdAfter = 30 * time.Second
	holdFor   = time.Minute
)

// simulation is a cluster with the real state, and models of Mesos and Spark. It calls the planner with the rules of a
// node. Those of Decide differ: it lends the room of first executors to plain drivers.
type simulation struct {
	*queue
	*rand.Rand
	machines []*machine
	jobs     []*job // not finished
	limits   []*fsm.Quota
	reserve  bool
	quotas   map[string]float64  // cores, by Mesos role; "" is that of the drivers
	check    func(*planner.Plan) // sees each plan before its launches; optional

	// What the leader remembers.
	agents *planner.AgentTracker
	plan   *planner.Plan
	seen   uint64 // changes
}

type machine struct {
	id, rack    string
	total, free launch.Amounts
}

// job is a shell command, or a Spark job that only makes progress while it has an executor.
type job struct {
	id, queue, user  string
	driver, executor launch.Requirements // executor is zero for a command
	greedy           bool                // executors take all the cores that are free
	instances        int
	role             string // of its executors
	startup, work    int    // ticks
	parts            []part
}

// part is a driver or an executor that runs.
type part struct {
	task string
	on   *machine
	size launch.Amounts
}

// claimsIn returns the claims that keep any room.
func claimsIn(jobs map[string]*planner.Claim) (all []*planner.Claim) {
	for _, c := range jobs {
		if c.Usage != (fsm.Usage{}) {
			all = append(all, c)
		}
	}
	return all
}

func (m *machine) offer() mesos.Offer {
	o := offer("offer-"+m.id, m.id, scalars(m.free.CPUs, m.free.MemMiB)...)
	o.Attributes = []mesos.Attribute{{Name: "rack", Type: mesos.TEXT, Text: &mesos.Value_Text{Value: m.rack}}}
	return o
}

func (m *machine) suits(r launch.Requirements, room launch.Amounts) bool {
	return room.Hold(r.Amounts()) && r.Constraints.Match(m.offer().Attributes)
}

func minus(a, b launch.Amounts) launch.Amounts {
	return launch.Amounts{CPUs: a.CPUs - b.CPUs, MemMiB: a.MemMiB - b.MemMiB}
}

func newSimulation(t *testing.T, seed uint64) *simulation {
	s := &simulation{queue: newQueue(t), Rand: rand.New(rand.NewPCG(seed, 40)), reserve: true}
	for i := range 1 + s.IntN(4) {
		size := launch.Amounts{CPUs: float64(1 + s.IntN(8)), MemMiB: float64(2048 * (1 + s.IntN(6)))}
		s.machines = append(s.machines, &machine{fmt.Sprint("a", i), s.pick("x", "y"), size, size})
	}
	for _, q := range []*fsm.Quota{{Queue: "etl"}, {User: "ann"}, {User: fsm.AnyUser}} {
		switch s.IntN(8) {
		case 0:
			q.Running, q.Cores = uint32(s.IntN(4)), float64(2+s.IntN(3))
		case 1, 2:
			q.TotalCores, q.TotalMemMib = float64(3+s.IntN(8)), int64(s.IntN(2)*(4096+s.IntN(8192)))
		default:
			continue
		}
		s.limits = append(s.limits, q)
		s.apply(fsm.NumberSetQuota, &fsmpb.SetQuota{Quota: q})
	}
	s.failOver()
	return s
}

func (s *simulation) pick(from ...string) string { return from[s.IntN(len(from))] }

func (s *simulation) requirements(mostCPUs int) launch.Requirements {
	r := needs(float64(1+s.IntN(mostCPUs)), float64(512*(1+s.IntN(4))))
	if s.IntN(4) == 0 {
		r.Constraints, _ = mesosutil.ParseConstraints("rack:" + s.pick("x", "y"))
	}
	return r
}

// submitRandom submits a job, if it could finish on an idle cluster.
func (s *simulation) submitRandom() {
	j := &job{
		queue: s.pick("default", "etl"), user: s.pick("", "ann", "bob"), driver: s.requirements(2),
		greedy: s.IntN(2) == 0, instances: 1 + s.IntN(3), startup: s.IntN(4), work: 1 + s.IntN(6),
	}
	if s.IntN(5) > 0 {
		j.executor = s.requirements(4)
	}
	if s.quotas != nil {
		j.role = s.pick("", "", "other")
	}
	if s.couldFinish(j) {
		s.submitJob(j, float64(s.IntN(2)))
	}
}

func (s *simulation) submitJob(j *job, priority float64) {
	j.id = s.apply(fsm.NumberSubmitDriver, &fsmpb.SubmitDriver{
		IdPrefix: "d", Queue: j.queue, User: j.user, Priority: priority, Cores: j.driver.CPUs, MemMib: int64(j.driver.MemMiB),
	}).DriverId
	s.needs[j.id], s.jobs = j.driver, append(s.jobs, j)
	if j.executor.CPUs > 0 && s.reserve {
		s.executors[j.id], s.roles[j.id] = j.executor, j.role
	}
}

func (s *simulation) couldFinish(j *job) bool {
	if !s.withinQuotas(j) {
		return false
	}
	both := j.driver.Amounts().Plus(j.executor.Amounts())
	for _, q := range s.limitsOf(j) {
		if !within(q, 1, j.driver.CPUs, both) {
			return false
		}
	}
	for _, a := range s.machines {
		for _, b := range s.machines {
			room := b.total
			if a == b {
				room = minus(room, j.driver.Amounts())
			}
			if a.suits(j.driver, a.total) && b.suits(j.executor, room) {
				return true
			}
		}
	}
	return false
}

// limitsOf returns the limits of a job, by account. Like within, it doesn't use the code under test.
func (s *simulation) limitsOf(j *job) map[fsm.Account]*fsm.Quota {
	all := make(map[fsm.Account]*fsm.Quota)
	for _, q := range slices.Backward(s.limits) { // the default first
		if q.Queue == j.queue {
			all[fsm.Account{Queue: j.queue}] = q
		} else if j.user != "" && (q.User == j.user || q.User == fsm.AnyUser) {
			all[fsm.Account{User: j.user}] = q
		}
	}
	return all
}

func within(q *fsm.Quota, running int, cores float64, total launch.Amounts) bool {
	below := func(n, limit float64) bool { return limit == 0 || n <= limit }
	return below(float64(running), float64(q.Running)) && below(cores, q.Cores) && below(total.CPUs, q.TotalCores) && below(total.MemMiB, float64(q.TotalMemMib))
}

// start runs a part of a job, and checks that neither its agent nor a limit is exceeded.
func (s *simulation) start(j *job, p part) {
	j.parts, p.on.free = append(j.parts, p), minus(p.on.free, p.size)
	if !p.on.free.Hold(launch.Amounts{}) {
		s.tb.Fatalf("%s is overcommitted: %+v", p.on.id, p.on.free)
	}
	for a, q := range s.limitsOf(j) {
		running, cores, total := 0, 0.0, launch.Amounts{}
		for _, other := range s.jobs {
			if len(other.parts) > 0 && (other.queue == a.Queue || a.User != "" && other.user == a.User) {
				running, cores = running+1, cores+other.driver.CPUs
				for _, p := range other.parts {
					total = total.Plus(p.size)
				}
			}
		}
		if !within(q, running, cores, total) {
			s.tb.Fatalf("%s exceeds the limit %v: %d drivers, %g cores, %+v", j.id, q, running, cores, total)
		}
	}
}

// failOver makes the leader forget everything that is not in the log.
func (s *simulation) failOver() {
	s.agents = planner.NewAgentTracker(s.state.View(), planner.OfferScope{})
	s.plan = new(planner.Plan)
	s.seen = s.state.Feed().Next()
	s.place(1)
}

// place offers each agent to the leader with a probability of one in n.
func (s *simulation) place(n int) {
	now := time.UnixMilli(s.nowMs)
	changes, _, _ := s.state.Feed().Since(s.seen, 0)
	for i := range changes {
		s.agents.ObserveChange(&changes[i], now)
	}
	s.seen = s.state.Feed().Next()
	var offers []mesos.Offer
	for _, m := range s.machines {
		if m.id == s.agents.HeldAgent || ((m.free.CPUs > 0 || m.free.MemMiB > 0) && s.IntN(n) == 0) {
			offers = append(offers, m.offer())
		}
	}
	offers = s.cutToQuota(offers)
	s.agents.ObserveOffers(planner.OfferScope{}, offers, now)
	snapshot := planner.Snapshot{
		Rules: planner.Rules{Role: ownRole, HoldAfter: holdAfter, HoldFor: holdFor},
		View:  s.state.View(), Now: now, WallTime: now, AgentsKnown: true, Driver: placement.PlannerNeeds(s.need),
		PreviousJobs: s.plan.Jobs, Round: &planner.Round{Offers: offers, Hold: s.plan.Hold},
	}
	snapshot.Master = s.askMaster(&snapshot)
	s.agents.ObserveMaster(snapshot.Master, &snapshot, now.Add(planner.OfferTTL))
	snapshot.Agents = s.agents.Snapshot()
	s.plan = planner.Make(snapshot)
	if s.check != nil {
		s.check(s.plan)
	}
	s.agents.HeldAgent = ""
	if s.plan.Hold.Until.After(now) {
		s.agents.HeldAgent = s.plan.Hold.AgentID
	}
	for _, a := range s.plan.Accepts {
		for _, d := range a.Drivers {
			s.agents.ObserveLaunch(a.AgentID, planner.SizeOfDriver(d))
		}
		for _, d := range a.Drivers {
			j := s.jobs[slices.IndexFunc(s.jobs, func(j *job) bool { return j.id == d.ID })]
			m := s.machines[slices.IndexFunc(s.machines, func(m *machine) bool { return m.id == a.AgentID })]
			s.start(j, part{s.launch(j.id, m.id), m, j.driver.Amounts()})
			s.status(j.id, fsm.TaskRunning)
		}
	}
}

// advance lets a launched job go on for a tick, and reports whether it has finished.
func (s *simulation) advance(j *job) bool {
	spark := j.executor.CPUs > 0
	if j.startup--; j.startup == -1 && spark {
		s.apply(fsm.NumberHostApp, &fsmpb.HostApp{FailoverTimeoutMs: 1, App: &fsmpb.RegisterApp{
			AppId: j.id, FrameworkId: "fw-" + j.id, Totals: []*fsm.ProfileTotal{{Total: fsm.Unlimited}},
		}})
		s.apply(fsm.NumberAppFrameworkEvent, &fsmpb.AppFrameworkEvent{AppId: j.id, Event: &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: "fw-" + j.id}})
	}
	if j.startup >= 0 {
		return false
	}
	if !spark || len(j.parts) > 1 {
		j.work--
	}
	if j.work > 0 {
		for _, m := range s.machines {
			if spark && m.id != s.agents.HeldAgent && m.suits(j.executor, s.freeFor(j, m)) && (j.greedy || len(j.parts) <= j.instances) {
				s.tryExecutor(j, m)
			}
		}
		return false
	}
	if spark {
		s.apply(fsm.NumberStopApp, &fsmpb.StopApp{AppId: j.id})
		s.apply(fsm.NumberAppFrameworkEvent, &fsmpb.AppFrameworkEvent{AppId: j.id, Event: &fsmpb.FrameworkEvent{Event: fsm.FrameworkTearDown}})
	}
	s.status(j.id, fsm.TaskFinished)
	for _, p := range j.parts {
		p.on.free = p.on.free.Plus(p.size)
	}
	j.parts = nil
	return true
}

// tryExecutor launches the largest executor that Apply allows.
func (s *simulation) tryExecutor(j *job, m *machine) {
	size, number := j.executor.Amounts(), len(j.parts)-1
	if j.greedy {
		size.CPUs = s.freeFor(j, m).CPUs
	}
	for ; size.CPUs >= j.executor.CPUs; size.CPUs-- {
		r := s.apply(fsm.NumberLaunchExecutors, &fsmpb.LaunchExecutors{AppId: j.id, Launches: []*fsmpb.ExecutorLaunch{{
			Number: uint64(number), AgentId: m.id, Cores: int64(size.CPUs), MemMib: int64(size.MemMiB),
		}}})
		if r.Launches[0].Code == 0 {
			s.start(j, part{strconv.Itoa(number), m, size})
			return
		}
	}
}

// step runs the leader and the jobs in a random order.
func (s *simulation) step() {
	s.nowMs += tick.Milliseconds()
	jobs := slices.Clone(s.jobs)
	for _, i := range s.Perm(len(jobs) + 1) {
		switch {
		case i == len(jobs) && s.IntN(100) == 0:
			s.failOver()
		case i == len(jobs):
			s.place(1 + s.IntN(2))
		case len(jobs[i].parts) > 0 && s.advance(jobs[i]):
			s.jobs = slices.DeleteFunc(s.jobs, func(j *job) bool { return j == jobs[i] })
		}
	}
}

// finishesBurst submits random jobs, most of them at once, and reports whether all of them finish.
func (s *simulation) finishesBurst() bool {
	for range 5 + s.IntN(20) {
		s.submitRandom()
	}
	for n, idle := 0, 0; idle < 200 && (n < 10 || len(s.jobs) > 0); n, idle = n+1, idle+1 {
		if n < 10 {
			s.submitRandom()
		}
		before := len(s.jobs)
		if s.step(); len(s.jobs) < before {
			idle = 0
		}
	}
	return len(s.jobs) == 0
}

func (s *simulation) String() string {
	var b strings.Builder
	fmt.Fprintln(&b, "limits:", s.limits, "quotas:", s.quotas, "claims:", claimsIn(s.plan.Jobs))
	for _, m := range s.machines {
		fmt.Fprintf(&b, "%+v\n", *m)
	}
	for _, j := range s.jobs {
		fmt.Fprint(&b, j.id, " ", j.queue, " ", j.user, j.driver, j.executor, j.role)
		for _, p := range j.parts {
			fmt.Fprint(&b, " on ", p.on.id)
		}
		fmt.Fprintln(&b)
	}
	return b.String()
}

func TestEveryJobOfABurstFinishes(t *testing.T) {
	for seed := range seeds() {
		if s := newSimulation(t, seed); !s.finishesBurst() {
			t.Errorf("seed %d is stuck:\n%s", seed, s)
		}
	}
}

// This shows that the simulation is able to find the deadlock.
func TestBurstsDeadlockWithoutRoomForExecutors(t *testing.T) {
	for seed := range seeds() {
		s := newSimulation(t, seed)
		if s.reserve = false; !s.finishesBurst() {
			return
		}
	}
	t.Error("no deadlock")
}

func TestNoJobStarvesBehindLaterJobs(t *testing.T) {
	for seed := range seeds() {
		s := newSimulation(t, seed)
		if seed%3 == 0 {
			s.quotas = map[string]float64{"": float64(3 + s.IntN(8))}
		}
		stream := func() {
			small := &job{queue: s.pick("etl", "default"), user: s.pick("ann", "bob"), driver: needs(1, 512), executor: needs(1, 512), instances: 1, work: 1 + s.IntN(5)}
			if seed%10 == 0 { // much longer than holdFor
				small.work *= 10
			}
			if len(s.jobs) < 20 && s.couldFinish(small) {
				s.submitJob(small, 0)
			}
			s.step()
		}
		for range 15 {
			stream()
		}
		large := &job{queue: "etl", user: "ann", driver: s.requirements(4), instances: 1, work: 1}
		if s.IntN(2) == 0 {
			large.executor = s.requirements(6)
		}
		if !s.couldFinish(large) {
			continue
		}
		s.submitJob(large, 0)
		for n := 0; slices.Contains(s.jobs, large); n++ {
			if stream(); n == lastTick {
				t.Errorf("seed %d: %s starves:\n%s", seed, large.id, s)
				break
			}
		}
	}
}
