package election

import (
	"context"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// A survey asks the other voters about their logs and their stages, with the Position call. The responses come from
// memory, so they don't wait for a voter's disk. A node surveys before it campaigns, and a leader that has stepped down
// does so to choose its successor.

// report is what another voter says about itself.
type report struct {
	id       string
	err      error           // the call has failed, so the fields below mean nothing
	log      format.Position // the end of its log
	stage    stage
	healthy  bool   // it reports no problem
	eligible bool   // it could do the leader's work
	ledTerm  uint64 // the latest term whose leader it has known
}

// survey returns the reports of the other voters that respond in time. It waits for a majority that could vote, and
// then briefly for the rest. It does not wait for the last leader beyond that majority, because that node may hang. A
// node that is dead costs no time, because calls to it fail at once.
func (c *Coordinator) survey(ctx context.Context) (reports []report) {
	c.mu.Lock()
	lastLeader, roundTrip := c.lastLeader, c.slowest().roundTrip
	c.mu.Unlock()

	var calls sync.WaitGroup
	defer calls.Wait()
	ctx, cancel := context.WithTimeout(ctx, c.cfg.HeartbeatTimeout+4*roundTrip)
	defer cancel()
	began, voters := time.Now(), c.node.Voters()
	responses := make(chan report, len(voters))
	pending := make(map[string]bool)
	for _, srv := range voters {
		if p := raftnode.PeerOf(srv); p.ID != c.node.ID {
			pending[p.ID] = true
			calls.Go(func() { responses <- c.fetchReport(ctx, p) })
		}
	}

	var grace <-chan time.Time
	couldVote := 1 // this node
	for len(pending) > 0 {
		select {
		case r := <-responses:
			delete(pending, r.id)
			if r.err != nil {
				continue
			}
			reports = append(reports, r)
			if r.stage != stageSaving { // the disk of a node that is saving may hang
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

// fetchReport makes the Position call to p, and records its latency.
func (c *Coordinator) fetchReport(ctx context.Context, p raftnode.Peer) report {
	asked := time.Now()
	r, err := c.peers.Call(ctx, p, "Position", peerrpc.Request{})
	if err == nil {
		c.ObserveLatency(p.ID, r, time.Since(asked))
	}
	return report{
		id: p.ID, err: err, log: format.Position{Term: r.Term, Index: r.Index},
		stage: stage(r.Stage), healthy: r.Detail == "", eligible: r.CannotLead == "", ledTerm: r.LedTerm,
	}
}

// ChooseSuccessor returns the ID of the node that should campaign after this node has led in term. end is the end of
// this node's log.
//
// It chooses the voter with the most up-to-date log among those that respond. Of several, it prefers a healthy one, so
// that nodes whose disks are full don't hand leadership back and forth, and then an eligible one. If that voter would
// need this node's vote and cannot get it, the result is this node itself. The result is "" if no voter responds, or if
// a later term has begun.
func (c *Coordinator) ChooseSuccessor(ctx context.Context, term uint64, end format.Position) string {
	var best report
	reports := c.survey(ctx)
	for _, r := range reports {
		if max(r.ledTerm, r.log.Term) > term || c.TermEnded(term) {
			return ""
		}
		preferable := r.healthy && (!best.healthy || (r.eligible && !best.eligible))
		if best.id == "" || best.log.Before(r.log) || (best.log == r.log && preferable) {
			best = r
		}
	}
	// The voters that respond are a majority only with this node, which would not vote for a shorter log than its own.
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
