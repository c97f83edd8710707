package planner

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestTheDriverOfTheLowestShareIsLaunchedFirst(t *testing.T) {
	for weight, want := range map[float64]string{1: "b1 b2 a1", 10: "b1 a1 a2"} {
		w := newWorld(t, 5)
		w.shareFairly()
		w.do(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "a", Weight: weight}})
		w.ask("ann", "a", 1, 1, 2)
		for _, id := range []string{"a1", "a2", "a3", "b1", "b2", "b3"} {
			w.queueDriver(id, id[:1], 1)
		}
		assert.Equal(t, fmt.Sprint("launched at weight ", weight), launchedBy(Make(w.offering())), want)
	}
}

func TestGrowingApplicationsClaimTheFreeRoomInTurns(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*world)
		want   string
	}{
		"until they are equal":  {func(*world) {}, "bob 1@0 1@0 1@0 ann 1@0"},
		"within their settings": {func(w *world) { w.apps["bob"].MaxCores = 2 }, "bob 1@0"},
		"all that an executor will take": {func(w *world) {
			w.apps["bob"].Executor = func(*fsm.ProfileTotal) (Need, bool) { return Need{Size: cores(1)}, true }
		}, "bob 4@0"},
		"within their limits": {func(w *world) {
			w.do(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "b", TotalCores: 3}})
		}, "bob 1@0 1@0 ann 1@0"},
	} {
		w := newWorld(t, 8)
		w.shareFairly()
		w.ask("ann", "a", 3, 9, 1)
		w.ask("bob", "b", 1, 9, 1)
		c.change(w)
		assert.Equal(t, name, claimedBy(Make(w.situation())), c.want)
	}
}

func TestAFirstExecutorTakesItsTurnByPriorityBeforeShare(t *testing.T) {
	for priority, want := range map[float64]string{0: "bob", 1: "ann"} {
		w := newWorld(t, 4)
		policy := proto.CloneOf(w.state.View().Policy())
		policy.FairShares, policy.QueuePriorities = true, []*fsmpb.QueuePriority{{Queue: "a", Priority: priority}}
		w.do(fsmpb.NumberSetPolicy, policy)
		w.ask("running", "a", 1, 1, 2)
		w.ask("ann", "a", 0, 1, 2)
		w.ask("bob", "b", 0, 1, 2)
		assert.Equal(t, fmt.Sprint("the first claim at priority ", priority), Make(w.situation()).Claims[0].Name(), want)
	}
}

func TestADriverClaimsFreeRoomInItsTurnWhileItCanUseIt(t *testing.T) {
	w := newWorld(t, 8)
	w.shareFairly()
	w.ask("ann", "a", 6, 9, 1)
	w.queueDriver("job", "b", 2)
	plan := func(previous map[string]*Claim) *Plan {
		s := w.offering()
		s.Offers, s.PreviousJobs = nil, previous
		return Make(s)
	}
	p := plan(nil)
	assert.Equal(t, "the claims", claimedBy(p), "job 2@0")
	assert.Equal(t, "why it goes first", p.Claims[0].String(), "job, which is next by priority and share")
	w.now = w.now.Add(unusedClaimTimeout)
	p = plan(p.Jobs)
	assert.NotContains(t, claimedBy(p), "job")
	assert.NotContains(t, claimedBy(plan(p.Jobs)), "job")
	w.do(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: fsm.FrameworkDisconnect, FrameworkId: "fw"})
	assert.NotContains(t, claimedBy(plan(nil)), "job")
}

func TestOnlyAJobThatCouldUseTheRoomIsNamedAsHavingItsTurn(t *testing.T) {
	for name, c := range map[string]struct {
		cores int64
		quota *fsm.Quota
		want  bool
	}{
		"it waits for the agents":      {2, nil, true},
		"it fits no agent":             {9, nil, false},
		"it could never fit its limit": {2, &fsm.Quota{Queue: "b", TotalCores: 1}, false},
	} {
		w := newWorld(t, 8)
		w.shareFairly()
		w.ask("ann", "a", 1, 1, 8)
		w.queueDriver("theirs", "b", c.cores)
		w.queueDriver("ours", "a", 1)
		if c.quota != nil {
			w.do(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: c.quota})
		}
		ours, _ := w.state.Driver("ours")
		assert.Equal(t, name, strings.Contains(Make(w.offering()).TurnBefore(ours), "the turn of queue 'b'"), c.want)
	}
}

func TestAClaimOvertakesOnlyATurnThatCouldUseItsRoom(t *testing.T) {
	other := owner{queue: "other"}
	on := []placement{{agent: &ledger{agent: &Agent{Attributes: inZone("east"), unreserved: roleShare{capacity: cores(8)}}}}}
	needing := func(n Need) []launch { return []launch{{Need: n}} }
	for name, c := range map[string]struct {
		turn turn
		want bool
	}{
		"the same room":       {turn{owner: other, launches: needing(Need{Size: cores(2)})}, true},
		"the job's own owner": {turn{launches: needing(Need{Size: cores(2)})}, false},
		"more room":           {turn{owner: other, launches: needing(Need{Size: cores(3)})}, false},
		"another zone":        {turn{owner: other, launches: needing(Need{Constraints: needsZone("west")})}, false},
		"another requirement": {turn{owner: other, launches: needing(Need{Predicate: neverMet})}, false},
		"room under a limit":  {turn{owner: other, launches: needing(Need{}), exceeded: new(limit)}, false},
	} {
		p := &planning{Snapshot: new(Snapshot), shares: &shares{unserved: []turn{c.turn}}}
		assert.Equal(t, name, p.overtakesTurn(&job{Claim: new(Claim), required: needing(Need{Size: cores(2)})}, nil, on), c.want)
	}
}

// replan makes a plan for the executors, after this much time has passed since the last one.
func (w *world) replan(last *Plan, after time.Duration) *Plan {
	w.now = w.now.Add(after)
	s := w.offering()
	s.Round, s.HoldAfter = nil, delay*time.Second
	if last != nil {
		s.PreviousJobs = last.Jobs
	}
	return Make(s)
}

func TestAFurtherExecutorClaimsBusyRoomOnlyAfterHoldAfterAndAgainstALaterTurn(t *testing.T) {
	for name, c := range map[string]struct {
		wait   time.Duration
		wanted int64 // by the other queue
		want   string
	}{
		"too early":        {(delay - 1) * time.Second, 9, ""},
		"in time":          {delay * time.Second, 9, "large 3@0"},
		"nobody else asks": {delay * time.Second, 5, ""},
	} {
		w := newWorld(t, 8)
		w.shareFairly()
		w.ask("large", "a", 1, 3, 3)
		p := w.replan(nil, 0)
		w.now = w.now.Add(time.Second)
		w.ask("small", "b", 5, c.wanted, 1)
		assert.Equal(t, name, claimedBy(w.replan(p, c.wait-time.Second)), c.want)
	}
}

func TestAClaimUnderALimitKeepsItsPlaceOnlyThere(t *testing.T) {
	w := newWorld(t, 4)
	w.shareFairly()
	w.do(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "a", TotalCores: 4}})
	w.ask("limited", "a", 0, 1, 2)
	w.now = w.now.Add(time.Second)
	w.ask("running", "a", 2, 2, 2)
	p := w.replan(nil, time.Second)
	assert.Equal(t, "the claims at the limit", claimedBy(p), "limited")
	w.queueDriver("small", "b", 1)
	w.do(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "a", TotalCores: 6}})
	w.agents[0] += 2
	assert.Equal(t, "the first claim", w.replan(p, time.Second).Claims[0].Name(), "small")
}

// BenchmarkWaitingApplications plans for a full cluster on which 1,000 applications want to grow, and 1,000 others to start.
func BenchmarkWaitingApplications(b *testing.B) {
	w := newWorld(b, slices.Repeat([]int64{4}, 500)...)
	w.shareFairly()
	for i := range 2000 {
		id := fmt.Sprint("app", i)
		w.ask(id, fmt.Sprint("q", i%20), 0, 3, 2)
		if i < 1000 {
			launch := &fsmpb.ExecutorLaunch{AgentId: fmt.Sprint(i / 2), Cores: 2, MemMib: 2048}
			w.do(fsmpb.NumberLaunchExecutors, &fsmpb.LaunchExecutors{AppId: id, Launches: []*fsmpb.ExecutorLaunch{launch}})
		}
	}
	w.now = w.now.Add(time.Hour)
	first := w.replan(nil, 0)
	w.now = w.now.Add(delay * time.Second)
	s := w.situation()
	s.HoldAfter, s.PreviousJobs = delay*time.Second, first.Jobs
	for b.Loop() {
		Make(s)
	}
}

// withDeficit returns a world of agents with 8 cores, 7 of which small executors have just taken, and its plan. The application large has
// waited long enough for this many further executors.
func withDeficit(t testing.TB, agents int, executors int64) (*world, *Plan) {
	w := newWorld(t, append([]int64{4}, slices.Repeat([]int64{8}, agents)...)...)
	w.shareFairly()
	w.do(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "a", Weight: 3}})
	w.ask("large", "a", 1, 1+executors, 4)
	p := w.replan(nil, 0)
	w.now = w.now.Add(time.Second)
	w.ask("small", "b", 0, int64(9*agents), 1)
	for n := range 7 * agents {
		launch := &fsmpb.ExecutorLaunch{Number: uint64(n), AgentId: fmt.Sprint(1 + n/7), Cores: 1, MemMib: 1024}
		w.do(fsmpb.NumberLaunchExecutors, &fsmpb.LaunchExecutors{AppId: "small", Launches: []*fsmpb.ExecutorLaunch{launch}})
	}
	return w, w.replan(p, delay*time.Second)
}

func TestTheRestOfAClaimStaysOnItsAgentsAfterALaunch(t *testing.T) {
	w, p := withDeficit(t, 2, 2)
	assert.Equal(t, "the claims", claimedBy(p), "large 4@1 4@2")
	for n := range uint64(3) {
		w.report("small", n, fsmpb.TaskFinished)
	}
	launch := &fsmpb.ExecutorLaunch{Number: 1, AgentId: "1", Cores: 4, MemMib: 4096}
	w.do(fsmpb.NumberLaunchExecutors, &fsmpb.LaunchExecutors{AppId: "large", Launches: []*fsmpb.ExecutorLaunch{launch}})
	assert.Equal(t, "the claims after the launch", claimedBy(w.replan(p, time.Second)), "large 4@2")
}

// BenchmarkDeficit renews a claim for 1,000 large executors on as many busy agents.
func BenchmarkDeficit(b *testing.B) {
	w, p := withDeficit(b, 1000, 1000)
	s := w.situation()
	s.HoldAfter, s.PreviousJobs = delay*time.Second, p.Jobs
	for b.Loop() {
		p = Make(s)
	}
	b.ReportMetric(float64(len(p.Claims[0].Rooms)), "rooms")
}
