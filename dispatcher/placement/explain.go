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

// explainerTTL is how long an Explainer is reused while nothing but the time changes.
const explainerTTL = time.Second

// Explainer says why a driver has to wait, by trying to place it as Decide does. It is safe for concurrent use.
type Explainer struct {
	// The arguments of NewExplainer, by which a later call recognizes that it can reuse this Explainer.
	situation Situation
	agents    *Known
	turns     map[fsm.Account]*fsm.Driver

	known *Known               // agents, plus what Situation.Roles says about them
	plan  func() *planner.Plan // makes the plan on first use
}

// lastExplainer holds the latest Explainer of a Cache, or nil. The mutex protects the pointer.
type lastExplainer struct {
	sync.Mutex
	*Explainer
}

// NewExplainer returns an Explainer for a situation. It ignores s.Offers, and takes each known agent to have what it
// last offered. turns are Plan.Turns of the last plan, and are only needed if the situation has no Claims. Explainers
// with the same Cache share their work while the state and the agents are unchanged.
func NewExplainer(s Situation, turns map[fsm.Account]*fsm.Driver) *Explainer {
	s.Offers = nil
	if s.Cache == nil {
		s.Cache = new(Cache)
	}
	agents, last := s.known(), &s.Cache.explainer
	last.Lock()
	defer last.Unlock()
	if e := last.Explainer; e != nil && e.agents == agents && maps.Equal(e.turns, turns) && e.matches(&s) {
		return e
	}
	snapshot := s.snapshot(agents)
	snapshot.IgnoreOfferTTL, snapshot.NextInLine = true, make(map[string]fsm.Usage)
	for _, d := range turns {
		snapshot.NextInLine[d.ID] = d.Usage()
	}
	e := &Explainer{s, agents, turns, agents, sync.OnceValue(func() *planner.Plan { return planner.Make(snapshot) })}
	// If s.Roles has added to what is known of the agents, explain from that extended snapshot.
	if snapshot.Agents != agents.agents.AgentSnapshot {
		e.known = &Known{new(driverplan.AgentCache).ForSnapshot(snapshot.Agents)}
	}
	last.Explainer = e
	return e
}

// matches reports whether e was made for the same state, roles and claims as s, and less than explainerTTL earlier.
func (e *Explainer) matches(s *Situation) bool {
	old := &e.situation
	return old.View.Index() == s.View.Index() && old.View.NextChange() == s.View.NextChange() && old.Roles == s.Roles &&
		s.Now.Sub(old.Now) < explainerTTL && reflect.DeepEqual(old.Claims, s.Claims)
}

// Limit returns why a limit, a pause or a Mesos quota holds back a driver, or "".
func (e *Explainer) Limit(d *fsm.Driver, n *Need) string {
	needs := n.driverNeeds()
	return driverplan.DescribeLimitWait(e.situation.View, d, &needs, e.plan().WaitOf(d, &needs))
}

// Reserve returns why a driver that fits an agent waits all the same, or "". The room may be claimed by another job, or
// needed for first executors.
func (e *Explainer) Reserve(d *fsm.Driver, n *Need) string {
	needs := n.driverNeeds()
	return driverplan.DescribeAgentWait(&needs, e.plan().WaitOf(d, &needs))
}

// Known returns the agents on which explanations are based. Under a Mesos quota, they have more room than they have
// offered, because Mesos cuts offers down to the quota.
func (e *Explainer) Known() *Known { return e.known }

// Ahead is like the function Ahead, in the Explainer's state.
func (e *Explainer) Ahead(d *fsm.Driver, now time.Time) (n int, text string) {
	return e.situation.Cache.queue.Ahead(e.situation.View, d, now)
}

// Ahead returns the number of drivers that are placed before d, and a text that says so, or "" if there are none. d
// need not be in the queue yet. Drivers that a quota of somebody else holds back don't count.
func Ahead(v *fsm.View, d *fsm.Driver, now time.Time) (n int, text string) {
	return new(driverplan.Queue).Ahead(v, d, now)
}

// Quotas holds the quotas of queues and users, and their current usage.
type Quotas struct{ view *fsm.View }

// NewQuotas returns the quotas of a state. If there are none, it returns nil, which is a valid Quotas that limits
// nothing.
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
