package election

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
)

const (
	// An election needs up to seven syncs in a row: two for the candidate's vote, one for an entry that the voter is
	// still storing, and two each for the voter's term and vote. It needs up to five round trips, most of them to
	// connect. Both figures have a margin.
	syncsPerElection      = 10
	roundTripsPerElection = 6

	// slowSync is the longest sync with which elections are meant to work.
	slowSync = 200 * time.Millisecond
	// maxSync keeps a disk that has hung once from delaying later elections for as long.
	maxSync = 2 * time.Second
	// maxDoublings limits how far failed elections raise the timeout.
	maxDoublings = 3
	// speedLasts is how long a member's speed counts after its last answer.
	speedLasts = 10 * time.Second
	// overdue is how long an election may last before it is reported, although it has not failed.
	overdue = 5 * time.Second
)

// speed is how fast a member's disk and link are.
type speed struct {
	sync      time.Duration
	roundTrip time.Duration // the shorter of the latest two, so that one pause doesn't count
	lastCall  time.Duration
	heard     time.Time
}

// failures counts the terms since the node last knew a leader. All but the latest have failed.
type failures struct {
	terms int
	since time.Time // the beginning of the first
}

// ObserveLatency takes a member's speed from its answer to the Position call.
func (c *Coordinator) ObserveLatency(id string, r wire.Reply, took time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := speed{sync: r.SyncTime, roundTrip: took, lastCall: took, heard: time.Now()}
	if earlier, known := c.speeds[id]; known {
		s.roundTrip = min(took, earlier.lastCall)
	}
	c.speeds[id] = s
	c.adaptTimeout()
}

// slowest returns the longest sync and the longest round trip among the voters that answer. A disk counts as at most slowSync
// if a majority with this node can do without it. The caller holds mu.
func (c *Coordinator) slowest() speed {
	maps.DeleteFunc(c.speeds, func(_ string, s speed) bool { return time.Since(s.heard) > speedLasts })
	worst, fast := speed{sync: c.cfg.SyncTime()}, 1
	limit := max(worst.sync, slowSync)
	for _, voter := range c.node.Voters() {
		s, known := c.speeds[string(voter.ID)]
		worst.sync = max(worst.sync, s.sync)
		worst.roundTrip = max(worst.roundTrip, s.roundTrip)
		if known && s.sync <= limit {
			fast++
		}
	}
	if fast >= c.node.Quorum() {
		worst.sync = min(worst.sync, limit)
	}
	worst.sync = min(worst.sync, maxSync)
	return worst
}

// MuchSlower reports whether a disk is too slow for a leader, given that another one is available.
func MuchSlower(sync, other time.Duration) bool { return sync > slowSync && sync > 4*other }

// Timeout returns how long an election may take now. It is never shorter than the profile says.
func (c *Coordinator) Timeout() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.timeout()
}

func (c *Coordinator) timeout() time.Duration {
	s := c.slowest()
	needed := c.cfg.ElectionTimeout/2 + syncsPerElection*s.sync + roundTripsPerElection*s.roundTrip
	doublings := min(max(c.failures.terms-1, 0), maxDoublings)
	return max(c.cfg.ElectionTimeout<<doublings, needed)
}

// adaptTimeout passes the timeout on to raft. The caller holds mu.
func (c *Coordinator) adaptTimeout() { c.node.SetMinElectionTimeout(c.timeout()) }

// patience returns how long to wait for another node's write. It goes by this node's disk, so that a node with a fast
// one doesn't wait for a slow one.
func (c *Coordinator) patience() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cfg.HeartbeatTimeout/5 + 4*min(c.cfg.SyncTime(), maxSync) + c.slowest().roundTrip
}

func (c *Coordinator) termSaved() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.failures.terms == 0 {
		c.failures.since = time.Now()
	}
	c.failures.terms++
	c.adaptTimeout()
	switch {
	case c.failures.terms > 2:
		c.node.Logger.Warn("raftstore: elections keep failing", "failed", c.failures.terms-1, "sync_times", c.syncTimes())
	case c.cfg.SyncTime() > 2*slowSync:
		c.node.Logger.Warn("raftstore: this disk is too slow for reliable elections", "sync_times", c.syncTimes())
	}
}

// Problem describes elections that keep failing, or returns "".
func (c *Coordinator) Problem() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	f := c.failures
	if f.terms == 0 || f.terms <= 2 && time.Since(f.since) < overdue {
		return ""
	}
	return fmt.Sprintf("elections have found no leader since %s; a sync takes %s; if that is over %v, the disk is too slow, "+
		"and otherwise check the network and the load", f.since.UTC().Format("15:04:05 UTC"), c.syncTimes(), slowSync)
}

// syncTimes lists how long a sync takes on each node that has said so. The caller holds mu.
func (c *Coordinator) syncTimes() string {
	describe := func(id string, sync time.Duration) string {
		return fmt.Sprintf("%v on %s", sync.Round(100*time.Microsecond), id)
	}
	times := []string{describe(c.node.ID, c.cfg.SyncTime())}
	for _, id := range slices.Sorted(maps.Keys(c.speeds)) {
		if sync := c.speeds[id].sync; sync > 0 {
			times = append(times, describe(id, sync))
		}
	}
	return strings.Join(times, ", ")
}
