package raftstore

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
)

// proposeLocal proposes a group of commands if this node leads. It never forwards.
func (pr *proposer) proposeLocal(ctx context.Context, group proposal.Group) ([][]byte, error) {
	commands, encoded := group.(proposal.Commands)
	count := 0
	needsTime := !encoded // a command with a key may yet join it
	for _, command := range commands {
		if err := pr.applier.known(command); err != nil {
			return nil, pr.refuse(commands, fmt.Errorf("%w: %w", ErrTooOld, err))
		}
		needsTime = needsTime || (pr.applier.typed != nil && pr.applier.typed.NeedsTime(command))
		count += pr.applier.count(command)
	}
	if count > len(commands) {
		group = batches{commands, count}
	}
	if err := pr.membership.MayServe(ctx); err != nil {
		return nil, err
	}
	// A new leader knows the log time only once it has applied its predecessor's entries.
	if needsTime || pr.membership.Bootstrapping() || pr.leader.stamps.isClosed() {
		if _, _, err := pr.node.WaitConfirmed(ctx); err != nil {
			return nil, fmt.Errorf("%w: not executed: %w", ErrNoLeader, err)
		}
	}
	return pr.submit(ctx, pr.toLog, group)
}

// batches is a group with batches of a Replicated. Each of their commands counts towards the limit of an entry.
type batches struct {
	proposal.Commands
	count int
}

func (b batches) Size() proposal.Size {
	return proposal.Size{Commands: b.count, Bytes: b.Commands.Size().Bytes}
}

// refuse returns the error for a group with a command that is not acceptable. The others must not fail because of it.
func (pr *proposer) refuse(group [][]byte, why error) error {
	if len(group) > 1 || pr.applier.count(group[0]) > 1 {
		return errs.ErrCannotBatch
	}
	return why
}

// submit adds a group to a queue and waits for its results. Only a group of several commands fails with errs.ErrCannotBatch.
func (pr *proposer) submit(ctx context.Context, q *proposal.Queue, group proposal.Group) ([][]byte, error) {
	results, err := pr.await(ctx, q.Add(group))
	if errors.Is(err, errs.ErrCannotBatch) { // another group may be the cause
		return pr.await(ctx, q.CloneEmpty().Add(group))
	}
	return results, err
}

func (pr *proposer) await(ctx context.Context, t proposal.Ticket) ([][]byte, error) {
	var why error
	select {
	case <-t.Done():
		return t.Outcome()
	case <-ctx.Done():
		why = ctx.Err()
	case <-pr.node.Closing:
		why = ErrClosed
	}
	switch sent := t.Withdraw(); {
	case sent:
		return nil, errs.OutcomeUnknown(why)
	case errors.Is(why, ErrClosed):
		return nil, why
	}
	return nil, errs.ErrNotAccepted
}

// prepareEntry is the proposal.Prepare of the leader: it makes a log entry of a batch.
func (pr *proposer) prepareEntry(commands [][]byte) proposal.SendFunc {
	if len(commands) > 1 && !pr.storage.Dir.HasCluster() { // releases without metadata would skip a shared entry
		return failBatch(errs.ErrCannotBatch)
	}
	ticket := pr.leader.stamps.ticket()
	entry := pr.entryOf(commands)
	pr.node.Gate.Reenter() // the callers can't have left yet
	return func(_ context.Context, finish func([][]byte, error)) {
		defer pr.node.Gate.Leave()
		if _, stamped := pr.applier.machine.(Stamper); !stamped {
			pr.enqueue(entry, finish)
		} else if !pr.leader.stamps.pass(ticket, func() { pr.enqueue(entry, finish) }) {
			finish(nil, errs.ErrNotAccepted)
		}
	}
}

// enqueue passes an entry to raft, and calls finish with the results of its commands.
func (pr *proposer) enqueue(entry raft.Log, finish func([][]byte, error)) {
	pr.awaited.Add(1)
	pr.node.Enqueue(entry, func(result any, err error) {
		pr.awaited.Add(-1)
		if err != nil {
			finish(nil, pr.node.ClassifyProposeError(err))
			return
		}
		results, shared := result.([][]byte)
		if !shared {
			single, _ := result.([]byte)
			results = [][]byte{single}
		}
		finish(results, nil)
	})
}

// announceCommit tells the followers of the commit index, unless the next entry is about to.
func (pr *proposer) announceCommit() {
	if !pr.toLog.HasNextBatch() {
		pr.transport.OnCommit()
	}
}

func failBatch(err error) proposal.SendFunc {
	return func(_ context.Context, finish func([][]byte, error)) { finish(nil, err) }
}

// entryOf copies commands into one entry, each stamped and with a length prefix.
// A single command has no prefix.
func (pr *proposer) entryOf(commands [][]byte) raft.Log {
	size := 0
	for _, command := range commands {
		size += len(command) + proposal.MaxCommandOverhead
	}
	stamper, _ := pr.applier.machine.(Stamper)
	version := pr.membership.MinVersion()
	b := make([]byte, 0, size)
	for _, command := range commands {
		start := len(b) + proposal.LengthSize
		b = append(b[:start], command...)
		if stamper != nil {
			b = append(b[:start], stamper.Stamp(b[start:], version)...)
		}
		binary.BigEndian.PutUint32(b[start-proposal.LengthSize:], uint32(len(b)-start))
	}
	if len(commands) == 1 {
		return raft.Log{Data: b[proposal.LengthSize:]}
	}
	return raft.Log{Data: b, Extensions: []byte{format.EntryProposalBatch}}
}
