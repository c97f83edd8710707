package fsm

import (
	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// This file adds up what a driver and its executors have cost: the cores and the memory that they have held, multiplied
// by time. A cost outlives its record. That of an executor moves to App.Spent when the executor ends, and that of an
// application to Driver.Spent when the application is deleted.

// Cost returns the resources that a driver's attempts have held until nowMs, multiplied by time, and the same for the
// executors of its applications. It visits all applications.
func (v *View) Cost(d *Driver, nowMs int64) (own, executors *fsmpb.Cost) {
	own, executors = plusCost(d.ownCost(nowMs), nil), plusCost(d.Spent, nil)
	for a := range v.Apps {
		if task := a.Owner.GetTaskId(); task == "" || DriverOfTask(task) != d.ID {
			continue
		}
		executors = plusCost(executors, a.Spent)
		v.records.heldBy(a, func(u Usage, sinceMs int64) { executors = plusHeld(executors, u, sinceMs, nowMs) })
	}
	return own, executors
}

// ownCost returns what d's attempts have cost until nowMs, or nil if none was launched.
func (d *Driver) ownCost(nowMs int64) (own *fsmpb.Cost) {
	if d.IsOutcome {
		return d.OwnCost
	}
	for i, a := range d.Attempts {
		endMs := a.EndedMs
		switch {
		case endMs != 0:
		case i+1 < len(d.Attempts): // Mesos never reported its end
			endMs = d.Attempts[i+1].LaunchedMs
		case d.State.Active():
			endMs = nowMs
		default:
			endMs = d.ChangedMs
		}
		if a.LaunchedMs != 0 {
			own = plusHeld(own, d.Usage(), a.LaunchedMs, endMs)
		}
	}
	return own
}

// plusHeld returns c plus the cost of holding u from fromMs to toMs. c may be nil.
func plusHeld(c *fsmpb.Cost, u Usage, fromMs, toMs int64) *fsmpb.Cost {
	coreMs, mibMs := u.times(max(toMs-fromMs, 0)) // the clocks of two leaders may differ
	return plusCost(c, &fsmpb.Cost{CoreMs: coreMs, MibMs: mibMs})
}

// times returns the cost of holding u for ms milliseconds.
func (u Usage) times(ms int64) (coreMs, mibMs float64) {
	// Determinism: the float64 conversions keep the compiler from fusing a multiplication with the following addition.
	// Only some processors do that, and they would round differently from the others.
	return float64(u.TotalCores * float64(ms)), float64(float64(u.TotalMemMiB) * float64(ms))
}

// plusCost returns the sum as a new message. Either argument may be nil.
func plusCost(c, other *fsmpb.Cost) *fsmpb.Cost {
	return &fsmpb.Cost{CoreMs: c.GetCoreMs() + other.GetCoreMs(), MibMs: c.GetMibMs() + other.GetMibMs()}
}

// addCost adds the cost of an executor or a task that ends now to next, a modifiable copy of its application. The
// executor has held u since sinceMs. In client mode, only applications with a Summary keep their cost, but the daily
// totals count all that have an owner.
func (t *txn) addCost(next *App, u Usage, sinceMs int64) {
	if next.Owner != nil {
		t.countEnd(next.holding(u, sinceMs))
	}
	if (next.Owner.GetTaskId() != "" && t.set >= commandset.CostSince) || next.Summary != nil {
		next.Spent = plusHeld(next.Spent, u, sinceMs, t.timeMs)
	}
}

// moveCostToDriver adds the cost of an application that is being deleted to its driver, so that View.Cost still
// includes it.
func (t *txn) moveCostToDriver(a *App) {
	if a.Spent == nil {
		return
	}
	id := DriverOfTask(a.Owner.GetTaskId())
	if d, found := t.records.driver(id); found {
		next := *d
		next.Spent = plusCost(d.Spent, a.Spent)
		t.updateSilently(d, &next)
	} else if d, found := t.records.outcome(id); found && d.OwnCost != nil { // earlier command sets keep no cost in an outcome
		d.Spent = plusCost(d.Spent, a.Spent)
		t.keepOutcome(d)
	}
}
