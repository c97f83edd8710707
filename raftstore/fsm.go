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
)

// fsm is the thin layer between raft and the Machine. It tracks the applied
// position and handles the entries that are not for the machine.
type fsm struct {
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
	metadata   atomic.Pointer[metadata]
	onMetadata func(*metadata)
	stopping   <-chan struct{} // aborts a running snapshot
	snapshot   *racingSnapshot // the latest; only used on raft's goroutine that calls Snapshot and Restore
	// known returns why the machine can't execute a command, or nil.
	known func(data []byte) error
	// halted is the reason why this node could not apply an entry or a snapshot, or nil. Once it is set, the
	// node applies nothing more, but still responds to raft, whose goroutines would otherwise block forever.
	halted atomic.Pointer[error]
	onHalt func(error)
	log    raft.LogStore // for the parts of a restore
	// unsaved is the machine's error from the latest attempt to take a snapshot, or nil.
	unsaved atomic.Pointer[error]
	// unread is the machine's error from the latest failed attempt to restore a snapshot.
	unread error
	parts  atomic.Pointer[parts] // nil unless a restore is under way; only changed by Apply and Restore

	inUse     chan struct{} // holds a value while the machine is being used
	capturing sync.Mutex
	captures  []*capture
}

var _ raft.ConfigurationStore = (*fsm)(nil)

func newFSM(m Machine, h Hooks, onConfig func()) *fsm {
	f := &fsm{machine: m, hooks: h, inUse: make(chan struct{}, 1), onConfig: onConfig, onMetadata: func(*metadata) {}}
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

func (f *fsm) halt(err error) {
	if f.halted.CompareAndSwap(nil, &err) {
		f.onHalt(err)
	}
}

func (f *fsm) whyHalted() error {
	if err := f.halted.Load(); err != nil {
		return *err
	}
	return nil
}

// Apply returns []byte for a command, [][]byte for a shared entry, an error or nil for
// a restore, and the term (uint64) for this package's other entries.
func (f *fsm) Apply(l *raft.Log) any {
	f.exclusive()
	defer f.release()
	if f.whyHalted() != nil {
		return notApplied{}
	}
	var result any = l.Term
	switch entryKind(l) {
	case entryCommand:
		result = f.command(l, l.Data)
	case entryShared:
		result = f.shared(l)
	case entryMetadata:
		if c, err := decodeMetadata(l.Data); err == nil {
			f.adopt(c)
		}
	case entryTick:
		f.parts.Store(nil)
	case entryPart:
		f.collect(l)
	case entryRestore:
		result = f.replace(l)
	default:
		f.halt(fmt.Errorf("%w: log entry %d", ErrTooOld, l.Index))
	}
	if f.whyHalted() != nil {
		return notApplied{}
	}
	f.tally.entries.Add(1)
	f.tally.bytes.Add(uint64(len(l.Data)))
	f.advance(l.Term, l.Index)
	return result
}

// advance records the entry that the state has reached.
func (f *fsm) advance(term, index uint64) {
	f.applied.set(index)
	f.appliedTerm.set(term)
	f.serveCaptures()
}

func (f *fsm) command(l *raft.Log, data []byte) []byte {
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

func (f *fsm) shared(l *raft.Log) (results [][]byte) {
	for rest := l.Data; len(rest) > 0 && f.whyHalted() == nil; {
		n := lengthSize + int(binary.BigEndian.Uint32(rest))
		results = append(results, f.command(l, rest[lengthSize:n:n]))
		rest = rest[n:]
	}
	return results
}

func (f *fsm) adopt(c *metadata) {
	f.metadata.Store(c)
	f.onMetadata(c)
}

// StoreConfiguration is called for each committed membership change.
func (f *fsm) StoreConfiguration(index uint64, _ raft.Configuration) {
	f.exclusive()
	defer f.release()
	if f.whyHalted() == nil {
		f.advance(f.appliedTerm.get(), index) // a leader's first entry is never a configuration
	}
	f.onConfig()
}

func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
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
		f.unsaved.Store(&err)
		return nil, err
	}
	f.unsaved.Store(nil)
	f.snapshot = newRacingSnapshot(&fsmSnapshot{s: s, metadata: f.metadata.Load(), stopping: f.stopping})
	return f.snapshot, nil
}

// whyUnsaved returns the machine's own error if that is the cause of err. raft keeps only its text.
func (f *fsm) whyUnsaved(err error) error {
	if cause := f.unsaved.Load(); cause != nil && strings.HasSuffix(err.Error(), (*cause).Error()) {
		return *cause
	}
	return err
}

// Restore reads what fsmSnapshot.Persist wrote, with the position filled in by
// snapshotStore.Open.
func (f *fsm) Restore(rc io.ReadCloser) error {
	defer rc.Close()
	f.exclusive()
	defer f.release()
	if err := f.whyHalted(); err != nil {
		return err
	}
	h, state, err := openStream(rc)
	if err != nil {
		return err
	}
	if err := f.machine.Restore(state); err != nil {
		if errors.Is(err, ErrDataLoss) { // raft would try an older snapshot, or fetch this one forever
			f.halt(fmt.Errorf("the snapshot at log entry %d: %w", h.index, err))
		}
		f.unread = err
		return err
	}
	if h.metadata != nil {
		f.adopt(h.metadata)
	}
	f.parts.Store(nil)
	f.restored.Add(1)
	if f.snapshot != nil {
		f.disturbed.Add(f.snapshot.overtake())
	}
	f.advance(h.term, h.index)
	f.onConfig()
	return nil
}

type fsmSnapshot struct {
	s        Snapshot
	metadata *metadata
	stopping <-chan struct{}
}

// Persist leaves it to raft to close or cancel the sink.
func (s *fsmSnapshot) Persist(sink raft.SnapshotSink) error {
	var w io.Writer = sink
	if s.stopping != nil { // nil offline, where there is no need to pace
		w = &pacedWriter{w: sink, stopping: s.stopping, since: time.Now()}
	}
	return writeStream(w, s.metadata, func(w io.Writer) error {
		_, err := s.s.WriteTo(w)
		return err
	})
}

func (s *fsmSnapshot) Release() { s.s.Release() }
