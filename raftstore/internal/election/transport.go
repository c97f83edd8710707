package election

import (
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/workaround"
)

// Transport makes the elections that raft's timers start wait for their turn. raft stands as soon as a majority has
// granted its pre-vote, so the transport holds back the deciding grant.
type Transport struct {
	workaround.Transport
	Coordinator *Coordinator
}

var (
	_ raft.WithPreVote = Transport{}
	_ raft.WithClose   = Transport{}
)

// preVoteRound is raft's request for pre-votes from all voters.
type preVoteRound struct {
	request  *raft.RequestPreVoteRequest // raft passes the same one for each voter
	bid      *bid
	majority int
	grants   atomic.Int64
	decided  chan struct{} // closed once hasTurn is set
	hasTurn  bool
}

// RequestPreVote repeats a request that fails at the pace of the profile, however long the election timeout has become.
func (t Transport) RequestPreVote(
	id raft.ServerID, target raft.ServerAddress, q *raft.RequestPreVoteRequest, r *raft.RequestPreVoteResponse,
) error {
	c := t.Coordinator
	round := c.roundOf(q)
	if round == nil {
		return nil
	}
	for {
		*r = raft.RequestPreVoteResponse{}
		var err error
		if c.node.PendingWrite() == nil { // otherwise it would win with its longer log, and then fail to write
			err = workaround.RetryStaleConnections(func() error { return t.Transport.RequestPreVote(id, target, q, r) })
		}
		if err == nil && r.Granted {
			r.Granted = c.mayCount(round)
			return nil
		}
		if r.Term > q.Term || !retry.Sleep(round.bid.ctx, c.cfg.ElectionTimeout) {
			return err
		}
	}
}

// mayCount reports whether raft may count one more grant. If that would make a majority, it waits for this node's turn.
func (c *Coordinator) mayCount(round *preVoteRound) bool {
	votes := int(round.grants.Add(1)) + 1 // with the node's own
	if votes < round.majority {
		return true
	}
	if votes == round.majority {
		round.hasTurn = c.awaitTurn(round.bid, true)
		close(round.decided)
	}
	<-round.decided
	return round.hasTurn
}

// roundOf returns the round of a request, which may be a new one. It returns nil if raft has moved on.
func (c *Coordinator) roundOf(q *raft.RequestPreVoteRequest) *preVoteRound {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.round != nil && c.round.request == q {
		return c.round
	}
	if c.node.Raft.State() != raft.Candidate || c.node.Raft.CurrentTerm() >= q.Term || c.node.Quorum() < 2 {
		return nil
	}
	c.round = &preVoteRound{request: q, bid: c.beginBid(q.Term), majority: c.node.Quorum(), decided: make(chan struct{})}
	return c.round
}

// RequestVote asks for a vote. Once a candidate cannot win any more, the others stop waiting for it. A request that fails is
// repeated at the pace of the profile, because the voter may return long before the election timeout is over.
func (t Transport) RequestVote(
	id raft.ServerID, target raft.ServerAddress, q *raft.RequestVoteRequest, r *raft.RequestVoteResponse,
) error {
	c, ask := t.Coordinator, func() error { return t.Transport.RequestVote(id, target, q, r) }
	err := workaround.RetryStaleConnections(ask)
	if err != nil || !r.Granted {
		c.voteDenied(q.Term)
	}
	for err != nil && retry.Sleep(c.node.Gate.Ctx, c.cfg.ElectionTimeout) && c.node.Raft.State() == raft.Candidate && !c.TermEnded(q.Term) {
		err = ask()
	}
	return err
}

func (c *Coordinator) voteDenied(term uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stage != canvassing || term != c.node.Raft.CurrentTerm() {
		return
	}
	c.denials++
	if len(c.node.Voters())-c.denials < c.node.Quorum() {
		c.stage = waiting
	}
}
