package planner

import (
	"cmp"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/room"
)

// The master also lists agents that Mesos does not offer, such as those off its whitelist or in another region.
//
// An agent is withheld if a list shows free room on it that we have asked for in vain. It then counts as full until any
// of our frameworks is offered it. It keeps its size, because another framework may just be holding its offers.
//
// Invariant: an agent becomes withheld and loses its free room in one step. So room that a victim has freed in vain looks
// like room that another framework has taken, and that stops preemption; see othersGrew.

// offeredWithin is how long Mesos may take to answer a request. It must be shorter than the time for which a framework
// without demand still takes offers.
const offeredWithin = 3 * time.Second

// request says that a framework has wanted offers.
type request struct {
	OfferScope
	at      time.Time
	revived time.Time // it refuses no agent that has been quiet since before then
	size    room.Size // zero if it is unknown
	agent   string    // empty for all
}

// requests is what offers and new jobs have shown since the last list.
type requests struct {
	pending    map[OfferScope]request
	dispatcher string // the ID of its framework
	newest     string // the framework of the latest job, which begins without refusals
	arrived    time.Time
}

func (m *AgentTracker) noteNewJob(c *fsm.Change) {
	switch d := c.Driver; {
	case c.App != nil && c.Event == fsm.FrameworkSubscribe:
		m.newest, m.arrived = c.App.Framework.ID, m.now
	case d != nil && c.From == "" && d.State == fsm.DriverQueued && !d.Held() && d.Due() <= m.now.UnixMilli():
		m.newest, m.arrived = m.dispatcher, m.now
	}
}

// noteRequest takes an offer as proof that its framework wants offers.
func (m *AgentTracker) noteRequest(framework string, to OfferScope) {
	if _, found := m.pending[to]; found || m.pending == nil || !m.now.Before(m.listedUntil) {
		return
	}
	r := request{OfferScope: to, at: m.now}
	if framework == m.newest {
		r.revived = m.arrived.Add(-splitFor) // a later offer may have been refused again
	}
	m.pending[to] = r
}

// takeRequests returns the requests that Mesos has had time to answer.
func (m *AgentTracker) takeRequests(s *Snapshot) (due []request) {
	m.dispatcher = s.View.Framework().ID
	if m.pending == nil || s.Now.After(m.listedUntil) { // nobody knows what was free in the meantime
		m.pending = make(map[OfferScope]request)
	}
	for to, r := range m.pending {
		if s.Now.Sub(r.at) >= offeredWithin {
			due = append(due, r)
			delete(m.pending, to)
		}
	}
	for _, c := range s.View.Claims() {
		if r, found := m.requestOf(c, s); found && !slices.Contains(due, r) {
			due = append(due, r)
		}
	}
	for _, c := range s.PreviousJobs {
		i, found := m.position(c.promise.agent)
		if found && len(c.Rooms) > 0 && m.agents[i].Resources == nil && s.isLongFree(c.freeMs) {
			r := c.Rooms[len(c.Rooms)-1]
			due = append(due, request{OfferScope: OfferScope{r.Role, r.GPUs > 0}, at: s.Now, size: r.Size, agent: r.Agent})
		}
	}
	return due
}

// isLongFree reports whether a claim's room has been free for so long that its job, which keeps reviving offers, should have had one.
// That covers a cluster that makes no offers at all.
func (s *Snapshot) isLongFree(freeMs int64) bool {
	return freeMs != 0 && s.Now.Sub(time.UnixMilli(freeMs)) >= OfferTTL
}

// requestOf returns the request of a guaranteed job.
func (m *AgentTracker) requestOf(c *fsm.Claim, s *Snapshot) (request, bool) {
	if len(c.Rooms) == 0 || !s.isLongFree(c.FreeMs) {
		return request{}, false
	}
	next := c.Rooms[0]
	r := request{OfferScope: m.drivers, at: s.Now, revived: s.Now, size: sizeOfRoom(next)}
	if app, found := s.View.App(c.AppId); found {
		r.OfferScope = OfferScope{s.RoleOf(next.Role), next.Gpus > 0}
		r.agent = next.AgentId // it may go on refusing the agents that it could never use
		return r, app.Framework.State == fsm.FrameworkSubscribed
	}
	return r, next.Driver && s.View.Framework().State == fsm.FrameworkSubscribed
}

// isFor reports whether Mesos should have answered a request with an agent, of which our work holds this much.
func (r *request) isFor(a *Agent, ours room.Size) bool {
	if (r.agent != "" && r.agent != a.ID) || a.quietSince.After(r.at) {
		return false
	}
	welcome := a.Resources == nil || a.quietSince.Before(r.revived)
	// Mesos does not offer scraps, and its minimum is unknown. But it has offered what our work holds.
	free := a.Free(r.OfferScope)
	return welcome && free.MilliCores > 0 && free.Contains(cmp.Or(r.size, ours))
}

// findWithheld applies the rule to a new list. ours is what our work holds on each agent.
func (m *AgentTracker) findWithheld(master *MasterState, s *Snapshot, ours map[string]room.Size) {
	var withheld []string
	for _, r := range m.takeRequests(s) {
		var owed []string
		var first room.Size // Mesos may spend a quota on this before it gets to the owed agents
		for _, a := range m.agents {
			first = first.Plus(ours[a.ID])
			if s.Now.Sub(a.quietSince) >= OfferTTL && r.isFor(a, ours[a.ID]) {
				owed = append(owed, a.ID)
			} else {
				first = first.Plus(a.Free(r.OfferScope))
			}
		}
		if master.allowsMoreThan(first, r.Role) {
			withheld = append(withheld, owed...)
		}
	}
	for _, id := range withheld {
		if a := m.edit(id); !a.isWithheld() {
			a.withhold()
			m.put(a)
		}
	}
}

// allowsMoreThan reports whether the quotas leave a role enough for an offer if our frameworks have this much.
func (m *MasterState) allowsMoreThan(ours room.Size, role string) bool {
	role = cmp.Or(role, m.own)
	ordinary := !slices.ContainsFunc(m.exclusive, func(r string) bool { return covers(r, role) })
	return !slices.ContainsFunc(m.quotas, func(q quota) bool {
		applies := q.isLeftTo(role) || (q.role == "" && ordinary)
		return applies && !q.limit.Minus(q.others).Excess(ours).Contains(room.Size{MilliCores: 1000, MemMiB: 32})
	})
}

func (a *Agent) isWithheld() bool { return a.unoffered != room.Size{} }

func (a *Agent) withhold() {
	a.unoffered = a.most().free
	a.free(a.unoffered.Times(-1))
}

// stayQuiet carries an agent's silence over to a new list, as long as it has something to offer.
func (a *Agent) stayQuiet(old *Agent, ours room.Size, now time.Time) {
	free := a.most().free
	if free.MilliCores == 0 || a.inactive {
		a.quietSince = now
		return
	}
	a.quietSince = cmp.Or(old.quietSince, now)
	if old.isWithheld() && free.Contains(old.unoffered.Min(ours)) {
		a.withhold()
	}
}
