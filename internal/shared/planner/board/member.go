package board

import (
	"context"
	"maps"
	"slices"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/room"
)

// ReasonClaimed is why a member declines an offer whose room is claimed, as metrics and the API have it.
const ReasonClaimed = "left to an application that has nothing running"

// Member is one application on a board. Its methods are safe for concurrent use. A nil Member, which is that
// of an application that is not hosted, may launch everything.
type Member struct {
	board   *Board
	id      string
	wake    func()
	refused func() bool

	// The board's mutex guards the rest.
	app     planner.App
	want    Request
	fit     int  // how many of want.Sizes the limits allowed when the member last asked
	waiting bool // it is in Board.waiting
	woken   bool
	yields  map[string]bool // the agents that it has left to others since it was last woken
	agents  int             // its part of Board.remembered

	grantedAt    uint64 // Board.rounds at the time of its grant
	awaitsMaster bool
}

// Request is what an application would launch next. The zero value means nothing.
type Request struct {
	App   *fsm.App
	Sizes []fsm.Usage // the least that each kind of launch takes
	Idle  bool        // it has no live coarse-grained executor or fine-grained task
}

// Response tells an application how to go on.
type Response struct {
	// Blocked means that offers are of no use until the member is woken.
	Blocked bool
	// Revive means that declined offers may be useful now.
	Revive bool
}

type boardKey struct{}

// NewContext returns a context in which backends lead as members of b.
func NewContext(ctx context.Context, b *Board) context.Context {
	return context.WithValue(ctx, boardKey{}, b)
}

// Join returns a new member of the context's board, or nil if it has none. The role of app is its name in Mesos.
// refused reports whether Mesos has refused its subscription. Neither function may block.
func Join(ctx context.Context, id string, app planner.App, wake func(), refused func() bool) *Member {
	b, found := ctx.Value(boardKey{}).(*Board)
	if !found {
		return nil
	}
	app.Role = b.RoleOf(app.Role)
	m := &Member{board: b, id: id, app: app, wake: wake, refused: refused}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.members[id] = m
	return m
}

// Leave removes the member from its board.
func (m *Member) Leave() {
	if m == nil {
		return
	}
	b := m.board
	b.mu.Lock()
	defer b.mu.Unlock()
	m.setWaiting(false)
	if b.members[m.id] == m {
		delete(b.members, m.id)
	}
}

// describe returns a member as the planner needs it, or nil.
func (b *Board) describe(a *fsm.App) *planner.App {
	b.mu.Lock()
	defer b.mu.Unlock()
	m := b.members[a.ID]
	if m == nil {
		return nil
	}
	app := m.app
	app.Refused = m.refused()
	app.HasTasks = len(m.want.Sizes) > 0
	for _, t := range a.Totals {
		app.AcceptsGPUs = app.AcceptsGPUs || t.Gpus > 0
	}
	return &app
}

// ObserveOffers records the offers that the application holds. acceptsGPUs says how it has subscribed.
func (m *Member) ObserveOffers(offers []mesos.Offer, acceptsGPUs bool) {
	if m != nil {
		m.board.offered(planner.OfferScope{Role: m.app.Role, AcceptsGPUs: acceptsGPUs}, offers)
	}
}

// SetRequest replaces what the member wants. It is woken when the limits allow more of that.
func (m *Member) SetRequest(w Request) Response {
	if m == nil {
		return Response{}
	}
	b := m.board
	b.mu.Lock()
	defer b.mu.Unlock()
	m.setWaiting(false)
	wasShort, before := m.fit < len(m.want.Sizes), m.fit
	if w.lacksFirst() != m.want.lacksFirst() {
		b.planSoon()
	}
	m.want = w
	var out Response
	if m.fit = 0; len(w.Sizes) > 0 {
		m.fit = m.fitting(m.allowance(b.view(), w.App)) // read under the mutex, so that no change is missed
	}
	m.setWaiting(m.fit < len(w.Sizes))
	out.Blocked = m.waiting && m.fit == 0
	out.Revive, m.woken = m.woken || wasShort && m.fit > before, false
	return out
}

func (w *Request) lacksFirst() bool { return w.Idle && len(w.Sizes) > 0 }

// Allowance returns what the member may launch.
func (m *Member) Allowance(a *fsm.App) planner.Allowance {
	if m == nil {
		return planner.Allowance{}
	}
	m.board.mu.Lock()
	defer m.board.mu.Unlock()
	return m.allowance(m.board.State.View(), a)
}

func (m *Member) allowance(v *fsm.View, a *fsm.App) planner.Allowance {
	b := m.board
	if b.plan == nil {
		return planner.Allowance{}
	}
	return b.plan.Allowance(v, a, m.app.Role, b.uncommitted(v))
}

// WatchAgent notes that the member has left room on an agent to others. It is woken when it can have that room.
func (m *Member) WatchAgent(agent string) {
	if m == nil {
		return
	}
	m.board.mu.Lock()
	defer m.board.mu.Unlock()
	if m.yields == nil {
		m.yields = make(map[string]bool)
	}
	if len(m.yields) < AgentsPerMember {
		m.yields[agent] = true
	}
}

// KnowsAgentFor reports whether an agent is known to be large enough for a need, even if it is busy.
func (m *Member) KnowsAgentFor(n planner.Need) bool {
	if m == nil {
		return false
	}
	n.OfferScope = planner.OfferScope{Role: m.app.Role, AcceptsGPUs: m.app.AcceptsGPUs || n.GPUs > 0}
	agents := m.board.Agents().Inventory()
	for range agents.FeasibleAgents(&n, agents.Schedulable) {
		return true
	}
	return false
}

// BlockingClaims returns the agents on which the member lacks room only because of a claim.
func (m *Member) BlockingClaims() map[string]*planner.Claim {
	if m == nil {
		return nil
	}
	m.board.mu.Lock()
	defer m.board.mu.Unlock()
	return m.claimed()
}

func (m *Member) claimed() map[string]*planner.Claim {
	b := m.board
	if b.plan == nil || len(m.want.Sizes) == 0 {
		return nil
	}
	all, allowed := make(map[string]*planner.Claim), m.allowance(b.view(), m.want.App)
	check := func(agent string) {
		if free, unclaimed, by := m.freeOn(agent, allowed); by != nil && m.wantsAnyOf(free) && !m.wantsAnyOf(unclaimed) {
			all[agent] = by
		}
	}
	for _, c := range b.plan.Claims {
		for _, r := range c.Rooms {
			check(r.Agent)
		}
	}
	for agent := range m.yields { // a guaranteed driver's own room is also kept while it is launching
		check(agent)
	}
	return all
}

// freeOn returns what is free for the member on an agent, and what claims and held offers leave of it.
func (m *Member) freeOn(agent string, allowed planner.Allowance) (free, unclaimed room.Size, by *planner.Claim) {
	agents := m.board.agents.Snapshot()
	if i, found := agents.Position(agent); found {
		free = agents.All[i].Free(planner.OfferScope{Role: m.app.Role, AcceptsGPUs: true})
	}
	offered := free
	if agent == m.board.agents.HeldAgent {
		offered = free.Excess(m.board.held)
	}
	var kept room.Size
	if allowed.Claimed != nil {
		kept, by = allowed.Claimed(agent, offered)
	}
	return free, offered.Minus(kept), by
}

// firmWait returns how firm guarantees hold the member back, or zero.
func (m *Member) firmWait(a *fsm.App, allowed planner.Allowance) planner.Wait {
	var left []string // agents on which it could otherwise launch
	for agent := range m.yields {
		if _, unclaimed, _ := m.freeOn(agent, allowed); m.wantsAnyOf(unclaimed) {
			left = append(left, agent)
		}
	}
	return m.board.plan.FirmWait(a, allowed, left, m.wantsAnyOf)
}

// IsFull reports whether an agent is known to be too full for all that the member wants, and what is free there.
func (m *Member) IsFull(agent string) (free room.Size, full bool) {
	if m == nil {
		return free, false
	}
	m.board.mu.Lock()
	defer m.board.mu.Unlock()
	free, _, _ = m.freeOn(agent, planner.Allowance{})
	return free, len(m.want.Sizes) > 0 && !m.wantsAnyOf(free)
}

func (m *Member) wantsAnyOf(free room.Size) bool {
	return slices.ContainsFunc(m.want.Sizes, func(size fsm.Usage) bool { return free.Contains(room.OfUsage(size)) })
}

// WaitOf returns why the plan has no room for a launch of an application, if it is not only for lack of free room.
// size is what the launch adds to the application's accounts, if they have no room for that.
func (b *Board) WaitOf(a *fsm.App, size fsm.Usage) planner.Wait {
	b.mu.Lock()
	defer b.mu.Unlock()
	m := b.members[a.ID]
	if m == nil || b.plan == nil || len(m.want.Sizes) == 0 {
		return planner.Wait{}
	}
	allowed := m.allowance(b.view(), a)
	if lacks := allowed.ExceededLimit(size); lacks != nil {
		return *lacks
	}
	if w := m.firmWait(a, allowed); w.Cause != planner.NoWait {
		return w
	}
	if claimed := m.claimed(); len(claimed) > 0 {
		return planner.Wait{Cause: planner.ClaimedRoom, BlockedBy: claimed[slices.Min(slices.Collect(maps.Keys(claimed)))]}
	}
	return planner.Wait{}
}

func (m *Member) fitting(a planner.Allowance) (n int) {
	for _, size := range m.want.Sizes {
		if a.Allows(size) {
			n++
		}
	}
	return n
}

// Each application remembers agents, at about 200 bytes each, to explain why it lacks executors. A thousand
// of them may lack some at once.
const (
	// AgentsPerMember is how many agents every member may remember.
	AgentsPerMember = 256
	// sharedAgents bounds what all members together remember beyond that.
	sharedAgents = 100_000
)

// TryTrackAgents records that the member remembers this many agents, or returns false if that is too many. It can
// always remember fewer than before.
func (m *Member) TryTrackAgents(agents int) bool {
	if m == nil {
		return true
	}
	b := m.board
	b.mu.Lock()
	defer b.mu.Unlock()
	more := max(agents-AgentsPerMember, 0) - m.agents
	if b.remembered+more > sharedAgents {
		return false
	}
	b.remembered += more
	m.agents += more
	return true
}
