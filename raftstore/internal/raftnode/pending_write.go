package raftnode

import (
	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// PendingWrite is an append of a leader that raft takes for stored, but that may not be on the disk yet.
// ../workaround/DESIGN.md has the rules that make this safe.
type PendingWrite struct {
	Entries []*raft.Log // read-only

	node    *Node
	durable chan struct{}
	failed  chan struct{}
	err     error // set before failed is closed
}

// BeginWrite makes entries the pending write. There must be no other.
func (n *Node) BeginWrite(entries []*raft.Log) *PendingWrite {
	w := &PendingWrite{Entries: entries, node: n, durable: make(chan struct{}), failed: make(chan struct{})}
	n.write.Store(w)
	return w
}

// PendingWrite returns nil if raft's whole log is durable.
func (n *Node) PendingWrite() *PendingWrite { return n.write.Load() }

// FirstIndex returns the index of the first entry.
func (w *PendingWrite) FirstIndex() uint64 { return w.Entries[0].Index }

// LastIndex returns the index of the last entry.
func (w *PendingWrite) LastIndex() uint64 { return w.Entries[len(w.Entries)-1].Index }

// Finish reports that the entries are durable.
func (w *PendingWrite) Finish() {
	w.node.SetPosition(format.Position{Term: w.Entries[0].Term, Index: w.LastIndex()})
	w.node.write.Store(nil)
	close(w.durable)
}

// Fail reports that the write has failed or is overdue. The write stays pending. Calls must not overlap.
func (w *PendingWrite) Fail(err error) {
	if w.err == nil {
		w.err = err
		close(w.failed)
	}
}

// Await returns nil once the write is durable, or an error once it has failed or the node stops. w may be nil.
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

// AwaitDurable is like Await, but outlasts failures. It returns false if the node stops first.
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
