package planner

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file interprets what the Mesos master reports about roles and agents.
//
// The master's response is older than the state by an unknown time, so its totals cannot simply be compared with ours.
// NewMasterState therefore takes our own work out of the response, and keeps only what other frameworks hold. A plan
// then puts our work back in from its own, newer state, and AgentTracker.ObserveMaster does so for the agents.

// MasterState is what the Mesos master has reported, as if we had launched nothing. It is immutable.
type MasterState struct {
	driverRole     string
	quotas         []quota
	exclusiveRoles []string // the roles with reservations or a guarantee
	agents         []*Agent // sorted by ID; nil if they were not listed
	partial        bool     // see MasterResponse.Partial
}

// quota is a limit that Mesos puts on a role across all agents.
type quota struct {
	role           string
	limit, foreign room.Size // foreign is the part of limit that other frameworks hold, or that is stranded
	// leftover means that this is not a configured quota, but the room that Mesos does not keep for the guarantees of
	// other roles; see addLeftovers. The work of all roles counts toward it. The leftover quota without a role applies
	// to the roles that have none of their own, and that of "eng/" to the roles nested in "eng".
	leftover bool
}

// appliesTo reports whether q is the quota of this role, or the leftover quota for the roles nested in one of its
// ancestors.
func (q *quota) appliesTo(role string) bool {
	return q.role == role || (strings.HasSuffix(q.role, "/") && strings.HasPrefix(role, q.role))
}

// MasterResponse is what a master has reported, together with what our work held during the request.
type MasterResponse struct {
	Roles  []mesosapi.Role
	Agents []mesosapi.Agent // optional
	// Listed means that the master has sent its list of agents, so it has none if Agents is empty.
	Listed bool
	// Partial means that the agents lack their maintenance windows, which only the master's registry has.
	Partial bool

	Before, After *Snapshot    // our state when the request was sent, and when the response had arrived
	Changes       []fsm.Change // the changes from Before to After; optional
}

// maxHeld returns the most that our work can have held when the master responded, by the key of each holding. That is
// what it held before the request plus all launches since, and at least what it held afterward.
func (resp *MasterResponse) maxHeld(key func(*holding) string) map[string]room.Size {
	sum, after := heldBy(resp.Before, key), heldBy(resp.After, key)
	for i := range resp.Changes {
		if h, found := resp.After.launchIn(&resp.Changes[i]); found {
			sum[key(h)] = sum[key(h)].Plus(h.Size)
		}
	}
	for k, size := range after {
		sum[k] = sum[k].Max(size)
	}
	return sum
}

// NewMasterState separates our work from that of other frameworks in a response. driverRole is the name of the drivers'
// role.
func NewMasterState(driverRole string, resp MasterResponse) *MasterState {
	m := &MasterState{driverRole: driverRole, partial: resp.Partial}
	var byRole map[string]room.Size
	for _, r := range resp.Roles {
		if r.Exclusive {
			m.exclusiveRoles = append(m.exclusiveRoles, r.Name)
		}
		if len(r.Limit) == 0 {
			continue
		}
		if byRole == nil {
			byRole = resp.maxHeld(func(h *holding) string { return cmp.Or(h.role, driverRole) })
		}
		foreign := room.OfScalars(r.Allocated, 0)
		for role, size := range byRole {
			if roleCovers(r.Name, role) {
				foreign = foreign.Excess(size)
			}
		}
		foreign = foreign.Plus(resp.StrandedReservations(&r))
		m.quotas = append(m.quotas, quota{
			role: r.Name, limit: room.OfScalars(r.Limit, room.Unlimited), foreign: foreign,
		})
	}
	if resp.Listed {
		m.agents = []*Agent{}
	}
	if len(resp.Agents) > 0 {
		ours := resp.maxHeld(func(h *holding) string { return h.agent })
		for i := range resp.Agents {
			if listed := &resp.Agents[i]; listed.ID != "" {
				m.agents = append(m.agents, m.newAgent(listed, ours[listed.ID], resp.After.WallTime))
			}
		}
		slices.SortFunc(m.agents, func(a, b *Agent) int { return strings.Compare(a.ID, b.ID) })
		m.addLeftovers(&resp, ours)
	}
	return m
}

// StrandedReservations returns the unused reservations that Mesos charges to the quota of a role, but does not offer to
// that role. They only cost the role unreserved room, because Mesos offers it its own reservations even beyond its
// limit.
func (resp *MasterResponse) StrandedReservations(role *mesosapi.Role) room.Size {
	var sum room.Size
	unreserved := room.OfScalars(role.Limit, room.Unlimited).Excess(room.OfScalars(role.Allocated, 0))
	for i := range resp.Agents {
		for _, r := range resp.Agents[i].Resources {
			switch {
			case r.Role == "*" || !roleCovers(role.Name, r.Role): // not charged to this quota
			case r.Role == role.Name && resp.Agents[i].State == mesosapi.Active: // offered to the role
				unreserved = unreserved.Excess(unusedOf(r))
			default: // reserved for a nested role, or on an inactive agent
				sum = sum.Plus(unusedOf(r))
			}
		}
	}
	return sum.Min(unreserved)
}

// unusedOf returns the unused part of a resource.
func unusedOf(r mesosapi.Resource) room.Size { return room.OfScalar(r.Name, max(r.Total-r.Used, 0)) }

// freeOn returns the free and the total room of an agent that a role can have, and what all roles together use of the
// agent.
func freeOn(a *mesosapi.Agent, role string) (free, total, used room.Size) {
	for _, r := range a.Resources {
		used = used.Plus(room.OfScalar(r.Name, r.Used))
		if r.OpenTo(role) {
			free, total = free.Plus(unusedOf(r)), total.Plus(room.OfScalar(r.Name, r.Total))
		}
	}
	for _, r := range a.Refined { // our frameworks lack the capability RESERVATION_REFINEMENT
		if r.OpenTo(role) {
			free, total = free.Excess(unusedOf(r)), total.Excess(room.OfScalar(r.Name, r.Total))
		}
	}
	return free, total, used
}

// newAgent converts a listed agent. ours is the most that our work held there, which is counted as free.
func (m *MasterState) newAgent(listed *mesosapi.Agent, ours room.Size, wallTime time.Time) *Agent {
	shareOf := func(key, role string) roleShare {
		free, total, used := freeOn(listed, role)
		return roleShare{role: key, free: free.Plus(ours.Min(used)), capacity: total}
	}
	a := &Agent{
		ID: listed.ID, Host: listed.Host, Seen: true, unreserved: shareOf("", "*"), inactive: listed.State != mesosapi.Active,
	}
	for name, value := range listed.Attributes {
		a.Attributes = append(a.Attributes, mesosapi.Attribute(name, fmt.Sprint(value)))
	}
	slices.SortFunc(a.Attributes, func(x, y mesos.Attribute) int { return strings.Compare(x.Name, y.Name) })
	for _, r := range listed.Resources {
		a.hasGPUs = a.hasGPUs || (r.Name == "gpus" && r.Total > 0)
		if r.Role != "*" && !slices.ContainsFunc(a.reserved, func(s roleShare) bool { return s.role == r.Role }) {
			a.reserved = append(a.reserved, shareOf(r.Role, r.Role))
		}
	}
	// An OfferScope has the drivers' role as "", which would not match a reservation under that role's name.
	if len(a.reserved) > 0 {
		a.reserved = append(a.reserved, shareOf("", m.driverRole))
	}
	if w := listed.Maintenance; !w.Begin.IsZero() {
		window := &mesos.Unavailability{Start: mesos.TimeInfo{Nanoseconds: w.Begin.UnixNano()}}
		if !w.End.IsZero() {
			window.Duration = &mesos.DurationInfo{Nanoseconds: w.End.Sub(w.Begin).Nanoseconds()}
		}
		if mesosutil.InMaintenance(window, wallTime) {
			a.Maintenance = window
		}
	}
	return a
}

// addLeftovers adds the leftover quotas. It follows Mesos' allocator, which holds back as much unreserved room as the
// top-level roles still lack of their guarantees. That headroom may be on any agent, and is held back even from the
// roles that are nested in them. ours is the most that our work held, by agent.
//
// For example, 10 unreserved cores are free, our work holds 4, and another role lacks 6 of its guarantee. Mesos would
// offer us 4 more, so the limit on all our work is 10 - 6 + 4 = 8 cores.
func (m *MasterState) addLeftovers(resp *MasterResponse, ours map[string]room.Size) {
	roles := []string{""}
	for _, role := range m.exclusiveRoles {
		roles = append(roles, role, role+"/")
	}
	for _, role := range roles {
		var headroom, ownUnmet, allUnreserved, reserved, held room.Size
		for _, r := range resp.Roles {
			switch unmet := room.OfScalars(r.Guarantee, 0).Excess(room.OfScalars(r.Consumed, 0)); {
			case strings.Contains(r.Name, "/"): // not a top-level role
			case r.Name == role:
				ownUnmet = unmet
			default:
				headroom = headroom.Plus(unmet)
			}
		}
		if headroom == (room.Size{}) {
			continue
		}
		for i := range resp.Agents {
			unreserved, _, used := freeOn(&resp.Agents[i], "*")
			free, _, _ := freeOn(&resp.Agents[i], role)
			allUnreserved, reserved = allUnreserved.Plus(unreserved), reserved.Plus(free.Minus(unreserved))
			held = held.Plus(ours[resp.Agents[i].ID].Min(used))
		}
		left := allUnreserved.Minus(headroom)
		if ownUnmet.Plus(reserved) != (room.Size{}) { // a role gets these even if the guarantees exceed the cluster
			left = left.Max(ownUnmet.Min(allUnreserved)).Plus(reserved)
		}
		m.quotas = append(m.quotas, quota{role: role, limit: restrictTo(left.Plus(held), headroom), leftover: true})
	}
}

// restrictTo returns limit for the resources of which mask has any, and room.Unlimited for the others.
func restrictTo(limit, mask room.Size) room.Size {
	restrict := func(n, masked int64) int64 {
		if masked == 0 {
			return room.Unlimited
		}
		return n
	}
	return room.Size{
		MilliCores: restrict(limit.MilliCores, mask.MilliCores), MemMiB: restrict(limit.MemMiB, mask.MemMiB),
		GPUs: restrict(limit.GPUs, mask.GPUs),
	}
}

// HasQuotas reports whether Mesos limits any role. m may be nil.
func (m *MasterState) HasQuotas() bool { return m != nil && len(m.quotas) > 0 }

// isExclusive reports whether a role has a reservation or a guarantee that the drivers' role does not share.
func (m *MasterState) isExclusive(role string) bool {
	return slices.ContainsFunc(m.exclusiveRoles, func(r string) bool { return roleCovers(r, role) && !roleCovers(r, m.driverRole) })
}

// ObserveMaster replaces the free room by what the master has listed, less what our work holds in s. Offers don't
// change the free room before until, because a quota cuts them down and they race with the log. An agent that the list
// lacks becomes inactive, and is forgotten if it was inactive already. ObserveMaster reports whether master has a list.
func (t *AgentTracker) ObserveMaster(master *MasterState, s *Snapshot, until time.Time) bool {
	if master.agents == nil {
		return false
	}
	t.now = laterOf(t.now, s.Now)
	ours := heldBy(s, func(h *holding) string { return h.agent })
	for _, old := range slices.Clone(t.agents) {
		if _, listed := position(master.agents, old.ID); !listed && old.inactive {
			t.Forget(old.ID)
		} else if !listed {
			gone := *old
			gone.inactive = true
			t.put(&gone)
		}
	}
	for _, listed := range master.agents {
		a, old := *listed, t.edit(listed.ID)
		a.reserved = slices.Clone(a.reserved)
		a.addFree(ours[a.ID].Times(-1))
		a.SeenAt, a.freeUntil = s.Now, until
		a.Host = cmp.Or(a.Host, old.Host)
		if old.Resources != nil { // an offer has the exact attributes
			a.Resources, a.Attributes = old.Resources, old.Attributes
		}
		a.offeredToAll = old.offeredToAll
		if master.partial {
			a.Maintenance = old.Maintenance
		}
		a.inheritUnoffered(old, ours[a.ID], s.Now)
		t.put(&a)
	}
	t.dispatcherID = s.View.Framework().ID
	t.findWithheld(master, s, ours)
	t.listedUntil = until
	t.snapshot = nil
	return true
}
