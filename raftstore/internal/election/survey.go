package election

import (
	"context"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
)

// report is what another voter says about itself.
type report struct {
	id      string
	err     error
	log     format.Position
	stage   stage
	healthy bool
	able    bool   // to do the leader's work
	ledTerm uint64 // the latest term whose leader it has known
}

// survey asks the other voters for their reports. It waits for a majority that could vote, and then briefly for the rest,
// except for the last leader, which may hang. A node that is dead costs no time, because calls to it fail at once.
func (c *Coordinator) survey(ctx context.Context) (reports []report) {
	c.mu.Lock()
	lastLeader, roundTrip := c.lastLeader, c.slowest().roundTrip
	c.mu.Unlock()

	var calls sync.WaitGroup
	defer calls.Wait()
	ctx, cancel := context.WithTimeout(ctx, c.cfg.HeartbeatTimeout+4*roundTrip)
	defer cancel()
	began, voters := time.Now(), c.node.Voters()
	answers := make(chan report, len(voters))
	pending := make(map[string]bool)
	for _, srv := range voters {
		if p := raftnode.PeerOf(srv); p.ID != c.node.ID {
			pending[p.ID] = true
			calls.Go(func() { answers <- c.ask(ctx, p) })
		}
	}

	var grace <-chan time.Time
	couldVote := 1 // this node
	for len(pending) > 0 {
		select {
		case r := <-answers:
			delete(pending, r.id)
			if r.err != nil {
				continue
			}
			reports = append(reports, r)
			if r.stage != saving { // its disk may hang
				couldVote++
			}
		case <-grace:
			return reports
		}
		if grace == nil && couldVote > len(voters)/2 {
			delete(pending, lastLeader)
			grace = time.After(c.cfg.HeartbeatTimeout/10 + max(2*time.Since(began), roundTrip))
		}
	}
	return reports
}

func (c *Coordinator) ask(ctx context.Context, p raftnode.Peer) report {
	asked := time.Now()
	r, err := c.peers.Call(ctx, p, "Position", wire.Request{})
	if err == nil {
		c.ObserveLatency(p.ID, r, time.Since(asked))
	}
	return report{
		id: p.ID, err: err, log: format.Position{Term: r.Term, Index: r.Index},
		stage: stage(r.Stage), healthy: r.Detail == "", able: r.CannotLead == "", ledTerm: r.LedTerm,
	}
}

// ChooseSuccessor returns the other voter with the longest log among those that answer, or "". Of several, it prefers a
// healthy one, so that nodes whose disks are full don't hand leadership back and forth, and then one that could lead.
//
// This node has led in term, and its log ends at end. If that voter would need this node's vote and cannot get it, Successor
// returns this node. If a later term has begun, it returns "".
func (c *Coordinator) ChooseSuccessor(ctx context.Context, term uint64, end format.Position) string {
	var best report
	reports := c.survey(ctx)
	for _, r := range reports {
		if max(r.ledTerm, r.log.Term) > term || c.TermEnded(term) {
			return ""
		}
		fitter := r.healthy && (!best.healthy || (r.able && !best.able))
		if best.id == "" || best.log.Before(r.log) || (best.log == r.log && fitter) {
			best = r
		}
	}
	if len(reports)+1 == c.node.Quorum() && len(reports) > 0 && best.log.Before(end) {
		return c.node.ID
	}
	return best.id
}

// TermEnded reports whether this node has a later term, or has been asked for its vote in one.
func (c *Coordinator) TermEnded(term uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return max(c.askedTerm, c.node.Raft.CurrentTerm()) > term
}
