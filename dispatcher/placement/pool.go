package placement

import (
	"math"
	"slices"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/placement/internal/index"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// agent combines all offers of one agent, because Mesos allows several of them
// in one ACCEPT.
type agent struct {
	launch.Agent // its remaining resources
	id           string
	offers       []string
	offered      launch.Amounts // by them
	launches     []Launch
	place        int  // index in pool.agents
	reserved     bool // held for a driver, so find skips it

	// In the reserve.
	needed  bool // an owed executor fits on it or waits for it, so it must not be held
	claimed bool // it is left to an executor or a driver that doesn't fit yet
}

// pool contains agents in a fixed order, and indexes that find the next one that suits a need.
type pool struct {
	agents     []*agent
	byID       map[string]*agent
	load       func(place int) *agent // fills in an agent that is nil; nil if it must not be used
	closed     index.Set              // must not be used any more
	attributes *index.Attributes
	free       *index.Amounts
	maxima     *launch.Amounts    // of free; nil after a change
	searches   map[string]*search // by shape
}

// search is the progress of the search for agents that suit one shape. Within a plan, an agent's resources only
// shrink, so an agent that was too small is not checked again.
type search struct {
	next   int
	among  index.Set // the agents that meet the constraints
	others []launch.Requirement
}

// hidden is what a search sees of an agent that it must skip.
var hidden = launch.Amounts{CPUs: -1}

// visible returns the amounts that a search sees.
func (a *agent) visible() launch.Amounts {
	if a.reserved {
		return hidden
	}
	return a.Free
}

// fitsBoth reports whether an agent that suits each of two needs has room for them together.
func (a *agent) fitsBoth(first, second *Need) bool {
	rest := *a
	rest.deduct(first)
	return rest.hasRoom(second)
}

// hasRoom reports whether an agent has enough free for a need. It ignores the constraints.
func (a *agent) hasRoom(n *Need) bool {
	return a.Free.Hold(n.Amounts()) && a.Meets(n.Others())
}

// deduct removes a need for which an agent of the reserve has room. Nothing is launched from the reserve, so the roles
// of the resources don't matter: the scalars are only deducted from Free, and Resources is only valid for ports.
func (a *agent) deduct(n *Need) {
	minus := func(free, wanted float64) float64 { // in thousandths, like Mesos
		if wanted > 0 {
			return max(math.Round(free*1000)-math.Round(wanted*1000), 0) / 1000
		}
		return free
	}
	a.Free = launch.Amounts{CPUs: minus(a.Free.CPUs, n.CPUs), MemMiB: minus(a.Free.MemMiB, n.MemMiB), GPUs: minus(a.Free.GPUs, n.GPUs)}
	a.Resources, _, _ = mesosutil.PartitionPortResources(n.Ports, a.Resources)
}

// newPool returns the agents in the order of their first offer.
func newPool(offers []mesos.Offer) *pool {
	var agents []*agent
	byID := make(map[string]*agent)
	for i := range offers {
		o := &offers[i]
		a := byID[o.AgentID.Value]
		if a == nil {
			a = &agent{id: o.AgentID.Value, Agent: launch.Agent{Host: o.Hostname, Attributes: o.Attributes}}
			byID[a.id] = a
			agents = append(agents, a)
		}
		a.offers = append(a.offers, o.ID.Value)
		if a.Resources == nil {
			a.Resources = slices.Clip(o.Resources)
		} else {
			a.Resources = append(a.Resources, o.Resources...)
		}
	}
	for i, a := range agents {
		a.SetFree(a.Resources)
		a.offered, a.place = a.Free, i
	}
	return &pool{
		agents: agents, byID: byID, searches: make(map[string]*search),
		attributes: index.NewAttributes(len(agents), func(i int) []mesos.Attribute { return agents[i].Attributes }),
		free:       index.NewAmounts(len(agents), func(i int) launch.Amounts { return agents[i].Free }),
	}
}

// clone returns a pool with the same free resources, which can be used up separately.
func (p *pool) clone() *pool {
	c := &pool{
		agents: make([]*agent, len(p.agents)), byID: make(map[string]*agent, len(p.agents)),
		attributes: p.attributes, free: p.free.Clone(), searches: make(map[string]*search),
	}
	for i, a := range p.agents {
		c.agents[i] = &agent{id: a.id, Agent: a.Agent, place: i, reserved: a.reserved}
		c.byID[a.id] = c.agents[i]
	}
	return c
}

// pool returns the known agents that are usable and don't go down for maintenance, with what they last offered. It
// shares the indexes of k, and has no byID.
func (k *Known) pool(usable func(*remembered) bool) *pool {
	return &pool{
		agents: make([]*agent, len(k.agents)), attributes: k.roster().attributes, free: k.room().free.Clone(), searches: make(map[string]*search),
		load: func(i int) *agent {
			if a := k.agents[i]; a.window == nil && usable(a) {
				return &agent{id: a.id, Agent: a.Agent, place: i}
			}
			return nil
		},
	}
}

// most returns the maximum of each resource that an agent has free.
func (p *pool) most() launch.Amounts {
	if p.maxima == nil {
		p.maxima = new(p.free.Most())
	}
	return *p.maxima
}

// reserve hides an agent from find, or shows it again.
func (p *pool) reserve(a *agent, reserved bool) {
	if a.reserved != reserved {
		a.reserved = reserved
		p.update(a)
	}
}

// update updates the index with an agent's remaining resources.
func (p *pool) update(a *agent) {
	p.free.Put(a.place, a.visible())
	p.maxima = nil
}

// find returns the first agent that meets all requirements, or nil.
func (p *pool) find(n *Need) *agent {
	s := p.search(n)
	a := p.first(s, n, s.next)
	if s.next = len(p.agents); a != nil {
		s.next = a.place
	}
	return a
}

// lacks is a quick test that is true only if find would return nil.
func (p *pool) lacks(n *Need) bool {
	return !p.most().Hold(n.Amounts()) || p.free.Next(p.attributes.Matching(n.Constraints), 0, n.Amounts()) < 0
}

// next is find for the agents from an index on. It doesn't remember its progress.
func (p *pool) next(n *Need, from int) *agent { return p.first(p.search(n), n, from) }

func (p *pool) search(n *Need) *search {
	s := p.searches[n.Shape]
	if s == nil {
		s = &search{among: p.attributes.Matching(n.Constraints).Minus(p.closed), others: n.Others()}
		p.searches[n.Shape] = s
	}
	return s
}

// forgetSearches is necessary after an agent has become visible again.
func (p *pool) forgetSearches() { clear(p.searches) }

func (p *pool) first(s *search, n *Need, from int) *agent {
	for i := p.free.Next(s.among, from, n.Amounts()); i >= 0; i = p.free.Next(s.among, i+1, n.Amounts()) {
		if p.closed.Has(i) {
			continue
		}
		if p.agents[i] == nil {
			p.agents[i] = p.load(i)
		}
		if a := p.agents[i]; a == nil {
			p.closed.Add(i)
		} else if a.Meets(s.others) {
			return a
		}
	}
	return nil
}

// setAside is take for the pools of the reserve; see deduct.
func (p *pool) setAside(a *agent, n *Need) {
	a.deduct(n)
	p.update(a)
}

// take removes the need from an agent's remaining resources.
func (p *pool) take(a *agent, n *Need) []mesos.Resource {
	rest, used, _ := n.Carve(a.Resources, mesosutil.ReservedFirst)
	a.SetFree(rest)
	p.update(a)
	return used
}
