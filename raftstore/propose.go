package raftstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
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
	return s.propose(ctx, data, true)
}

// ProposeLocal is Propose for the leader only: other nodes return ErrNotLeader
// instead of forwarding. Use it for a leader's own decisions, which must not end
// up in the log as if its successor had made them.
func (s *Store) ProposeLocal(ctx context.Context, data []byte) ([]byte, error) {
	return s.propose(ctx, data, false)
}

func (s *Store) propose(ctx context.Context, data []byte, forward bool) ([]byte, error) {
	if !s.node.Gate.Enter() {
		return nil, ErrClosed
	}
	defer s.node.Gate.Leave()
	if len(data) > s.cfg.MaxCommandBytes {
		return nil, fmt.Errorf("%w: %d bytes, at most %d", ErrTooLarge, len(data), s.cfg.MaxCommandBytes)
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	start := time.Now()
	way := "local"
	var res []byte
	var err error
	switch {
	case s.IsLeader():
		res, err = s.proposeLocal(ctx, data)
	case forward:
		way = "forwarded"
		res, err = s.forward(ctx, data)
	default:
		return nil, s.node.NotLeader()
	}
	s.metrics.proposeTime.Observe(time.Since(start).Seconds())
	s.metrics.proposals.WithLabelValues(outcome(err), way).Inc()
	return res, err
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

// forward sends a command to the leader.
func (s *Store) forward(ctx context.Context, data []byte) ([]byte, error) {
	leader, err := s.otherLeader()
	if err != nil {
		return nil, err
	}
	reply, err := s.peers.Call(ctx, leader, "Propose", wire.Request{Data: bytes.Clone(data)}) // it may be sent after the call has given up
	if err != nil {
		return nil, s.leaderStops(err)
	}
	return reply.Data, nil
}

// leaderStops turns ErrClosed from the leader into ErrNoLeader: this node keeps
// running, and another leader will follow soon.
func (s *Store) leaderStops(err error) error {
	select {
	case <-s.node.Closing:
		return err
	default:
	}
	if errors.Is(err, ErrClosed) && !errors.Is(err, ErrOutcomeUnknown) {
		return fmt.Errorf("%w: the leader is stopping", ErrNoLeader)
	}
	return err
}

// otherLeader returns the leader to forward to. It fails if the leader is unknown
// or this node.
func (s *Store) otherLeader() (raftnode.Peer, error) {
	m, _, ok := s.Leader()
	if !ok {
		err := s.membership.CheckAdmitted()
		switch {
		case err == nil:
			err = ErrNoLeader
		case errors.Is(err, ErrNotAdmitted): // there may be one soon
			err = fmt.Errorf("%w: %w", ErrNoLeader, err)
		}
		return raftnode.Peer{}, err
	}
	if m.ID == s.cfg.NodeID {
		// raft has only just changed its mind about this node.
		return raftnode.Peer{}, &NotLeaderError{}
	}
	return raftnode.Peer{ID: m.ID, Addr: m.Addr}, nil
}
