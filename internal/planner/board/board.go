// Package board runs the planner on a leader, for the drivers and the hosted applications together.
//
// A Board remembers the agents and the latest plan, plans again when that is due, and commits the claims and
// preemptions of guarantees. Applications are its members: it tells them what they may launch, and wakes them
// when that has grown. Only the claims of guarantees are replicated, so each leadership begins with an empty board.
//
// decide.go follows a round and a grant through the board, and is the place to start reading. plan.go has the
// background loop, master.go asks the Mesos master, and member.go and wake.go serve the applications.
package board

import (
	"context"
	"log/slog"
	"sync"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
)

// Config configures a board. It may be changed until the node first leads. Its functions may be called with the
// board's mutex held, so they must not call the board.
type Config struct {
	planner.Rules
	State          *fsm.State
	Clock, LogTime func() time.Time // the time of day, and the log time
	Logger         *slog.Logger

	// These are only set if the program runs drivers. See planner.Snapshot for the first three.
	Driver          func(*fsm.Driver) (planner.DriverNeeds, error)
	UnreconciledSeq func() uint64
	UnknownTasks    func() bool
	AcceptsGPUs     bool                    // the dispatcher's framework accepts GPUs
	Master          func() *mesosapi.Client // optional
	// OnClaimsChanged is called when the claims have changed other than by a round. It must not block.
	OnClaimsChanged func()

	// Pace lets a simulation decide when the background loop (who is "plans") or a round ("rounds") goes on. It is
	// called with no mutex held. Optional.
	Pace func(ctx context.Context, who string)
}

// DefaultRules returns the rules of a leader without settings.
func DefaultRules() planner.Rules {
	return planner.Rules{
		Role: "*", HoldAfter: sparkconf.HoldAfter.DefaultValue(), HoldFor: sparkconf.HoldFor.DefaultValue(),
		PreemptAfter: sparkconf.PreemptAfter.DefaultValue(), PreemptGrace: sparkconf.PreemptGrace.DefaultValue(),
	}
}

// Board is the leader's stateful side of the planner. It is safe for concurrent use.
//
// The lock order is leadMu, then stepMu or explainMu, then mu. stepMu and explainMu are never held together.
type Board struct {
	Config
	wake chan struct{} // wakes the background loop; see signal

	// leadMu makes Lead and endLead sequential, and guards the next four fields. It is held while endLead waits for
	// the background work to stop.
	leadMu   syncutil.Mutex
	numParts int             // how many parts of the program lead: the dispatcher, the host of applications, or both
	runCtx   context.Context // the context of the background work; does not change while any part leads
	stop     context.CancelFunc
	work     sync.WaitGroup // the background loop

	masterRequests sync.WaitGroup // the goroutines of pollMaster

	// stepMu is held during a step, and guards budgetZeroAt; see decide.go.
	stepMu       sync.Mutex
	budgetZeroAt time.Time // in real time; see replanWithinBudget

	// explainMu guards explanation, and is held while its plan is made, so that concurrent requests share one.
	explainMu   sync.Mutex
	explanation explanationCache

	// mu guards leadership, and the mutable fields of all members. It is never held during planner.Make, a commit or
	// a call to Mesos.
	mu sync.Mutex
	leadership
}

// leadership is what a board knows during one term. Board.mu guards it. Its times are in log time.
type leadership struct {
	writer  *framework.Writer
	hosting context.Context // the context of the part that hosts applications; nil if there is none

	agents     *planner.AgentTracker
	nextChange uint64       // the first change in the feed that agents does not reflect yet
	changes    []fsm.Change // a buffer for consumeChanges
	heldRoom   room.Size    // the size of the offers that the dispatcher keeps on agents.HeldAgent
	master     masterPoll

	cache          *planner.Cache
	plan           *planner.Plan // the latest one; nil while no part leads
	stale          bool          // a new plan is due
	roundDeadline  time.Time     // until then, the launches of a round may not be in the state yet
	committedIndex uint64        // only a plan as of this index or a later one may be committed; see commit
	connectedSince time.Time     // since when some framework has been subscribed; zero if none is; see setConnected

	// What has been decided, and may not be in the state yet.
	grants       map[string]planner.Grant // by application
	unclaimed    []*fsm.Driver            // the current round's drivers without a claim; see planner.DriverDecisions.Unclaimed
	pending      *planner.Uncommitted     // caches grants and unclaimed as of pendingIndex; nil after either has changed
	pendingIndex uint64
	numRounds    uint64 // how many rounds have begun

	members          map[string]*Member               // by application
	waiting          map[fsm.Account]map[*Member]bool // the members that a limit holds back, under each of their accounts
	sharedAgentsUsed int                              // how many of maxSharedAgents are in use
	sharedAgents     map[*Member]int                  // each member's part of sharedAgentsUsed; here, because a member can outlive its term
}

// New returns a board. It makes no plans until Lead is called.
func New(cfg Config) *Board {
	b := &Board{Config: cfg, wake: make(chan struct{}, 1)}
	b.reset(nil)
	return b
}

// pace calls Config.Pace, if that is set.
func (b *Board) pace(ctx context.Context, who string) {
	if b.Pace != nil {
		b.Pace(ctx, who)
	}
}

// reset forgets everything about the previous term, and starts again from the state. It must be called with mu held.
func (b *Board) reset(w *framework.Writer) {
	v := b.State.View()
	b.leadership = leadership{
		writer: w, agents: planner.NewAgentTracker(v, b.driverScope()), nextChange: v.NextChange(), cache: new(planner.Cache),
		grants:  make(map[string]planner.Grant),
		members: make(map[string]*Member), waiting: make(map[fsm.Account]map[*Member]bool), sharedAgents: make(map[*Member]int),
	}
}

// driverScope returns the offer scope of the dispatcher's framework.
func (b *Board) driverScope() planner.OfferScope {
	return planner.OfferScope{AcceptsGPUs: b.AcceptsGPUs}
}

// Lead tells the board that a part of the program leads in the term of w, until that part calls end. The dispatcher and
// the host of applications each call it. hosts is true for the latter, which begins to stop when ctx ends. The
// background loop runs while any part leads. There is a plan when Lead returns.
func (b *Board) Lead(ctx context.Context, w *framework.Writer, hosts bool) (end func()) {
	b.leadMu.Lock()
	defer b.leadMu.Unlock()
	b.step(func() {
		b.mu.Lock()
		if b.numParts == 0 || w.Term > b.writer.Term { // the other part may still be finishing an earlier term
			b.reset(w)
		}
		if hosts {
			b.hosting = ctx
		}
		b.mu.Unlock()
		b.replan(nil, true /* remind */)
	})
	b.numParts++
	if b.numParts == 1 {
		b.runCtx, b.stop = context.WithCancel(context.Background())
		b.work.Go(func() { b.run(b.runCtx) })
	}
	return b.endLead
}

// isHosting reports whether the members are all the hosted applications that there are. That is not so once their host
// has begun to stop, because they then leave one by one. It must be called with mu held.
func (b *Board) isHosting() bool { return b.hosting != nil && b.hosting.Err() == nil }

// endLead undoes one call to Lead. The last part to end stops the background work, and waits for it.
func (b *Board) endLead() {
	b.leadMu.Lock()
	defer b.leadMu.Unlock()
	b.numParts--
	if b.numParts > 0 {
		return
	}
	b.stop()
	b.work.Wait()
	b.masterRequests.Wait()
	b.explainMu.Lock()
	defer b.explainMu.Unlock()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.explanation = explanationCache{}
	b.cache, b.plan = nil, nil // only a leader needs their memory
}

// CatchUp applies the latest changes of the state to the agents, and wakes the members for which they make room. Call
// it soon after work has ended.
func (b *Board) CatchUp() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.consumeChanges(0)
}

// consumeChanges reads up to limit changes from the feed, or all if limit is 0. It updates the agents' free room, and
// wakes the members for which the changes make room. It must be called with mu held.
func (b *Board) consumeChanges(limit int) {
	feed := b.State.Feed()
	if feed.Next() == b.nextChange {
		return
	}
	changes, lost, _ := feed.SinceInto(b.changes, b.nextChange, limit)
	if lost { // skip the gap; offers and the master will correct the free room
		b.nextChange = feed.Next()
		b.wakeAllWaiting()
		return
	}
	b.changes, b.nextChange = changes, b.nextChange+uint64(len(changes))
	now := b.LogTime()
	for i := range changes {
		c := &changes[i]
		b.agents.ObserveChange(c, now)
		if c.Kind == fsm.ChangeQuota {
			b.planSoon()
		}
		if c.Event == fsm.EventLaunch {
			b.observeLaunch(c, now)
		}
	}
	b.wakeFor(changes)
}

// observeLaunch takes the launches that AgentTracker.ObserveChange does not follow off the free room: those of drivers,
// and of the Mesos executors of fine-grained tasks. It must be called with mu held.
func (b *Board) observeLaunch(c *fsm.Change, now time.Time) {
	if d := c.Driver; d != nil {
		b.agents.ObserveLaunch(d.Current().AgentID, b.sizeOf(d))
		if now.Before(b.roundDeadline) { // the round is making progress
			b.roundDeadline = now.Add(roundTimeout)
		}
	}
	if e := c.Executor; e != nil && e.CPUs > 0 && e.First == e.Number { // a fine-grained task that starts a Mesos executor
		if a, found := b.State.App(e.AppID); found {
			b.agents.ObserveLaunch(e.AgentID, planner.SizeOfAgentExecutor(a.OnAgent(e.AgentID)))
		}
	}
}

// sizeOf returns the size of a driver including its GPUs, which only its submission has.
func (b *Board) sizeOf(d *fsm.Driver) room.Size {
	if b.AcceptsGPUs {
		if n, err := b.Driver(d); err == nil {
			return n.Driver.Size
		}
	}
	return planner.SizeOfDriver(d)
}

// syncedView returns a view of the state, and brings the agents up to the same log entry, so that a plan never sees
// room as both free and held. It must be called with mu held.
func (b *Board) syncedView() *fsm.View {
	v := b.State.View()
	if v.NextChange() > b.nextChange {
		b.consumeChanges(int(v.NextChange() - b.nextChange))
	}
	return v
}

// ObserveOffers records the offers that the dispatcher holds.
func (b *Board) ObserveOffers(offers []mesos.Offer) { b.observeOffers(b.driverScope(), offers) }

// observeOffers records the offers that a framework holds. It reads the feed first, so that work which has ended before
// the offers were made does not add its room a second time.
func (b *Board) observeOffers(scope planner.OfferScope, offers []mesos.Offer) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.consumeChanges(0)
	b.agents.ObserveOffers(scope, offers, b.LogTime())
}

// ForgetAgent forgets an agent, and returns its host if that was known.
func (b *Board) ForgetAgent(agent string) (host string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.agents.ObserveLoss(agent, b.LogTime())
}

// Agents returns a snapshot of what is known of the agents.
func (b *Board) Agents() *planner.AgentSnapshot {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.agents.EndMaintenance(b.Clock())
	return b.agents.Snapshot()
}

// Claims returns the claims of the latest plan, in the order of precedence. They must not be modified.
func (b *Board) Claims() []*planner.Claim {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.plan == nil {
		return nil
	}
	return b.plan.Claims
}

// WantsOffers reports whether the latest plan wants the dispatcher to take offers even if no driver waits.
func (b *Board) WantsOffers() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.plan != nil && b.plan.WantsOffers
}
