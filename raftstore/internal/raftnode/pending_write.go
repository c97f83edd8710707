package raftnode

import (
	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// PendingWrite is a leader's append that raft treats as stored, but that may not be durable yet. It lets the leader
// replicate entries while it writes them; see workaround.Log.StoreLogs. ../workaround/DESIGN.md has the rules that make
// this safe.
//
// A node has at most one pending write. It stays pending until Finish, even after Fail, because raft's log already includes
// the entries: a failed write is retried, and never dropped.
type PendingWrite struct {
	Entries []*raft.Log // consecutive, from one term, and never empty; read-only

	node    *Node
	durable chan struct{} // closed by Finish
	failed  chan struct{} // closed by the first call of Fail
	err     error         // set before failed is closed
}

// BeginWrite makes entries the node's pending write. The previous one must be durable.
func (n *Node) BeginWrite(entries []*raft.Log) *PendingWrite {
	w := &PendingWrite{Entries: entries, node: n, durable: make(chan struct{}), failed: make(chan struct{})}
	n.pendingWrite.Store(w)
	return w
}

// PendingWrite returns the node's pending write, or nil if raft's whole log is durable.
func (n *Node) PendingWrite() *PendingWrite { return n.pendingWrite.Load() }

// FirstIndex returns the index of the first entry.
func (w *PendingWrite) FirstIndex() uint64 { return w.Entries[0].Index }

// LastIndex returns the index of the last entry.
func (w *PendingWrite) LastIndex() uint64 { return w.Entries[len(w.Entries)-1].Index }

// Finish records that the entries are durable. It moves Node.Position first, so that whoever finds no pending write also
// sees the new position.
func (w *PendingWrite) Finish() {
	w.node.SetPosition(format.Position{Term: w.Entries[0].Term, Index: w.LastIndex()})
	w.node.pendingWrite.Store(nil)
	close(w.durable)
}

// Fail records that an attempt to write has failed or missed its deadline, and releases the callers of Await. Only the
// first error is kept. Calls must not overlap.
func (w *PendingWrite) Fail(err error) {
	if w.err == nil {
		w.err = err
		close(w.failed)
	}
}

// Await returns nil once the write is durable, or an error once it has failed or the node stops. If w is nil, it returns
// nil at once.
func (w *PendingWrite) Await() error {
	if w == nil {
		return nil
	}
	select {
	case <-w.durable:
		return nil
	case <-w.failed:
		return w.err
	case <-w.node.Stopped:
		return errs.ErrClosed
	}
}

// AwaitDurable is like Await, but keeps waiting while a failed write is retried. It returns false if the node stops first.
func (w *PendingWrite) AwaitDurable() bool {
	if w == nil {
		return true
	}
	select {
	case <-w.durable:
		return true
	case <-w.node.Stopped:
		return false
	}
}
