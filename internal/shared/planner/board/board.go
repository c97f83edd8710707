// Package board runs the planner on a leader, for the drivers and the hosted applications together.
//
// A Board remembers the agents and the latest plan, plans again when that is due, and commits the claims and
// preemptions of guarantees. Applications are its members: it tells them what they may launch, and wakes them
// when that has grown. Nothing else of it is replicated, so each leadership begins with an empty board.
package board

import (
	"context"
	"log/slog"
	"sync"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/longlock"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/operator"
)

// Config configures a board. It may be changed until the node first leads.
type Config struct {
	planner.Rules
	State          *fsm.State
	Clock, LogTime func() time.Time
	Logger         *slog.Logger

	// These are only set if the program runs drivers.
	Driver          func(*fsm.Driver) (planner.DriverNeeds, error)
	UnreconciledSeq func() uint64
	AcceptsGPUs     bool                    // the dispatcher's framework does
	Master          func() *operator.Client // optional
	// OnClaimsChanged is called when the claims have changed other than by a round. It must not block.
	OnClaimsChanged func()

	// NextInLine is for a program whose drivers have another board; see planner.Snapshot. Optional.
	NextInLine func() map[string]fsm.Usage

	// Pace lets a simulation decide when "plans" or "rounds" go on. No mutex is held. Optional.
	Pace func(ctx context.Context, who string)
}

// DefaultRules returns the rules of a leader without settings.
func DefaultRules() planner.Rules {
	return planner.Rules{
		Role: "*", HoldAfter: sparkconf.HoldAfter.DefaultValue(), HoldFor: sparkconf.HoldFor.DefaultValue(),
		PreemptAfter: sparkconf.PreemptAfter.DefaultValue(), PreemptGrace: sparkconf.PreemptGrace.DefaultValue(),
	}
}

// Board is safe for concurrent use.
type Board struct {
	Config
	wake chan struct{}

	leadMu  longlock.Mutex  // guards the next four
	parts   int             // of the program that lead
	running context.Context // does not change while any part leads
	stop    context.CancelFunc
	work    sync.WaitGroup

	asking sync.WaitGroup // the master

	stepMu           sync.Mutex // held during a step; taken before mu
	budgetSpentUntil time.Time  // see replanWithinBudget

	explainMu sync.Mutex
	explained explained

	mu sync.Mutex
	leadership
}

// leadership is what a board knows during one term.
type leadership struct {
	writer  *framework.Writer
	hosting context.Context // of the part that hosts applications; nil if there is none

	agents  *planner.AgentTracker
	next    uint64 // the first change that they don't reflect yet
	changes []fsm.Change
	held    room.Size // the offers that the dispatcher keeps of agents.Held
	master  master

	cache     *planner.Cache
	plan      *planner.Plan
	stale     bool      // a new plan is due
	launching time.Time // until then, the launches of a round may not be in the state yet
	committed uint64    // the state's index after the latest commit
	connected time.Time // since when some framework has been subscribed; zero if none is

	// What has been decided, and may not be in the state yet.
	grants    map[string]planner.Grant // by application
	unclaimed []*fsm.Driver            // of the latest round
	open      *planner.Uncommitted     // those two as of the index openAt; nil after either has changed
	openAt    uint64
	rounds    uint64 // how many have begun

	members    map[string]*Member
	waiting    map[fsm.Account]map[*Member]bool // for room under a limit
	remembered int                              // how many of sharedAgents are in use
}

// New returns a board.
func New(cfg Config) *Board {
	b := &Board{Config: cfg, wake: make(chan struct{}, 1)}
	b.reset(nil)
	return b
}

func (b *Board) pace(ctx context.Context, who string) {
	if b.Pace != nil {
		b.Pace(ctx, who)
	}
}

// reset must be called with mu held.
func (b *Board) reset(w *framework.Writer) {
	v := b.State.View()
	b.leadership = leadership{
		writer: w, agents: planner.NewAgentTracker(v, b.drivers()), next: v.NextChange(), cache: new(planner.Cache),
		grants:  make(map[string]planner.Grant),
		members: make(map[string]*Member), waiting: make(map[fsm.Account]map[*Member]bool),
	}
}

func (b *Board) drivers() planner.OfferScope { return planner.OfferScope{AcceptsGPUs: b.AcceptsGPUs} }

// Lead tells the board that a part of the program leads, until it calls end. It begins to stop when ctx ends.
// There is a plan when Begin returns.
func (b *Board) Lead(ctx context.Context, w *framework.Writer, hosts bool) (end func()) {
	b.leadMu.Lock()
	defer b.leadMu.Unlock()
	b.step(func() {
		b.mu.Lock()
		if b.parts == 0 || w.Term > b.writer.Term { // the other part may still be finishing an earlier term
			b.reset(w)
		}
		if hosts {
			b.hosting = ctx
		}
		b.mu.Unlock()
		b.replan(nil, true)
	})
	b.parts++
	if b.parts == 1 {
		b.running, b.stop = context.WithCancel(context.Background())
		b.work.Go(func() { b.run(b.running) })
	}
	return b.end
}

// hosts reports whether the members are all the applications that there are. They leave one by one when their host stops.
func (b *Board) hosts() bool { return b.hosting != nil && b.hosting.Err() == nil }

func (b *Board) end() {
	b.leadMu.Lock()
	defer b.leadMu.Unlock()
	b.parts--
	if b.parts > 0 {
		return
	}
	b.stop()
	b.work.Wait()
	b.asking.Wait()
	b.explainMu.Lock()
	defer b.explainMu.Unlock()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.explained = explained{}
	b.cache, b.plan = nil, nil // only a leader needs their memory
}

// CatchUp reads the latest changes of the state. Call it soon after work has ended.
func (b *Board) CatchUp() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.follow(0)
}

// follow reads this many changes, or all if that is 0.
func (b *Board) follow(limit int) {
	feed := b.State.Feed()
	if feed.Next() == b.next {
		return
	}
	changes, lost, _ := feed.SinceInto(b.changes, b.next, limit)
	if lost { // offers and the master will correct the free room
		b.next = feed.Next()
		b.wakeAllWaiting()
		return
	}
	b.changes, b.next = changes, b.next+uint64(len(changes))
	now := b.LogTime()
	for i := range changes {
		c := &changes[i]
		b.agents.ObserveChange(c, now)
		if c.Kind == fsm.ChangeQuota {
			b.planSoon()
		}
		if c.Event == fsm.EventLaunch {
			b.followLaunch(c, now)
		}
	}
	b.wakeFor(changes)
}

// followLaunch takes the launches that Agents.Changed does not follow off the free room.
func (b *Board) followLaunch(c *fsm.Change, now time.Time) {
	if d := c.Driver; d != nil {
		b.agents.ObserveLaunch(d.Current().AgentID, b.sizeOf(d))
		if now.Before(b.launching) {
			b.launching = now.Add(launchesWithin)
		}
	}
	if e := c.Executor; e != nil && e.CPUs > 0 && e.First == e.Number { // it starts a Mesos executor
		if a, found := b.State.App(e.AppID); found {
			b.agents.ObserveLaunch(e.AgentID, planner.SizeOfAgentExecutor(a.OnAgent(e.AgentID)))
		}
	}
}

// sizeOf returns the size of a driver. Only its submission has the GPUs.
func (b *Board) sizeOf(d *fsm.Driver) room.Size {
	if b.AcceptsGPUs {
		if n, err := b.Driver(d); err == nil {
			return n.Driver.Size
		}
	}
	return planner.SizeOfDriver(d)
}

// view returns the state, and brings the agents up to the same entry.
func (b *Board) view() *fsm.View {
	v := b.State.View()
	if v.NextChange() > b.next {
		b.follow(int(v.NextChange() - b.next))
	}
	return v
}

// ObserveOffers records the offers that the dispatcher holds.
func (b *Board) ObserveOffers(offers []mesos.Offer) { b.offered(b.drivers(), offers) }

func (b *Board) offered(to planner.OfferScope, offers []mesos.Offer) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.follow(0)
	b.agents.ObserveOffers(to, offers, b.LogTime())
}

// ForgetAgent forgets an agent, and returns its host if that was known.
func (b *Board) ForgetAgent(agent string) (host string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.agents.Forget(agent)
}

// Agents returns what is known of the agents.
func (b *Board) Agents() *planner.AgentSnapshot {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.agents.EndMaintenance(b.Clock())
	return b.agents.Snapshot()
}

// Claims returns those of the latest plan. They must not be modified.
func (b *Board) Claims() []*planner.Claim {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.plan == nil {
		return nil
	}
	return b.plan.Claims
}

// WantsOffers returns that field of the latest plan.
func (b *Board) WantsOffers() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.plan != nil && b.plan.WantsOffers
}
