package planner

import (
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// This file plans StageQueued. planQueue goes through the due drivers in launch order, and passes each to tryQueued (launch.go).

// fileRecheckIntervalMs is how soon a driver that waits for an uploaded file is considered again.
const fileRecheckIntervalMs = 2000

// outcome is what becomes of a queued driver in a plan.
type outcome int

const (
	outcomeLaunched  outcome = iota
	outcomeNoRoom            // the driver fits no offer
	outcomeBlocked           // see DriverDecisions.NumBlocked
	outcomeOverLimit         // the limit of its queue or user holds it back
)

// planQueue launches the queued drivers that have room, and lets the first of the others claim it. A plan without a
// round only renews the existing claims, unless a limit is contested.
func (p *planning) planQueue() {
	if p.Driver == nil { // the program runs no drivers
		return
	}
	if !p.isRound && !p.anyContested {
		p.renewQueuedClaims()
		return
	}
	p.retries = p.dueRetries()
	if !p.hasCache || mostlyPaused(p.View) {
		p.out.NumOverLimit += Walk(p.View, func(d *fsm.Driver) WalkAction { return p.visit(d, new(driverClass)) })
	} else {
		p.out.NumOverLimit += p.walkClasses()
	}
	// These retries come after all queued drivers in launch order.
	for _, r := range p.retries {
		if p.scheduleAlone(r) == WalkStop {
			break
		}
	}
}

// renewQueuedClaims renews the claims of the queued drivers that had one in the last plan, without going through the queue.
func (p *planning) renewQueuedClaims() {
	var drivers []*fsm.Driver
	for id, c := range p.PreviousJobs {
		if c.Stage != StageQueued {
			continue
		}
		if d, found := p.View.Driver(id); found && p.isDue(d) {
			drivers = append(drivers, d)
		}
	}
	slices.SortFunc(drivers, CompareLaunchOrder)
	for _, d := range drivers {
		p.scheduleAlone(d)
	}
}

// isDue reports whether a driver waits for nothing but room.
func (p *planning) isDue(d *fsm.Driver) bool { return p.isQueued(d) && d.Due() <= p.nowMs }

// isQueued reports whether a driver waits for nothing but room and its earliest launch time.
func (p *planning) isQueued(d *fsm.Driver) bool {
	return (d.State == fsm.DriverQueued || d.State == fsm.DriverRetrying) && !d.Held() && !p.isInDoubt(d) && !p.awaitsFile(d)
}

// isInDoubt reports whether a waiting driver is held back until Mesos has reported its tasks, or until the cluster resumes.
func (p *planning) isInDoubt(d *fsm.Driver) bool {
	return d.Seq <= p.UnreconciledSeq || p.isHeldByPause(d)
}

// isHeldByPause reports whether a driver waits for the cluster to resume, or for the tasks that a pause has spared.
func (p *planning) isHeldByPause(d *fsm.Driver) bool {
	return p.View.HeldByPause(d) || (p.UnknownTasks && d.WaitsForUnknownTasks())
}

// awaitsFile reports whether a driver needs an uploaded file that no reachable node has.
func (p *planning) awaitsFile(d *fsm.Driver) bool {
	return slices.ContainsFunc(d.Files, func(hash string) bool {
		f, _ := p.View.File(hash, d.User)
		return f.Offline
	})
}

// dueRetries returns the retrying drivers that are due, in launch order, and asks for a round when the next one is.
func (p *planning) dueRetries() (due []*fsm.Driver) {
	for r := range p.View.Retrying {
		if r.Due() > p.nowMs {
			p.replanAt(r.Due())
			break
		}
		if !p.isInDoubt(r) && !r.Held() {
			due = append(due, r)
		}
	}
	slices.SortFunc(due, CompareLaunchOrder)
	return due
}

// visit schedules a queued driver if it is due. A retry keeps its original place in the launch order, so the retries
// that precede the driver are scheduled first.
func (p *planning) visit(d *fsm.Driver, class *driverClass) WalkAction {
	for len(p.retries) > 0 && LaunchesBefore(p.retries[0], d) {
		if p.scheduleAlone(p.retries[0]) == WalkStop {
			return WalkStop
		}
		p.retries = p.retries[1:]
	}
	if p.isInDoubt(d) {
		return WalkContinue
	}
	if d.Due() > p.nowMs {
		p.replanAt(d.Due())
		p.out.MinNeed = p.out.MinNeed.With(d)
		return WalkContinue
	}
	return p.schedule(d, class)
}

// atMaxLaunches reports whether the plan may launch no more drivers.
func (p *planning) atMaxLaunches() bool { return p.MaxLaunches > 0 && p.numLaunched >= p.MaxLaunches }

// scheduleAlone is schedule for a driver whose outcome no other shares.
func (p *planning) scheduleAlone(d *fsm.Driver) WalkAction { return p.schedule(d, new(driverClass)) }

// schedule launches a due driver, rejects it, or counts it as waiting. It records the outcome in the driver's class,
// so that walkClasses can reuse it.
func (p *planning) schedule(d *fsm.Driver, class *driverClass) WalkAction {
	switch {
	case p.atMaxLaunches():
		p.out.More = true
		p.out.MinNeed = MinNeed{} // the remaining drivers are not looked at, so no bound is known
		return WalkStop
	case p.plannedDrivers[d.ID]:
		return WalkContinue
	case p.awaitsFile(d):
		p.replanAt(p.nowMs + fileRecheckIntervalMs)
		return WalkContinue
	case class.needs == nil:
		needs, err := p.Driver(d)
		if err != nil {
			p.out.Rejects = append(p.out.Rejects, Reject{d.ID, err.Error()})
			return WalkContinue
		}
		class.needs = &needs
	}
	class.version, class.sinceMs = p.version, d.WaitingSince()
	class.outcome, class.action = outcomeNoRoom, WalkContinue
	// If no agent meets the driver's constraints, and no limit could hold it back first, that is the outcome already.
	if p.View.HasQuotas() || p.Agents.Inventory().mayMatch(&class.needs.Driver) {
		class.outcome, class.action = p.tryQueued(p.queuedJob(d, class.needs))
	}
	if class.outcome == outcomeNoRoom || class.outcome == outcomeBlocked {
		p.out.MinNeed = p.out.MinNeed.With(d)
	}
	p.countOutcome(class.outcome)
	return class.action
}

// countOutcome adds a driver that is not launched to the counters of the plan.
func (p *planning) countOutcome(o outcome) {
	switch o {
	case outcomeNoRoom:
		p.out.NumUnplaced++
	case outcomeBlocked:
		p.out.NumUnplaced++
		p.out.NumBlocked++
	case outcomeOverLimit:
		p.out.NumOverLimit++
	}
}
