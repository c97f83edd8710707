package membership

import (
	"cmp"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// If the old cluster returns after a recovery, it must either stop, or void the recovery, that is, ignore it and go on. It
// voids the recovery if it has kept serving; see "Replaced clusters" in DESIGN.md.
//
// Logs cannot tell a majority that has kept serving from one that failed long after the recovered node fell behind. So
// each node keeps a history of the periods in which it saw a leader, and compares the time of a recovery with that.
// storage.ServiceHistory stores the periods.

// establishedAfter is how long a cluster must have served since a recovery in order to void it, even if the cluster was
// down at the time.
const establishedAfter = 10 * time.Minute

// resumedAfter is how long a cluster that has a leader, but no new commands, counts as merely starting.
const resumedAfter = 5 * time.Second

// Activity describes a sign that a cluster is in use: the first command of a term that was not housekeeping, or a
// reinstatement.
type Activity struct {
	Term       uint64    // the term of the command's entry
	At         time.Time // when this node applied it
	Reinstates bool      // an operator has chosen this cluster over its copies
}

// instant is a point in time by both of a machine's clocks. The monotonic clock may stop while a virtual machine is
// paused, and the wall clock may be set, so neither is enough to rule out a gap.
type instant struct{ monotonic, wall time.Time }

// instantOf returns the instant of a recent time t, which must have a monotonic reading.
func instantOf(t time.Time) instant {
	now := time.Now()
	return instant{t, now.Add(t.Sub(now)).Round(0)}
}

// within reports whether less than d has passed by both clocks.
func (i instant) within(d time.Duration) bool {
	now := time.Now()
	return max(now.Sub(i.monotonic), now.Sub(i.wall)) < d
}

// serviceTracker builds the service history from a node's sightings of a leader. servingState.mu guards it, except for
// the two durations, which never change.
type serviceTracker struct {
	outageAfter time.Duration // a shorter time without a leader is only a failover, and does not end a period
	slack       time.Duration // for this long, a leader may not know that it has lost its majority

	periods      []storage.ServicePeriod // oldest first; at most storage.MaxServicePeriods
	term         uint64                  // the term of the last period; 0 if that period has ended or predates this process
	seen         instant                 // when this process last saw a leader, which was in the last period
	lastActivity *Activity               // the latest one that observeActivity has counted
}

// observeLeader records that there was a leader at the recent time at, and reports whether that begins a new period.
// The period is only extended up to slack before at, because the leader may have lost its majority since.
func (s *serviceTracker) observeLeader(at time.Time, term uint64) (begins bool) {
	begins = !s.isOngoing()
	if begins {
		s.term = term
		s.periods = append(s.periods, storage.ServicePeriod{From: time.Now()})
	}
	// Merge the two oldest periods. The outage between them then counts as service, which errs in favor of this cluster.
	if len(s.periods) > storage.MaxServicePeriods {
		s.periods[1].From = s.periods[0].From
		s.periods[1].Resumed = cmp.Or(s.periods[0].Resumed, s.periods[1].Resumed)
		s.periods[1].HadActivity = s.periods[0].HadActivity || s.periods[1].HadActivity
		s.periods = slices.Delete(s.periods, 0, 1)
	}
	s.seen = instantOf(at)
	p := &s.periods[len(s.periods)-1]
	p.Until = at.Add(-s.slack)
	if p.Resumed.IsZero() && p.Until.Sub(p.From) >= resumedAfter {
		p.Resumed = p.From.Add(resumedAfter)
	}
	return begins
}

// observeActivity credits a, which may be nil, to the last period. It ignores the commands of terms before that period,
// which the node only replays. Each Activity counts only once, because a term can outlast an outage.
func (s *serviceTracker) observeActivity(a *Activity) {
	if a == nil || a == s.lastActivity || s.term == 0 || a.Term < s.term {
		return
	}
	s.lastActivity = a
	if a.Reinstates {
		s.markAlwaysServed()
	}
	p := &s.periods[len(s.periods)-1]
	p.HadActivity = true
	if p.Resumed.IsZero() {
		p.Resumed = p.From.Add(max(a.At.Sub(p.From), 0))
	}
}

// markAlwaysServed makes the cluster count as having always served, up to the end of the last period. That voids
// every earlier recovery, which is what an operator asks for by reinstating the cluster.
func (s *serviceTracker) markAlwaysServed() {
	if n := len(s.periods); n > 0 {
		s.periods = []storage.ServicePeriod{{From: time.Unix(0, 0), Until: s.periods[n-1].Until}}
	}
}

// detectOutage ends the last period if no leader has been seen for outageAfter. It converts the period's times to the
// wall clock, because the monotonic clock may have missed a pause, and would then date the period too late.
func (s *serviceTracker) detectOutage() {
	if s.term == 0 || s.isOngoing() {
		return
	}
	p := &s.periods[len(s.periods)-1]
	for _, t := range []*time.Time{&p.From, &p.Until, &p.Resumed} {
		if !t.IsZero() {
			*t = s.seen.wall.Add(t.Sub(s.seen.monotonic))
		}
	}
	s.term = 0
}

// isOngoing reports whether the last period is still open: this process has seen a leader, and no outage since.
func (s *serviceTracker) isOngoing() bool { return s.term != 0 && s.seen.within(s.outageAfter) }

// mayOutlast reports whether the cluster has served since before t, and has had no outage yet. It may then still turn
// out to have been serving at t.
func (s *serviceTracker) mayOutlast(t time.Time) bool {
	return s.isOngoing() && s.periods[len(s.periods)-1].From.Before(t)
}

// reasonWasServing is why a recovery is void that was made of a cluster that had not lost its majority.
const reasonWasServing = "the old cluster was serving at the time of the recovery"

// voidReason returns the reason that the history gives to void r, or "" if there is none.
func (s *serviceTracker) voidReason(r storage.Recovery) string {
	var servedSince time.Duration
	for _, p := range s.periods {
		switch {
		case p.Resumed.After(r.At) && !p.Resumed.After(r.Started):
			return "the old cluster was back at work before the recovered one started"
		case p.From.After(r.At) && p.HadActivity && !r.HadActivity:
			return "the old cluster had accepted work since the recovery, and the recovered one had not"
		case p.Until.Before(r.At): // the period ended before the recovery
		case p.From.Year() <= 1970: // see markAlwaysServed and storage.ServiceHistory
			return "an operator has revived or reinstated the old cluster, or one of its nodes has no record of when it served"
		case p.From.Before(r.At):
			return reasonWasServing
		default:
			servedSince += p.Until.Sub(p.From)
		}
	}
	if servedSince >= establishedAfter {
		return "the old cluster has served for ten minutes since the recovery"
	}
	return ""
}
