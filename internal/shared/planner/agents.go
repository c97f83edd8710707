package planner

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/index"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

const (
	// OfferTTL is how long room counts as free after Mesos has offered it.
	OfferTTL = 15 * time.Second
	// splitFor is how long offers and the log may disagree about the end of our work. An earlier offer may include its
	// room already. A later one may lack the rest of the free room, which another framework is just being offered.
	splitFor = 2 * time.Second
	// maxAgents bounds how many agents are remembered, because each takes about 1 KB.
	maxAgents = 20_000
)

// OfferScope is what decides which free room Mesos offers to a framework.
type OfferScope struct {
	Role        string // empty for that of the drivers
	AcceptsGPUs bool
}

// Agent is what is known of an agent. It is replaced, never changed.
type Agent struct {
	ID, Host    string
	Attributes  []mesos.Attribute
	Resources   []mesos.Resource      // of its latest offer; nil if it has made none
	Maintenance *mesos.Unavailability // its imminent or current maintenance; nil if there is none
	Seen        bool                  // it has made an offer, or the master has listed it
	SeenAt      time.Time

	open     share     // what any role can have
	reserved []share   // what the roles with reservations can have, including the open room
	ours     room.Size // what our work holds, until the agent is heard of
	until    time.Time // its free room counts

	quietSince time.Time // its latest offer, or the latest list in which it had nothing to offer
	unoffered  room.Size // the free room that does not count; see withheld.go

	// Offers race with the log; see splitFor.
	splitUntil, gainedUntil time.Time
	gain, withheld          room.Size // what offers have shown before the log, and the ends that were taken for that

	hasGPUs      bool
	offeredToAll bool // Mesos has offered it to a framework that does not accept GPUs
	inactive     bool
}

// share is the room of an agent that a role can have.
type share struct {
	role       string
	free, size room.Size // size is the most that is known to be free when the agent is idle
	// overdrawn is what has been launched beyond the free room. Mesos may offer the room of ended work again before that end is in the log.
	overdrawn room.Size
}

// add changes the free room. The result does not depend on the order of launches and ends.
func (s *share) add(size room.Size) {
	balance := s.free.Minus(s.overdrawn).Plus(size)
	s.free, s.overdrawn = balance.Max(room.Size{}), room.Size{}.Excess(balance)
}

// covers reports whether a role is the other one, or is nested in it.
func covers(parent, role string) bool {
	return role == parent || strings.HasPrefix(role, parent) && role[len(parent)] == '/'
}

// onlyForGPUs reports whether Mesos keeps the agent for the frameworks that accept GPUs, as it does by default.
func (a *Agent) onlyForGPUs() bool { return a.hasGPUs && !a.offeredToAll }

func (a *Agent) shareOf(to OfferScope) (best share) {
	if a.inactive || a.onlyForGPUs() && !to.AcceptsGPUs {
		return best
	}
	best = a.open
	for _, s := range a.reserved {
		if covers(s.role, to.Role) && len(s.role) >= len(best.role) {
			best = s
		}
	}
	return best
}

// Free returns what Mesos would offer of the agent, as far as is known.
func (a *Agent) Free(to OfferScope) room.Size { return a.shareOf(to).free }

// Capacity returns what it would offer if the agent were idle.
func (a *Agent) Capacity(to OfferScope) room.Size { return a.shareOf(to).size }

// reservesFor reports whether a role can have more of the agent than its open room. Any work of that role may then hold the
// reservation, because the state does not say which does. After a wrong guess, a victim's replacement would take the same
// reservation, and be preempted in turn.
func (a *Agent) reservesFor(role string) bool {
	return len(a.reserved) > 0 && !a.open.size.Contains(a.Capacity(OfferScope{role, true}))
}

// most returns the most that any audience can have.
func (a *Agent) most() share {
	most := a.open
	for _, s := range a.reserved {
		most.free, most.size = most.free.Max(s.free), most.size.Max(s.size)
	}
	return most
}

// free adds to the free room of all roles. The size is negative for a launch.
func (a *Agent) free(size room.Size) {
	a.open.add(size)
	for i := range a.reserved {
		a.reserved[i].add(size)
	}
	if !a.Seen {
		a.open.overdrawn = room.Size{} // its free room was unknown
		a.ours = a.ours.Excess(size)
		a.open.size = a.open.size.Max(a.ours)
	}
}

// offered takes an offer to a role for the free room. If it is partial, more may be free.
func (a *Agent) offered(role string, partial bool) {
	set := func(s *share, free room.Size) {
		if partial {
			free = free.Max(s.free)
		}
		s.free, s.size = free, s.size.Max(free.Plus(a.ours))
		s.overdrawn = room.Size{}
	}
	all := room.OfResources(a.Resources)
	open := all.Minus(room.OfReserved(a.Resources))
	set(&a.open, open)
	if i := slices.IndexFunc(a.reserved, func(s share) bool { return s.role == role }); i >= 0 {
		set(&a.reserved[i], all)
	} else if all != open {
		a.reserved = append(a.reserved, share{role: role, free: all, size: a.open.size.Max(all.Plus(a.ours))})
	}
	a.ours = room.Size{}
}

// gained notes that an offer has shown more free room than was known.
func (a *Agent) gained(size room.Size, now time.Time) {
	if !now.Before(a.gainedUntil) {
		a.gain = room.Size{}
	}
	size, a.withheld = size.Excess(a.withheld), room.Size{} // the earlier gain was something else
	if a.Seen && size != (room.Size{}) {
		a.gain, a.gainedUntil = a.gain.Plus(size), now.Add(splitFor)
	}
}

// AgentTracker remembers the free room on the agents. It learns it from offers and from the master, and follows the starts
// and ends of our work in between. It is not safe for concurrent use.
type AgentTracker struct {
	// HeldAgent is the agent of which the dispatcher keeps offers. Other offers show only the rest of its free room.
	HeldAgent string

	drivers     OfferScope
	agents      []*Agent       // by id
	places      map[string]int // where each was last found in agents
	now         time.Time
	listedUntil time.Time // the master's list is better than offers
	leaving     int       // agents with a window
	requests

	// The latest snapshot and its parts; nil if they are out of date.
	known     *AgentSnapshot
	inventory func() *Inventory
	free      *FreeRoomIndex
}

// NewAgentTracker returns an Agents that initially knows only the agents that run our work, because a full agent sends
// no offers to a new leader.
func NewAgentTracker(v *fsm.View, drivers OfferScope) *AgentTracker {
	m := &AgentTracker{drivers: drivers}
	for h := range holdingsIn(&Snapshot{View: v}) {
		m.launched(h.agent, h.host, h.Size)
	}
	return m
}

// position returns where an agent is, or where it belongs. A round of offers looks up every agent, and they rarely move.
func (m *AgentTracker) position(id string) (int, bool) {
	if i := m.places[id]; i < len(m.agents) && m.agents[i].ID == id {
		return i, true
	}
	i, found := position(m.agents, id)
	if found {
		if m.places == nil {
			m.places = make(map[string]int)
		}
		m.places[m.agents[i].ID] = i
	}
	return i, found
}

// edit returns a copy of an agent's record, or a new one, to be changed and passed to put.
func (m *AgentTracker) edit(id string) *Agent {
	a := Agent{ID: id}
	if i, found := m.position(id); found {
		a = *m.agents[i]
		a.reserved = slices.Clone(a.reserved)
	}
	return &a
}

// put stores a record, unless there are too many, and discards the indexes that it makes untrue.
func (m *AgentTracker) put(a *Agent) {
	i, found := m.position(a.ID)
	switch {
	case found:
		old := m.agents[i]
		if old.Maintenance != nil {
			m.leaving--
		}
		if !sameInInventory(old, a) {
			m.inventory, m.free = nil, nil
		} else if m.free != nil && !sameVacancy(old, a) {
			m.free = nil
		}
		m.agents[i] = a
	case len(m.agents) < maxAgents:
		m.agents = slices.Insert(m.agents, i, a)
		m.inventory, m.free = nil, nil
	default:
		return
	}
	m.known = nil
	if a.Maintenance != nil {
		m.leaving++
	}
}

func sameInInventory(a, b *Agent) bool {
	same := a.open.size == b.open.size && slices.EqualFunc(a.reserved, b.reserved, func(x, y share) bool { return x.size == y.size }) &&
		a.Seen == b.Seen && a.onlyForGPUs() == b.onlyForGPUs() && a.inactive == b.inactive && a.unoffered == b.unoffered &&
		(a.Maintenance == nil) == (b.Maintenance == nil) && a.Host == b.Host && len(a.Attributes) == len(b.Attributes)
	for i := 0; same && i < len(a.Attributes); i++ {
		same = a.Attributes[i].Equal(&b.Attributes[i])
	}
	return same
}

func sameVacancy(a, b *Agent) bool {
	same := a.open == b.open && slices.Equal(a.reserved, b.reserved) && len(a.Resources) == len(b.Resources)
	for i := 0; same && i < len(a.Resources); i++ {
		same = a.Resources[i].Equal(&b.Resources[i])
	}
	return same
}

// ObserveOffers records all offers that a framework holds. now is the log time.
func (m *AgentTracker) ObserveOffers(to OfferScope, offers []mesos.Offer, now time.Time) {
	m.now = now
	for _, o := range merge(offers) {
		a := m.edit(o.AgentID)
		listed := a.Seen && !a.inactive && !a.isWithheld() && now.Before(m.listedUntil)
		a.Host, a.Attributes = o.Host, o.attributes
		a.Resources, a.Maintenance = o.Resources, o.window
		a.hasGPUs = a.hasGPUs || room.OfResources(o.Resources).GPUs > 0
		a.offeredToAll = a.offeredToAll || !to.AcceptsGPUs
		if before := a.most().free; !listed {
			a.offered(to.Role, a.ID == m.HeldAgent || now.Before(a.splitUntil))
			a.gained(a.most().free.Excess(before), now)
		}
		a.Seen, a.SeenAt = true, now
		a.inactive, a.until = false, latest(a.until, now.Add(OfferTTL))
		a.quietSince, a.unoffered = now, room.Size{}
		m.put(a)
	}
	if len(offers) > 0 {
		m.noteRequest(offers[0].FrameworkID.Value, to)
	}
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// ObserveLaunch records a launch of this size that Changed does not follow.
func (m *AgentTracker) ObserveLaunch(id string, size room.Size) {
	if _, found := m.position(id); found {
		m.launched(id, "", size)
	}
}

// ObserveRemainder records what remains of the drivers' offers of an agent.
func (m *AgentTracker) ObserveRemainder(id string, resources []mesos.Resource) {
	if _, found := m.position(id); found {
		a := m.edit(id)
		a.Resources = resources
		a.offered("", false)
		m.put(a)
	}
}

// ObserveChange follows the ends of our work, and the launches of applications. now is the log time, or zero if it is unknown.
func (m *AgentTracker) ObserveChange(c *fsm.Change, now time.Time) {
	m.now = latest(m.now, now)
	m.noteNewJob(c)
	switch e, d := c.Executor, c.Driver; {
	case e != nil && c.Event == fsm.EventLaunch:
		m.launched(e.AgentID, e.Host, SizeOfExecutor(e))
	case e != nil && e.State.Terminal():
		m.ended(e.AgentID, SizeOfExecutor(e), now)
	case d != nil && fsm.DriverState(c.From).Active() && !d.State.Active():
		m.ended(d.Current().AgentID, SizeOfDriver(d), now)
	}
}

func (m *AgentTracker) launched(id, host string, size room.Size) {
	a := m.edit(id)
	if !a.Seen {
		a.Host = cmp.Or(host, a.Host)
	}
	a.free(size.Times(-1))
	m.put(a)
}

func (m *AgentTracker) ended(id string, size room.Size, now time.Time) {
	if _, found := m.position(id); found {
		a := m.edit(id)
		if a.Seen && !now.IsZero() && now.Before(a.gainedUntil) { // an offer may have shown this end already
			a.withheld = a.withheld.Plus(size.Min(a.gain))
			size, a.gain = size.Excess(a.gain), a.gain.Excess(size)
		}
		a.free(size)
		a.until, a.splitUntil = latest(a.until, m.now.Add(OfferTTL)), now.Add(splitFor)
		m.put(a)
	}
}

// EndMaintenance forgets the maintenance windows that are over. now is the time of day, not the log time.
func (m *AgentTracker) EndMaintenance(now time.Time) {
	if m.leaving == 0 {
		return
	}
	for _, a := range m.agents {
		if a.Maintenance != nil && !mesosutil.InMaintenance(a.Maintenance, now) {
			back := *a
			back.Maintenance = nil
			m.put(&back)
		}
	}
}

// Forget forgets an agent, and returns its host if that was known.
func (m *AgentTracker) Forget(id string) (host string) {
	i, found := m.position(id)
	if !found {
		return ""
	}
	a := m.agents[i]
	if a.Maintenance != nil {
		m.leaving--
	}
	m.agents = slices.Delete(m.agents, i, i+1)
	delete(m.places, id)
	m.known = nil
	m.inventory, m.free = nil, nil
	return a.Host
}

// Snapshot returns a snapshot of the agents. It copies a pointer for each agent at most.
func (m *AgentTracker) Snapshot() *AgentSnapshot {
	if m.known != nil {
		return m.known
	}
	agents, drivers := slices.Clone(m.agents), m.drivers
	if m.inventory == nil {
		m.inventory = sync.OnceValue(func() *Inventory { return newInventory(agents, drivers) })
	}
	if m.free == nil {
		of := func(free func(*Agent) room.Size) func() *index.Amounts {
			return sync.OnceValue(func() *index.Amounts {
				return index.NewAmounts(len(agents), func(i int) room.Size { return free(agents[i]) })
			})
		}
		m.free = &FreeRoomIndex{of(func(a *Agent) room.Size { return a.Free(drivers) }), of(func(a *Agent) room.Size { return a.most().free })}
	}
	m.known = &AgentSnapshot{agents, drivers, m.inventory, m.free, m.listedUntil}
	return m.known
}
