package board

import (
	"maps"
	"slices"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
)

// ReasonClaimed is why a member declines an offer whose room is claimed, as metrics and the API have it.
const ReasonClaimed = "left to an application that has nothing running"

// Member is one application on a board. The application tells it what it would launch next (SetRequest), launches
// through it (BeginGrant), and is woken when room that it was denied may have become available.
//
// Its methods are safe for concurrent use. A nil Member, which is that of an application that is not hosted, may
// launch everything.
type Member struct {
	board   *Board
	id      string      // the application's ID
	wake    func()      // see Join
	refused func() bool // see Join
	app     planner.App // does not change after Join

	// Board.mu guards the rest.
	request    Request
	numFitting int             // how many of request.Sizes the limits allowed at the last SetRequest
	waiting    bool            // the member is in Board.waiting
	woken      bool            // revive was called since the last SetRequest
	watched    map[string]bool // the agents that it has left to others since it was last revived; see WatchAgent

	grantRound   uint64 // Board.numRounds at the time of its grant
	awaitsMaster bool   // the master's response must wake it; see LaunchDelay
}

// Request is what an application would launch next. The zero value means nothing.
type Request struct {
	App   *fsm.App
	Sizes []fsm.Usage // the minimum that each kind of launch takes
	Idle  bool        // the application has no live coarse-grained executor or fine-grained task
}

// Response is the result of SetRequest. It tells an application whether to ask Mesos for offers.
type Response struct {
	// Blocked means that the limits allow nothing of the request, so offers are of no use until the member is woken.
	Blocked bool
	// Revive means that declined offers may be useful now.
	Revive bool
}

// Handle refers to a Board in the exported signatures of public packages, without making its methods part of their API. The
// zero value refers to none.
type Handle struct{ board *Board }

// HandleOf wraps b.
func HandleOf(b *Board) Handle { return Handle{b} }

// Of returns the board that h refers to, or nil.
func Of(h Handle) *Board { return h.board }

// Join returns a new member for the application with this ID, or nil if b is nil. The role of app is its name in
// Mesos. wake is called when the application should call SetRequest again, and refused reports whether Mesos has refused
// its subscription. Both are called with the board's mutex held, so they must neither block nor call the board.
func (b *Board) Join(id string, app planner.App, wake func(), refused func() bool) *Member {
	if b == nil {
		return nil
	}
	app.Role = b.RoleOf(app.Role)
	m := &Member{
		board: b, id: id, app: app, wake: wake, refused: refused,
	}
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
	if b.members[m.id] == m { // the application may have joined again
		delete(b.members, m.id)
	}
}

// describe implements planner.Snapshot.App. It returns nil if the application is not a member. It takes mu.
func (b *Board) describe(a *fsm.App) *planner.App {
	b.mu.Lock()
	defer b.mu.Unlock()
	m := b.members[a.ID]
	if m == nil {
		return nil
	}
	app := m.app
	app.Refused = m.refused()
	app.HasTasks = len(m.request.Sizes) > 0
	for _, t := range a.Totals {
		app.AcceptsGPUs = app.AcceptsGPUs || t.Gpus > 0
	}
	return &app
}

// ObserveOffers records the offers that the application holds. acceptsGPUs says whether it has subscribed with the
// capability for GPUs.
func (m *Member) ObserveOffers(offers []mesos.Offer, acceptsGPUs bool) {
	if m != nil {
		m.board.observeOffers(planner.OfferScope{Role: m.app.Role, AcceptsGPUs: acceptsGPUs}, offers)
	}
}

// SetRequest replaces what the member would launch next. If the limits don't allow all of that, the member is woken
// when they allow more.
func (m *Member) SetRequest(req Request) Response {
	if m == nil {
		return Response{}
	}
	b := m.board
	b.mu.Lock()
	defer b.mu.Unlock()
	// This must precede the change of m.request, under whose accounts the member is listed.
	m.setWaiting(false)
	wasLimited, fitBefore := m.numFitting < len(m.request.Sizes), m.numFitting
	if req.lacksFirstExecutor() != m.request.lacksFirstExecutor() { // its claim begins or ends
		b.planSoon()
	}
	m.request = req
	var resp Response
	m.numFitting = 0
	if len(req.Sizes) > 0 {
		m.numFitting = m.countFitting(m.allowance(b.syncedView(), req.App)) // read under the mutex, so that no change is missed
	}
	m.setWaiting(m.numFitting < len(req.Sizes))
	resp.Blocked = m.waiting && m.numFitting == 0
	resp.Revive = m.woken || (wasLimited && m.numFitting > fitBefore)
	m.woken = false
	return resp
}

// lacksFirstExecutor reports whether the application wants to launch something, and has nothing running.
func (r *Request) lacksFirstExecutor() bool { return r.Idle && len(r.Sizes) > 0 }

// Allowance returns what the latest plan lets the member launch. Outside BeginGrant, that is only a hint.
func (m *Member) Allowance(a *fsm.App) planner.Allowance {
	if m == nil {
		return planner.Allowance{}
	}
	m.board.mu.Lock()
	defer m.board.mu.Unlock()
	return m.allowance(m.board.State.View(), a)
}

// allowance is Allowance as of v. It must be called with Board.mu held.
func (m *Member) allowance(v *fsm.View, a *fsm.App) planner.Allowance {
	b := m.board
	if b.plan == nil {
		return planner.Allowance{}
	}
	return b.plan.Allowance(v, a, m.app.Role, b.uncommitted(v))
}

// WatchAgent records that the member has left room on an agent to others, so that it is woken when it can have that
// room. A member watches at most AgentsPerMember agents.
func (m *Member) WatchAgent(agent string) {
	if m == nil {
		return
	}
	m.board.mu.Lock()
	defer m.board.mu.Unlock()
	if m.watched == nil {
		m.watched = make(map[string]bool)
	}
	if len(m.watched) < AgentsPerMember {
		m.watched[agent] = true
	}
}

// KnowsAgentFor reports whether an agent is known to be large enough for a need, even if it is busy.
func (m *Member) KnowsAgentFor(n planner.Need) bool {
	if m == nil {
		return false
	}
	n.OfferScope = planner.OfferScope{Role: m.app.Role, AcceptsGPUs: m.app.AcceptsGPUs || n.GPUs > 0}
	return m.board.Agents().Inventory().HasFeasibleAgent(&n)
}

// IsBarred reports whether an executor or a task of the application with this need must stay off an agent, because that is out of
// service.
func (m *Member) IsBarred(a *fsm.App, n planner.Need, agentID, host string) bool {
	if m == nil {
		return false
	}
	exclusions := m.board.State.AgentExclusions()
	n.OfferScope = planner.OfferScope{Role: m.app.Role, AcceptsGPUs: m.app.AcceptsGPUs || n.GPUs > 0}
	return len(exclusions) > 0 && m.board.Agents().Bars(exclusions, a.Ref(), &n, agentID, host, m.board.LogTime())
}

// BlockingClaims returns the agents on which the member lacks room only because of another job's claim, each with one
// such claim.
func (m *Member) BlockingClaims() map[string]*planner.Claim {
	if m == nil {
		return nil
	}
	m.board.mu.Lock()
	defer m.board.mu.Unlock()
	return m.blockingClaims()
}

// blockingClaims is BlockingClaims with Board.mu held.
func (m *Member) blockingClaims() map[string]*planner.Claim {
	b := m.board
	if b.plan == nil || len(m.request.Sizes) == 0 {
		return nil
	}
	claimByAgent, allowed := make(map[string]*planner.Claim), m.allowance(b.syncedView(), m.request.App)
	addIfBlocked := func(agent string) {
		if free, unclaimed, by := m.freeOn(agent, allowed); by != nil && m.wantsAnyOf(free) && !m.wantsAnyOf(unclaimed) {
			claimByAgent[agent] = by
		}
	}
	for _, c := range b.plan.Claims {
		for _, r := range c.Rooms {
			addIfBlocked(r.Agent)
		}
	}
	for agent := range m.watched { // a guaranteed driver's own room is also kept while it is launching
		addIfBlocked(agent)
	}
	return claimByAgent
}

// freeOn returns the room that is free for the member on an agent, what claims and the dispatcher's offer hold leave of
// it, and one of those claims, if any. It must be called with Board.mu held.
func (m *Member) freeOn(agent string, allowed planner.Allowance) (free, unclaimed room.Size, by *planner.Claim) {
	agents := m.board.agents.Snapshot()
	if i, found := agents.Position(agent); found {
		free = agents.All[i].Free(planner.OfferScope{Role: m.app.Role, AcceptsGPUs: true})
	}
	offered := free
	if agent == m.board.agents.HeldAgent {
		offered = free.Excess(m.board.heldRoom)
	}
	var claimed room.Size
	if allowed.ClaimedOn != nil {
		claimed, by = allowed.ClaimedOn(agent, offered)
	}
	return free, offered.Minus(claimed), by
}

// firmWait returns how firm guarantees hold the member back, or a zero Wait. It must be called with Board.mu held.
func (m *Member) firmWait(a *fsm.App, allowed planner.Allowance) planner.Wait {
	var usable []string // agents on which it could otherwise launch
	for agent := range m.watched {
		if _, unclaimed, _ := m.freeOn(agent, allowed); m.wantsAnyOf(unclaimed) {
			usable = append(usable, agent)
		}
	}
	return m.board.plan.FirmWait(a, allowed, usable, m.wantsAnyOf)
}

// IsFull returns what is free for the member on an agent, and whether that is too little for every launch that it has
// requested.
func (m *Member) IsFull(agent string) (free room.Size, full bool) {
	if m == nil {
		return free, false
	}
	m.board.mu.Lock()
	defer m.board.mu.Unlock()
	free, _, _ = m.freeOn(agent, planner.Allowance{})
	return free, len(m.request.Sizes) > 0 && !m.wantsAnyOf(free)
}

// wantsAnyOf reports whether free is enough for at least one launch of the member's request.
func (m *Member) wantsAnyOf(free room.Size) bool {
	return slices.ContainsFunc(m.request.Sizes, func(size fsm.Usage) bool { return free.Contains(room.OfUsage(size)) })
}

// WaitOf returns why the plan has no room for a launch of an application. It returns a zero Wait if there is room, or
// if the agents are simply full. size is what the launch would add to the application's accounts.
func (b *Board) WaitOf(a *fsm.App, size fsm.Usage) planner.Wait {
	b.mu.Lock()
	defer b.mu.Unlock()
	m := b.members[a.ID]
	if m == nil || b.plan == nil || len(m.request.Sizes) == 0 {
		return planner.Wait{}
	}
	allowed := m.allowance(b.syncedView(), a)
	if exceeded := allowed.ExceededLimit(size); exceeded != nil {
		return *exceeded
	}
	if w := m.firmWait(a, allowed); w.Cause != planner.NoWait {
		return w
	}
	// Name the claim on the agent with the lowest ID, so that the explanation is stable.
	if claimed := m.blockingClaims(); len(claimed) > 0 {
		return planner.Wait{Cause: planner.ClaimedRoom, BlockedBy: claimed[slices.Min(slices.Collect(maps.Keys(claimed)))]}
	}
	return planner.Wait{}
}

// countFitting returns how many of the requested sizes the limits of an allowance permit, each on its own.
func (m *Member) countFitting(a planner.Allowance) (n int) {
	for _, size := range m.request.Sizes {
		if a.Allows(size) {
			n++
		}
	}
	return n
}
