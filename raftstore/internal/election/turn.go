package election

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// CampaignAfterCrash is for a follower that knows that the leader of a term is dead. It calls stand if this node gets its turn.
// It returns without that if another node stands, or once raft's own timer is due.
func (c *Coordinator) CampaignAfterCrash(term uint64, stand func() error) {
	b := c.beginTakeOver(term)
	if b == nil {
		return
	}
	limit := time.AfterFunc(2*c.cfg.HeartbeatTimeout+c.patience(), func() { c.abandon(b) })
	mine := c.awaitTurn(b, false)
	limit.Stop()
	if !mine {
		return
	}
	if err := stand(); err != nil {
		c.abandon(b)
		c.node.Logger.Warn("raftstore: could not start an election; waiting for the timers instead", "error", err)
	}
}

func (c *Coordinator) beginTakeOver(term uint64) *bid {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.askedTerm > term || c.node.Raft.State() != raft.Follower || c.node.Raft.CurrentTerm() != term {
		return nil
	}
	return c.beginBid(term + 1)
}

// DeferralHeartbeats is for how many heartbeat timeouts a node leaves an election to others, besides the time that its disk would need.
const DeferralHeartbeats = 10

// awaitTurn waits until this node may stand, and returns false if the bid ends first. backed means that a majority
// has granted its pre-vote.
//
// A node announces its claim before it asks the others for theirs. So of two nodes that claim at the same time, at
// least one sees the other.
func (c *Coordinator) awaitTurn(b *bid, backed bool) bool {
	t := turn{id: c.node.ID, backed: backed, began: time.Now(), savingSince: make(map[string]time.Time)}
	now := claiming
	backoff := retry.Exponential{Min: time.Millisecond, Max: c.cfg.HeartbeatTimeout / 20}
	for c.advance(b, now) {
		others := c.survey(b.ctx)
		next := t.next(c.situation(), others)
		if next == saving && now == claiming {
			return c.advance(b, saving)
		}
		if next == saving {
			now = claiming
			continue
		}
		now = min(now, next) // a node that has given way claims again only when the way is clear
		if !c.advance(b, now) || !backoff.Wait(b.ctx) {
			break
		}
	}
	c.abandon(b)
	return false
}

// situation is what a node knows without asking the others.
type situation struct {
	log      format.Position
	majority int
	ledTerm  uint64
	patience time.Duration
	defers   bool // see Config.Defers
	overdue  bool // it has waited for long enough, over all of its bids
}

func (c *Coordinator) situation() situation {
	s := situation{log: c.node.Position(), majority: c.node.Quorum(), patience: c.patience(), defers: c.cfg.ShouldDefer()}
	c.mu.Lock()
	defer c.mu.Unlock()
	s.ledTerm, s.overdue = c.ledTerm, time.Since(c.waitingSince) > DeferralHeartbeats*c.cfg.HeartbeatTimeout+s.patience
	return s
}

// turn is what a node remembers while it waits.
type turn struct {
	id          string
	backed      bool
	began       time.Time
	savingSince map[string]time.Time // when each node was first seen at that stage
}

// next returns saving if nothing keeps this node from standing, claiming if a node with a worse claim has yet to
// withdraw it, and waiting if this node must give way.
func (t *turn) next(s situation, others []report) stage {
	if s.overdue && t.backed { // whatever the others say, no leader has come of it
		return saving
	}
	patient := time.Since(t.began) < s.patience
	votes := 1 // its own
	var contested, overtakes bool
	for _, o := range others {
		ahead := s.log.Before(o.log) || s.log == o.log && o.id < t.id
		switch o.stage {
		case unreported: // after a crash, such nodes stand in the order of their claims
			if ahead && patient && !t.backed {
				return waiting
			}
		case following: // it may still be storing the last entries of the leader
			if patient {
				continue
			}
		case claiming:
			if ahead {
				return waiting
			}
			contested = true
		case saving:
			if t.savesFor(o.id) < s.patience {
				return waiting
			}
			overtakes = true
			continue
		case canvassing:
			return waiting
		case leading:
			if o.ledTerm > s.ledTerm {
				return waiting
			}
		}
		if !s.log.Before(o.log) {
			votes++
		}
	}
	switch {
	case s.defers, votes < s.majority && (overtakes || !t.backed):
		return waiting
	case contested:
		return claiming
	}
	return saving
}

// savesFor returns how long a node has been seen to save its vote.
func (t *turn) savesFor(id string) time.Duration {
	if t.savingSince[id].IsZero() {
		t.savingSince[id] = time.Now()
	}
	return time.Since(t.savingSince[id])
}
