package election

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
)

// Raft assumes that an election is over long before the next node times out. On slow disks and links, that is not true
// of a fixed timeout. So the election timeout follows the sync times and round trips that the voters report, and backs
// off while elections keep failing. "The election timeout" in DESIGN.md has the formula.

const (
	// An election needs up to seven syncs in a row: two for the candidate's vote, one for an entry that the voter is
	// still storing, and two each for the voter's term and vote. It needs up to five round trips, most of them to
	// connect. Both figures have a margin.
	syncsPerElection      = 10
	roundTripsPerElection = 6

	// slowSyncTime is the longest sync with which elections are meant to work.
	slowSyncTime = 200 * time.Millisecond
	// maxSyncTime keeps a disk that has hung once from delaying later elections for as long.
	maxSyncTime = 2 * time.Second
	// maxDoublings limits how far failed elections raise the timeout.
	maxDoublings = 3
	// toleratedTerms is how many terms may begin without a leader before the elections count as failing.
	toleratedTerms = 2
	// latencyLifetime is how long a member's latency counts after its last response.
	latencyLifetime = 10 * time.Second
	// slowElectionThreshold is how long an election may last before Problem reports it, even though it has not failed.
	slowElectionThreshold = 5 * time.Second
)

// latency is how long a member's disk and link take.
type latency struct {
	syncTime   time.Duration // as the member reports it
	roundTrip  time.Duration // the shorter of the latest two calls, so that one pause doesn't count
	lastCall   time.Duration // the duration of the latest call
	observedAt time.Time
}

// failures counts the terms that have begun since the node last knew a leader. The elections of all but the latest have
// failed.
type failures struct {
	terms int
	since time.Time // when the first of them began
}

// ObserveLatency records the latency of the member id, from its response r to a Position call and the duration of
// that call. It then adapts the election timeout.
func (c *Coordinator) ObserveLatency(id string, r peerrpc.Reply, took time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	sample := latency{syncTime: r.SyncTime, roundTrip: took, lastCall: took, observedAt: time.Now()}
	if earlier, known := c.latencies[id]; known {
		sample.roundTrip = min(took, earlier.lastCall)
	}
	c.latencies[id] = sample
	c.adaptTimeout()
}

// slowest returns the longest sync and the longest round trip among this node and the voters that have responded
// recently. One slow disk should not delay every election. So if this node can form a majority without the slow disks,
// they count as no slower than slowSyncTime or this node's own. The caller holds mu.
func (c *Coordinator) slowest() latency {
	maps.DeleteFunc(c.latencies, func(_ string, s latency) bool { return time.Since(s.observedAt) > latencyLifetime })
	worst := latency{syncTime: c.cfg.SyncTime()}
	fastVoters := 1 // the voters whose syncs are within syncCap, starting with this node
	syncCap := max(worst.syncTime, slowSyncTime)
	for _, voter := range c.node.Voters() {
		s, known := c.latencies[string(voter.ID)]
		worst.syncTime = max(worst.syncTime, s.syncTime)
		worst.roundTrip = max(worst.roundTrip, s.roundTrip)
		if known && s.syncTime <= syncCap {
			fastVoters++
		}
	}
	if fastVoters >= c.node.Quorum() {
		worst.syncTime = min(worst.syncTime, syncCap)
	}
	worst.syncTime = min(worst.syncTime, maxSyncTime)
	return worst
}

// IsMuchSlower reports whether a disk whose syncs take syncTime is too slow for a leader, given that a disk whose
// syncs take otherSyncTime is available.
func IsMuchSlower(syncTime, otherSyncTime time.Duration) bool {
	return syncTime > slowSyncTime && syncTime > 4*otherSyncTime
}

// Timeout returns the current election timeout. It is never shorter than Config.ElectionTimeout.
func (c *Coordinator) Timeout() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.timeout()
}

// timeout is Timeout for a caller that holds mu.
func (c *Coordinator) timeout() time.Duration {
	s := c.slowest()
	needed := c.cfg.ElectionTimeout/2 + syncsPerElection*s.syncTime + roundTripsPerElection*s.roundTrip
	doublings := min(max(c.failures.terms-1, 0), maxDoublings)
	return max(c.cfg.ElectionTimeout<<doublings, needed)
}

// adaptTimeout passes the timeout on to raft. The caller holds mu.
func (c *Coordinator) adaptTimeout() { c.node.SetMinElectionTimeout(c.timeout()) }

// peerWriteTimeout returns how long this node waits for another one to finish a write. It goes by this node's own disk,
// so that a node with a fast disk doesn't wait for one with a slow disk.
func (c *Coordinator) peerWriteTimeout() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cfg.HeartbeatTimeout/5 + 4*min(c.cfg.SyncTime(), maxSyncTime) + c.slowest().roundTrip
}

// recordNewTerm is called after a new term has been saved. It counts the term towards the backoff of the election
// timeout, and warns if elections keep failing or the disk is too slow.
func (c *Coordinator) recordNewTerm() {
	c.mu.Lock()
	if c.failures.terms == 0 {
		c.failures.since = time.Now()
	}
	c.failures.terms++
	c.adaptTimeout()
	terms, syncTimes := c.failures.terms, c.syncTimes()
	c.mu.Unlock() // before logging, because polls need the lock
	switch {
	case terms > toleratedTerms:
		c.node.Logger.Warn("raftstore: elections keep failing", "failed", terms-1, "sync_times", syncTimes)
	case c.cfg.SyncTime() > 2*slowSyncTime:
		c.node.Logger.Warn("raftstore: this disk is too slow for reliable elections", "sync_times", syncTimes)
	}
}

// Problem describes, for the operator, elections that keep failing or take too long. It returns "" if there are none.
func (c *Coordinator) Problem() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	f := c.failures
	if f.terms == 0 || (f.terms <= toleratedTerms && time.Since(f.since) < slowElectionThreshold) {
		return ""
	}
	return fmt.Sprintf("elections have found no leader since %s; a sync takes %s; if that is over %v, the disk is too slow, "+
		"and otherwise check the network and the load", f.since.UTC().Format("15:04:05 UTC"), c.syncTimes(), slowSyncTime)
}

// syncTimes lists how long a sync takes on each node that has said so. The caller holds mu.
func (c *Coordinator) syncTimes() string {
	describe := func(id string, sync time.Duration) string {
		return fmt.Sprintf("%v on %s", sync.Round(100*time.Microsecond), id)
	}
	times := []string{describe(c.node.ID, c.cfg.SyncTime())}
	for _, id := range slices.Sorted(maps.Keys(c.latencies)) {
		if sync := c.latencies[id].syncTime; sync > 0 {
			times = append(times, describe(id, sync))
		}
	}
	return strings.Join(times, ", ")
}
