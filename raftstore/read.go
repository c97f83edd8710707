package raftstore

import (
	"context"
	"errors"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/election"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/workaround"
)

// Linearizable reads use the ReadIndex protocol (section 6.4 of Ongaro's thesis). They write nothing, and depend on no
// clock:
//
//  1. The leader waits until it has applied an entry of its own term. Until then, its commit index may be behind what an
//     earlier leader acknowledged.
//  2. It takes its commit index as the read index.
//  3. It has a majority accept a message that was sent after step 2. So no other leader had committed anything by then.
//  4. The reading node waits until its own machine has applied the read index.
//
// Steps 1 to 3 are a round, which concurrent readers share, and which a follower asks the leader to run. The reads of a
// Replicated build on this protocol; see replicated_read.go.

// reader finds the index that a linearizable read must wait for. One round runs at a time, and the readers that arrive meanwhile
// all join the next.
//
// A reader must never join a round that has begun. That round may have taken its read index before the reader arrived, and
// so miss a command that was acknowledged in between.
type reader struct {
	node      *raftnode.Node
	transport workaround.Transport
	inbox     *workaround.Inbox
	peers     *peerrpc.Client
	election  *election.Coordinator
	applier   *applier
	metrics   *metrics
	forwarder *forwarder

	mu      sync.Mutex // guards the fields below, and next.local
	running bool       // a goroutine is in runRounds
	next    *readRound // the round that readers may still join, or nil
}

// Linearize waits until the local machine has applied everything that was
// acknowledged anywhere before the call, and returns an index that covers it.
// Reads from the machine are linearizable after that. It works on any node,
// writes nothing, and concurrent callers share one round of messages.
//
// Errors: ErrNotLeader or ErrNoLeader (try again), ErrClosed, the ctx error.
func (s *Store) Linearize(ctx context.Context) (uint64, error) {
	index, err := s.reader.awaitCommitted(ctx)
	return s.applier.externalIndex(index), err
}

// awaitCommitted is Linearize, but returns raft's index rather than the external one.
func (rd *reader) awaitCommitted(ctx context.Context) (uint64, error) {
	if !rd.node.Gate.Enter() {
		return 0, ErrClosed
	}
	defer rd.node.Gate.Leave()
	at, err := rd.joinRound(ctx, mayForward)
	if err != nil {
		return 0, err
	}
	// The index alone is not enough. After RecoverPeers, this node may have reached it with entries that the leader lacks.
	// Those have lower terms, so an applied entry of the leader's term proves that this node has the leader's history.
	if err := rd.applier.appliedTerm.wait(ctx, at.Term, rd.node.Closing); err != nil {
		return at.Index, err
	}
	return at.Index, rd.applier.applied.wait(ctx, at.Index, rd.node.Closing)
}

// These name the argument local of reader.joinRound and proposer.propose.
const (
	mayForward = false // a follower passes the request on to the leader
	localOnly  = true  // the request fails unless this node is the leader
)

// readRound is one round, and its outcome.
type readRound struct {
	local bool            // some reader needs this node to be the leader, so the round must not be forwarded
	done  chan struct{}   // closed when at and err are set
	at    format.Position // the read index, and the leader's term
	err   error
}

// joinRound waits for a round that begins after the call, and returns its read index with the leader's term. If local is true,
// the round fails unless this node is the leader.
func (rd *reader) joinRound(ctx context.Context, local bool) (format.Position, error) {
	rd.mu.Lock()
	if rd.next == nil {
		rd.next = &readRound{done: make(chan struct{})}
	}
	round := rd.next
	round.local = round.local || local
	if !rd.running {
		rd.running = true
		// Rounds run inside the gate, so that raft outlives them.
		if !rd.node.Gate.Enter() {
			rd.running, rd.next = false, nil
			rd.mu.Unlock()
			return format.Position{}, ErrClosed
		}
		rd.node.Background.Go(rd.runRounds)
	}
	rd.mu.Unlock()
	select {
	case <-round.done:
		return round.at, round.err
	case <-ctx.Done():
		return format.Position{}, ctx.Err()
	case <-rd.node.Closing:
		return format.Position{}, ErrClosed
	}
}

// runRounds runs rounds until no reader waits for another, and then leaves the gate that joinRound has entered.
func (rd *reader) runRounds() {
	defer rd.node.Gate.Leave()
	for {
		rd.mu.Lock()
		round := rd.next
		rd.next = nil
		if round == nil {
			rd.running = false
			rd.mu.Unlock()
			return
		}
		rd.mu.Unlock()
		rd.metrics.readRounds.Inc()
		round.at, round.err = rd.readIndex(round.local)
		close(round.done)
	}
}

// readIndex runs one round: on this node if it leads or local is true, or else on the leader. The round serves many
// readers, so it has a timeout of its own instead of any reader's context.
func (rd *reader) readIndex(local bool) (format.Position, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*rd.election.Timeout())
	defer cancel()
	if local || rd.node.IsLeader() {
		return rd.localReadIndex(ctx)
	}
	leader, err := rd.forwarder.otherLeader()
	if err != nil {
		return format.Position{}, err
	}
	reply, err := rd.peers.Call(ctx, leader, "ReadIndex", peerrpc.Request{})
	if errors.Is(err, ErrOutcomeUnknown) || errors.Is(err, context.DeadlineExceeded) {
		// A read has no side effects, so an unknown outcome does not matter, and the deadline was not the reader's. Either
		// way, the reader should try again.
		return format.Position{}, ErrNoLeader
	}
	at := format.Position{Term: reply.Term, Index: reply.Index}
	if err == nil {
		rd.inbox.ObserveCommit(leader, at) // so that step 4 need not wait for the leader's next message
	}
	return at, err
}

// localReadIndex runs steps 1 to 3 on the leader. Their order matters: a confirmation vouches only for a commit index that
// was read before it began.
func (rd *reader) localReadIndex(ctx context.Context) (format.Position, error) {
	_, term, err := rd.node.WaitConfirmed(ctx)
	if errors.Is(err, context.DeadlineExceeded) { // the round's deadline, not the reader's
		err = rd.node.NotLeaderError()
	}
	if err != nil { // ConfirmLeadership would fail too, because no node leads in term 0
		return format.Position{}, err
	}
	index := rd.node.Raft.CommitIndex()
	if !rd.transport.ConfirmLeadership(ctx, term) {
		return format.Position{}, rd.node.NotLeaderError()
	}
	return format.Position{Term: term, Index: index}, nil
}

// catchUp waits for a leader, and until this node has applied all that is committed.
func (s *Store) catchUp(ctx context.Context) error {
	return Retry(ctx, s, func() error { _, err := s.Linearize(ctx); return err })
}
