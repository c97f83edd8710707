package planner

import (
	"cmp"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
)

// This file detects agents that the master lists, but that Mesos does not offer, such as those off its whitelist or in
// another region. A plan that counted on their free room would wait for it forever.
//
// An agent is withheld if a list shows free room on it that we have asked for in vain (an offerRequest). The missing
// offer proves nothing if a refusal, a quota or Mesos' minimum for offers could explain it. A withheld agent counts as
// full until any of our frameworks is offered it. It keeps its capacity, because another framework may just be holding
// its offers.
//
// Invariant: an agent becomes withheld and loses its free room in one step. So room that a victim has freed in vain looks
// like room that another framework has taken, and that stops preemption; see foreignGrew.

// offerTimeout is how long Mesos may take to make the offers that a framework wants. It must be shorter than the time
// for which a framework without demand still takes offers (framework.Timing.SuppressAfter).
const offerTimeout = 3 * time.Second

// offerRequest is evidence that a framework has wanted offers, so that Mesos should have offered it the free agents.
type offerRequest struct {
	OfferScope
	at        time.Time // when it wanted them, in log time
	revivedAt time.Time // it has no filter on an agent that has not been offered since before then
	size      room.Size // what it wanted; zero if that is unknown
	agent     string    // the agent that it wanted; empty for all
}

// offerRequests is the part of an AgentTracker that collects requests between two lists of the master.
type offerRequests struct {
	pending      map[OfferScope]offerRequest // the earliest request of each scope; nil before the first list
	dispatcherID string                      // the ID of the dispatcher's framework
	newestID     string                      // the ID of the framework of the latest job, which begins without filters
	newestAt     time.Time                   // when that job arrived
}

// observeNewJob records a change after which a framework has no filters: an application has subscribed, or a driver was
// submitted, for which the dispatcher revives its offers.
func (t *AgentTracker) observeNewJob(c *fsm.Change) {
	switch d := c.Driver; {
	case c.App != nil && c.Event == fsm.FrameworkSubscribe:
		t.newestID, t.newestAt = c.App.Framework.ID, t.now
	case d != nil && c.From == "" && d.State == fsm.DriverQueued && !d.Held() && d.Due() <= t.now.UnixMilli():
		t.newestID, t.newestAt = t.dispatcherID, t.now
	}
}

// observeRequest takes an offer as proof that its framework wants offers. It records a request only while a list is
// current, which tells what else was free.
func (t *AgentTracker) observeRequest(frameworkID string, scope OfferScope) {
	if _, found := t.pending[scope]; found || t.pending == nil || !t.now.Before(t.listedUntil) {
		return
	}
	r := offerRequest{OfferScope: scope, at: t.now}
	if frameworkID == t.newestID {
		r.revivedAt = t.newestAt.Add(-offerRaceWindow) // a later offer may have been refused again
	}
	t.pending[scope] = r
}

// takeRequests returns the requests for which Mesos has had time to make offers. They are the pending ones that are old
// enough, which it removes, and those implied by claims whose room has long been free.
func (t *AgentTracker) takeRequests(s *Snapshot) (due []offerRequest) {
	if t.pending == nil || s.Now.After(t.listedUntil) { // nobody knows what was free in the meantime
		t.pending = make(map[OfferScope]offerRequest)
	}
	for scope, r := range t.pending {
		if s.Now.Sub(r.at) >= offerTimeout {
			due = append(due, r)
			delete(t.pending, scope)
		}
	}
	for _, c := range s.View.Claims() {
		if r, found := t.requestOf(c, s); found && !slices.Contains(due, r) {
			due = append(due, r)
		}
	}
	// A first executor may be nominated for an agent that has never been offered.
	for _, c := range s.PreviousJobs {
		i, found := t.position(c.nomination.agent)
		if found && len(c.Rooms) > 0 && t.agents[i].Resources == nil && s.isLongFree(c.freeSinceMs) {
			r := c.Rooms[len(c.Rooms)-1]
			due = append(due, offerRequest{
				OfferScope: OfferScope{r.Role, r.GPUs > 0}, at: s.Now, size: r.Size, agent: r.Agent,
			})
		}
	}
	return due
}

// isLongFree reports whether a claim's room has been free for so long that its job, which keeps reviving offers, should
// have had one. That evidence needs no offer, so it also covers a cluster that makes no offers at all.
func (s *Snapshot) isLongFree(freeSinceMs int64) bool {
	return freeSinceMs != 0 && s.Now.Sub(time.UnixMilli(freeSinceMs)) >= OfferTTL
}

// requestOf returns the request that the committed claim of a guaranteed job implies, if the claim's room has long been
// free and the job's framework is subscribed.
func (t *AgentTracker) requestOf(c *fsm.Claim, s *Snapshot) (offerRequest, bool) {
	if len(c.Rooms) == 0 || !s.isLongFree(c.FreeMs) {
		return offerRequest{}, false
	}
	next := c.Rooms[0]
	r := offerRequest{OfferScope: t.driverScope, at: s.Now, revivedAt: s.Now, size: sizeOfRoom(next)}
	if app, found := s.View.App(c.AppId); found {
		r.OfferScope = OfferScope{s.RoleOf(next.Role), next.Gpus > 0}
		r.agent = next.AgentId // the application may go on refusing the agents that it could never use
		return r, app.Framework.State == fsm.FrameworkSubscribed
	}
	return r, next.Driver && s.View.Framework().State == fsm.FrameworkSubscribed
}

// expectsOffer reports whether Mesos should have offered an agent in response to the request, and has not. ours is what
// our work holds on the agent.
func (r *offerRequest) expectsOffer(a *Agent, ours room.Size) bool {
	if (r.agent != "" && r.agent != a.ID) || a.unofferedSince.After(r.at) {
		return false
	}
	notRefused := a.Resources == nil || a.unofferedSince.Before(r.revivedAt)
	// Mesos does not offer very small amounts, and its minimum is unknown. But it has offered what our work holds.
	free := a.Free(r.OfferScope)
	return notRefused && free.MilliCores > 0 && free.Contains(cmp.Or(r.size, ours))
}

// findWithheld marks the agents as withheld that a new list shows as free, and that have not been offered for OfferTTL
// despite a request. ours is what our work holds on each agent.
func (t *AgentTracker) findWithheld(master *MasterState, s *Snapshot, ours map[string]room.Size) {
	var withheld []string
	for _, r := range t.takeRequests(s) {
		var expected []string
		var otherwiseUsed room.Size // Mesos may spend a quota on this before it gets to the expected agents
		for _, a := range t.agents {
			otherwiseUsed = otherwiseUsed.Plus(ours[a.ID])
			if s.Now.Sub(a.unofferedSince) >= OfferTTL && r.expectsOffer(a, ours[a.ID]) {
				expected = append(expected, a.ID)
			} else {
				otherwiseUsed = otherwiseUsed.Plus(a.Free(r.OfferScope))
			}
		}
		if master.allowsMoreThan(otherwiseUsed, r.Role) {
			withheld = append(withheld, expected...)
		}
	}
	for _, id := range withheld {
		if a := t.edit(id); !a.isWithheld() {
			a.withhold()
			t.put(a)
		}
	}
}

// allowsMoreThan reports whether the quotas leave a role enough for another offer if our frameworks have this much. One
// core and 32 MiB count as enough.
func (m *MasterState) allowsMoreThan(ours room.Size, role string) bool {
	role = cmp.Or(role, m.driverRole)
	ordinary := !slices.ContainsFunc(m.exclusiveRoles, func(r string) bool { return roleCovers(r, role) })
	return !slices.ContainsFunc(m.quotas, func(q quota) bool {
		applies := q.appliesTo(role) || (q.role == "" && ordinary)
		return applies && !q.limit.Minus(q.foreign).Excess(ours).Contains(room.Size{MilliCores: 1000, MemMiB: 32})
	})
}

// isWithheld reports whether Mesos has failed to offer the agent's free room.
func (a *Agent) isWithheld() bool { return a.withheld != room.Size{} }

// withhold moves all the free room of an agent to a.withheld.
func (a *Agent) withhold() {
	a.withheld = a.maxShare().free
	a.addFree(a.withheld.Times(-1))
}

// inheritUnoffered carries over from old, the agent's record before a new list, since when it has not been offered and
// whether it is withheld. Both start over if the agent has nothing to offer. ours is what our work holds on it.
func (a *Agent) inheritUnoffered(old *Agent, ours room.Size, now time.Time) {
	free := a.maxShare().free
	if free.MilliCores == 0 || a.inactive {
		a.unofferedSince = now
		return
	}
	a.unofferedSince = cmp.Or(old.unofferedSince, now)
	if old.isWithheld() && free.Contains(old.withheld.Min(ours)) {
		a.withhold()
	}
}
