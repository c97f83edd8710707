package placement

import (
	"maps"
	"reflect"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/internal/driverplan"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
)

// explainerKeptFor is how long an Explainer is reused while nothing but the time changes.
const explainerKeptFor = time.Second

// Explainer says why a driver has to wait, by trying to place it as Decide does. It is safe for concurrent use.
type Explainer struct {
	s      Situation
	agents *Known
	turns  map[fsm.Account]*fsm.Driver

	known *Known
	plan  func() *planner.Plan
}

type lastExplainer struct {
	sync.Mutex
	*Explainer
}

// NewExplainer returns an Explainer for a situation without offers: it takes each known agent to have
// what it last offered. turns are those of the last plan, and are only needed if the situation has no Claims.
// Explainers with the same Cache share their work while the state and the agents are unchanged.
func NewExplainer(s Situation, turns map[fsm.Account]*fsm.Driver) *Explainer {
	s.Offers = nil
	if s.Cache == nil {
		s.Cache = new(Cache)
	}
	agents, last := s.known(), &s.Cache.explainer
	last.Lock()
	defer last.Unlock()
	if e := last.Explainer; e != nil && e.agents == agents && maps.Equal(e.turns, turns) && e.isFor(&s) {
		return e
	}
	snapshot := s.snapshot(agents)
	snapshot.IgnoreOfferTTL, snapshot.NextInLine = true, make(map[string]fsm.Usage)
	for _, w := range turns {
		snapshot.NextInLine[w.ID] = w.Usage()
	}
	e := &Explainer{s, agents, turns, agents, sync.OnceValue(func() *planner.Plan { return planner.Make(snapshot) })}
	if snapshot.Agents != agents.agents.AgentSnapshot {
		e.known = &Known{new(driverplan.Answers).About(snapshot.Agents)}
	}
	last.Explainer = e
	return e
}

func (e *Explainer) isFor(s *Situation) bool {
	return e.s.View.Index() == s.View.Index() && e.s.View.NextChange() == s.View.NextChange() && e.s.Roles == s.Roles &&
		s.Now.Sub(e.s.Now) < explainerKeptFor && reflect.DeepEqual(e.s.Claims, s.Claims)
}

// Limit returns why a limit, a pause or a Mesos quota holds back a driver, or "".
func (e *Explainer) Limit(w *fsm.Driver, n *Need) string {
	needs := n.needs()
	return driverplan.UnderLimit(e.s.View, w, &needs, e.plan().WaitOf(w, &needs))
}

// Reserve returns why a driver that fits an agent waits all the same, or "".
func (e *Explainer) Reserve(w *fsm.Driver, n *Need) string {
	needs := n.needs()
	return driverplan.OnAgents(&needs, e.plan().WaitOf(w, &needs))
}

// Known returns the agents on which explanations are based. Under a Mesos quota, they have more than they have offered.
func (e *Explainer) Known() *Known { return e.known }

// Ahead is like the function Ahead, in the Explainer's state.
func (e *Explainer) Ahead(w *fsm.Driver, now time.Time) (n int, text string) {
	return e.s.Cache.queue.Ahead(e.s.View, w, now)
}

// Ahead returns the number of drivers that are placed before w, and a text that says so; "" if there
// are none. w need not be in the queue yet. Drivers that a quota of somebody else holds back don't count.
func Ahead(v *fsm.View, w *fsm.Driver, now time.Time) (n int, text string) {
	return new(driverplan.Queue).Ahead(v, w, now)
}

// Quotas holds the quotas of queues and users, and their current usage.
type Quotas struct{ view *fsm.View }

// NewQuotas returns the quotas of a state. It returns nil if there are none, which limits nothing.
func NewQuotas(v *fsm.View) *Quotas {
	if !v.HasQuotas() {
		return nil
	}
	return &Quotas{v}
}

// Over returns a description of the quota that keeps a driver from being launched, or "".
func (q *Quotas) Over(d *fsm.Driver) string {
	if q == nil {
		return ""
	}
	return driverplan.OverLimit(q.view, d)
}
