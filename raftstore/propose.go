package raftstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// proposer takes commands to the log, through the leader if this node does not lead.
type proposer struct {
	*Store
	toLog    *proposal.Queue // commands that wait for a log entry
	awaited  atomic.Int32    // entries from that queue whose results this node waits for
	toLeader *proposal.Queue // commands that wait to be forwarded
}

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
	return s.proposer.propose(ctx, data, true)
}

// ProposeLocal is Propose for the leader only: other nodes return ErrNotLeader
// instead of forwarding. Use it for a leader's own decisions, which must not end
// up in the log as if its successor had made them.
func (s *Store) ProposeLocal(ctx context.Context, data []byte) ([]byte, error) {
	return s.proposer.propose(ctx, data, false)
}

// only returns the outcome of a group of one command.
func only(results [][]byte, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	return results[0], nil
}

func (pr *proposer) propose(ctx context.Context, data []byte, forward bool) ([]byte, error) {
	if !pr.node.Gate.Enter() {
		return nil, ErrClosed
	}
	defer pr.node.Gate.Leave()
	if err := cmp.Or(pr.checkSize(data), ctx.Err()); err != nil {
		return nil, err
	}
	start, leads := time.Now(), pr.IsLeader()
	if !leads && !forward {
		return nil, pr.node.NotLeaderError()
	}
	result, err := only(pr.route(ctx, proposal.Commands{data}, leads))
	pr.countProposals(leads, err, time.Since(start))
	return result, err
}

// proposeGroup appends a group of commands to the log, in one entry. With errs.ErrCannotBatch, none of them was executed, and
// the caller should propose them separately.
func (pr *proposer) proposeGroup(ctx context.Context, group proposal.Group, leads bool) ([][]byte, error) {
	if !pr.node.Gate.Enter() {
		return nil, ErrClosed
	}
	defer pr.node.Gate.Leave()
	return pr.route(ctx, group, leads)
}

func (pr *proposer) route(ctx context.Context, group proposal.Group, leads bool) ([][]byte, error) {
	if leads {
		return pr.proposeLocal(ctx, group)
	}
	return pr.forward(ctx, group)
}

// maxStorable leaves room for a stamp and for encryption in the largest entry that raft-wal can read back.
const maxStorable = maxFrame - 1024

// checkSize applies the limit to each command of a Replicated's batch, and to any other command as a whole.
func (pr *proposer) checkSize(command []byte) error {
	if len(command) > pr.cfg.MaxCommandBytes && len(command) <= maxStorable && pr.applier.typed != nil {
		return pr.checkLength(typed.MaxCommandSize(command))
	}
	return pr.checkLength(len(command))
}

func (pr *proposer) checkLength(bytes int) error {
	if limit := min(pr.cfg.MaxCommandBytes, maxStorable); bytes > limit {
		return fmt.Errorf("%w: %d bytes, at most %d", ErrTooLarge, bytes, limit)
	}
	return nil
}

// countProposals records commands with the same outcome, and how long each has taken.
func (pr *proposer) countProposals(leads bool, err error, took ...time.Duration) {
	way := "forwarded"
	if leads {
		way = "local"
	}
	for _, d := range took {
		pr.metrics.proposeTime.Observe(d.Seconds())
	}
	pr.metrics.proposals.WithLabelValues(outcome(err), way).Add(float64(len(took)))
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
