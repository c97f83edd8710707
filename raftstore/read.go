package raftstore

import (
	"context"
	"errors"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
)

// reader finds the index that a linearizable read must wait for.
type reader struct{ *Store }

// Linearize waits until the local machine has applied everything that was
// acknowledged anywhere before the call, and returns an index that covers it.
// Reads from the machine are linearizable after that. It works on any node,
// writes nothing, and concurrent callers share one round of messages.
//
// Errors: ErrNotLeader or ErrNoLeader (try again), ErrClosed, the ctx error.
func (s *Store) Linearize(ctx context.Context) (uint64, error) {
	index, err := s.reader.awaitCommitted(ctx)
	return s.applier.show(index), err
}

// awaitCommitted is Linearize, but returns raft's index.
func (rd *reader) awaitCommitted(ctx context.Context) (uint64, error) {
	if !rd.node.Gate.Enter() {
		return 0, ErrClosed
	}
	defer rd.node.Gate.Leave()
	at, err := rd.reads.join(ctx, rd.Store, false)
	if err != nil {
		return 0, err
	}
	// The index alone is not enough: after RecoverPeers, this node may have reached it with other entries.
	if err := rd.applier.appliedTerm.wait(ctx, at.Term, rd.node.Closing); err != nil {
		return at.Index, err
	}
	return at.Index, rd.applier.applied.wait(ctx, at.Index, rd.node.Closing)
}

// readRounds lets concurrent readers share a round. A reader may only join a
// round that has not begun, because the round's commit index must be read after
// the reader arrived.
type readRounds struct {
	mu      sync.Mutex
	running bool
	next    *readRound
}

type readRound struct {
	local bool // this node must be the leader
	done  chan struct{}
	at    format.Position
	err   error
}

// join waits for a complete round that began after the call.
func (r *readRounds) join(ctx context.Context, s *Store, local bool) (format.Position, error) {
	r.mu.Lock()
	if r.next == nil {
		r.next = &readRound{done: make(chan struct{})}
	}
	round := r.next
	round.local = round.local || local
	if !r.running {
		r.running = true
		// Rounds run inside the gate, so that raft outlives them.
		if !s.node.Gate.Enter() {
			r.running, r.next = false, nil
			r.mu.Unlock()
			return format.Position{}, ErrClosed
		}
		s.node.Background.Go(func() { r.run(s) })
	}
	r.mu.Unlock()
	select {
	case <-round.done:
		return round.at, round.err
	case <-ctx.Done():
		return format.Position{}, ctx.Err()
	case <-s.node.Closing:
		return format.Position{}, ErrClosed
	}
}

func (r *readRounds) run(s *Store) {
	defer s.node.Gate.Leave()
	for {
		r.mu.Lock()
		round := r.next
		r.next = nil
		if round == nil {
			r.running = false
			r.mu.Unlock()
			return
		}
		r.mu.Unlock()
		s.metrics.readRounds.Inc()
		round.at, round.err = s.reader.readIndex(round.local)
		close(round.done)
	}
}

// readIndex does one round, on this node if it leads or else on the leader.
func (rd *reader) readIndex(local bool) (format.Position, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*rd.election.Timeout())
	defer cancel()
	if local || rd.IsLeader() {
		return rd.localReadIndex(ctx)
	}
	leader, err := rd.forwarder.otherLeader()
	if err != nil {
		return format.Position{}, err
	}
	reply, err := rd.peers.Call(ctx, leader, "ReadIndex", wire.Request{})
	if errors.Is(err, ErrOutcomeUnknown) || errors.Is(err, context.DeadlineExceeded) {
		// A read has no side effects, so its outcome doesn't matter. And the deadline was not the reader's.
		return format.Position{}, ErrNoLeader
	}
	at := format.Position{Term: reply.Term, Index: reply.Index}
	if err == nil {
		rd.inbox.ObserveCommit(leader, at)
	}
	return at, err
}

// localReadIndex waits for a committed entry in this term, reads the commit index, and then has a majority
// confirm that this node is still the leader.
func (rd *reader) localReadIndex(ctx context.Context) (format.Position, error) {
	_, term, err := rd.node.WaitConfirmed(ctx)
	if errors.Is(err, context.DeadlineExceeded) { // the round's, not the reader's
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
