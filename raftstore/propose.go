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
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/membership"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/workaround"
)

// This file is the middle of the write path, which replicated_do.go describes as a whole. Proposals enter through
// Store.Propose, or through proposeGroup if they come from the sender of a Replicated. The functions appear in the order in
// which a proposal meets them:
//
//	on a follower:  route, forward, the queue toLeader, prepareCall, callLeader
//	on the leader:  service.Propose or service.ProposeBatch, proposeForwarded (both only if forwarded),
//	                proposeIfRoom, proposeLocal, the queue toLog, prepareEntry, enqueue
//
// The next stage is raftnode.Node.Enqueue.
//
// Nothing here retries a proposal that may have been executed. Every error tells which of two cases applies: it either
// wraps ErrOutcomeUnknown, or the proposal is not in any log and never will be. The dividing line is the moment when a
// batch leaves its queue. Until then, a proposal can be withdrawn. Afterward, only a rejection by the leader or by raft
// proves that it was not executed.

// proposer takes proposals to the log, through the leader if this node is a follower.
type proposer struct {
	cfg        *Config
	node       *raftnode.Node
	transport  workaround.Transport
	peers      *peerrpc.Client
	membership *membership.Manager
	applier    *applier
	metrics    *metrics
	leader     *leaderState
	forwarder  *forwarder
	builds     *buildGuard
	memory     *memoryGuard

	// toLog batches proposals into log entries while this node leads.
	toLog *proposal.Queue
	// entriesInFlight counts the entries from toLog that raft has not completed yet. While it is 0, nobody on this node
	// waits for the result of Apply.
	entriesInFlight atomic.Int32
	// accepted counts the calls that are running because this node leads, and finished those that have ended before their
	// callers gave up. They are for progressWatch.checkCommands.
	accepted atomic.Int64
	finished atomic.Uint64
	// toLeader batches proposals into calls to the leader while this node follows.
	toLeader *proposal.Queue
}

// Propose appends data to the log and returns the leader's result of Apply, once
// a majority has the command on disk and the leader has applied it. A follower
// forwards it to the leader; a forwarded command is never forwarded again. data
// may be reused after the call.
//
// Errors: ErrNotLeader, ErrNoLeader, ErrRemoved, ErrTooLarge, ErrTooOld, ErrMemoryFull,
// ErrClosed and a ctx that ended before the call mean that the command was not
// executed and never will be. ErrOutcomeUnknown (which wraps the cause, for
// example the ctx error) means that it may be.
func (s *Store) Propose(ctx context.Context, data []byte) ([]byte, error) {
	return s.proposer.propose(ctx, data, mayForward)
}

// ProposeLocal is Propose for the leader only: other nodes return ErrNotLeader
// instead of forwarding. Use it for a leader's own decisions, which must not end
// up in the log as if its successor had made them. It never returns ErrMemoryFull.
func (s *Store) ProposeLocal(ctx context.Context, data []byte) ([]byte, error) {
	return s.proposer.propose(ctx, data, localOnly)
}

// propose implements Propose and, if local is true, ProposeLocal.
func (pr *proposer) propose(ctx context.Context, data []byte, local bool) ([]byte, error) {
	if !pr.node.Gate.Enter() {
		return nil, ErrClosed
	}
	defer pr.node.Gate.Leave()
	if err := cmp.Or(pr.checkSize(data), ctx.Err()); err != nil {
		return nil, err
	}
	start := time.Now()
	isLeader := pr.node.IsLeader()
	if !isLeader && local {
		return nil, pr.node.NotLeaderError()
	}
	result, err := singleResult(pr.route(ctx, proposal.Commands{data}, isLeader, local))
	pr.countProposals(isLeader, err, time.Since(start))
	return result, err
}

// proposeGroup makes one attempt to append a group of commands to the log, all in the same entry, and returns a result for
// each. The sender calls it for each attempt of a batch. After errs.ErrCannotBatch, none of the commands was executed, and
// the caller should propose them separately.
func (pr *proposer) proposeGroup(ctx context.Context, group proposal.Group, isLeader bool) ([][]byte, error) {
	if !pr.node.Gate.Enter() {
		return nil, ErrClosed
	}
	defer pr.node.Gate.Leave()
	return pr.route(ctx, group, isLeader, mayForward)
}

// route proposes a group on this node if it is the leader, or else forwards it. isLeader may be outdated, in which case the
// attempt fails without executing anything. The caller must be inside the gate.
func (pr *proposer) route(ctx context.Context, group proposal.Group, isLeader, local bool) ([][]byte, error) {
	if !isLeader {
		return pr.forward(ctx, group)
	}
	pr.accepted.Add(1)
	defer pr.endCall(ctx)
	if local {
		return pr.proposeLocal(ctx, group)
	}
	return pr.proposeIfRoom(ctx, group)
}

// endCall records the end of a call that was counted in accepted.
func (pr *proposer) endCall(ctx context.Context) {
	if ctx.Err() == nil {
		pr.finished.Add(1)
	}
	pr.accepted.Add(-1)
}

// maxForwardedCalls is how many calls with proposals a follower has in flight before further proposals wait in toLeader.
// With more than one, a few concurrent callers don't wait for each other's round trips.
const maxForwardedCalls = 4

// errTruncatedList reports a list of commands or results that cannot be decoded; see proposal.DecodeList.
var errTruncatedList = errors.New("raftstore: a list of commands or results is incomplete")

// forward queues a group for the leader, and waits for its results. The queue continues with prepareCall.
func (pr *proposer) forward(ctx context.Context, group proposal.Group) ([][]byte, error) {
	leader, err := pr.forwarder.otherLeader()
	if err != nil {
		return nil, err
	}
	if err := pr.membership.AwaitFloor(ctx); err != nil {
		return nil, err
	}
	// Connect before queueing, so that a caller that gives up during the dial knows that nothing was executed. Once its
	// batch has left the queue, it cannot know.
	if err := pr.peers.ConnectToLeader(ctx, leader); err != nil {
		return nil, err
	}
	results, err := pr.submit(ctx, pr.toLeader, group)
	if errors.Is(err, errs.ErrNotAccepted) { // ctx has ended, and the error of a forwarded call always says so
		err = fmt.Errorf("%w: %w", err, ctx.Err())
	}
	return results, err
}

// prepareCall is the proposal.PrepareFunc of toLeader. It copies a batch into the payload of one call, and returns the
// function that starts that call.
func (pr *proposer) prepareCall(commands [][]byte) proposal.SendFunc {
	leader, err := pr.forwarder.otherLeader()
	if err != nil {
		return failBatch(err)
	}
	n := len(commands)
	var data []byte
	if n == 1 {
		data = bytes.Clone(commands[0])
	} else {
		data = proposal.EncodeList(commands)
	}
	// The queue is locked, so at least one proposer of this batch is still inside the gate, as Reenter requires.
	pr.node.Gate.Reenter()
	return func(ctx context.Context, finish func([][]byte, error)) {
		defer pr.node.Gate.Leave()
		pr.node.Background.Go(func() { finish(pr.callLeader(ctx, leader, n, data)) })
	}
}

// callLeader makes the call to the leader, where service.Propose or service.ProposeBatch receives it. data is a single
// command if n is 1, or else a list of n commands.
func (pr *proposer) callLeader(ctx context.Context, leader raftnode.Peer, n int, data []byte) ([][]byte, error) {
	method := "ProposeBatch"
	if n == 1 {
		method = "Propose"
	}
	reply, err := pr.peers.Call(ctx, leader, method, peerrpc.Request{Data: data})
	if err != nil {
		return nil, err
	}
	if n == 1 {
		return [][]byte{reply.Data}, nil
	}
	results, ok := proposal.DecodeList(reply.Data)
	if !ok || len(results) != n {
		return nil, errs.OutcomeUnknown(errTruncatedList)
	}
	return results, nil
}

// Propose serves a follower's call with one command.
func (svc *service) Propose(req *peerrpc.Request, reply *peerrpc.Reply) error {
	return svc.run(req, reply, func(ctx context.Context) (err error) {
		reply.Data, err = singleResult(svc.store.proposer.proposeForwarded(ctx, [][]byte{req.Data}))
		return err
	})
}

// ProposeBatch serves a follower's call with a list of commands, which all go into the same entry.
func (svc *service) ProposeBatch(req *peerrpc.Request, reply *peerrpc.Reply) error {
	return svc.run(req, reply, func(ctx context.Context) error {
		group, ok := proposal.DecodeList(req.Data)
		if !ok || len(group) == 0 {
			return errTruncatedList
		}
		results, err := svc.store.proposer.proposeForwarded(ctx, group)
		reply.Data = proposal.EncodeList(results)
		return err
	})
}

// proposeForwarded validates the commands of a follower, which may have another release or configuration, and passes them
// to proposeIfRoom. A command that this node could not read must be rejected here, because it would halt the node once it is
// in the log.
func (pr *proposer) proposeForwarded(ctx context.Context, group proposal.Commands) ([][]byte, error) {
	for _, command := range group {
		if pr.checkSize(command) != nil {
			return nil, pr.rejectGroup(group, ErrTooLarge)
		}
	}
	if !pr.node.IsLeader() {
		return nil, pr.node.NotLeaderError()
	}
	pr.accepted.Add(1)
	defer pr.endCall(ctx)
	for _, command := range group {
		switch response, err := pr.applier.machine.checkForwarded(command); {
		case err != nil:
			return nil, pr.rejectGroup(group, err)
		case response != nil && len(group) > 1:
			return nil, errs.ErrCannotBatch
		case response != nil:
			return [][]byte{response}, nil
		}
	}
	return pr.proposeIfRoom(ctx, group)
}

// proposeIfRoom is proposeLocal for the commands of clients, which are refused while the memory is full.
func (pr *proposer) proposeIfRoom(ctx context.Context, group proposal.Group) ([][]byte, error) {
	group, err := pr.memory.admit(ctx, group)
	if err != nil {
		return nil, err
	}
	return pr.proposeLocal(ctx, group)
}

// proposeLocal queues a group for this node's log once the node may serve it, and waits for the results. It never forwards.
// The queue continues with prepareEntry.
func (pr *proposer) proposeLocal(ctx context.Context, group proposal.Group) ([][]byte, error) {
	// A group from this node's own sender is not encoded until the queue takes it, so there is nothing to inspect yet.
	commands, _ := group.(proposal.Commands)
	count := 0
	for _, command := range commands {
		if err := pr.applier.machine.checkCommand(command); err != nil {
			return nil, pr.rejectGroup(commands, fmt.Errorf("%w: %w", ErrTooOld, err))
		}
		count += pr.applier.machine.countCommands(command)
	}
	if count > len(commands) {
		group = countedGroup{commands, count}
	}
	if err := pr.membership.CheckMayServe(ctx); err != nil {
		return nil, err
	}
	// A proposal could be appended as soon as raft has elected this node. But these cases wait for a confirmed epoch, which usually
	// exists already: a node that switches builds needs the log time, and may not act; a node that differs from the majority hands
	// over first; the metadata of a new or an upgraded cluster must be ready; and during a restore the stamp must come
	// from the restored state.
	if pr.applier.traits.switchesBuilds || pr.builds.differs() || !pr.membership.MetadataIsReady() || pr.leader.fence.isClosed() {
		if _, _, err := pr.node.WaitConfirmed(ctx); err != nil {
			return nil, fmt.Errorf("%w: not executed: %w", ErrNoLeader, err)
		}
	}
	return pr.submit(ctx, pr.toLog, group)
}

// countedGroup is a group whose items are batches of the machine's commands. It reports the number of commands inside them,
// because each of those counts toward the limit of an entry.
type countedGroup struct {
	proposal.Commands
	count int
}

// Size implements proposal.Group.
func (g countedGroup) Size() proposal.Size {
	return proposal.Size{Commands: g.count, Bytes: g.Commands.Size().Bytes}
}

// prepareEntry is the proposal.PrepareFunc of toLog. It stamps the commands of a batch and copies them into one log entry,
// and returns the function that passes this entry to raft.
func (pr *proposer) prepareEntry(commands [][]byte) proposal.SendFunc {
	// The ticket must be taken before the commands are stamped; see stampFence.
	ticket := pr.leader.fence.ticket()
	entry := pr.buildEntry(commands)
	// The queue is locked, so at least one proposer of this batch is still inside the gate, as Reenter requires.
	pr.node.Gate.Reenter()
	return func(_ context.Context, finish func([][]byte, error)) {
		defer pr.node.Gate.Leave()
		if pr.applier.traits.stamp == nil {
			pr.enqueue(entry, finish)
		} else if !pr.leader.fence.runIfOpen(ticket, func() { pr.enqueue(entry, finish) }) {
			finish(nil, errs.ErrNotAccepted)
		}
	}
}

// buildEntry copies commands into one log entry, and lets a Stamper stamp each. Several commands form a list as in
// proposal.EncodeList, in an entry of the kind format.EntryProposalBatch. A single command is the entry's data as it is.
func (pr *proposer) buildEntry(commands [][]byte) raft.Log {
	size := 0
	for _, command := range commands {
		size += len(command) + proposal.MaxCommandOverhead
	}
	version := pr.membership.MinVersion()
	b := make([]byte, 0, size)
	for _, command := range commands {
		// Leave a gap for the length, which is known only after the command has been stamped in place.
		start := len(b) + proposal.LengthSize
		b = append(b[:start], command...)
		if stamp := pr.applier.traits.stamp; stamp != nil {
			b = append(b[:start], stamp(b[start:], version)...)
		}
		binary.BigEndian.PutUint32(b[start-proposal.LengthSize:], uint32(len(b)-start))
	}
	if len(commands) == 1 {
		return raft.Log{Data: b[proposal.LengthSize:]}
	}
	return raft.Log{Data: b, Extensions: []byte{format.EntryProposalBatch}}
}

// enqueue passes an entry to raft, after which it cannot be withdrawn. finish gets a result for each command once the entry
// has been committed and applied here, or else an error.
func (pr *proposer) enqueue(entry raft.Log, finish func([][]byte, error)) {
	pr.entriesInFlight.Add(1)
	pr.node.Enqueue(entry, func(result any, err error) {
		pr.entriesInFlight.Add(-1)
		if err != nil {
			finish(nil, pr.node.ClassifyProposeError(err))
			return
		}
		// See applier.Apply for the types of result.
		results, isBatch := result.([][]byte)
		if !isBatch {
			single, _ := result.([]byte)
			results = [][]byte{single}
		}
		finish(results, nil)
	})
}

// announceCommit is called whenever an entry is about to be applied. It tells the followers the new commit index, unless
// the next entry is about to carry it anyway.
func (pr *proposer) announceCommit() {
	if !pr.toLog.HasNextBatch() {
		pr.transport.OnCommit()
	}
}

// submit adds a group to toLog or toLeader, and waits for its results. If the batch is rejected as a whole, the cause may
// be another group in it, so submit tries once more in a queue of its own. Therefore, only a group of several commands
// fails with errs.ErrCannotBatch.
func (pr *proposer) submit(ctx context.Context, q *proposal.Queue, group proposal.Group) ([][]byte, error) {
	results, err := pr.await(ctx, q.Add(group))
	if errors.Is(err, errs.ErrCannotBatch) {
		return pr.await(ctx, q.CloneEmpty().Add(group))
	}
	return results, err
}

// await waits for the outcome of a queued group. If ctx ends or the node closes first, it withdraws the group. The outcome
// is then unknown only if the group's batch had already left the queue.
func (pr *proposer) await(ctx context.Context, ticket proposal.Ticket) ([][]byte, error) {
	var cause error
	select {
	case <-ticket.Done():
		return ticket.Outcome()
	case <-ctx.Done():
		cause = ctx.Err()
	case <-pr.node.Closing:
		cause = ErrClosed
	}
	switch sent := ticket.Withdraw(); {
	case sent:
		return nil, errs.OutcomeUnknown(cause)
	case errors.Is(cause, ErrClosed):
		return nil, cause
	}
	return nil, errs.ErrNotAccepted
}

// rejectGroup returns the error for a group in which one command is unacceptable because of err. The other commands must
// not fail for that reason, so a group of several gets errs.ErrCannotBatch, which makes its sender split it.
func (pr *proposer) rejectGroup(group [][]byte, err error) error {
	if len(group) > 1 || pr.applier.machine.countCommands(group[0]) > 1 {
		return errs.ErrCannotBatch
	}
	return err
}

// failBatch returns a proposal.SendFunc that sends nothing, and fails the batch with err.
func failBatch(err error) proposal.SendFunc {
	return func(_ context.Context, finish func([][]byte, error)) { finish(nil, err) }
}

// singleResult unpacks the outcome of a group of one command.
func singleResult(results [][]byte, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	return results[0], nil
}

// maxEntryBytes caps Config.MaxCommandBytes. It leaves space for a stamp and for encryption in the largest entry that
// raft-wal can read back.
const maxEntryBytes = maxFrame - 1024

// checkSize returns ErrTooLarge if a proposal exceeds the size limit. For a batch, Config.MaxCommandBytes
// applies to each command in it, and only maxEntryBytes to the whole.
func (pr *proposer) checkSize(command []byte) error {
	if len(command) > pr.cfg.MaxCommandBytes && len(command) <= maxEntryBytes {
		return pr.checkLength(pr.applier.machine.largestCommand(command))
	}
	return pr.checkLength(len(command))
}

// checkLength returns ErrTooLarge if a command of size bytes exceeds the size limit.
func (pr *proposer) checkLength(size int) error {
	if limit := min(pr.cfg.MaxCommandBytes, maxEntryBytes); size > limit {
		return fmt.Errorf("%w: %d bytes, at most %d", ErrTooLarge, size, limit)
	}
	return nil
}

// countProposals updates the metrics for commands that had the same outcome. took has the latency of each.
func (pr *proposer) countProposals(isLeader bool, err error, took ...time.Duration) {
	way := "forwarded"
	if isLeader {
		way = "local"
	}
	for _, d := range took {
		pr.metrics.proposeTime.Observe(d.Seconds())
	}
	pr.metrics.proposals.WithLabelValues(outcomeLabel(err), way).Add(float64(len(took)))
}

// outcomeLabel returns the label "outcome" of the metric proposals_total.
func outcomeLabel(err error) string {
	switch {
	case err == nil:
		return "ok"
	case errors.Is(err, ErrOutcomeUnknown):
		return "unknown"
	}
	return "refused"
}
