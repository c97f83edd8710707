package placement

import (
	"math"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// Most drivers in a long queue fare like an earlier one: the quotas allow their group, and there is no room for
// their shape. A walk with a Cache only counts those.

// moment is a point in a decision.
type moment struct{ epoch, launches int }

func (d *decision) moment() moment { return moment{d.epoch, d.n} }

// miss records that a shape has found no room.
type miss struct {
	moment
	reserved bool // it fits, but not beside the reserve; a launch may change that
	noHold   bool // no agent is large enough to be held for it
}

// pass records that the quotas have allowed a driver of a group, with this shape of executor.
type pass struct {
	moment
	executor string
}

// walkCached is like walk with decision.visit.
func (d *decision) walkCached() (skipped int) {
	c := d.Cache
	c.queueMu.Lock()
	defer c.queueMu.Unlock()
	c.updateQueue(&d.Situation)
	d.epoch = c.epoch + 1
	defer func() { c.epoch = d.epoch }()
	if d.quotas != nil {
		skipped = d.readOwners()
	}
	holder, _ := d.View.Driver(d.Hold.DriverID)
	first, nowMs, holdUntil := d.epoch, d.nowMs(), d.holdsForWaitingSince()
	for i := range c.queue.rows {
		w, q := c.queue.rows[i].driver, &c.queue.rows[i].value
		if q.shape == nil {
			continue
		}
		if d.quotas != nil && !q.group.enter(first) {
			continue
		}
		ordinary := q.shape.need != nil && q.sinceMs <= nowMs && w != holder && (d.Unreconciled == 0 || w.Seq > d.Unreconciled) &&
			(len(d.due) == 0 || !before(d.due[0], w)) && !d.full()
		if last := &q.shape.last; ordinary && (d.quotas == nil || d.allows(w, q)) {
			if d.stillMisses(last) && (q.sinceMs > holdUntil || last.noHold) {
				if d.out.Unplaced++; last.reserved {
					d.out.Reserved++
				}
				continue
			}
			if d.held == nil && d.pool.lacks(q.shape.need) {
				d.noRoom(w)
				*last, holdUntil = d.missed, d.holdsForWaitingSince()
				continue
			}
		}
		d.missed = miss{}
		v := d.visit(w)
		if ordinary {
			q.shape.last = d.missed
		}
		switch v {
		case stop:
			return skipped
		case skipGroup:
			q.group.tries = 0
		case lookAhead:
			q.group.tries--
		}
		if d.quotas != nil && q.group.tries == 0 {
			skipped += q.group.left
		}
		holdUntil = d.holdsForWaitingSince()
	}
	return skipped
}

// enter counts a driver as visited, unless a walk skips the group.
func (g *group) enter(walk int) bool {
	if g.walk != walk {
		if g.walk, g.left, g.tries = walk, g.size, lookAheadBy; g.owner.paused {
			g.tries = 0
		}
	}
	if g.tries == 0 {
		return false
	}
	g.left--
	return true
}

// readOwners notes which owners have quotas, and returns how many drivers are paused or held.
func (d *decision) readOwners() (skipped int) {
	skipped = d.View.Counts().Waiting
	for key, o := range d.Cache.owners {
		queue := d.quotas.of(fsm.Account{Queue: key.queue}).quota
		o.limited = queue != nil || key.user != "" && d.quotas.of(fsm.Account{User: key.user}).quota != nil
		if o.paused = queue.GetPaused(); !o.paused {
			skipped -= o.size
		}
	}
	return skipped
}

func (d *decision) stillMisses(m *miss) bool {
	return m.epoch == d.epoch && (!m.reserved || m.launches == d.n)
}

// allows reports whether the quotas allow a driver. It has no effect on the plan.
func (d *decision) allows(w *fsm.Driver, q *queued) bool {
	o := q.group.owner
	if o.limited && o.checked != d.moment() {
		o.checked, o.ample = d.moment(), d.allowLargest(w, o)
	}
	if !o.limited || o.ample {
		return true
	}
	now := pass{d.moment(), q.shape.executor}
	if q.group.allowed != now {
		if v, _ := d.judgeQuotas(w); v != goOn {
			return false
		}
		q.group.allowed = now
	}
	return true
}

// allowLargest reports whether the accounts of a driver have no turn, and have room for the largest driver and
// executor of their owner beside all that is owed.
func (d *decision) allowLargest(w *fsm.Driver, o *owner) bool {
	largest := fsm.Driver{Cores: o.driver.CPUs, MemMiB: int64(o.driver.MemMiB)}
	room := largest.UsageWith(o.executor.CPUs, int64(o.executor.MemMiB))
	fits := func(besideOwed bool) bool {
		return !slices.ContainsFunc(w.Accounts(), func(a fsm.Account) bool {
			used := d.quotas.used(a)
			if besideOwed {
				used = used.Plus(d.debtsOf(a).owed)
			}
			return d.out.Turns[a] != nil || used.Exceeds(d.quotas.of(a).quota, room) != ""
		})
	}
	return fits(false) && (!d.quotas.countExecutors(w) || fits(true))
}

// holdsForWaitingSince returns the latest WaitingSince of a driver for which an agent may be held now.
func (d *decision) holdsForWaitingSince() int64 {
	if d.HoldAfter <= 0 || d.tries == holdTries || d.Hold.Until.Add(d.HoldFor).After(d.Now) {
		return math.MinInt64
	}
	return d.Now.Add(-d.HoldAfter).UnixMilli()
}
