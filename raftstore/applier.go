package raftstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/workaround"
)

// applier is the thin layer between raft and the Machine. It tracks the applied
// position and handles the entries that are not for the machine.
type applier struct {
	machine Machine
	typed   typedExtras // nil unless the machine belongs to a Replicated
	hooks   Hooks
	applied position
	// appliedTerm is the term of the applied entry. It is set after the index.
	appliedTerm position
	tally       tally
	onConfig    func() // a membership change was committed
	restored    atomic.Uint64
	// disturbed counts the snapshots that failed because of a restore.
	disturbed atomic.Uint64
	// metadata is nil until the cluster has any. onMetadata is called whenever it changes.
	metadata   atomic.Pointer[format.Metadata]
	onMetadata func(*format.Metadata)
	stopping   <-chan struct{}      // aborts a running snapshot
	snapshot   *workaround.Snapshot // the latest; only used on raft's goroutine that calls Snapshot and Restore
	// known returns why the machine can't execute a command, or nil.
	known func(data []byte) error
	// halted is the reason why this node could not apply an entry or a snapshot, or nil. Once it is set, the
	// node applies nothing more, but still responds to raft, whose goroutines would otherwise block forever.
	halted atomic.Pointer[error]
	onHalt func(error)
	log    raft.LogStore // for the parts of a restore
	// snapshotErr is the machine's error from the latest attempt to take a snapshot, or nil.
	snapshotErr atomic.Pointer[error]
	// restoreErr is the machine's error from the latest failed attempt to restore a snapshot.
	restoreErr error
	parts      atomic.Pointer[parts] // nil unless a restore is under way; only changed by Apply and Restore

	inUse     chan struct{} // holds a value while the machine is being used
	capturing sync.Mutex
	captures  []*capture
}

var _ raft.ConfigurationStore = (*applier)(nil)

func newApplier(m Machine, h Hooks, onConfig func()) *applier {
	f := &applier{machine: m, hooks: h, inUse: make(chan struct{}, 1), onConfig: onConfig, onMetadata: func(*format.Metadata) {}}
	f.known = func([]byte) error { return nil }
	f.onHalt = func(error) {}
	if f.typed, _ = m.(typedExtras); f.typed != nil {
		f.typed.haltWith(f.halt)
	}
	if c, ok := m.(CommandChecker); ok {
		f.known = c.CheckCommand
	}
	f.applied.changed, f.appliedTerm.changed = make(chan struct{}), make(chan struct{})
	return f
}

func (f *applier) halt(err error) {
	if f.halted.CompareAndSwap(nil, &err) {
		f.onHalt(err)
	}
}

func (f *applier) whyHalted() error {
	if err := f.halted.Load(); err != nil {
		return *err
	}
	return nil
}

// Apply returns []byte for a command, [][]byte for a shared entry, an error or nil for
// a restore, and the term (uint64) for this package's other entries.
func (f *applier) Apply(l *raft.Log) any {
	f.exclusive()
	defer f.release()
	if f.whyHalted() != nil {
		return raftnode.NotApplied{}
	}
	var result any = l.Term
	switch format.EntryKind(l) {
	case format.EntryCommand:
		result = f.command(l, l.Data)
	case format.EntryShared:
		result = f.shared(l)
	case format.EntryMetadata:
		if c, err := format.DecodeMetadata(l.Data); err == nil {
			f.adopt(c)
		}
	case format.EntryTick:
		f.parts.Store(nil)
	case format.EntryPart:
		f.collect(l)
	case format.EntryRestore:
		result = f.replace(l)
	default:
		f.halt(fmt.Errorf("%w: log entry %d", ErrTooOld, l.Index))
	}
	if f.whyHalted() != nil {
		return raftnode.NotApplied{}
	}
	f.tally.entries.Add(1)
	f.tally.bytes.Add(uint64(len(l.Data)))
	f.advance(l.Term, l.Index)
	return result
}

// advance records the entry that the state has reached.
func (f *applier) advance(term, index uint64) {
	f.applied.set(index)
	f.appliedTerm.set(term)
	f.serveCaptures()
}

func (f *applier) command(l *raft.Log, data []byte) []byte {
	if err := f.known(data); err != nil {
		f.halt(fmt.Errorf("%w: log entry %d: %w", ErrTooOld, l.Index, err))
		return nil
	}
	e := Entry{Index: l.Index, Term: l.Term, Data: data}
	if f.hooks.BeforeApply != nil {
		f.hooks.BeforeApply(e)
	}
	f.tally.commands.Add(1)
	return f.machine.Apply(e)
}

func (f *applier) shared(l *raft.Log) (results [][]byte) {
	for rest := l.Data; len(rest) > 0 && f.whyHalted() == nil; {
		n := lengthSize + int(binary.BigEndian.Uint32(rest))
		results = append(results, f.command(l, rest[lengthSize:n:n]))
		rest = rest[n:]
	}
	return results
}

func (f *applier) adopt(c *format.Metadata) {
	f.metadata.Store(c)
	f.onMetadata(c)
}

// StoreConfiguration is called for each committed membership change.
func (f *applier) StoreConfiguration(index uint64, _ raft.Configuration) {
	f.exclusive()
	defer f.release()
	if f.whyHalted() == nil {
		f.advance(f.appliedTerm.get(), index) // a leader's first entry is never a configuration
	}
	f.onConfig()
}

func (f *applier) Snapshot() (raft.FSMSnapshot, error) {
	f.exclusive()
	defer f.release()
	if err := f.whyHalted(); err != nil {
		return nil, err
	}
	if f.parts.Load() != nil && f.stopping != nil { // offline, an unfinished restore is dropped
		f.disturbed.Add(1)
		return nil, errors.New("raftstore: a restore is under way, and the log must keep its parts")
	}
	s, err := f.machine.Snapshot()
	if err != nil {
		f.snapshotErr.Store(&err)
		return nil, err
	}
	f.snapshotErr.Store(nil)
	f.snapshot = workaround.NewSnapshot(&machineSnapshot{s: s, metadata: f.metadata.Load(), stopping: f.stopping})
	return f.snapshot, nil
}

// snapshotCause returns the machine's own error if that is the cause of err. raft keeps only its text.
func (f *applier) snapshotCause(err error) error {
	if cause := f.snapshotErr.Load(); cause != nil && strings.HasSuffix(err.Error(), (*cause).Error()) {
		return *cause
	}
	return err
}

// Restore reads what machineSnapshot.Persist wrote, with the position filled in by
// storage.SnapshotStore.Open.
func (f *applier) Restore(rc io.ReadCloser) error {
	defer rc.Close()
	f.exclusive()
	defer f.release()
	if err := f.whyHalted(); err != nil {
		return err
	}
	h, state, err := format.OpenSnapshot(rc)
	if err != nil {
		return err
	}
	if err := f.machine.Restore(state); err != nil {
		if errors.Is(err, ErrDataLoss) { // raft would try an older snapshot, or fetch this one forever
			f.halt(fmt.Errorf("the snapshot at log entry %d: %w", h.Index, err))
		}
		f.restoreErr = err
		return err
	}
	if h.Metadata != nil {
		f.adopt(h.Metadata)
	}
	f.parts.Store(nil)
	f.restored.Add(1)
	if f.snapshot != nil {
		f.disturbed.Add(f.snapshot.Overtake())
	}
	f.advance(h.Term, h.Index)
	f.onConfig()
	return nil
}

type machineSnapshot struct {
	s        Snapshot
	metadata *format.Metadata
	stopping <-chan struct{}
}

// Persist leaves it to raft to close or cancel the sink.
func (s *machineSnapshot) Persist(sink raft.SnapshotSink) error {
	var w io.Writer = sink
	if s.stopping != nil { // nil offline, where there is no need to pace
		w = &pacedWriter{w: sink, stopping: s.stopping, since: time.Now()}
	}
	return format.WriteSnapshot(w, s.metadata, func(w io.Writer) error {
		_, err := s.s.WriteTo(w)
		return err
	})
}

func (s *machineSnapshot) Release() { s.s.Release() }
