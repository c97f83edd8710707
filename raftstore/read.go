package raftstore

import (
	"context"
	"errors"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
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

// Read calls read with the state, which contains everything that was acknowledged on any node
// before. It waits for a leader as Do does. read must neither change nor keep the state, and must
// not call Do, Read or Wait.
//
// This node applies no command while read runs, so copy what you need and do any I/O afterward. If read holds up a
// command for 4 seconds, the node reports it in Member.Problem, and a leader hands over.
func (r *Replicated[S, C, R]) Read(ctx context.Context, read func(*S)) error {
	if err := r.inner.linearize(ctx); err != nil {
		return err
	}
	return r.inner.machine.View(ctx, untyped(read))
}

func untyped[S any](read func(*S)) func(state any) { return func(state any) { read(state.(*S)) } }

// ReadWithIndex is like Read, and also returns the log index of the state, from which Watch can continue.
func (r *Replicated[S, C, R]) ReadWithIndex(ctx context.Context, read func(*S)) (index uint64, err error) {
	if err := r.inner.linearize(ctx); err != nil {
		return 0, err
	}
	return r.inner.viewWithIndex(ctx, untyped(read))
}

// ReadStale calls read with whatever state this node has, and returns the log index of that state. It asks no other
// node, so it works without a majority. The state has only committed commands, but may lack any number of
// acknowledged ones. The rules of Read apply to read.
//
// A node doesn't store which entries of its log are committed. After a restart, it therefore has only its newest
// snapshot until it hears from a leader, which may be less than it has shown before. Without a snapshot, it has the
// initial state, and the index is 0.
//
// To judge the age of the state, see Status. If LastIndex is above the index, the log has entries that the state lacks.
// LastContact is when the node last heard from a leader, voted or stepped down. To know when the state last changed,
// let apply store the time of each command; see Timed.
//
// Errors: ErrClosed, ErrRemoved, the ctx error.
func (r *Replicated[S, C, R]) ReadStale(ctx context.Context, read func(*S)) (index uint64, err error) {
	return r.inner.readStale(ctx, untyped(read))
}

func (r *replicated) readStale(ctx context.Context, read func(state any)) (index uint64, err error) {
	if err := r.reporter.removal(); err != nil {
		return 0, err
	}
	if r.node.Gate.Ctx.Err() != nil {
		return 0, r.explain(ctx, ErrClosed)
	}
	serving, cancel := r.whileServing(ctx)
	defer cancel()
	index, err = r.viewWithIndex(serving, read)
	return index, r.whyStopped(ctx, serving, err)
}

// viewWithIndex calls read with the state between two log entries, and returns the index of the earlier one.
func (r *replicated) viewWithIndex(ctx context.Context, read func(state any)) (index uint64, err error) {
	if err := r.applier.acquire(ctx); err != nil {
		return 0, err
	}
	release := sync.OnceFunc(r.applier.release)
	defer release()
	if r.applier.whyHalted() != nil { // perhaps in the middle of an entry
		return 0, r.explain(ctx, ErrClosed)
	}
	err = r.machine.View(ctx, func(state any) {
		index = r.AppliedIndex()
		release()
		read(state)
	})
	return index, err
}

// Wait returns when the state on this node fulfills a condition. It first calls fulfilled when the state contains
// everything that was acknowledged before this node started, and every command that Do has completed on this node.
// It calls it again after changes, but less often the more callers wait; for many watchers, use Watch.
// The rules of Read apply to fulfilled too. After a restart, Wait needs a majority once; ReadStale never does.
//
// Errors: ErrClosed, ErrRemoved, the ctx error.
func (r *Replicated[S, C, R]) Wait(ctx context.Context, fulfilled func(*S) bool) error {
	return r.inner.wait(ctx, func(state any) bool { return fulfilled(state.(*S)) })
}

func (r *replicated) wait(ctx context.Context, fulfilled func(state any) bool) error {
	serving, cancel := r.whileServing(ctx)
	defer cancel()
	err := r.reporter.removal()
	if err == nil {
		err = r.latest.wait(serving, 1, nil)
	}
	if err == nil {
		err = r.applier.applied.wait(serving, r.latest.get(), nil)
	}
	if err == nil {
		err = r.machine.Wait(serving, fulfilled)
	}
	return r.whyStopped(ctx, serving, err)
}

// linearize is Linearize with retries.
func (r *replicated) linearize(ctx context.Context) error {
	serving, cancel := r.whileServing(ctx)
	defer cancel()
	err := Retry(serving, r.Store, func() error {
		index, err := r.reader.awaitCommitted(serving)
		if err == nil {
			r.latest.raise(index)
		}
		return err
	})
	if err != nil && ctx.Err() == nil && serving.Err() != nil {
		err = context.Cause(serving)
	}
	if err != nil {
		return r.explain(ctx, err)
	}
	return nil
}

// catchUp finds out how much of the log Wait must see.
func (r *replicated) catchUp() {
	for ctx := r.node.Gate.Ctx; r.latest.get() == 0 && ctx.Err() == nil; {
		if r.linearize(ctx) != nil {
			retry.Sleep(ctx, r.cfg.Profile.Heartbeat)
		}
	}
}
