package election

import (
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/workaround"
)

// Transport wraps raft's transport, so that the elections that raft's own timers start wait for their turn too. raft
// campaigns as soon as a majority has granted its pre-vote, so the transport holds back the deciding grant. It also
// retries requests that fail, and tells the Coordinator about denied votes.
type Transport struct {
	workaround.Transport
	Coordinator *Coordinator
}

var (
	_ raft.WithPreVote = Transport{}
	_ raft.WithClose   = Transport{}
)

// preVoteRound is one of raft's requests for pre-votes. raft sends it to each voter on a goroutine of its own, and
// those goroutines share the round.
type preVoteRound struct {
	request  *raft.RequestPreVoteRequest // identifies the round, because raft passes the same pointer for each voter
	attempt  *attempt
	majority int
	grants   atomic.Int64  // from other voters
	decided  chan struct{} // closed once hasTurn is set
	hasTurn  bool          // the result of awaitTurn
}

// RequestPreVote asks one voter for its pre-vote. It retries a request that fails or is denied until the attempt ends,
// or the voter turns out to have a later term. The retries follow the profile's election timeout, however long the
// adapted one has become.
func (t Transport) RequestPreVote(
	id raft.ServerID, target raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse,
) error {
	c := t.Coordinator
	round := c.findOrStartRound(req)
	if round == nil { // resp stays empty, which raft takes as a denial
		return nil
	}
	for {
		*resp = raft.RequestPreVoteResponse{}
		var err error
		if c.node.PendingWrite() == nil { // otherwise, this node would win with its longer log, and then fail to write
			err = workaround.RetryStaleConnections(func() error { return t.Transport.RequestPreVote(id, target, req, resp) })
		}
		if err == nil && resp.Granted {
			resp.Granted = c.awaitGrantCounts(round)
			return nil
		}
		if resp.Term > req.Term || !retry.Sleep(round.attempt.ctx, c.cfg.ElectionTimeout) {
			return err
		}
	}
}

// awaitGrantCounts records a granted pre-vote, and reports whether raft may count it. Grants short of a majority pass
// at once. The one that completes the majority waits for this node's turn, and later ones share its result.
func (c *Coordinator) awaitGrantCounts(round *preVoteRound) bool {
	votes := int(round.grants.Add(1)) + 1 // with the node's own
	if votes < round.majority {
		return true
	}
	if votes == round.majority {
		round.hasTurn = c.awaitTurn(round.attempt, true)
		close(round.decided)
	}
	<-round.decided
	return round.hasTurn
}

// findOrStartRound returns the round to which req belongs. The first call for a request starts a new round, and a new attempt.
// It returns nil if raft has moved on, or if this node is a majority by itself.
func (c *Coordinator) findOrStartRound(req *raft.RequestPreVoteRequest) *preVoteRound {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.round != nil && c.round.request == req {
		return c.round
	}
	if c.node.Raft.State() != raft.Candidate || c.node.Raft.CurrentTerm() >= req.Term || c.node.Quorum() < 2 {
		return nil
	}
	c.round = &preVoteRound{
		request: req, attempt: c.beginAttempt(req.Term), majority: c.node.Quorum(), decided: make(chan struct{}),
	}
	return c.round
}

// RequestVote asks one voter for its vote. A request that fails is retried at the pace of the profile's election
// timeout, because the voter may return long before the adapted timeout is over.
func (t Transport) RequestVote(
	id raft.ServerID, target raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse,
) error {
	c, ask := t.Coordinator, func() error { return t.Transport.RequestVote(id, target, req, resp) }
	err := workaround.RetryStaleConnections(ask)
	if err != nil || !resp.Granted {
		c.recordDenial(req.Term)
	}
	for err != nil && retry.Sleep(c.node.Gate.Ctx, c.cfg.ElectionTimeout) && c.node.Raft.State() == raft.Candidate && !c.TermEnded(req.Term) {
		err = ask()
	}
	return err
}

// recordDenial counts a voter that has denied its vote in term, or has not responded. Once this node cannot win any
// more, it returns to stageWaiting, so that the others stop waiting for it.
func (c *Coordinator) recordDenial(term uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stage != stageRequestingVotes || term != c.node.Raft.CurrentTerm() {
		return
	}
	c.denials++
	if len(c.node.Voters())-c.denials < c.node.Quorum() {
		c.stage = stageWaiting
	}
}
