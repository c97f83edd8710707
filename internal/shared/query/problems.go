package query

import (
	"cmp"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/specwire"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/taskfault"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

const (
	// failedLately is how long a driver that failed permanently stays in the list of failing drivers.
	failedLately = time.Hour
	// launchesWithin and endsWithin are the longest that a launch and a kill normally take, apart from the grace period.
	launchesWithin, endsWithin = time.Minute, time.Minute
	// queuedWithin is how long a driver may wait for an offer before it counts as stuck.
	queuedWithin = 5 * time.Minute
	// troubleBudget bounds how many drivers of each part of the state are examined.
	troubleBudget = 2000
)

// ProblemDrivers lists the drivers that need attention.
type ProblemDrivers struct {
	Failing   []*fsm.Driver // failed recently or repeatedly; newest first
	Stuck     []*fsm.Driver // overdue to launch, start or stop; impossible ones first, then by age
	Truncated bool          // there were too many drivers to examine them all
}

// StuckCriteria holds the inputs, other than the state, that determine which drivers are stuck.
type StuckCriteria struct {
	Ms         int64             // Unix milliseconds
	Impossible map[string]string // the drivers that no known agent could ever run, or that are larger than a limit
	KillGrace  time.Duration     // of the drivers that set none
}

// FindProblemDrivers finds the drivers that are failing or stuck.
func FindProblemDrivers(v *fsm.View, now StuckCriteria) ProblemDrivers {
	var t ProblemDrivers
	look := func(part drivers, each func(*fsm.Driver) bool) {
		looked := 0
		part(func(d *fsm.Driver) bool {
			if looked++; looked > troubleBudget {
				t.Truncated = true
				return false
			}
			return each(d)
		})
	}
	look(v.Retrying, func(d *fsm.Driver) bool {
		t.Failing = append(t.Failing, d)
		return true
	})
	look(v.Finished, func(d *fsm.Driver) bool {
		if d.State != fsm.DriverFinished && d.State != fsm.DriverKilled && now.within(d.FinishedMs, failedLately) {
			t.Failing = append(t.Failing, d)
		}
		return now.within(d.FinishedMs, failedLately)
	})
	look(v.Active, func(d *fsm.Driver) bool {
		switch {
		case now.stuck(v, d):
			t.Stuck = append(t.Stuck, d)
		case d.Retries > 0 && now.within(d.Current().LaunchedMs, launchesWithin): // it may fail again at once
			t.Failing = append(t.Failing, d)
		}
		return true
	})
	for _, part := range now.queued(v) {
		look(part, func(d *fsm.Driver) bool {
			if now.stuck(v, d) {
				t.Stuck = append(t.Stuck, d)
			}
			return true
		})
	}
	slices.SortFunc(t.Failing, func(a, b *fsm.Driver) int {
		return cmp.Or(cmp.Compare(b.ChangedMs, a.ChangedMs), cmp.Compare(b.Seq, a.Seq))
	})
	var never, late []*fsm.Driver
	for _, d := range t.Stuck {
		if now.Impossible[d.ID] != "" {
			never = append(never, d)
		} else {
			late = append(late, d)
		}
	}
	t.Stuck = slices.Concat(oldestFirst(never), oldestFirst(late))
	return t
}

func oldestFirst(all []*fsm.Driver) []*fsm.Driver {
	slices.SortFunc(all, func(a, b *fsm.Driver) int {
		return cmp.Or(cmp.Compare(a.ChangedMs, b.ChangedMs), cmp.Compare(a.Seq, b.Seq))
	})
	return all
}

func (n StuckCriteria) within(ms int64, limit time.Duration) bool {
	return n.Ms-ms < limit.Milliseconds()
}

// stuck reports whether a driver should have launched, started or ended by now. A paused or held driver is not
// expected to launch, so it is stuck only if it couldn't launch without the pause either.
func (n StuckCriteria) stuck(v *fsm.View, d *fsm.Driver) bool {
	switch d.State {
	case fsm.DriverQueued:
		return n.Impossible[d.ID] != "" || !n.within(d.ChangedMs, queuedWithin) && !d.Held() && !paused(v, d)
	case fsm.DriverLaunching:
		return !n.within(d.ChangedMs, launchesWithin)
	case fsm.DriverKilling:
		return !n.within(d.ChangedMs+n.killGrace(d).Milliseconds(), endsWithin)
	}
	return false
}

// killGrace returns how long a driver may take to end after SIGTERM.
func (n StuckCriteria) killGrace(d *fsm.Driver) time.Duration {
	value, _ := specwire.Property(d.Spec, sparkconf.KillGracePeriod.Name)
	if grace, ok := sparkconf.KillGracePeriod.Parse(string(value)); ok {
		return grace
	}
	return n.KillGrace
}

// queued returns the queued drivers that may be stuck, in two parts: the impossible ones, and the others that
// are not paused.
func (n StuckCriteria) queued(v *fsm.View) []drivers {
	impossible := func(visit func(*fsm.Driver) bool) {
		for id, why := range n.Impossible {
			if d, found := v.Driver(id); found && why != "" && d.State == fsm.DriverQueued && !visit(d) {
				return
			}
		}
	}
	others := func(visit func(*fsm.Driver) bool) {
		unpaused(v, func(d *fsm.Driver) bool { return n.Impossible[d.ID] != "" || visit(d) })
	}
	return []drivers{impossible, others}
}

// paused reports whether a driver's queue or user is paused.
func paused(v *fsm.View, d *fsm.Driver) bool {
	return v.HasQuotas() && slices.ContainsFunc(d.Accounts(), func(a fsm.Account) bool { return v.QuotaOf(a).GetPaused() })
}

// unpaused visits the queued drivers that are not paused. If there are quotas, the groups take turns, so that
// a long group behind a limit doesn't hide the others.
func unpaused(v *fsm.View, visit func(*fsm.Driver) bool) {
	if !v.HasQuotas() {
		v.Waiting(visit)
		return
	}
	var turns []*fsm.Driver // the last visited driver of each group
	more := true
	v.Groups(func(first *fsm.Driver, _ int) bool {
		if !paused(v, first) {
			turns, more = append(turns, first), visit(first)
		}
		return more
	})
	for ; more && len(turns) > 0; turns = turns[1:] {
		if d := v.NextInGroup(turns[0]); d != nil {
			turns, more = append(turns, d), visit(d)
		}
	}
}

// countUnpaused returns the number of queued drivers that are not paused.
func countUnpaused(v *fsm.View) int {
	n := v.Counts().Waiting
	if v.HasQuotas() {
		v.Groups(func(first *fsm.Driver, size int) bool {
			if paused(v, first) {
				n -= size
			}
			return true
		})
	}
	return n
}

// missedUserLately is for how long MissingUser reports a launch.
const missedUserLately = 15 * time.Minute

// MissingUser describes the latest launch that has recently failed because its agent lacks the Unix user, or returns "".
func MissingUser(v *fsm.View, now time.Time) (warning string) {
	latestMs := now.Add(-missedUserLately).UnixMilli()
	note := func(st *fsm.Status, host string, startedMs, endedMs int64) {
		if endedMs > latestMs && taskfault.LacksUser(st, startedMs != 0) {
			latestMs = endedMs
			warning = "a launch failed at " + time.UnixMilli(endedMs).UTC().Format("15:04:05 UTC") + ", because " + taskfault.ExplainUser(st, host)
		}
	}
	for _, part := range []drivers{v.Finished, v.Retrying, v.Active, v.Waiting} {
		budget := troubleBudget
		part(func(d *fsm.Driver) bool {
			for _, a := range d.Attempts {
				note(a.Last, a.AgentHost, a.StartedMs, a.EndedMs)
			}
			budget--
			return budget > 0 && (!d.State.Terminal() || d.FinishedMs > latestMs)
		})
	}
	budget := troubleBudget
	v.Apps(func(a *fsm.App) bool {
		if len(a.Exclusions) == 0 || (a.Stopped && a.StoppedMs < latestMs) { // it has no recent failures
			return true
		}
		v.Executors(a.ID, func(e *fsm.Executor) bool {
			note(e.Last, e.Host, e.StartedMs, e.EndedMs)
			budget--
			return budget > 0
		})
		return budget > 0
	})
	return Redact(warning)
}
