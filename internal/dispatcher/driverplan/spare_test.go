package driverplan_test

import (
	"strings"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher/driverplan"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

const (
	holdAfter = 30 * time.Second
	holdFor   = time.Minute
)

// spark queues a driver of one core that gets its executors from the nodes.
func (q *queue) spark(executor launch.Requirements) string {
	id := q.submit(0, needs(1, 1024))
	q.executors[id] = executor
	return id
}

func cores(agent string, n float64) mesos.Offer {
	return offer("o-"+agent, agent, scalars(n, 65536)...)
}

// situation has a leader that has seen the agents idle long ago, and holds these offers.
func (q *queue) situation(idle []mesos.Offer, offers ...mesos.Offer) planner.Snapshot {
	agents, now := planner.NewAgentTracker(fsm.New().View(), planner.OfferScope{}), time.UnixMilli(q.nowMs)
	agents.ObserveOffers(planner.OfferScope{}, idle, now.Add(-time.Minute))
	agents.ObserveOffers(planner.OfferScope{}, offers, now)
	return planner.Snapshot{
		Rules: planner.Rules{HoldAfter: holdAfter, HoldFor: holdFor}, Round: &planner.Round{Offers: offers},
		View: q.state.View(), Now: now, WallTime: now, Driver: q.need, Agents: agents.Snapshot(),
	}
}

// why returns the reasons that a plan gives for the wait of a driver: under its limits, and on the agents.
func (q *queue) why(p *planner.Plan, id string) (limit, agents string) {
	d, _ := q.state.Driver(id)
	need, _ := q.need(d)
	wait := p.WaitOf(d, &need)
	return driverplan.DescribeLimitWait(q.state.View(), d, &need, wait), driverplan.DescribeAgentWait(&need, wait)
}

func (q *queue) decideAmong(idle []mesos.Offer, offers ...mesos.Offer) *planner.Plan {
	s := q.situation(idle, offers...)
	return planner.Make(s)
}

func TestEightCoresRunFourJobs(t *testing.T) {
	q := newQueue(t)
	for range 8 {
		q.spark(needs(1, 1024))
	}
	q.submit(0, needs(1, 1024)) // needs no executor, but may not take the room of those of the others
	p := q.decide(cores("x", 4), cores("y", 4))
	wantPlan(t, p, "x: d0001 d0002", "y: d0003 d0004")
	if p.NumBlocked != 5 || p.NumUnplaced != 5 {
		t.Errorf("NumBlocked = %d and NumUnplaced = %d, want 5 each", p.NumBlocked, p.NumUnplaced)
	}
}

func TestRoomForExecutorsCountsMemory(t *testing.T) {
	q := newQueue(t)
	first := q.spark(needs(1, 4096))
	q.spark(needs(1, 4096))
	wantPlan(t, q.decide(offer("o", "x", scalars(16, 8192)...)), "x: "+first)
}

func TestADriverLeavesTheOnlyLargeAgentToItsExecutor(t *testing.T) {
	q := newQueue(t)
	id, idle := q.spark(needs(4, 1024)), []mesos.Offer{cores("large", 4), cores("small", 1)}
	wantPlan(t, q.decideAmong(idle, idle...), "small: "+id)
	wantPlan(t, q.decideAmong(idle, cores("large", 4)))
	wantPlan(t, q.decideAmong(idle, cores("small", 1)), "small: "+id) // no other such driver is launched
}

func TestAnExecutorThatFitsNoAgentIsOwedNothing(t *testing.T) {
	q := newQueue(t)
	huge := q.spark(needs(64, 1024))
	q.spark(needs(64, 1024)) // waits, because the agent may only seem small
	first, second := q.spark(needs(1, 1024)), q.spark(needs(1, 1024))
	wantPlan(t, q.decide(cores("x", 5)), "x: "+huge+" "+first+" "+second)
}

func TestADriverThatWaitsForAnotherOversizedJobClaimsNoAgent(t *testing.T) {
	q := newQueue(t)
	q.spark(needs(64, 1024))
	q.submit(0, needs(3, 1024))
	q.spark(needs(64, 1024))
	q.nowMs += holdAfter.Milliseconds()
	small := q.submit(0, needs(1, 1024))
	wantPlan(t, q.decideAmong(nil, cores("x", 5)), "x: d0001 d0002 "+small)
}

func TestAnOfferThatWasJustDeclinedIsRoomForAnExecutor(t *testing.T) {
	q := newQueue(t)
	q.launch(q.spark(needs(2, 1024)), "x")
	id, idle := q.spark(needs(2, 1024)), []mesos.Offer{cores("x", 2), cores("y", 4)}
	s := q.situation(idle, cores("x", 1))
	wantPlan(t, planner.Make(s))
	agents := s.Agents.Tracker()
	agents.ObserveOffers(planner.OfferScope{}, []mesos.Offer{cores("y", 4)}, s.Now.Add(-time.Second))
	s.Agents = agents.Snapshot()
	wantPlan(t, planner.Make(s), "x: "+id)
	agents.ObserveChange(&fsm.Change{Event: fsm.EventLaunch, Executor: &fsm.Executor{AgentID: "y", Cores: 1}}, s.Now)
	s.Agents = agents.Snapshot()
	wantPlan(t, planner.Make(s))
}

func TestAWaitingExecutorDelaysOnlyItsAgentsAndNotForever(t *testing.T) {
	q := newQueue(t)
	q.launch(q.spark(needs(8, 1024)), "small")
	q.launch(q.submit(0, needs(4, 1024)), "large") // never ends
	id, idle := q.spark(needs(1, 1024)), []mesos.Offer{cores("large", 8), cores("small", 4)}
	wantPlan(t, q.decideAmong(idle, cores("large", 4), cores("small", 3)), "small: "+id)
	p := q.decideAmong(idle, cores("large", 4))
	wantPlan(t, p)
	q.nowMs += holdFor.Milliseconds() + 1
	wantPlan(t, q.decideAmong(idle, cores("large", 4)), "large: "+id)
}

func TestNoAgentIsHeldThatAnExecutorNeeds(t *testing.T) {
	q := newQueue(t)
	owed := q.spark(needs(1, 1024))
	q.launch(owed, "x")
	q.submit(0, needs(2, 1024))
	q.nowMs += holdAfter.Milliseconds()
	if p := q.decideAmong(nil, cores("x", 1)); p.Hold.AgentID != "" || len(p.Declines) != 1 {
		t.Errorf("while an executor needs the agent, the plan holds %q and declines %v, want no hold and one decline", p.Hold.AgentID, p.Declines)
	}
	delete(q.executors, owed)
	if p := q.decideAmong(nil, cores("x", 1)); p.Hold.AgentID != "x" {
		t.Errorf("once no executor needs the agent, the plan holds %q, want x", p.Hold.AgentID)
	}
}

func TestWaitingDriversSayWhy(t *testing.T) {
	q := newQueue(t)
	q.launch(q.spark(needs(2, 1024)), "x")
	id := q.spark(needs(2, 1024))
	explain := func(free float64) (limit, agents string) {
		s := q.situation(nil, cores("x", free))
		s.Round = nil
		return q.why(planner.Make(s), id)
	}
	_, why := explain(4)
	assert.Contains(t, why, "its first executor (2 cpus, 1 GiB) and those of 1 launched driver")
	_, why = explain(5)
	assert.Equal(t, "the reason with 5 free cores", why, "")
	for limit, want := range map[float64]string{
		6:   "",
		3.5: "uses 3 of 3.5 cores in total, and this driver with one executor needs 3",
		5:   "uses 3 of 5 cores in total, and this driver with one executor needs 3",
		2.5: "with one executor, the driver needs 3 cores, but queue 'default' is limited to 2.5 cores",
		0.5: "the driver needs 1 core, but queue 'default' is limited to 0.5 cores (--total-cores)",
	} {
		q.apply(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "default", TotalCores: limit}})
		if why, _ := explain(8); !strings.Contains(why, want) || (why == "") != (want == "") {
			t.Errorf("Limit with %g cores = %q, want %q", limit, why, want)
		}
	}
}

func (q *queue) totalCores(n float64) {
	q.apply(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "default", TotalCores: n}})
}

func TestAJobThatCouldNeverGetAnExecutorUnderItsLimitIsNotLaunched(t *testing.T) {
	q := newQueue(t)
	q.totalCores(4)
	q.spark(needs(4, 1024))
	sound := q.spark(needs(3, 1024))
	q.nowMs += holdAfter.Milliseconds()
	wantPlan(t, q.decideAmong(nil, cores("x", 16)), "x: "+sound)
}

func TestNoAgentIsSetAsideForAnExecutorThatItsLimitForbids(t *testing.T) {
	q := newQueue(t)
	q.launch(q.spark(needs(8, 1024)), "x")
	q.launch(q.submit(0, needs(1, 1024)), "x")
	q.totalCores(9)
	other := q.submitFor("etl", "")
	q.executors[other] = needs(8, 1024)
	wantPlan(t, q.decideAmong(nil, cores("x", 6), cores("y", 8)), "x: "+other)
}

func TestAFirstExecutorGetsItsTurnUnderALimit(t *testing.T) {
	q := newQueue(t)
	q.totalCores(6)
	q.launch(q.spark(needs(5, 1024)), "x")
	q.submit(0, needs(1, 1024))
	wantPlan(t, q.decideAmong(nil, cores("x", 16)))
}

func TestRoomIsKeptForTwoMinutesForADriverThatHasNotAsked(t *testing.T) {
	for _, asks := range []bool{false, true} {
		q := newQueue(t)
		first := q.spark(needs(4, 1024))
		if q.launch(first, "x"); asks {
			q.apply(fsmpb.NumberHostApp, &fsmpb.HostApp{FailoverTimeoutMs: 1, App: &fsmpb.RegisterApp{
				AppId: first, FrameworkId: "fw-" + first, Totals: []*fsm.ProfileTotal{{Total: 1}},
			}})
		}
		q.spark(needs(4, 1024))
		q.nowMs += 2*time.Minute.Milliseconds() - 1
		wantPlan(t, q.decideAmong(nil, cores("x", 7)))
		q.nowMs++
		if p := q.decideAmong(nil, cores("x", 7)); (len(p.Accepts) == 0) != asks {
			t.Errorf("launched %v, want the room kept: %t", placed(p), asks)
		}
	}
}
