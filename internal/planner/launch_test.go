package planner

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// offering is situation, with a round in which the dispatcher is offered all free room. No driver needs executors.
func (w *world) offering() Snapshot {
	s, free := w.situation(), w.free()
	s.Round, s.Cache = new(Round), new(Cache)
	for i := range w.agents {
		if id := fmt.Sprint(i); free[id] > 0 {
			s.Offers = append(s.Offers, offerOf(id, free[id]))
		}
	}
	s.Driver = func(d *fsm.Driver) (DriverNeeds, error) { return DriverNeeds{Driver: Need{Size: SizeOfDriver(d)}}, nil }
	return s
}

func (w *world) shareFairly() {
	policy := proto.CloneOf(w.state.View().Policy())
	policy.FairShares = true
	w.do(fsmpb.NumberSetPolicy, policy)
}

// queueDriver submits a supervised driver with n cores.
func (w *world) queueDriver(id, queue string, n int64) {
	w.do(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{DriverId: id, Queue: queue, Cores: float64(n), MemMib: 1024 * n, Supervise: true})
}

// start launches a driver on the first agent, and nominates an agent for its executor.
func (w *world) start(id, nominated string) {
	w.do(fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{
		{DriverId: id, TaskId: id, AgentId: "0", FrameworkId: "fw-" + id, ExecutorAgentId: nominated},
	}})
}

func (w *world) reportDriver(id string, state fsm.TaskState) {
	w.do(fsmpb.NumberRecordStatuses, &fsmpb.RecordStatuses{Statuses: []*fsm.Status{{TaskId: id, State: int32(state)}}})
}

// ask starts an application that wants total executors, and has some of them on the first agent.
func (w *world) ask(id, queue string, has, total, size int64) *App {
	register := &fsmpb.RegisterApp{AppId: id, FrameworkId: id, Totals: []*fsm.ProfileTotal{{Total: total}}}
	w.host(&fsmpb.HostApp{Queue: queue, App: register}, size)
	for n := range uint64(has) {
		w.do(fsmpb.NumberLaunchExecutors, &fsmpb.LaunchExecutors{AppId: id, Launches: []*fsmpb.ExecutorLaunch{
			{Number: n, AgentId: "0", Cores: size, MemMib: 1024 * size},
		}})
		w.report(id, n, fsmpb.TaskRunning)
	}
	return w.apps[id]
}

func launchedBy(p *Plan) string {
	var ids []string
	for _, a := range p.Accepts {
		for _, d := range a.Drivers {
			ids = append(ids, d.ID)
		}
	}
	return strings.Join(ids, " ")
}

// claimedBy lists the claims of a plan, each with its rooms as cores@agent.
func claimedBy(p *Plan) string {
	var words []string
	for _, c := range p.Claims {
		words = append(words, c.Name())
		for _, r := range c.Rooms {
			words = append(words, fmt.Sprint(r.Cores(), "@", r.Agent))
		}
	}
	return strings.Join(words, " ")
}

func TestARetryKeepsItsPlaceOnceItIsDue(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(*world)
		want    string
	}{
		"by age":           {func(*world) {}, "earlier retry later"},
		"with fair shares": {(*world).shareFairly, "earlier retry later"},
		"with a guarantee": {func(w *world) { w.guarantee("etl", 1) }, "retry earlier later"},
	} {
		w := newWorld(t, 8)
		c.prepare(w)
		w.queueDriver("earlier", "other", 1)
		w.queueDriver("retry", "etl", 1)
		w.start("retry", "")
		w.reportDriver("retry", fsmpb.TaskFailed)
		assert.Equal(t, name+": launched before it is due", launchedBy(Make(w.offering())), "earlier")
		w.queueDriver("later", "etl", 1)
		w.now = w.now.Add(time.Hour)
		assert.Equal(t, name+": launched once it is due", launchedBy(Make(w.offering())), c.want)
		s := w.offering()
		s.UnreconciledSeq = 1 << 60
		assert.Equal(t, name+": launched before the reconciliation", launchedBy(Make(s)), "")
	}
}

func TestARoundEndsAtMaxLaunchesAndRejectsInvalidDrivers(t *testing.T) {
	for name, prepare := range map[string]func(*world){
		"by age": func(*world) {}, "with fair shares": (*world).shareFairly, "with a guarantee": func(w *world) { w.guarantee("etl", 8) },
	} {
		w := newWorld(t, 8)
		prepare(w)
		for i, id := range []string{"invalid", "first", "second"} {
			w.queueDriver(id, "etl", int64(1+i))
		}
		s := w.offering()
		valid := s.Driver
		s.MaxLaunches, s.Driver = 1, func(d *fsm.Driver) (DriverNeeds, error) {
			if d.ID == "invalid" {
				return DriverNeeds{}, errors.New("no jar")
			}
			return valid(d)
		}
		p := Make(s)
		assert.Equal(t, name+": launched", launchedBy(p), "first")
		assert.Equal(t, name+": there is more to do", p.More, true)
		s.MaxLaunches = 0
		assert.Elements(t, name+": rejected", Make(s).Rejects, []Reject{{"invalid", "no jar"}})
	}
}

func TestAClaimThatIsLeftUnusedEndsForAWhile(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(*world)
		want    string
	}{
		"a queued driver": {func(w *world) { w.queueDriver("job", "etl", 2) }, "job 2@0"},
		"an application":  {func(w *world) { w.ask("job", "etl", 0, 1, 2) }, "job 2@0"},
		"a nomination": {func(w *world) {
			w.submit("job", "etl", 1, 2)
			w.start("job", "1")
			w.host(&fsmpb.HostApp{App: &fsmpb.RegisterApp{AppId: "job", FrameworkId: "fw-job", Totals: []*fsm.ProfileTotal{{Total: 1}}}}, 2)
		}, "job 2@"},
	} {
		w := newWorld(t, 8, 8)
		c.prepare(w)
		var jobs map[string]*Claim
		claimedAfter := func(d time.Duration) string {
			w.now = w.now.Add(d)
			s := w.situation()
			if name == "a queued driver" {
				s = w.offering()
				s.Offers = nil
			}
			s.HoldAfter, s.PreviousJobs = time.Second, jobs
			p := Make(s)
			jobs = p.Jobs
			return claimedBy(p)
		}
		assert.Contains(t, claimedAfter(time.Second), c.want)
		assert.Contains(t, claimedAfter(unusedClaimTimeout-time.Second), c.want)
		assert.Equal(t, name+": the claim after the timeout", claimedAfter(time.Second), "")
		assert.Equal(t, name+": the claim during the backoff", claimedAfter(claimBackoff-unusedClaimTimeout-time.Second), "")
		assert.Contains(t, claimedAfter(time.Second), c.want)
	}
}

func TestAFirstExecutorKeepsItsAgentUntilThatRoomIsGone(t *testing.T) {
	const kept, moved = "job 2@1", "job 2@0"
	for name, c := range map[string]struct {
		need            Need
		change          func(*world)
		agentsUnknown   bool
		first, afterTTL string
	}{
		"the room is free":             {first: kept, afterTTL: kept},
		"another framework has it":     {change: func(w *world) { w.others["1"] = 2 }, first: kept, afterTTL: moved},
		"the agent is gone":            {change: func(w *world) { w.agents = w.agents[:1] }, first: moved, afterTTL: moved},
		"the agents are not known yet": {change: func(w *world) { w.agents = w.agents[:1] }, agentsUnknown: true, first: kept, afterTTL: kept},
		"it is in another zone":        {need: Need{Constraints: needsZone("east")}, first: moved, afterTTL: moved},
		"it lacks a custom resource": {
			need: Need{Predicate: func(a *Agent, _ []mesos.Resource) bool { return a.ID == "0" }}, first: kept, afterTTL: moved,
		},
		"a guarantee claims it": {change: func(w *world) {
			w.guarantee("ml", 2)
			w.ask("sure", "ml", 0, 1, 2).Executor = func(*fsm.ProfileTotal) (Need, bool) {
				return Need{Size: cores(2), Predicate: func(a *Agent, _ []mesos.Resource) bool { return a.ID == "1" }}, false
			}
		}, first: "sure 2@1 " + moved, afterTTL: "sure 2@1 " + moved},
		"the driver is being killed": {change: func(w *world) { w.do(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: "job"}) }},
		"the driver never asks":      {change: func(w *world) { w.now = w.now.Add(firstRequestTimeout + time.Second) }},
	} {
		w := newWorld(t, 8, 2)
		w.submit("job", "etl", 1, 2)
		w.start("job", "1")
		if c.change != nil {
			c.change(w)
		}
		c.need.Size = cores(2)
		var jobs map[string]*Claim
		for _, want := range []string{c.first, c.afterTTL} {
			s := w.situation()
			s.Agents.All[0].Attributes = inZone("east")
			s.AgentsKnown, s.PreviousJobs = !c.agentsUnknown, jobs
			s.Driver = func(*fsm.Driver) (DriverNeeds, error) { return DriverNeeds{Need{Size: cores(1)}, &c.need}, nil }
			p := Make(s)
			assert.Equal(t, name, claimedBy(p), want)
			jobs, w.now = p.Jobs, w.now.Add(OfferTTL)
		}
	}
}

func TestOnlyOneDriverAtATimeStartsWithAnExecutorThatFitsNoAgent(t *testing.T) {
	w := newWorld(t, 8)
	w.submit("first", "etl", 1, 9)
	w.submit("second", "etl", 1, 9)
	launched := func() string {
		s := w.situation()
		s.Round = w.offering().Round
		return launchedBy(Make(s))
	}
	assert.Equal(t, "launched in the first round", launched(), "first")
	w.start("first", "")
	assert.Equal(t, "launched while that starts", launched(), "")
	w.host(&fsmpb.HostApp{App: &fsmpb.RegisterApp{AppId: "first", FrameworkId: "fw-first", Totals: []*fsm.ProfileTotal{{Total: 1}}}}, 9)
	assert.Equal(t, "launched while that waits for its executor", launched(), "")
}

func TestAnApplicationClaimsOnlyWhatItsSettingsAllow(t *testing.T) {
	for name, c := range map[string]struct {
		settings App
		want     string
	}{
		"no limit":           {App{}, "job 2@0 2@0 2@0"},
		"cores for two":      {App{MaxCores: 4}, "job 2@0 2@0"},
		"cores for none":     {App{MaxCores: 1}, ""},
		"GPUs for one":       {App{MaxGPUs: 3}, "job 2@0"},
		"GPUs for none":      {App{MaxGPUs: 1}, ""},
		"refused by Mesos":   {App{Refused: true}, ""},
		"just enough of all": {App{MaxCores: 6, MaxGPUs: 6}, "job 2@0 2@0 2@0"},
	} {
		w := newWorld(t, 8)
		w.guarantee("etl", 8)
		c.settings.Executor = func(*fsm.ProfileTotal) (Need, bool) { return Need{Size: room.Of(2, 0, 2)}, false }
		*w.ask("job", "etl", 0, 3, 2) = c.settings
		s := w.situation()
		share := &s.Agents.All[0].unreserved
		share.free.GPUs, share.capacity.GPUs = 8, 8
		assert.Equal(t, name, claimedBy(Make(s)), c.want)
	}
}

func TestAnExecutorWithoutAFixedSizeClaimsAllThatItWillTake(t *testing.T) {
	for name, c := range map[string]struct {
		quota    *fsm.Quota
		maxCores int64
		want     string
	}{
		"its guarantee": {&fsm.Quota{GuaranteedCores: 6}, 0, "job 6@0"},
		"its agent":     {&fsm.Quota{GuaranteedCores: 12}, 0, "job 8@0"},
		"its settings":  {&fsm.Quota{GuaranteedCores: 6}, 3, "job 3@0"},
		"its limit":     {&fsm.Quota{GuaranteedCores: 6, TotalCores: 5}, 0, "job 5@0"},
	} {
		w := newWorld(t, 8)
		c.quota.Queue = "etl"
		w.do(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: c.quota})
		*w.ask("job", "etl", 0, 1, 1) = App{
			MaxCores: c.maxCores, Executor: func(*fsm.ProfileTotal) (Need, bool) { return Need{Size: cores(1)}, true },
		}
		assert.Equal(t, name, claimedBy(Make(w.situation())), c.want)
	}
}

func TestADriverThatLacksRoomUnderALimitHasItsTurnThere(t *testing.T) {
	for name, quota := range map[string]*fsm.Quota{"cores": {Cores: 2}, "total cores": {TotalCores: 2}, "memory": {TotalMemMib: 2048}} {
		w := newWorld(t, 8)
		quota.Queue = "etl"
		w.do(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: quota})
		w.queueDriver("running", "etl", 1)
		w.start("running", "")
		w.queueDriver("large", "etl", 2)
		w.queueDriver("small", "etl", 1)
		w.now = w.now.Add(2 * time.Second)
		s := w.offering()
		s.HoldAfter = time.Minute
		assert.Equal(t, name+": launched before its turn", launchedBy(Make(s)), "small")
		s = w.offering()
		s.HoldAfter = time.Second
		p := Make(s)
		assert.Equal(t, name+": launched in its turn", launchedBy(p), "")
		assert.Equal(t, name+": the claims", claimedBy(p), "large")

		s = w.offering()
		s.Round = nil
		s.HoldAfter, s.PreviousJobs = time.Second, p.Jobs
		assert.Equal(t, name+": the claims between rounds", claimedBy(Make(s)), "large")
		w.do(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: "large"})
		s.View = w.state.View()
		assert.Equal(t, name+": the claims after it was killed", claimedBy(Make(s)), "")
	}
}

func TestOnlyADriverThatWaitsForNothingButRoomMayClaimIt(t *testing.T) {
	p := newPlanning(listing(nil))
	p.UnreconciledSeq = 1
	for name, c := range map[string]struct {
		driver *fsm.Driver
		want   bool
	}{
		"queued":         {&fsm.Driver{State: fsm.DriverQueued, Seq: 2}, true},
		"retrying":       {&fsm.Driver{State: fsm.DriverRetrying, Seq: 2}, true},
		"launching":      {&fsm.Driver{State: fsm.DriverLaunching, Seq: 2}, false},
		"held":           {&fsm.Driver{State: fsm.DriverQueued, Seq: 2, Replacing: true}, false},
		"not reconciled": {&fsm.Driver{State: fsm.DriverQueued, Seq: 1}, false},
	} {
		assert.Equal(t, name, p.isQueued(c.driver), c.want)
	}
}

func TestAClaimBlocksADriverOnlyOnAnAgentThatCouldRunIt(t *testing.T) {
	w := newWorld(t, 2)
	w.ask("ann", "", 0, 1, 2)
	plan := Make(w.situation())
	for name, c := range map[string]struct {
		need Need
		want WaitCause
	}{
		"the claimed room":    {Need{Size: cores(1)}, ClaimedRoom},
		"more than that":      {Need{Size: cores(3)}, NoWait},
		"another zone":        {Need{Size: cores(1), Constraints: needsZone("east")}, NoWait},
		"another requirement": {Need{Size: cores(1), Predicate: neverMet}, NoWait},
	} {
		assert.Equal(t, name, plan.WaitOf(&fsm.Driver{ID: "job"}, &DriverNeeds{Driver: c.need}).Cause, c.want)
	}
}
