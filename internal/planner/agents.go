package planner

import (
	"slices"
	"strings"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
)

// This file describes one agent: its capacity and its free room, for each role. AgentTracker (agent_tracker.go) keeps
// these descriptions up to date.

const (
	// OfferTTL is how long room counts as free after Mesos has offered it. If Mesos does not offer it again by then,
	// another framework may have taken it.
	OfferTTL = 15 * time.Second
	// offerRaceWindow is how long offers and the log may disagree about the end of our work. An earlier offer may include its
	// room already. A later one may lack the rest of the free room, which another framework is just being offered.
	offerRaceWindow = 2 * time.Second
	// maxAgents bounds how many agents are remembered, because each takes about 1 KB.
	maxAgents = 20_000
)

// OfferScope has the properties of a framework that decide which free room Mesos offers to it.
type OfferScope struct {
	Role        string // empty for the role of the drivers
	AcceptsGPUs bool
}

// Agent is what is known of an agent. Snapshots share it, so it is replaced and never changed; see AgentTracker.edit.
// Its times are in log time.
type Agent struct {
	ID, Host    string
	Attributes  []mesos.Attribute
	Resources   []mesos.Resource      // the resources in the latest offer; nil if it has made none
	Maintenance *mesos.Unavailability // imminent or current maintenance; nil if there is none
	Seen        bool                  // it has made an offer, or the master has listed it; otherwise, it only runs our work
	SeenAt      time.Time             // when the agent last made an offer or was listed

	unreserved roleShare   // what any role can have
	reserved   []roleShare // what each role with a reservation can have, including the unreserved room
	ours       room.Size   // what our work holds; only kept until the agent is seen, as a lower bound for its capacity
	freeUntil  time.Time   // until when its free room counts

	unofferedSince time.Time // the time of the latest offer, or of the latest list in which the agent had nothing to offer
	withheld       room.Size // free room that Mesos does not offer, and that does not count; see withheld.go

	// Offers race with the log; see offerRaceWindow. Until partialUntil, an offer cannot lower the free room. Until
	// earlyGainUntil, the end of our work is taken to be part of earlyGain, as far as that goes.
	partialUntil, earlyGainUntil time.Time
	// earlyGain is free room that offers have shown, and that no end in the log explains yet. skippedEnds is the room
	// of the ends that were taken to be part of it, and so were not added.
	earlyGain, skippedEnds room.Size

	hasGPUs      bool
	offeredToAll bool // Mesos has offered it to a framework that does not accept GPUs
	inactive     bool // the master does not list it as active
}

// roleShare is the room of an agent that one role can have.
type roleShare struct {
	role           string    // as in OfferScope
	free, capacity room.Size // capacity is the most that is known to be free when the agent is idle
	// deficit is what has been launched beyond the free room. That happens if Mesos offers the room of ended work again
	// before the end is in the log.
	deficit room.Size
}

// add adds size, which is negative for a launch, to the free room. What would fall below zero is kept as the deficit,
// so the result does not depend on the order of launches and ends.
func (s *roleShare) add(size room.Size) {
	balance := s.free.Minus(s.deficit).Plus(size)
	s.free, s.deficit = balance.Max(room.Size{}), room.Size{}.Excess(balance)
}

// roleCovers reports whether role is parent, or is nested in it, as "eng/etl" is in "eng".
func roleCovers(parent, role string) bool {
	return role == parent || (strings.HasPrefix(role, parent) && role[len(parent)] == '/')
}

// onlyForGPUs reports whether Mesos keeps the agent for the frameworks that accept GPUs, as it does by default.
func (a *Agent) onlyForGPUs() bool { return a.hasGPUs && !a.offeredToAll }

// shareOf returns the share that Mesos would offer to a scope: that of the most specific role with a reservation that
// covers the scope's role, or else the unreserved one. It is zero if Mesos does not offer the agent to that scope.
func (a *Agent) shareOf(scope OfferScope) (best roleShare) {
	if a.inactive || (a.onlyForGPUs() && !scope.AcceptsGPUs) {
		return best
	}
	best = a.unreserved
	for _, s := range a.reserved {
		if roleCovers(s.role, scope.Role) && len(s.role) >= len(best.role) {
			best = s
		}
	}
	return best
}

// Free returns what Mesos would offer of the agent to a scope, as far as is known and however long ago that was seen.
func (a *Agent) Free(scope OfferScope) room.Size { return a.shareOf(scope).free }

// Capacity returns what Mesos would offer to a scope if the agent were idle. Unless the master has listed the agent,
// that is only a lower bound.
func (a *Agent) Capacity(scope OfferScope) room.Size { return a.shareOf(scope).capacity }

// reservesFor reports whether a role can have more of the agent than its unreserved room. Any work of that role must
// then be assumed to hold the reservation, because the state does not say which does. After a wrong guess, a victim's
// replacement would take the same reservation, and be preempted in turn.
func (a *Agent) reservesFor(role string) bool {
	return len(a.reserved) > 0 && !a.unreserved.capacity.Contains(a.Capacity(OfferScope{Role: role, AcceptsGPUs: true}))
}

// maxShare returns the most of each resource that any scope can have.
func (a *Agent) maxShare() roleShare {
	share := a.unreserved
	for _, s := range a.reserved {
		share.free, share.capacity = share.free.Max(s.free), share.capacity.Max(s.capacity)
	}
	return share
}

// addFree adds to the free room of all roles. size is negative for a launch.
func (a *Agent) addFree(size room.Size) {
	a.unreserved.add(size)
	for i := range a.reserved {
		a.reserved[i].add(size)
	}
	if !a.Seen {
		a.unreserved.deficit = room.Size{} // its free room was unknown
		a.ours = a.ours.Excess(size)
		a.unreserved.capacity = a.unreserved.capacity.Max(a.ours)
	}
}

// applyOffer sets the free room from a.Resources, which were offered to a role. If the offer is partial, more may be
// free, so it can only raise the free room.
func (a *Agent) applyOffer(role string, partial bool) {
	setFree := func(s *roleShare, free room.Size) {
		if partial {
			free = free.Max(s.free)
		}
		s.free, s.capacity = free, s.capacity.Max(free.Plus(a.ours))
		s.deficit = room.Size{}
	}
	offered := room.OfResources(a.Resources)
	unreserved := offered.Minus(room.OfReserved(a.Resources))
	setFree(&a.unreserved, unreserved)
	if i := slices.IndexFunc(a.reserved, func(s roleShare) bool { return s.role == role }); i >= 0 {
		setFree(&a.reserved[i], offered)
	} else if offered != unreserved {
		a.reserved = append(a.reserved, roleShare{
			role: role, free: offered, capacity: a.unreserved.capacity.Max(offered.Plus(a.ours)),
		})
	}
	a.ours = room.Size{}
}

// recordGain records that an offer has shown more free room than was known, by size. That may be the room of work whose
// end is not in the log yet.
func (a *Agent) recordGain(size room.Size, now time.Time) {
	if !now.Before(a.earlyGainUntil) {
		a.earlyGain = room.Size{}
	}
	// If the room of skipped ends shows up now, the earlier gain was something else, and these ends explain this one.
	size, a.skippedEnds = size.Excess(a.skippedEnds), room.Size{}
	if a.Seen && size != (room.Size{}) {
		a.earlyGain = a.earlyGain.Plus(size)
		a.earlyGainUntil = now.Add(offerRaceWindow)
	}
}
