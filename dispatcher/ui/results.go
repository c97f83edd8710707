package ui

import (
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// This file counts how the retained drivers ended, for the overview.

const (
	// maxUncachedTally is the number of finished drivers up to which every page counts them itself.
	maxUncachedTally = 2000
	// tallyTTLPerDriver makes a tally last longer the more it costs, so that counting takes a fixed part of a node's time.
	// A tally of 100,000 drivers lasts for 10 seconds.
	tallyTTLPerDriver = 100 * time.Microsecond
)

// results describes how the retained drivers ended.
type results struct {
	Total   string
	Shares  []share
	Since   timestamp // when the oldest one ended
	Deleted bool      // other drivers have ended, but are no longer retained
	Counted timestamp // when the tally was made; set only if it is out of date
}

// tally counts the finished drivers of one view. It is immutable.
type tally struct {
	succeeded, failed, killed int
	oldestMs                  int64  // the earliest end, in Unix milliseconds
	lastSeq                   uint64 // the view's LastFinishSeq
	countedAt                 time.Time
}

// newTally counts the finished drivers of view. It visits every one of them.
func newTally(view *fsm.View, now time.Time) *tally {
	t := &tally{lastSeq: view.LastFinishSeq(), countedAt: now}
	view.Finished(func(d *fsm.Driver) bool {
		switch {
		case d.State == fsm.DriverFinished:
			t.succeeded++
		case isFailure(d.State):
			t.failed++
		default:
			t.killed++
		}
		if t.oldestMs == 0 || (d.FinishedMs > 0 && d.FinishedMs < t.oldestMs) {
			t.oldestMs = d.FinishedMs
		}
		return true
	})
	return t
}

func (t *tally) total() int { return t.succeeded + t.failed + t.killed }

// matches reports whether t is still exact for view: no driver has ended or been deleted since the count.
func (t *tally) matches(view *fsm.View) bool {
	return t.lastSeq == view.LastFinishSeq() && t.total() == view.Counts().Finished
}

// tallyCache lets all pages share one tally. It takes no lock, so no request waits for another one's count.
type tallyCache struct {
	latest   atomic.Pointer[tally]
	counting atomic.Bool // a request is replacing latest
}

// get returns a tally, which may be older than view if there are many finished drivers. While one caller counts again,
// the others get the previous tally.
func (c *tallyCache) get(view *fsm.View, now time.Time) *tally {
	n := view.Counts().Finished
	if n <= maxUncachedTally {
		return newTally(view, now)
	}
	t := c.latest.Load()
	if t != nil {
		fresh := t.matches(view) || now.Sub(t.countedAt).Abs() < time.Duration(n)*tallyTTLPerDriver
		if fresh || !c.counting.CompareAndSwap(false, true) {
			return t
		}
		defer c.counting.Store(false)
	}
	t = newTally(view, now)
	c.latest.Store(t)
	return t
}

// results returns the shares of the retained drivers that succeeded, failed and were killed.
func (pr *pageRequest) results() results {
	t := pr.tallies.get(pr.view, pr.cfg.Clock())
	part := func(name, class string, n int, link string) share {
		return share{Name: name, Class: class, Amount: withCommas(n), Link: pr.root() + link, value: float64(n)}
	}
	r := results{
		Total: withCommas(t.total()), Since: pr.timeAt(t.oldestMs), Deleted: !pr.view.RetainsAllDrivers(),
		Shares: stackShares([]share{
			part("succeeded", "succeeded", t.succeeded, "drivers?state=FINISHED"),
			part("failed", "failed", t.failed, listLinkForStates(func(s fsm.DriverState) bool { return s.Terminal() && isFailure(s) })),
			part("killed", "others", t.killed, "drivers?state=KILLED"),
		}),
	}
	if !t.matches(pr.view) {
		r.Counted = pr.timeAt(t.countedAt.UnixMilli())
	}
	return r
}
