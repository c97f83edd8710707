package board

import (
	"log/slog"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

func TestOnlyChangesThatFreeSomethingConcernWaitingMembers(t *testing.T) {
	b := New(Config{State: fsm.New()})
	driver := func(from, to fsm.DriverState) fsm.Change {
		return fsm.Change{From: string(from), Driver: &fsm.Driver{State: to}}
	}
	app := &fsm.App{Owner: &fsm.AppOwner{Queue: "q"}}
	for name, tc := range map[string]struct {
		change fsm.Change
		frees  bool
	}{
		"a submission":            {driver("", fsm.DriverQueued), false},
		"a driver starts":         {driver(fsm.DriverLaunching, fsm.DriverRunning), false},
		"a driver ends":           {driver(fsm.DriverRunning, fsm.DriverFinished), true},
		"a driver is retried":     {driver(fsm.DriverRunning, fsm.DriverRetrying), true},
		"a request for executors": {fsm.Change{App: app, Event: "totals"}, false},
		"an executor ends":        {fsm.Change{App: app, Event: fsm.EventExecutorEnded}, true},
	} {
		if accounts := b.accountsFreedBy(&tc.change); len(accounts) > 0 != tc.frees {
			t.Errorf("%s: mayFree = %v, want any accounts: %t", name, accounts, tc.frees)
		}
	}
}

// leader has a board, whose drivers need two cores each, and a subscribed framework.
type leader struct {
	*Board
	t   *testing.T
	log *fake.Log
}

func withLeader(t *testing.T, test func(*testing.T, leader)) {
	synctest.Test(t, func(t *testing.T) {
		log := &fake.Log{State: fsm.New()}
		log.Clocked.Store(true)
		l := leader{t: t, log: log, Board: New(Config{
			Rules: DefaultRules(), State: log.State, Clock: time.Now, LogTime: time.Now, Logger: slog.New(slog.DiscardHandler),
			Driver: func(*fsm.Driver) (planner.DriverNeeds, error) {
				return planner.DriverNeeds{Driver: planner.Need{Size: room.Of(2, 100, 0)}}, nil
			},
		})}
		l.write(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: "f"})
		test(t, l)
	})
}

func (l leader) inTerm() *framework.Writer {
	_, term, _ := l.log.Leader()
	return &framework.Writer{Log: l.log, Term: term, Clock: time.Now}
}

func (l leader) write(n fsmpb.Number, body proto.Message) {
	l.t.Helper()
	if err := l.inTerm().Do(l.t.Context(), n, body); err != nil {
		l.t.Fatal(err)
	}
}

func (l leader) join(id string) *Member {
	return l.Join(id, planner.App{}, func() {}, func() bool { return false })
}

// offer offers an agent with eight cores.
func (l leader) offer() []mesos.Offer {
	offers := []mesos.Offer{{ID: mesos.OfferID{Value: "o"}, AgentID: mesos.AgentID{Value: "a"}, Resources: []mesos.Resource{
		mesosutil.NewScalarResource("cpus", 8, "", nil), mesosutil.NewScalarResource("mem", 8000, "", nil),
	}}}
	l.ObserveOffers(offers)
	return offers
}

// The drivers' part of the program may begin a term before the applications' part has ended the last one.
func TestAPlanIsCommittedOnceAfterTermsHaveOverlapped(t *testing.T) {
	withLeader(t, func(t *testing.T, l leader) {
		endEarlier := l.Lead(t.Context(), l.inTerm(), true)
		l.log.Term.Store(2)
		defer l.Lead(t.Context(), l.inTerm(), false)()
		endEarlier()
		l.write(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{DriverId: "d"})
		synctest.Wait()
		before := l.log.Entries()
		plan := l.BeginRound(t.Context(), planner.Round{Offers: l.offer()}) // it stays the latest plan while its driver is being launched
		l.mu.Lock()
		plan.Enforce = &fsmpb.EnforceGuarantees{}
		l.mu.Unlock()
		time.Sleep(roundTimeout / 2)
		if got := l.log.Entries() - before; got != 1 {
			t.Errorf("it was committed %d times, want once", got)
		}
	})
}

func TestMembersShareALimitOnTheAgentsThatTheyRemember(t *testing.T) {
	withLeader(t, func(t *testing.T, l leader) {
		first, second := l.join("first"), l.join("second")
		if !first.TryTrackAgents(AgentsPerMember+maxSharedAgents) ||
			!second.TryTrackAgents(AgentsPerMember) || second.TryTrackAgents(AgentsPerMember+1) {
			t.Error("at the limit, a member must get its own part and no more")
		}
		assert.Equal(t, "the first member may forget its agents", first.TryTrackAgents(0), true)
		assert.Equal(t, "the second member may use what the first forgot", second.TryTrackAgents(AgentsPerMember+1), true)
	})
}

// The drivers' part of the program may begin a term before the applications of the last one have left.
func TestAMemberOfAnEarlierTermDoesNotRaiseTheLimitOnAgents(t *testing.T) {
	withLeader(t, func(t *testing.T, l leader) {
		defer l.Lead(t.Context(), l.inTerm(), true)()
		earlier := l.join("earlier")
		assert.Equal(t, "the earlier member may reach the limit", earlier.TryTrackAgents(AgentsPerMember+maxSharedAgents), true)
		l.log.Term.Store(2)
		defer l.Lead(t.Context(), l.inTerm(), false)()
		earlier.TryTrackAgents(0)
		later := l.join("later")
		assert.Equal(t, "a later member may exceed the limit", later.TryTrackAgents(AgentsPerMember+maxSharedAgents+1), false)
		assert.Equal(t, "a later member may reach the limit", later.TryTrackAgents(AgentsPerMember+maxSharedAgents), true)
	})
}

func TestAMemberThatHasJoinedAgainOutlivesItsPredecessor(t *testing.T) {
	withLeader(t, func(t *testing.T, l leader) {
		old, current := l.join("app"), l.join("app")
		app := &fsm.App{ID: "app", Totals: []*fsm.ProfileTotal{{Gpus: 1}, {Profile: 1}}}
		assert.Equal(t, "the wait before the first plan", l.WaitOf(app, fsm.Usage{}).Cause, planner.NoWait)
		assert.Equal(t, "allowed before the first plan", current.Allowance(app).Allows(fsm.UsageOf(1, 1)), true)
		assert.Equal(t, "offers are wanted before the first plan", l.WantsOffers(), false)
		old.Leave()
		assert.Equal(t, "a profile with GPUs makes it accept GPUs", l.describe(app).AcceptsGPUs, true)
		current.Leave()
		assert.Equal(t, "the description after it has left", l.describe(app), nil)
		assert.Equal(t, "the wait after it has left", l.WaitOf(app, fsm.Usage{}).Cause, planner.NoWait)
	})
}

func TestAnAgentWithGPUsIsKnownOnlyForThoseThatAcceptThem(t *testing.T) {
	withLeader(t, func(t *testing.T, l leader) {
		plain := l.join("plain")
		accepting := l.Join("gpus", planner.App{OfferScope: planner.OfferScope{AcceptsGPUs: true}}, nil, nil)
		accepting.ObserveOffers([]mesos.Offer{{AgentID: mesos.AgentID{Value: "a"}, Resources: []mesos.Resource{
			mesosutil.NewScalarResource("cpus", 8, "", nil), mesosutil.NewScalarResource("gpus", 1, "", nil),
		}}}, true)
		assert.Equal(t, "without GPUs", plain.KnowsAgentFor(planner.Need{Size: room.Of(1, 0, 0)}), false)
		assert.Equal(t, "for a need with GPUs", plain.KnowsAgentFor(planner.Need{Size: room.Of(1, 0, 1)}), true)
		assert.Equal(t, "for a member that accepts GPUs", accepting.KnowsAgentFor(planner.Need{Size: room.Of(1, 0, 0)}), true)
		for i := range AgentsPerMember + 1 {
			plain.WatchAgent(strconv.Itoa(i))
		}
		assert.Equal(t, "the watched agents", len(plain.watched), AgentsPerMember)
	})
}

func TestAPlanThatDoesNotEndIsAStuckTask(t *testing.T) {
	withLeader(t, func(t *testing.T, l leader) {
		l.write(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{DriverId: "d"})
		l.Driver = func(*fsm.Driver) (planner.DriverNeeds, error) {
			<-t.Context().Done()
			return planner.DriverNeeds{}, nil
		}
		var tasks syncutil.Tasks
		go l.BeginRound(tasks.NewContext(t.Context()), planner.Round{Offers: l.offer()})
		time.Sleep(time.Minute)
		tasks.Check()
		name, _ := tasks.Check()
		assert.Equal(t, "the stuck task", name, "the planner")
	})
}
