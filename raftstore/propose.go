package raftstore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// Propose appends data to the log and returns the leader's result of Apply, once
// a majority has the command on disk and the leader has applied it. A follower
// forwards it to the leader; a forwarded command is never forwarded again. data
// may be reused after the call.
//
// Errors: ErrNotLeader, ErrNoLeader, ErrRemoved, ErrTooLarge, ErrTooOld,
// ErrClosed and a ctx that ended before the call mean that the command was not
// executed and never will be. ErrOutcomeUnknown (which wraps the cause, for
// example the ctx error) means that it may be.
func (s *Store) Propose(ctx context.Context, data []byte) ([]byte, error) {
	return only(s.propose(ctx, [][]byte{data}, true))
}

// ProposeLocal is Propose for the leader only: other nodes return ErrNotLeader
// instead of forwarding. Use it for a leader's own decisions, which must not end
// up in the log as if its successor had made them.
func (s *Store) ProposeLocal(ctx context.Context, data []byte) ([]byte, error) {
	return only(s.propose(ctx, [][]byte{data}, false))
}

// only returns the outcome of a group of one command.
func only(results [][]byte, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	return results[0], nil
}

// propose appends a group of commands to the log, in one entry. With errs.ErrOneByOne, none of them was executed, and
// the caller should propose them separately.
func (s *Store) propose(ctx context.Context, group [][]byte, forward bool) (results [][]byte, err error) {
	if !s.node.Gate.Enter() {
		return nil, ErrClosed
	}
	defer s.node.Gate.Leave()
	for _, command := range group {
		if err := s.checkSize(command); err != nil {
			return nil, refuse(group, err)
		}
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	start := time.Now()
	way := "local"
	switch {
	case s.IsLeader():
		results, err = s.proposeLocal(ctx, group)
	case forward:
		way = "forwarded"
		results, err = s.forward(ctx, group)
	default:
		return nil, s.node.NotLeader()
	}
	if !errors.Is(err, errs.ErrOneByOne) {
		s.countProposals(len(group), time.Since(start), outcome(err), way)
	}
	return results, err
}

// maxStorable leaves room for a stamp and for encryption in the largest entry that raft-wal can read back.
const maxStorable = maxFrame - 1024

func (s *Store) checkSize(command []byte) error {
	limit := s.cfg.MaxCommandBytes
	if typed.IsBatch(command) && s.applier.typed != nil {
		limit += len(command) - typed.SizeOf(command)
	}
	if limit = min(limit, maxStorable); len(command) > limit {
		return fmt.Errorf("%w: %d bytes, at most %d", ErrTooLarge, len(command), limit)
	}
	return nil
}

func (s *Store) countProposals(n int, took time.Duration, outcome, way string) {
	for range n {
		s.metrics.proposeTime.Observe(took.Seconds())
	}
	s.metrics.proposals.WithLabelValues(outcome, way).Add(float64(n))
}

func outcome(err error) string {
	switch {
	case err == nil:
		return "ok"
	case errors.Is(err, ErrOutcomeUnknown):
		return "unknown"
	}
	return "refused"
}
