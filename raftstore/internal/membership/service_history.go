package membership

import (
	"cmp"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// establishedAfter is how long a cluster must have served since a recovery to be safe from it, even if it was down at the time.
const establishedAfter = 10 * time.Minute

// resumedAfter is how long a cluster without new work counts as merely starting.
const resumedAfter = 5 * time.Second

// Activity describes the first command of a term that was not housekeeping, or its latest reinstatement.
type Activity struct {
	Term       uint64
	At         time.Time // when this node applied it
	Reinstates bool      // an operator has chosen this cluster over its copies
}

// instant is a time by both of a machine's clocks. The monotonic one may stop while a virtual machine is paused.
type instant struct{ monotonic, wall time.Time }

func instantOf(t time.Time) instant {
	now := time.Now()
	return instant{t, now.Add(t.Sub(now)).Round(0)}
}

// within reports whether less than d has passed by both clocks.
func (i instant) within(d time.Duration) bool {
	now := time.Now()
	return max(now.Sub(i.monotonic), now.Sub(i.wall)) < d
}

// service is what a node has seen of its cluster's leaders.
type service struct {
	outage time.Duration // a shorter time without a leader is only a failover
	slack  time.Duration // for this long, a leader may not know that it has lost its majority

	periods []storage.ServicePeriod
	term    uint64    // in which this process saw the last of the periods begin, or 0
	seen    instant   // when this process last saw a leader, which was in the last of the periods
	noted   *Activity // the latest that has counted
}

// note records that there was a leader at a recent time, and reports whether that begins a period.
func (s *service) note(at time.Time, term uint64) (begins bool) {
	begins = !s.ongoing()
	if begins {
		s.term = term
		s.periods = append(s.periods, storage.ServicePeriod{From: time.Now()})
	}
	if len(s.periods) > storage.MaxServicePeriods { // in doubt, it has served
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

// noteWork ignores the commands of earlier terms, which a node only replays. w may be nil.
// Each counts only once, because a term can outlast an outage.
func (s *service) noteWork(w *Activity) {
	if w == nil || w == s.noted || s.term == 0 || w.Term < s.term {
		return
	}
	s.noted = w
	if w.Reinstates {
		s.coverThePast()
	}
	p := &s.periods[len(s.periods)-1]
	p.HadActivity = true
	if p.Resumed.IsZero() {
		p.Resumed = p.From.Add(max(w.At.Sub(p.From), 0))
	}
}

// coverThePast makes the cluster count as having always served, up to the end of the last period.
func (s *service) coverThePast() {
	if n := len(s.periods); n > 0 {
		s.periods = []storage.ServicePeriod{{From: time.Unix(0, 0), Until: s.periods[n-1].Until}}
	}
}

// noteOutage ends the last period if there is an outage. It dates the period by the wall clock, which has not missed a pause.
func (s *service) noteOutage() {
	if s.term == 0 || s.ongoing() {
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

func (s *service) ongoing() bool { return s.term != 0 && s.seen.within(s.outage) }

// mayOutlast reports whether the cluster has served since before t, and has had no outage yet.
func (s *service) mayOutlast(t time.Time) bool {
	return s.ongoing() && s.periods[len(s.periods)-1].From.Before(t)
}

// outlasted reports whether the cluster was serving at the time of a recovery, was back at work before the new cluster
// started, is the only one with new work, or has served for long since.
func (s *service) outlasted(r storage.Recovery) bool {
	var since time.Duration
	for _, p := range s.periods {
		switch {
		case p.Resumed.After(r.At) && !p.Resumed.After(r.Started):
			return true
		case p.From.After(r.At) && p.HadActivity && !r.HadActivity:
			return true
		case p.Until.Before(r.At):
		case p.From.Before(r.At):
			return true
		default:
			since += p.Until.Sub(p.From)
		}
	}
	return since >= establishedAfter
}
