package fsm

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// This file has the replicated configuration of the cluster: the policy that all nodes apply, and the record of each
// member.

// Policy is the part of the configuration that Apply needs. It is replicated,
// because nodes with different policies would end up with different states.
type Policy = fsmpb.Policy

// DefaultPolicy returns Spark's defaults. A new state starts with them, so they must never change.
func DefaultPolicy() *Policy {
	return &Policy{MaxDrivers: 200, RetainedDrivers: 200, RetryWaitMaxS: 60, DedupWindow: 65536}
}

// applySetPolicy replaces the policy. If a limit is lowered, this entry deletes only part of the excess, and later
// entries delete the rest.
func applySetPolicy(t *txn, c *fsmpb.Policy) *fsmpb.Result {
	if t.set < commandset.ScheduleRunsSince {
		c.QueuePriorities = nil
	}
	if t.set < commandset.FairSharesSince {
		c.FairShares = false
	}
	if !t.keepsHistory() {
		c.HistoryDays, c.HistoryMib = 0, 0
	}
	if proto.Equal(c, t.scalars.policy) {
		return &fsmpb.Result{Code: uint32(CodeUnchanged)}
	}
	if reason := validatePolicy(c); reason != "" {
		return refuse(CodeMalformed, "%s", reason)
	}
	t.scalars.policy = c
	t.forgetOldest(t.records.finished, min(t.records.finished.len()-int(c.RetainedDrivers), maxRecordsPerEntry), nil)
	t.checkWindows = true
	t.emit(Change{Kind: ChangePolicy, Event: "set"})
	return ok()
}

// retryStates is the mask of the task states allowed in Policy.RetryOn: those that end a
// task without success.
const retryStates uint32 = 1<<fsmpb.TaskFailed | 1<<fsmpb.TaskKilled | 1<<fsmpb.TaskLost | 1<<fsmpb.TaskError | 1<<fsmpb.TaskDropped |
	1<<fsmpb.TaskUnreachable | 1<<fsmpb.TaskGone | 1<<fsmpb.TaskGoneByOperator | 1<<fsmpb.TaskUnknown

// validatePolicy returns what is wrong with a policy, or "" if it is valid.
func validatePolicy(p *Policy) string {
	switch {
	case p.DedupWindow < 1:
		return "policy without a dedup window"
	case p.MaxDrivers < 0, p.RetainedDrivers < 0, p.RetryWaitMaxS < 0, p.MaxRetries < 0, p.BackoffResetMs < 0,
		p.HistoryDays < 0, p.HistoryMib < 0:
		return "policy holds a negative limit"
	case slices.ContainsFunc(p.QueuePriorities, func(q *fsmpb.QueuePriority) bool { return !finite(q.Priority) }):
		return "policy holds a priority that is not a finite number"
	case p.RetryOn&^retryStates != 0:
		return "policy retries on a task state that is no failure"
	}
	return ""
}

// Node is a member and the addresses at which others reach it.
type Node = fsmpb.Node

// Certificate describes a certificate that a node uses, and when it expires.
type Certificate = fsmpb.Certificate

// applyUpsertNode adds or replaces the record of a member. It clears the fields that the entry's command set lacks,
// because a node of that set drops them as unknown, and all nodes must store the same record.
func applyUpsertNode(t *txn, c *fsmpb.UpsertNode) *fsmpb.Result {
	if c.Node.GetId() == "" {
		return refuse(CodeMalformed, "node without an id")
	}
	if t.set < commandset.BootstrapSince {
		c.Node.PluginSha256 = nil
	}
	if t.set < commandset.NodeStorageSince {
		c.Node.Storage = nil
	}
	if t.set < commandset.UnusableFilesSince {
		c.Node.Warnings = nil
	}
	if old, found := t.records.nodes.Get(c.Node.Id); found && proto.Equal(old, c.Node) {
		return &fsmpb.Result{Code: uint32(CodeUnchanged)}
	}
	t.records.nodes.Set(c.Node.Id, c.Node)
	t.emit(Change{Kind: ChangeNode, ID: c.Node.Id, Event: "upsert"})
	return ok()
}

// applyRemoveNode deletes the record of a member.
func applyRemoveNode(t *txn, c *fsmpb.RemoveNode) *fsmpb.Result {
	if _, found := t.records.nodes.Delete(c.Id); !found {
		return &fsmpb.Result{Code: uint32(CodeUnchanged)}
	}
	t.emit(Change{Kind: ChangeNode, ID: c.Id, Event: "remove"})
	return ok()
}
