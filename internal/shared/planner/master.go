package planner

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/operator"
)

// MasterState is what the Mesos master has said, as if we had launched nothing. It is immutable.
type MasterState struct {
	own       string // the role of the drivers
	quotas    []quota
	exclusive []string // roles with reservations or a guarantee
	agents    []*Agent // nil if they were not listed
	partial   bool     // see Answer
}

// quota is room that Mesos limits across all agents.
type quota struct {
	role          string
	limit, others room.Size // others is what other frameworks hold of it
	// leftover means that the limit is what Mesos does not keep for the guarantees of other roles. It counts the work of
	// all roles. The one without a role applies to those that have none of their own, and that of "eng/" to those in "eng".
	leftover bool
}

func (q *quota) isLeftTo(role string) bool {
	return q.role == role || (strings.HasSuffix(q.role, "/") && strings.HasPrefix(role, q.role))
}

// MasterResponse is what a master has answered, and what was ours in the meantime.
type MasterResponse struct {
	Roles  []operator.Role
	Agents []operator.Agent // optional
	// Partial means that the agents lack their maintenance windows, which only the master's registry has.
	Partial bool

	Before, After *Snapshot    // from when it was asked, and from when it had answered
	Between       []fsm.Change // optional
}

// ours returns the most that our work can have held while the master answered, by the key of each holding.
func (a *MasterResponse) ours(key func(*holding) string) map[string]room.Size {
	sum, after := heldBy(a.Before, key), heldBy(a.After, key)
	for i := range a.Between {
		if h, found := a.After.launchIn(&a.Between[i]); found {
			sum[key(h)] = sum[key(h)].Plus(h.Size)
		}
	}
	for k, size := range after {
		sum[k] = sum[k].Max(size)
	}
	return sum
}

// NewMasterState tells our work from that of other frameworks in an answer. own is the role of the drivers.
func NewMasterState(own string, a MasterResponse) *MasterState {
	m := &MasterState{own: own, partial: a.Partial}
	var byRole map[string]room.Size
	for _, r := range a.Roles {
		if r.Exclusive {
			m.exclusive = append(m.exclusive, r.Name)
		}
		if len(r.Limit) == 0 {
			continue
		}
		if byRole == nil {
			byRole = a.ours(func(h *holding) string { return cmp.Or(h.role, own) })
		}
		others := room.OfScalars(r.Allocated, 0)
		for role, size := range byRole {
			if covers(r.Name, role) {
				others = others.Excess(size)
			}
		}
		others = others.Plus(a.StrandedReservations(&r))
		m.quotas = append(m.quotas, quota{role: r.Name, limit: room.OfScalars(r.Limit, room.Unlimited), others: others})
	}
	if len(a.Agents) > 0 {
		ours := a.ours(func(h *holding) string { return h.agent })
		for i := range a.Agents {
			if listed := &a.Agents[i]; listed.ID != "" {
				m.agents = append(m.agents, m.agent(listed, ours[listed.ID], a.After.WallTime))
			}
		}
		slices.SortFunc(m.agents, func(a, b *Agent) int { return strings.Compare(a.ID, b.ID) })
		m.addLeftovers(&a, ours)
	}
	return m
}

// StrandedReservations returns the unused reservations that Mesos charges to the quota of a role, but does not offer to that role.
// They only cost it unreserved room, because Mesos offers a role its own reservations even beyond its limit.
func (a *MasterResponse) StrandedReservations(role *operator.Role) room.Size {
	var sum room.Size
	unreserved := room.OfScalars(role.Limit, room.Unlimited).Excess(room.OfScalars(role.Allocated, 0))
	for i := range a.Agents {
		for _, r := range a.Agents[i].Resources {
			switch {
			case r.Role == "*" || !covers(role.Name, r.Role):
			case r.Role == role.Name && a.Agents[i].State == operator.Active:
				unreserved = unreserved.Excess(unusedOf(r))
			default:
				sum = sum.Plus(unusedOf(r))
			}
		}
	}
	return sum.Min(unreserved)
}

func unusedOf(r operator.Resource) room.Size { return room.OfScalar(r.Name, max(r.Total-r.Used, 0)) }

// freeOn returns what is free on an agent for a role, what is there in all, and what anybody uses of the agent.
func freeOn(a *operator.Agent, role string) (free, total, used room.Size) {
	for _, r := range a.Resources {
		used = used.Plus(room.OfScalar(r.Name, r.Used))
		if r.OpenTo(role) {
			free, total = free.Plus(unusedOf(r)), total.Plus(room.OfScalar(r.Name, r.Total))
		}
	}
	for _, r := range a.Refined { // our frameworks lack the capability
		if r.OpenTo(role) {
			free, total = free.Excess(unusedOf(r)), total.Excess(room.OfScalar(r.Name, r.Total))
		}
	}
	return free, total, used
}

func (m *MasterState) agent(listed *operator.Agent, ours room.Size, clock time.Time) *Agent {
	shareOf := func(key, role string) share {
		free, total, used := freeOn(listed, role)
		return share{role: key, free: free.Plus(ours.Min(used)), size: total}
	}
	a := &Agent{ID: listed.ID, Host: listed.Host, Seen: true, open: shareOf("", "*"), inactive: listed.State != operator.Active}
	for name, value := range listed.Attributes {
		a.Attributes = append(a.Attributes, operator.Attribute(name, fmt.Sprint(value)))
	}
	slices.SortFunc(a.Attributes, func(x, y mesos.Attribute) int { return strings.Compare(x.Name, y.Name) })
	for _, r := range listed.Resources {
		a.hasGPUs = a.hasGPUs || r.Name == "gpus" && r.Total > 0
		if r.Role != "*" && !slices.ContainsFunc(a.reserved, func(s share) bool { return s.role == r.Role }) {
			a.reserved = append(a.reserved, shareOf(r.Role, r.Role))
		}
	}
	if len(a.reserved) > 0 {
		a.reserved = append(a.reserved, shareOf("", m.own))
	}
	if w := listed.Maintenance; !w.Begin.IsZero() {
		window := &mesos.Unavailability{Start: mesos.TimeInfo{Nanoseconds: w.Begin.UnixNano()}}
		if !w.End.IsZero() {
			window.Duration = &mesos.DurationInfo{Nanoseconds: w.End.Sub(w.Begin).Nanoseconds()}
		}
		if mesosutil.InMaintenance(window, clock) {
			a.Maintenance = window
		}
	}
	return a
}

// addLeftovers follows Mesos' allocator, which holds back as much unreserved room as the top-level roles still lack of
// their guarantees. That room may be on any agent, and is held back even from the roles that are nested in them.
func (m *MasterState) addLeftovers(a *MasterResponse, ours map[string]room.Size) {
	roles := []string{""}
	for _, role := range m.exclusive {
		roles = append(roles, role, role+"/")
	}
	for _, role := range roles {
		var kept, own, open, reserved, held room.Size
		for _, r := range a.Roles {
			switch unmet := room.OfScalars(r.Guarantee, 0).Excess(room.OfScalars(r.Consumed, 0)); {
			case strings.Contains(r.Name, "/"):
			case r.Name == role:
				own = unmet
			default:
				kept = kept.Plus(unmet)
			}
		}
		if kept == (room.Size{}) {
			continue
		}
		for i := range a.Agents {
			unreserved, _, used := freeOn(&a.Agents[i], "*")
			free, _, _ := freeOn(&a.Agents[i], role)
			open, reserved = open.Plus(unreserved), reserved.Plus(free.Minus(unreserved))
			held = held.Plus(ours[a.Agents[i].ID].Min(used))
		}
		left := open.Minus(kept)
		if own.Plus(reserved) != (room.Size{}) { // a role gets these even if the guarantees exceed the cluster
			left = left.Max(own.Min(open)).Plus(reserved)
		}
		m.quotas = append(m.quotas, quota{role: role, limit: onlyOf(left.Plus(held), kept), leftover: true})
	}
}

// onlyOf returns a limit that applies only to the resources of which there is some in these.
func onlyOf(limit, these room.Size) room.Size {
	keep := func(n, some int64) int64 {
		if some == 0 {
			return room.Unlimited
		}
		return n
	}
	return room.Size{
		MilliCores: keep(limit.MilliCores, these.MilliCores), MemMiB: keep(limit.MemMiB, these.MemMiB), GPUs: keep(limit.GPUs, these.GPUs),
	}
}

// HasQuotas reports whether Mesos limits any role. m may be nil.
func (m *MasterState) HasQuotas() bool { return m != nil && len(m.quotas) > 0 }

// isExclusive reports whether a role has room that is not offered to the drivers.
func (m *MasterState) isExclusive(role string) bool {
	return slices.ContainsFunc(m.exclusive, func(r string) bool { return covers(r, role) && !covers(r, m.own) })
}

// ObserveMaster replaces the free room by what the master has listed, less what our work holds in the snapshot. Offers don't
// change it until the given time, because a quota cuts them down and they race with the log. It reports whether
// there is a list.
func (m *AgentTracker) ObserveMaster(master *MasterState, s *Snapshot, until time.Time) bool {
	if master.agents == nil {
		return false
	}
	ours := heldBy(s, func(h *holding) string { return h.agent })
	for _, old := range slices.Clone(m.agents) {
		if _, listed := position(master.agents, old.ID); !listed && old.inactive {
			m.Forget(old.ID)
		} else if !listed {
			gone := *old
			gone.inactive = true
			m.put(&gone)
		}
	}
	for _, listed := range master.agents {
		a, old := *listed, m.edit(listed.ID)
		a.reserved = slices.Clone(a.reserved)
		a.free(ours[a.ID].Times(-1))
		a.SeenAt, a.until = s.Now, until
		a.Host = cmp.Or(a.Host, old.Host)
		if old.Resources != nil { // an offer has the exact attributes
			a.Resources, a.Attributes = old.Resources, old.Attributes
		}
		a.offeredToAll = old.offeredToAll
		if master.partial {
			a.Maintenance = old.Maintenance
		}
		a.stayQuiet(old, ours[a.ID], s.Now)
		m.put(&a)
	}
	m.now = latest(m.now, s.Now)
	m.findWithheld(master, s, ours)
	m.listedUntil, m.known = until, nil
	return true
}
