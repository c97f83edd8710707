package election

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// Nodes take turns to campaign, so that they don't split the vote. A node that wants to campaign announces a bid,
// surveys the other voters, and gives way if one of them is already campaigning or has a better bid. The better bid is
// that of the node with the more up-to-date log or, for equal logs, with the smaller ID. "Taking turns" in DESIGN.md
// has a table of the cases.

// CampaignAfterCrash is called on a follower that knows that the leader of term is dead. It waits for this node's turn,
// and then calls campaign, which must make raft a candidate. It returns without that call if another node campaigns
// first, or once raft's own timer is due.
func (c *Coordinator) CampaignAfterCrash(term uint64, campaign func() error) {
	a := c.beginAttemptAfterCrash(term)
	if a == nil {
		return
	}
	timer := time.AfterFunc(2*c.cfg.HeartbeatTimeout+c.peerWriteTimeout(), func() { c.abandon(a) })
	hasTurn := c.awaitTurn(a, false)
	timer.Stop()
	if !hasTurn {
		return
	}
	if err := campaign(); err != nil {
		c.abandon(a)
		c.node.Logger.Warn("raftstore: could not start an election; waiting for the timers instead", "error", err)
	}
}

// beginAttemptAfterCrash begins an attempt for the term after term. It returns nil if the node is no longer a follower
// in term, or if another node has already asked for votes in a later one.
func (c *Coordinator) beginAttemptAfterCrash(term uint64) *attempt {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.askedTerm > term || c.node.Raft.State() != raft.Follower || c.node.Raft.CurrentTerm() != term {
		return nil
	}
	return c.beginAttempt(term + 1)
}

// DeferralHeartbeats is the number of heartbeat timeouts for which a node leaves an election to others, in addition to
// peerWriteTimeout. The wait must be bounded, because another node may be stuck at any stage.
const DeferralHeartbeats = 10

// awaitTurn waits until this node may campaign, and leaves the attempt in stageSaving. It returns false if the attempt
// ends first. wonPreVote means that a majority has granted the node's pre-vote.
//
// The invariant is that a node only campaigns after a survey that began while its own bid was announced. So of two
// nodes that bid at the same time, at least one sees the other.
func (c *Coordinator) awaitTurn(a *attempt, wonPreVote bool) bool {
	t := turn{id: c.node.ID, wonPreVote: wonPreVote, began: time.Now(), savingSince: make(map[string]time.Time)}
	current := stageBidding
	backoff := retry.Exponential{Min: time.Millisecond, Max: c.cfg.HeartbeatTimeout / 20}
	for c.advance(a, current) {
		others := c.survey(a.ctx)
		next := t.next(c.localState(), others)
		if next == stageSaving && current == stageBidding {
			return c.advance(a, stageSaving)
		}
		if next == stageSaving { // the way is clear, but the others could not see this node's bid: announce it, and ask again
			current = stageBidding
			continue
		}
		current = min(current, next) // a node that has given way bids again only when the way is clear
		if !c.advance(a, current) || !backoff.Wait(a.ctx) {
			break
		}
	}
	c.abandon(a)
	return false
}

// localState is what a node knows without asking the others.
type localState struct {
	log              format.Position // the end of its log
	majority         int             // how many votes win an election
	ledTerm          uint64          // the latest term whose leader it has known
	peerWriteTimeout time.Duration
	defers           bool // see Config.ShouldDefer
	overdue          bool // it has waited for long enough, over all of its attempts; see DeferralHeartbeats
}

// localState collects this node's inputs to turn.next. It takes mu.
func (c *Coordinator) localState() localState {
	s := localState{
		log: c.node.Position(), majority: c.node.Quorum(), peerWriteTimeout: c.peerWriteTimeout(), defers: c.cfg.ShouldDefer(),
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	s.ledTerm = c.ledTerm
	s.overdue = time.Since(c.waitingSince) > DeferralHeartbeats*c.cfg.HeartbeatTimeout+s.peerWriteTimeout
	return s
}

// turn is what a node remembers from one survey to the next, while it waits for its turn.
type turn struct {
	id          string // this node's ID
	wonPreVote  bool
	began       time.Time
	savingSince map[string]time.Time // when each other node was first seen in stageSaving
}

// next returns the stage that this node should be in, given the reports of the other voters:
//
//   - stageSaving if nothing keeps it from campaigning;
//   - stageBidding if it must wait for a node with a worse bid to withdraw, because that node may not have seen this
//     one's;
//   - stageWaiting if it must give way, or cannot expect to win.
func (t *turn) next(s localState, others []report) stage {
	if s.overdue && t.wonPreVote { // whatever the others say, no leader has come of it
		return stageSaving
	}
	withinTimeout := time.Since(t.began) < s.peerWriteTimeout
	votes := 1         // how many votes this node can expect, starting with its own
	var contested bool // another node has a worse bid
	var overtakes bool // another node is campaigning, but takes too long to save its vote
	for _, o := range others {
		outranks := s.log.Before(o.log) || (s.log == o.log && o.id < t.id)
		switch o.stage {
		case stageFollowing: // it may still be storing the leader's last entries, so don't count on its vote at first
			if withinTimeout {
				continue
			}
		case stageBidding:
			if outranks {
				return stageWaiting
			}
			contested = true
		case stageSaving:
			if t.savingDuration(o.id) < s.peerWriteTimeout {
				return stageWaiting
			}
			overtakes = true
			continue
		case stageRequestingVotes:
			return stageWaiting
		case stageLeading:
			if o.ledTerm > s.ledTerm { // a new leader, and not the one that this node has lost
				return stageWaiting
			}
		}
		if !s.log.Before(o.log) {
			votes++
		}
	}
	switch {
	case s.defers, votes < s.majority && (overtakes || !t.wonPreVote):
		return stageWaiting
	case contested:
		return stageBidding
	}
	return stageSaving
}

// savingDuration returns how long ago the node id was first seen saving its vote. The first call for a node starts that
// clock.
func (t *turn) savingDuration(id string) time.Duration {
	if t.savingSince[id].IsZero() {
		t.savingSince[id] = time.Now()
	}
	return time.Since(t.savingSince[id])
}
