package ui

import (
	"cmp"
	"iter"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
)

// This file counts drivers where the state has no such count: by result, and without the private ones that a visitor may not see.

const (
	// maxUncachedTally is the number of drivers up to which every page counts them itself.
	maxUncachedTally = 2000
	// tallyTTLPerDriver makes a tally last longer the more it costs, so that counting takes a fixed part of a node's time.
	// A tally of 100,000 drivers lasts for 10 seconds.
	tallyTTLPerDriver = 100 * time.Microsecond
)

// tally counts drivers of the whole state, separately for each queue and owner, so that all visitors can share it. It is immutable.
type tally struct {
	groups    map[tallyKey]tallyGroup
	version   tallyVersion
	countedAt time.Time
}

// tallyKey is what the drivers of a tallyGroup have in common.
type tallyKey struct {
	queue, user string
	state       fsm.DriverState
}

// tallyGroup sums up some drivers.
type tallyGroup struct {
	size     int
	oldestMs int64 // the earliest end, in Unix milliseconds; 0 if none has ended
	// keptFailures is how many of the drivers are still kept only because they have failed. They don't count for oldestMs.
	keptFailures int
}

// tallyVersion changes whenever the drivers of a tally do.
type tallyVersion struct {
	seq  uint64
	size int // the number of drivers
}

func (g tallyGroup) plus(other tallyGroup) tallyGroup {
	oldestMs := min(cmp.Or(g.oldestMs, other.oldestMs), cmp.Or(other.oldestMs, g.oldestMs))
	return tallyGroup{g.size + other.size, oldestMs, g.keptFailures + other.keptFailures}
}

// newTally visits and counts all drivers of parts.
func newTally(parts []iter.Seq[*fsm.Driver], version tallyVersion, now time.Time) *tally {
	t := &tally{groups: map[tallyKey]tallyGroup{}, version: version, countedAt: now}
	for _, part := range parts {
		for d := range part {
			key := tallyKey{query.Queue(d), d.User, d.State}
			one := tallyGroup{size: 1, oldestMs: d.FinishedMs}
			if d.KeptAsFailure {
				one = tallyGroup{size: 1, keptFailures: 1}
			}
			t.groups[key] = t.groups[key].plus(one)
		}
	}
	return t
}

// tallyCache lets all pages share one tally. It takes no lock, so no request waits for another one's count.
type tallyCache struct {
	latest   atomic.Pointer[tally]
	counting atomic.Bool // a request is replacing latest
}

// get returns a tally of parts, which may be older than version if there are many drivers. While one caller counts again,
// the others get the previous tally.
func (c *tallyCache) get(version tallyVersion, now time.Time, parts ...iter.Seq[*fsm.Driver]) *tally {
	if version.size <= maxUncachedTally {
		return newTally(parts, version, now)
	}
	t := c.latest.Load()
	if t != nil {
		fresh := t.version == version || now.Sub(t.countedAt).Abs() < time.Duration(version.size)*tallyTTLPerDriver
		if fresh || !c.counting.CompareAndSwap(false, true) {
			return t
		}
		defer c.counting.Store(false)
	}
	t = newTally(parts, version, now)
	c.latest.Store(t)
	return t
}

// finishedTally returns a tally of the finished drivers, and whether it is up to date.
func (pr *pageRequest) finishedTally() (t *tally, exact bool) {
	version := tallyVersion{pr.view.LastFinishSeq(), pr.view.Counts().Finished}
	t = pr.tallies.get(version, pr.cfg.Clock(), pr.view.Whole().Finished)
	return t, t.version == version
}

// sumShown sums up the drivers of t that are in one of the matching states, and that the visitor may see.
func (pr *pageRequest) sumShown(t *tally, matches func(fsm.DriverState) bool) (sum tallyGroup) {
	for key, g := range t.groups { //lint:ordered a sum does not depend on the order
		if matches(key.state) && pr.showsJobsOf(key.queue, key.user) {
			sum = sum.plus(g)
		}
	}
	return sum
}

// inState returns a function that matches only the state want.
func inState(want fsm.DriverState) func(fsm.DriverState) bool {
	return func(s fsm.DriverState) bool { return s == want }
}

// shownCounts is like View.Counts, but leaves out the drivers that the visitor may not see.
func (pr *pageRequest) shownCounts() fsm.Counts {
	whole, all := pr.view.Whole(), pr.view.Counts()
	if !pr.hidesQueues() {
		return all
	}
	version := tallyVersion{whole.Index(), whole.Len() - all.Finished}
	unfinished := pr.unfinishedTallies.get(version, pr.cfg.Clock(), whole.Waiting, whole.Retrying, whole.Active)
	finished, _ := pr.finishedTally()
	return fsm.Counts{
		Waiting:  pr.sumShown(unfinished, inState(fsm.DriverQueued)).size,
		Retrying: pr.sumShown(unfinished, inState(fsm.DriverRetrying)).size,
		Active:   pr.sumShown(unfinished, fsm.DriverState.Active).size,
		Finished: pr.sumShown(finished, fsm.DriverState.Terminal).size,
	}
}
