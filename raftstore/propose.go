package raftstore

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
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

// maxForwarded is how many calls with commands a follower has in flight. With several, a few callers don't wait for each other.
const maxForwarded = 4

var errCutOff = errors.New("raftstore: a list of commands or results is incomplete")

// forward sends a group of commands to the leader.
func (pr *proposer) forward(ctx context.Context, group proposal.Group) ([][]byte, error) {
	leader, err := pr.forwarder.otherLeader()
	if err != nil {
		return nil, err
	}
	// A caller that gives up here knows that nothing was executed. Once its batch has left the queue, it cannot know.
	if err := pr.peers.ConnectToLeader(ctx, leader); err != nil {
		return nil, err
	}
	results, err := pr.submit(ctx, pr.toLeader, group)
	if errors.Is(err, errs.ErrNotAccepted) { // a forwarded call always says that its context has ended
		err = fmt.Errorf("%w: %w", err, ctx.Err())
	}
	return results, err
}

// prepareCall is the proposal.Prepare of a follower: it makes a call to the leader of a batch.
func (pr *proposer) prepareCall(commands [][]byte) proposal.SendFunc {
	leader, err := pr.forwarder.otherLeader()
	if err != nil {
		return failBatch(err)
	}
	n := len(commands)
	var data []byte
	if n == 1 {
		data = bytes.Clone(commands[0])
	} else if m, _ := pr.liveness.Member(leader.ID); m.Hello.AcceptsBatches {
		data = proposal.EncodeList(commands)
	} else {
		return failBatch(errs.ErrCannotBatch)
	}
	pr.node.Gate.Reenter() // the callers can't have left yet
	return func(ctx context.Context, finish func([][]byte, error)) {
		defer pr.node.Gate.Leave()
		pr.node.Background.Go(func() { finish(pr.callLeader(ctx, leader, n, data)) })
	}
}

// callLeader sends one command, or a list of n.
func (pr *proposer) callLeader(ctx context.Context, leader raftnode.Peer, n int, data []byte) ([][]byte, error) {
	method := "ProposeBatch"
	if n == 1 {
		method = "Propose"
	}
	reply, err := pr.peers.Call(ctx, leader, method, wire.Request{Data: data})
	if err != nil {
		return nil, err
	}
	if n == 1 {
		return [][]byte{reply.Data}, nil
	}
	results, ok := proposal.DecodeList(reply.Data)
	if !ok || len(results) != n {
		return nil, errs.OutcomeUnknown(errCutOff)
	}
	return results, nil
}

// Propose executes a command of another node.
func (v *service) Propose(q *wire.Request, r *wire.Reply) error {
	return v.run(q, r, func(ctx context.Context) (err error) {
		r.Data, err = only(v.s.proposer.proposeForwarded(ctx, [][]byte{q.Data}))
		return err
	})
}

// ProposeBatch executes a list of commands, in one entry.
func (v *service) ProposeBatch(q *wire.Request, r *wire.Reply) error {
	return v.run(q, r, func(ctx context.Context) error {
		group, ok := proposal.DecodeList(q.Data)
		if !ok || len(group) == 0 {
			return errCutOff
		}
		results, err := v.s.proposer.proposeForwarded(ctx, group)
		r.Data = proposal.EncodeList(results)
		return err
	})
}

func (pr *proposer) proposeForwarded(ctx context.Context, group proposal.Commands) ([][]byte, error) {
	for _, command := range group {
		if pr.checkSize(command) != nil {
			return nil, pr.refuse(group, ErrTooLarge)
		}
	}
	if !pr.IsLeader() {
		return nil, pr.node.NotLeaderError()
	}
	if m := pr.applier.typed; m != nil {
		for _, command := range group {
			// Appending it is not safe: an entry that has yet to be applied may announce types that this node cannot read.
			if lacks := m.LacksSchema(command); lacks && len(group) > 1 {
				return nil, errs.ErrCannotBatch
			} else if lacks {
				return [][]byte{typed.NeedsSchemaResponse(pr.applier.applied.get(), command)}, nil
			}
			if err := m.Accept(command); err != nil {
				return nil, pr.refuse(group, err)
			}
		}
	}
	return pr.proposeLocal(ctx, group)
}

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

// refuse returns the error for a group with a command that is not acceptable. The others must not fail because of it.
func (pr *proposer) refuse(group [][]byte, why error) error {
	if len(group) > 1 || pr.applier.count(group[0]) > 1 {
		return errs.ErrCannotBatch
	}
	return why
}

func failBatch(err error) proposal.SendFunc {
	return func(_ context.Context, finish func([][]byte, error)) { finish(nil, err) }
}

// only returns the outcome of a group of one command.
func only(results [][]byte, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	return results[0], nil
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
