package planner

import (
	"fmt"
	"math"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// full returns two agents that two notebooks fill, and a guarantee for half of that.
func full(t *testing.T) *world {
	w := newWorld(t, 8, 8)
	w.guarantee("etl", 8)
	w.notebook("ann", "", 4, 2)
	w.notebook("bob", "adhoc", 4, 2)
	w.run(1)
	return w
}

func TestBothDelaysSurviveASnapshotAndThePlanThenRests(t *testing.T) {
	w := full(t)
	w.submit("job", "etl", 1, 2)
	w.run(delay)
	w.wantPreempted()
	w.failOver()
	w.run(1)
	w.wantPreempted("bob/3", "ann/3")
	w.failOver()
	w.run(delay - 1)
	w.wantLive("bob", 4)
	w.run(4)
	w.wantLive("job", 1)
	w.wantPreempted("bob/3", "ann/3")
	if p := Make(w.situation()); p.Enforce != nil || p.TimeDependent {
		t.Errorf("decision = %v, pending = %v, want nothing left to do", p.Enforce, p.TimeDependent)
	}
}

func TestTheNewestExecutorIsTakenWhereverTheJobClaimedRoomBefore(t *testing.T) {
	w := newWorld(t, 2, 2)
	w.guarantee("etl", 2)
	w.notebook("ann", "", 2, 2)
	w.submit("job", "etl", 1, 1)
	oldest := w.live("ann")[0].AgentID
	w.do(fsmpb.NumberEnforceGuarantees, &fsmpb.EnforceGuarantees{Claims: []*fsm.Claim{{
		Queue: "etl", DriverId: "job", SinceMs: w.now.UnixMilli(),
		Rooms: []*fsmpb.Room{{AgentId: oldest, Cores: 1, MemMib: 1024, Driver: true}, {AgentId: oldest, Cores: 1, MemMib: 1024}},
	}}})
	w.run(delay + 1)
	w.wantPreempted("ann/1")
}

func TestAVictimThatHasBecomeTheLastExecutorStaysUntilThereIsAnother(t *testing.T) {
	w := newWorld(t, 4, 2, 2)
	w.guarantee("etl", 2)
	w.notebook("ann", "", 2, 2)
	w.notebook("bob", "", 2, 2)
	w.notebook("job", "etl", 1, 2)
	w.run(delay + 1)
	w.wantPreempted("bob/1")
	w.agents[1] = 0
	w.report("bob", 0, fsmpb.TaskLost)
	w.run(delay)
	w.failOver()
	w.run(delay + 2)
	w.wantLive("bob", 1)
	w.wantLive("job", 1)
	w.wantPreempted("bob/1", "ann/1")
	if c := Make(w.situation()).Enforce; c != nil {
		t.Errorf("decision = %v, want nothing to commit", c)
	}
	w.agents = append(w.agents, 4)
	w.run(2)
	if e, _ := w.state.Executor("bob", "1"); e.State != fsm.ExecutorKilled {
		t.Errorf("the victim is %s beside a new executor, want it to be killed", e.State)
	}
}

func TestPreemptionStopsWhileAnotherFrameworkHoldsTheFreedRoom(t *testing.T) {
	w := full(t)
	w.submit("job", "etl", 1, 2)
	w.run(2 * delay)
	w.others["1"] = 4
	w.run(1)
	w.submit("next", "etl", 1, 2)
	w.failOver()
	w.run(10 * delay)
	w.wantPreempted("bob/3", "ann/3")
	w.wantProblem(problemLost)
	clear(w.others)
	w.run(3 * delay)
	w.wantLive("job", 1)
	w.wantLive("next", 1)
}

func TestRoomThatAJobDoesNotUseGoesBackToBorrowers(t *testing.T) {
	for name, executors := range map[string]int64{"the driver is not launched": -1, "it never asks": 0} {
		t.Run(name, func(t *testing.T) {
			w := full(t)
			w.submit("job", "etl", executors, 2)
			w.run(20 * delay)
			w.wantPreempted("bob/3", "ann/3")
			w.wantLive("bob", 3-int(executors))
		})
	}
}

func TestAFineGrainedSessionKeepsItsClaimWhileItReconnects(t *testing.T) {
	w := full(t)
	w.host(&fsmpb.HostApp{Queue: "etl", FineGrained: true, App: &fsmpb.RegisterApp{AppId: "session", FrameworkId: "session"}}, 1)
	w.apps["session"].Task = room.Size{MilliCores: 1000}
	w.apps["session"].HasTasks = true
	s := w.situation()
	c := Make(s).Enforce
	w.do(fsmpb.NumberEnforceGuarantees, c)
	s.View, s.ConnectedSince = w.state.View(), s.Now
	w.apps["session"].HasTasks = false
	if c := Make(s).Enforce; c != nil {
		t.Errorf("the new leader decides %v, want no change", c)
	}
	s.Now = s.Now.Add(reconnectTimeout)
	if c := Make(s).Enforce; c == nil || len(c.Claims) > 0 {
		t.Errorf("later, it decides %v, want the claim to end", c)
	}
}

func TestJobsThatCannotStartDoNotHideOneThatCan(t *testing.T) {
	w := full(t)
	policy := proto.CloneOf(w.state.View().Policy())
	policy.MaxDrivers = 1000
	w.do(fsmpb.NumberSetPolicy, policy)
	for i := range int64(256) {
		w.submit(fmt.Sprint("large", i), "etl", 1, 7+i%8)
	}
	w.submit("job", "etl", 1, 1)
	w.run(1)
	if claims := Make(w.situation()).Claims; len(claims) != 1 || claims[0].Driver != "job" {
		t.Errorf("claims = %+v, want that of the small job", claims)
	}
}

// BenchmarkPreemption finds room for 1,000 executors, on 10,000 full agents.
func BenchmarkPreemption(b *testing.B) {
	w := newWorld(b)
	for app := range 500 {
		c := &fsmpb.LaunchExecutors{AppId: fmt.Sprint("app", app)}
		w.host(&fsmpb.HostApp{App: &fsmpb.RegisterApp{AppId: c.AppId, FrameworkId: c.AppId, Totals: []*fsm.ProfileTotal{{Total: 40}}}}, 2)
		for n := range uint64(40) {
			if n%2 == 0 {
				w.agents = append(w.agents, 4)
			}
			c.Launches = append(c.Launches, &fsmpb.ExecutorLaunch{Number: n, AgentId: fmt.Sprint(len(w.agents) - 1), Cores: 2, MemMib: 2048})
		}
		w.do(fsmpb.NumberLaunchExecutors, c)
	}
	w.guarantee("etl", 10_000)
	w.host(&fsmpb.HostApp{Queue: "etl", App: &fsmpb.RegisterApp{AppId: "job", FrameworkId: "job", Totals: []*fsm.ProfileTotal{{Total: 1000}}}}, 4)
	w.now = w.now.Add(time.Minute)
	s := w.situation()
	for b.Loop() {
		if c := Make(s).Enforce; len(c.Claims[0].Rooms) != 1000 {
			b.Fatalf("%d rooms, want 1000", len(c.Claims[0].Rooms))
		}
	}
}

// The maintenance may have been cancelled, or the application may not decommission its executors.
func TestANoticeOfMaintenanceDoesNotProtectAnExecutor(t *testing.T) {
	for name, c := range map[string]struct{ agents, want []string }{
		"all have one, and the last is kept": {[]string{"0", "1"}, []string{"ann/2", "ann/1"}},
		"the last one without it is kept":    {[]string{"0"}, []string{"ann/1", "ann/0"}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 4, 2)
			w.guarantee("etl", 6)
			w.notebook("ann", "", 3, 2)
			for _, agent := range c.agents {
				w.do(fsmpb.NumberAnnounceMaintenance,
					&fsmpb.AnnounceMaintenance{AppId: "ann", Agents: []*fsmpb.Maintenance{{AgentId: agent, StartMs: w.now.UnixMilli()}}})
			}
			w.notebook("job", "etl", 3, 2)
			w.run(10 * delay)
			w.wantLive("job", 2)
			w.wantPreempted(c.want...)
		})
	}
}

// round returns the drivers that a plan launches on an offer of the first agent, which has eight cores and one port.
func (w *world) round() (launched []*fsm.Driver) {
	s := w.situation()
	resources := []mesos.Resource{mesosutil.NewScalarResource("cpus", 8, "", nil), mesosutil.NewScalarResource("mem", 8192, "", nil)}
	s.Round = &Round{Offers: []mesos.Offer{{AgentID: mesos.AgentID{Value: "0"}, Resources: resources}}}
	s.Driver = func(*fsm.Driver) (DriverNeeds, error) {
		return DriverNeeds{Driver: Need{Size: cores(1), Ports: []uint64{80}, Predicate: func(*Agent, []mesos.Resource) bool { return true }}}, nil
	}
	for _, a := range Make(s).Accepts {
		launched = append(launched, a.Drivers...)
	}
	return launched
}

func TestTwoGuaranteedDriversDoNotGetTheSamePort(t *testing.T) {
	w := newWorld(t, 8)
	w.guarantee("etl", 8)
	w.submit("first", "etl", -1, 1)
	w.submit("second", "etl", -1, 1)
	if launched := w.round(); len(launched) != 1 {
		t.Errorf("%d drivers are launched, want 1", len(launched))
	}
}

func TestADriverWhoseApplicationsHadTwoClaimsGetsOne(t *testing.T) {
	w := newWorld(t, 8)
	w.guarantee("etl", 8)
	w.submit("job", "etl", -1, 1)
	rooms := []*fsmpb.Room{{AgentId: "0", Cores: 1, MemMib: 1024}}
	w.do(fsmpb.NumberEnforceGuarantees, &fsmpb.EnforceGuarantees{Claims: []*fsm.Claim{
		{Queue: "etl", DriverId: "job", AppId: "a", Rooms: rooms}, {Queue: "etl", DriverId: "job", AppId: "b", Rooms: rooms},
	}})
	if claims := Make(w.situation()).Claims; len(claims) != 1 {
		t.Errorf("claims = %v, want one", claims)
	}
}

// The master may list the agents before it has reported the tasks, and until then a new leader launches no driver.
func TestANewLeaderKeepsTheClaimOfADriverThatItCannotLaunchYet(t *testing.T) {
	w := full(t)
	w.submit("job", "etl", 1, 2)
	w.run(delay + 1)
	w.failOver()
	s := w.situation()
	s.ConnectedSince, s.UnreconciledSeq = s.Now, math.MaxUint64
	if p := Make(s); len(p.Claims) != 1 || p.Enforce != nil {
		t.Errorf("claims = %v, decision = %v, want the claim to stay as it is", p.Claims, p.Enforce)
	}
	s.ConnectedSince = s.Now.Add(-reconnectTimeout)
	if p := Make(s); len(p.Claims) != 0 {
		t.Errorf("claims = %v, want none if Mesos takes that long", p.Claims)
	}
}

// The offer for its executor's room came first, and the plan that swapped the two rooms was never committed.
func TestADriverThatStartsInItsExecutorsRoomLeavesItsOwnToTheExecutor(t *testing.T) {
	w := newWorld(t, 1, 1, 1)
	w.guarantee("etl", 2)
	w.notebook("ann", "", 3, 1)
	w.submit("job", "etl", 1, 1)
	w.run(delay + 2)
	rooms := w.state.View().Claims()[0].Rooms
	ofDriver, ofExecutor := rooms[0].AgentId, rooms[1].AgentId
	w.do(fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{
		{DriverId: "job", TaskId: "job", AgentId: ofExecutor, FrameworkId: "fw-job"},
	}})
	if got := Make(w.situation()).Claims[0].Rooms; len(got) != 1 || got[0].Agent != ofDriver {
		t.Errorf("rooms = %+v, want one on agent %s", got, ofDriver)
	}
}

func TestAskingWhyOneDriverWaitsDoesNotChangeTheAnswerForAnother(t *testing.T) {
	w := newWorld(t, 16)
	w.do(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "etl", TotalCores: 4}})
	w.submit("first", "etl", 1, 2)
	w.submit("second", "etl", 1, 2)
	w.now = w.now.Add(2 * time.Minute)
	s := w.situation()
	s.Round, s.HoldAfter = new(Round), time.Minute // so that the first driver claims its room under the limit
	plan := Make(s)
	causeOf := func(id string) WaitCause {
		d, _ := s.View.Driver(id)
		needs := assert.Must(s.Driver(d))
		return plan.WaitOf(d, &needs).Cause
	}
	assert.Equal(t, "why the second driver waits", causeOf("second"), AccountLimit)
	assert.Equal(t, "why the first driver waits", causeOf("first"), NoWait)
	assert.Equal(t, "why the second driver waits, asked again", causeOf("second"), AccountLimit)
}

func TestAJobThatExceedsAMesosQuotaIsToldSo(t *testing.T) {
	w := newWorld(t, 8)
	w.quota = 2
	w.guarantee("etl", 8)
	w.notebook("job", "etl", 1, 4)
	w.run(1)
	w.wantProblem(problemNoAgent)
}

func TestACommittedClaimStaysWhileThePlannerCannotDecideIt(t *testing.T) {
	const kept = "job 2@0"
	unknownAgents := func(_ *world, s *Snapshot) { s.AgentsKnown = false }
	for name, c := range map[string]struct {
		claim  *fsm.Claim
		change func(*world, *Snapshot)
		want   string
	}{
		"the agents are unknown":  {&fsm.Claim{Queue: "etl", AppId: "job"}, unknownAgents, kept},
		"its guarantee is gone":   {&fsm.Claim{Queue: "ml", AppId: "job"}, unknownAgents, ""},
		"its driver is forgotten": {&fsm.Claim{Queue: "etl", DriverId: "gone"}, unknownAgents, ""},
		"another has the drivers": {&fsm.Claim{Queue: "etl", DriverId: "driver"}, func(_ *world, s *Snapshot) { s.Driver = nil }, "driver 2@0"},
		"another hosts it":        {&fsm.Claim{Queue: "etl", AppId: "job"}, func(_ *world, s *Snapshot) { s.App = nil }, kept},
		"it has yet to reconnect": {&fsm.Claim{Queue: "etl", AppId: "job"}, func(w *world, s *Snapshot) {
			s.ConnectedSince = s.Now
			clear(w.apps)
		}, kept},
		"it never reconnects": {&fsm.Claim{Queue: "etl", AppId: "job"}, func(w *world, _ *Snapshot) { clear(w.apps) }, ""},
	} {
		w := newWorld(t, 8)
		w.guarantee("etl", 8)
		w.ask("job", "etl", 0, 0, 2)
		if c.claim.DriverId == "driver" {
			w.queueDriver("driver", "etl", 2)
		}
		c.claim.Rooms = []*fsmpb.Room{{AgentId: "0", Cores: 2, MemMib: 2048}}
		w.do(fsmpb.NumberEnforceGuarantees, &fsmpb.EnforceGuarantees{Claims: []*fsm.Claim{c.claim}})
		s := w.situation()
		c.change(w, &s)
		assert.Equal(t, name, claimedBy(Make(s)), c.want)
	}
}

func TestANewLeaderKeepsOnlyATimerOfUnusedRoomThatHasExpired(t *testing.T) {
	now := time.Unix(1e6, 0)
	for problem, want := range map[claimProblem]bool{"": false, problemUnused: true} {
		p := &planning{Snapshot: &Snapshot{ConnectedSince: now}, nowMs: now.UnixMilli()}
		j := &job{Claim: new(Claim), requesting: true}
		p.beginClaim(j, StageGuaranteed, &Claim{freeSinceMs: now.Add(-2 * claimBackoff).UnixMilli(), problem: problem})
		assert.Equal(t, "forfeited with the problem "+string(problem), p.hasForfeitedClaim(j), want)
	}
}

func TestPreemptionNoticesAnotherFrameworkUnderAMesosQuota(t *testing.T) {
	w := newWorld(t, 8)
	w.quota = 6
	s := w.situation()
	s.Master.quotas[0].foreign = cores(2)
	e := &enforcement{planning: newPlanning(&s)}
	for name, c := range map[string]struct {
		before *fsmpb.Room
		want   bool
	}{
		"it held less":       {roomToCommit(cores(1), "", "*"), true},
		"it held as much":    {roomToCommit(cores(2), "", "*"), false},
		"another quota":      {roomToCommit(cores(1), "", "web"), false},
		"an agent that left": {roomToCommit(cores(1), "gone", ""), false},
	} {
		assert.Equal(t, name, e.foreignGrew(&job{Claim: &Claim{foreign: []*fsmpb.Room{c.before}}}), c.want)
	}
}

func TestTheRoomOutsideFirmGuaranteesIsWhatTheDriversCanHave(t *testing.T) {
	for name, c := range map[string]struct {
		quota  int64
		change func(*Agent)
		want   float64
	}{
		"all agents":            {0, func(*Agent) {}, 13},
		"one is in maintenance": {0, func(a *Agent) { a.Maintenance = new(mesos.Unavailability) }, 5},
		"one was never offered": {0, func(a *Agent) { a.Resources = nil }, 5},
		"a Mesos quota":         {10, func(*Agent) {}, 7},
	} {
		w := newWorld(t, 8, 8)
		w.quota = c.quota
		w.do(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "etl", GuaranteedCores: 3, Firm: true}})
		s := w.situation()
		for _, a := range s.Agents.All {
			a.Resources = offerOf(a.ID, 8).Resources
		}
		c.change(s.Agents.All[0])
		assert.Equal(t, name, newPlanning(&s).firmLimit.quota.TotalCores, c.want)
	}
}

func TestAnExecutorIsBorrowedIfItsQueueKeepsEitherResourceInFull(t *testing.T) {
	for held, want := range map[room.Size]bool{cores(4): false, room.Of(5, 2048, 0): true, room.Of(2, 5120, 0): true} {
		p := &planning{guarantees: map[string]guarantee{"": {Size: cores(4)}}, heldByQueue: map[string]room.Size{"": held}}
		assert.Equal(t, fmt.Sprint("borrowed from ", held), p.isBorrowed(&holding{Size: cores(1)}), want)
	}
	assert.Equal(t, "no victim is better than one", compareVictims(nil, []*holding{{}}), -1)
	assert.Equal(t, "one victim is worse than none", compareVictims([]*holding{{}}, nil), 1)
}

func TestAStoppedApplicationIsExpectedToEndOnlyForAWhile(t *testing.T) {
	w := newWorld(t, 2)
	w.ask("ann", "", 1, 1, 2)
	w.do(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: "ann"})
	w.now = w.now.Add(time.Minute)
	w.ask("job", "", 0, 1, 2)
	s := w.situation()
	s.HoldFor = time.Second
	assert.Equal(t, "the claims while it ends", claimedBy(Make(s)), "job 2@0")
	w.now = w.now.Add(terminationTimeout)
	s = w.situation()
	var terminating []bool
	for h := range holdingsIn(&s) {
		terminating = append(terminating, h.terminating)
	}
	assert.Elements(t, "whether its executor is still expected to end", terminating, []bool{false})
}
