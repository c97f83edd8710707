package placement

import (
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/placement/internal/index"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// OffersCountFor is how long a declined offer still counts as room for executors. Mesos offers agents to
// several frameworks in turn, so the leader may never hold the offers of all of them at once. While
// Plan.Reserved is not zero, revive offers more often than this.
const OffersCountFor = 15 * time.Second

// reserve keeps drivers from filling the cluster and then all waiting for executors.
//
// A driver that gets its executors from the nodes is launched only if there is also room for its smallest
// executor, beside one for each launched driver that has none. Nothing is taken from Mesos for this:
// executors and all other drivers use whatever is free.
//
// That rules out a deadlock. Once all other work has ended, the driver that was launched last finds the
// room that was there at its launch, and so can finish. Then the same holds for the one before it. Counting
// the other drivers' executors isn't needed for this argument, but lets their jobs run side by side.
type reserve struct {
	// The pools are what remains after the owed executors. Executors look at declined first.
	declined *pool // the agents whose offers were declined a moment ago, which only executors can use
	pool     *pool // the agents that drivers can use

	full map[[2]string]bool // shapes of driver and executor for which there was no room
}

// reserve places the owed executors when that is first needed.
func (d *decision) reserve() *reserve {
	if d.reserved == nil {
		d.reserveIn(d.pool.clone(), d.capacity().known.pool(func(a *remembered) bool {
			return d.Now.Sub(a.at) < OffersCountFor && d.pool.byID[a.id] == nil
		}))
	}
	return d.reserved
}

// forExecutor returns the first agent with room for an executor, or nil.
func (r *reserve) forExecutor(n *Need) *agent {
	if a := r.declined.find(n); a != nil {
		return a
	}
	return r.pool.find(n)
}

// poolOf returns the pool that an agent is in.
func (r *reserve) poolOf(a *agent) *pool {
	if a.place < len(r.pool.agents) && r.pool.agents[a.place] == a {
		return r.pool
	}
	return r.declined
}

// takeForExecutor sets aside room on an agent.
func (r *reserve) takeForExecutor(a *agent, n *Need) {
	r.poolOf(a).setAside(a, n)
	a.needed = true
}

func (d *decision) reserveIn(forDrivers, declined *pool) {
	r := &reserve{declined: declined, pool: forDrivers, full: make(map[[2]string]bool)}
	d.reserved = r
	var unmet []*Need
	since := d.nowMs()
	for _, owed := range d.debts().all {
		if a := r.forExecutor(owed.executor); a != nil {
			r.takeForExecutor(a, owed.executor)
		} else {
			unmet, since = append(unmet, owed.executor), min(since, owed.sinceMs)
		}
	}
	// The agents may be busy for ever, so other drivers get a chance from time to time.
	if len(unmet) > 0 && (d.HoldFor <= 0 || d.inTurn(time.UnixMilli(since), longestOnAgents)) {
		d.claim(unmet, true)
	}
}

// claim keeps further drivers off the agents on which any of the executors could run. If these are owed, the
// agents are needed as well.
func (d *decision) claim(executors []*Need, owed bool) {
	r, c := d.reserved, d.capacity()
	var listed, others index.Set
	shapes := make(map[string]bool)
	for _, executor := range executors {
		if !shapes[executor.Shape] {
			shapes[executor.Shape] = true
			listed, others = listed.Or(c.listed.allHosts(executor)), others.Or(c.others.allHosts(executor))
		}
	}
	r.declined.closed = r.declined.closed.Or(listed)
	if r.pool.load != nil { // an Explainer has no offers, and uses the known agents instead
		r.pool.closed = r.pool.closed.Or(listed)
	}
	for i, at := range c.ofPool {
		if at.listed && listed.Has(at.position) || !at.listed && others.Has(at.position) {
			a := r.pool.agents[i]
			a.claimed, a.needed = true, a.needed || owed
			r.pool.reserve(a, true)
		}
	}
}

// agentBesideReserve returns an agent for a driver that gets its executors from the nodes, and enters both
// in the reserve. It returns nil if the driver has to wait.
func (d *decision) agentBesideReserve(w *fsm.Driver, n *Need) *agent {
	r, shape := d.reserve(), [2]string{n.Shape, n.Executor.Shape}
	var driver, executor *agent
	switch {
	case w.ID == d.Hold.DriverID && d.held != nil && !r.pool.byID[d.held.id].claimed:
		held := r.pool.byID[d.held.id]
		r.pool.reserve(held, false)
		r.pool.forgetSearches()
		d.epoch++
		if driver, executor = d.roomForBoth(n); driver == nil {
			r.pool.reserve(held, true)
		}
	case !r.full[shape]:
		driver, executor = d.roomForBoth(n)
	}
	if driver == nil {
		r.full[shape] = true
		if d.capacity().mayFit(n.Executor) && d.takeTurn(w, fsm.Account{}, longestOnAgents) {
			d.claim([]*Need{n.Executor}, false)
		}
		return nil
	}
	r.pool.setAside(driver, n)
	if executor != nil {
		r.takeForExecutor(executor, n.Executor)
	}
	d.addDebt(w, n.Executor, d.nowMs(), true)
	return d.pool.byID[driver.id]
}

// roomForBoth returns agents of the reserve for a driver and its executor. The second is nil if the driver
// may be launched without that room, and both are if it may not.
func (d *decision) roomForBoth(n *Need) (driver, executor *agent) {
	p := d.reserved.pool
	if driver = p.find(n); driver == nil {
		return nil, nil
	}
	if !d.capacity().mayFit(n.Executor) {
		// Other frameworks may hide how large the agents are, so only one driver at a time takes that chance.
		if d.debts().blind {
			return nil, nil
		}
		return driver, nil
	}
	if executor = d.reserved.forExecutor(n.Executor); executor != nil {
		if executor != driver || driver.fitsBoth(n, n.Executor) {
			return driver, executor
		}
		if other := p.next(n.Executor, executor.place+1); other != nil {
			return driver, other
		}
		if other := p.next(n, driver.place+1); other != nil {
			return other, executor
		}
	}
	if d.debts().launched > 0 {
		return nil, nil
	}
	// On its own, the driver can't cause a deadlock, unless it takes the place of its own executor.
	if driver.id == d.capacity().agentToSpare(n) {
		driver = p.next(n, driver.place+1)
	}
	return driver, nil
}

// launchedOther accounts for a driver that ignores the reserve. It may displace an executor until it ends.
func (r *reserve) launchedOther(id string, n *Need) {
	if r == nil {
		return
	}
	if a := r.pool.byID[id]; a.hasRoom(n) {
		r.pool.setAside(a, n)
	} else {
		a.SetFree(nil)
		r.pool.update(a)
	}
}

// executorsNeed reports whether holding an agent would keep an owed executor from starting.
func (d *decision) executorsNeed(a *agent) bool {
	return len(d.debts().all) > 0 && d.reserve().pool.byID[a.id].needed
}
