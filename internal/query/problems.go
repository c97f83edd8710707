package query

import (
	"cmp"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/specpb"
)

// This file finds the drivers that need an operator's attention: those that are failing, and those that are stuck
// because a launch, a start or a kill is overdue. The timeouts below only decide what is reported; nothing is killed or
// retried when they expire.

const (
	// recentFailureWindow is how long a driver that has failed permanently stays in the list of failing drivers.
	recentFailureWindow = time.Hour
	// launchTimeout and killTimeout are the longest that a launch and a kill normally take, apart from the grace period.
	launchTimeout, killTimeout = time.Minute, time.Minute
	// queueTimeout is how long a driver may wait for an offer before it counts as stuck.
	queueTimeout = 5 * time.Minute
	// problemScanBudget is the maximum number of drivers that are examined in each index of the state.
	problemScanBudget = 2000
)

// ProblemDrivers lists the drivers that need attention.
type ProblemDrivers struct {
	Failing   []*fsm.Driver // failed recently or repeatedly; newest first
	Stuck     []*fsm.Driver // overdue to launch, start or stop; impossible ones first, then by age
	Truncated bool          // there were too many drivers to examine them all
}

// StuckCriteria holds the inputs, other than the state, that determine which drivers are stuck.
type StuckCriteria struct {
	NowMs      int64             // the current time, in Unix milliseconds
	Impossible map[string]string // by driver ID: why no known agent could ever run it or its executor, or a limit rules it out
	KillGrace  time.Duration     // the grace period of the drivers that set none
}

// FindProblemDrivers returns the drivers that are failing or stuck at the time criteria.NowMs.
func FindProblemDrivers(v *fsm.View, criteria StuckCriteria) ProblemDrivers {
	var problems ProblemDrivers
	scan := func(part driverSeq, visit func(*fsm.Driver) bool) {
		scanned := 0
		part(func(d *fsm.Driver) bool {
			scanned++
			if scanned > problemScanBudget {
				problems.Truncated = true
				return false
			}
			return visit(d)
		})
	}
	scan(v.Retrying, func(d *fsm.Driver) bool {
		problems.Failing = append(problems.Failing, d)
		return true
	})
	scan(v.Finished, func(d *fsm.Driver) bool {
		if d.State != fsm.DriverFinished && (d.State != fsm.DriverKilled || d.TimedOut) && criteria.isWithin(d.FinishedMs, recentFailureWindow) {
			problems.Failing = append(problems.Failing, d)
		}
		return criteria.isWithin(d.FinishedMs, recentFailureWindow) // the latest come first, so stop at the first old one
	})
	scan(v.Active, func(d *fsm.Driver) bool {
		switch {
		case criteria.isStuck(v, d):
			problems.Stuck = append(problems.Stuck, d)
		case d.Retries > 0 && criteria.isWithin(d.Current().LaunchedMs, launchTimeout): // it may fail again at once
			problems.Failing = append(problems.Failing, d)
		}
		return true
	})
	for _, part := range criteria.queuedCandidates(v) {
		scan(part, func(d *fsm.Driver) bool {
			if criteria.isStuck(v, d) {
				problems.Stuck = append(problems.Stuck, d)
			}
			return true
		})
	}
	slices.SortFunc(problems.Failing, func(a, b *fsm.Driver) int {
		return cmp.Or(cmp.Compare(b.ChangedMs, a.ChangedMs), cmp.Compare(b.Seq, a.Seq))
	})
	rank := func(d *fsm.Driver) int {
		if criteria.Impossible[d.ID] != "" {
			return 0
		}
		return 1
	}
	slices.SortFunc(problems.Stuck, func(a, b *fsm.Driver) int {
		return cmp.Or(rank(a)-rank(b), cmp.Compare(a.ChangedMs, b.ChangedMs), cmp.Compare(a.Seq, b.Seq))
	})
	return problems
}

// isWithin reports whether less than window has passed since the Unix time ms.
func (c StuckCriteria) isWithin(ms int64, window time.Duration) bool {
	return c.NowMs-ms < window.Milliseconds()
}

// isStuck reports whether d should have launched, started or ended by now, or waits for a silent agent.
func (c StuckCriteria) isStuck(v *fsm.View, d *fsm.Driver) bool { return c.Cause(v, d) != "" }

// Cause returns a fixed phrase that says in which way d is stuck, or "" if it is not.
// A paused or held driver is not expected to launch, so it is stuck only if it is in c.Impossible.
func (c StuckCriteria) Cause(v *fsm.View, d *fsm.Driver) string {
	switch queued := d.State == fsm.DriverQueued; {
	case d.AwaitsAgent():
		return "its agent is silent"
	case (queued || d.State == fsm.DriverRunning) && c.Impossible[d.ID] != "":
		return "it or its first executor fits no known agent, or exceeds a limit"
	case queued && !c.isWithin(d.ChangedMs, queueTimeout) && !d.Held() && !isPaused(v, d):
		return "it has been queued for more than five minutes"
	case d.State == fsm.DriverRetrying && !c.isWithin(max(d.ChangedMs, d.NotBeforeMs), queueTimeout) && !d.Held() && !isPaused(v, d):
		return "it has failed, and its retry has been due for more than five minutes"
	case d.State == fsm.DriverLaunching && !c.isWithin(d.ChangedMs, launchTimeout):
		return "it was launched, but has not started"
	case d.State == fsm.DriverKilling && !c.isWithin(d.ChangedMs+c.killGrace(d).Milliseconds(), killTimeout):
		return "it was killed, but has not ended"
	}
	return ""
}

// killGrace returns how long a driver may take to end after SIGTERM.
func (c StuckCriteria) killGrace(d *fsm.Driver) time.Duration {
	value, _ := specpb.Property(d.Spec, sparkconf.KillGracePeriod.Name)
	if grace, ok := sparkconf.KillGracePeriod.Parse(string(value)); ok {
		return grace
	}
	return c.KillGrace
}

// queuedCandidates returns the queued drivers that may be stuck, as two disjoint sequences: those in c.Impossible, and
// the others that are not paused.
func (c StuckCriteria) queuedCandidates(v *fsm.View) []driverSeq {
	impossible := func(visit func(*fsm.Driver) bool) {
		for id, reason := range c.Impossible {
			if d, found := v.Driver(id); found && reason != "" && d.State == fsm.DriverQueued && !visit(d) {
				return
			}
		}
	}
	others := func(visit func(*fsm.Driver) bool) {
		visitUnpaused(v, func(d *fsm.Driver) bool { return c.Impossible[d.ID] != "" || visit(d) })
	}
	return []driverSeq{impossible, others}
}

// isPaused reports whether a driver's queue or user is paused.
func isPaused(v *fsm.View, d *fsm.Driver) bool {
	return v.HasQuotas() && slices.ContainsFunc(d.Accounts(), func(a fsm.Account) bool { return v.QuotaOf(a).GetPaused() })
}

// ExplainPause says why the cluster is paused and what to do about it, or returns "" if it is not.
func ExplainPause(v *fsm.View) string {
	if v.Pause() == nil {
		return ""
	}
	cause := "by an operator"
	if v.Pause().Restored {
		cause = "after a restore or a recovery"
	}
	return "the cluster is paused " + cause + ", so earlier drivers and schedules wait; see 'ha-dispatcher cluster resume'"
}

// visitUnpaused visits the queued drivers that are not paused, until visit returns false. If there are quotas, it goes
// through the groups (see fsm.View.Groups) round-robin, so that a long group behind a limit doesn't use up the caller's
// budget and hide the others.
func visitUnpaused(v *fsm.View, visit func(*fsm.Driver) bool) {
	if !v.HasQuotas() {
		v.Waiting(visit)
		return
	}
	var cursors []*fsm.Driver // the last visited driver of each group
	more := true
	v.Groups(func(first *fsm.Driver, _ int) bool {
		if _, shown := v.Driver(first.ID); shown && !isPaused(v, first) { // Groups also has those that v hides
			cursors = append(cursors, first)
			more = visit(first)
		}
		return more
	})
	for ; more && len(cursors) > 0; cursors = cursors[1:] {
		if d := v.NextInGroup(cursors[0]); d != nil {
			cursors = append(cursors, d)
			more = visit(d)
		}
	}
}

// countUnpaused returns the number of queued drivers that are not paused.
func countUnpaused(v *fsm.View) int {
	n := v.Counts().Waiting
	if v.HasQuotas() {
		for first, size := range v.Groups {
			if isPaused(v, first) {
				n -= size
			}
		}
	}
	return n
}
