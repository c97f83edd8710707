package membership

import (
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// establishedAfter is how long a cluster must have served since a recovery to be safe from it, even if it was down at the time.
const establishedAfter = 10 * time.Minute

// service is what a node has seen of its cluster's leaders.
type service struct {
	outage time.Duration // a shorter time without a leader is only a failover
	slack  time.Duration // for this long, a leader may not know that it has lost its majority

	periods []storage.Period
	seen    time.Time // when this process last saw a leader, which was in the last of the periods
}

// note records that there was a leader at a recent time, and reports whether that begins a period.
func (s *service) note(at time.Time) (begins bool) {
	begins = !s.ongoing()
	if begins {
		s.periods = append(s.periods, storage.Period{From: time.Now()})
	}
	if len(s.periods) > storage.MaxPeriods { // in doubt, it has served
		s.periods[1].From = s.periods[0].From
		s.periods = slices.Delete(s.periods, 0, 1)
	}
	s.seen = at
	s.periods[len(s.periods)-1].Until = at.Add(-s.slack)
	return begins
}

func (s *service) ongoing() bool { return !s.seen.IsZero() && time.Since(s.seen) < s.outage }

// mayOutlast reports whether the cluster has served since before t, and has had no outage yet.
func (s *service) mayOutlast(t time.Time) bool {
	return s.ongoing() && s.periods[len(s.periods)-1].From.Before(t)
}

// outlasted reports whether the cluster was serving at t, or has served for long since.
func (s *service) outlasted(t time.Time) bool {
	var since time.Duration
	for _, p := range s.periods {
		switch {
		case p.Until.Before(t):
		case p.From.Before(t):
			return true
		default:
			since += p.Until.Sub(p.From)
		}
	}
	return since >= establishedAfter
}
