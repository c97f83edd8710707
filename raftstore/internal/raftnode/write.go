package raftnode

import (
	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// Write is an append of a leader that raft takes for stored, but that may not be on the disk yet.
// ../workaround/DESIGN.md has the rules that make this safe.
type Write struct {
	Entries []*raft.Log // read-only

	node    *Node
	durable chan struct{}
	failed  chan struct{}
	err     error // set before failed is closed
}

// BeginWrite makes entries the pending write. There must be no other.
func (n *Node) BeginWrite(entries []*raft.Log) *Write {
	w := &Write{Entries: entries, node: n, durable: make(chan struct{}), failed: make(chan struct{})}
	n.write.Store(w)
	return w
}

// PendingWrite returns nil if raft's whole log is durable.
func (n *Node) PendingWrite() *Write { return n.write.Load() }

// First returns the index of the first entry.
func (w *Write) First() uint64 { return w.Entries[0].Index }

// Last returns the index of the last entry.
func (w *Write) Last() uint64 { return w.Entries[len(w.Entries)-1].Index }

// Finish reports that the entries are durable.
func (w *Write) Finish() {
	w.node.SetPosition(format.Position{Term: w.Entries[0].Term, Index: w.Last()})
	w.node.write.Store(nil)
	close(w.durable)
}

// Fail reports that the write has failed or is overdue. The write stays pending. Calls must not overlap.
func (w *Write) Fail(err error) {
	if w.err == nil {
		w.err = err
		close(w.failed)
	}
}

// Await returns nil once the write is durable, or an error once it has failed or the node stops. w may be nil.
func (w *Write) Await() error {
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
func (w *Write) AwaitDurable() bool {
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
