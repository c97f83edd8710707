package raftstore

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/membership"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/workaround"
)

// applier is the thin layer between raft and the Machine. It tracks the applied
// position and handles the entries that are not for the machine.
type applier struct {
	machine   Machine
	typed     *replicatedMachine // nil unless the machine belongs to a Replicated
	rebuilder *rebuilder         // nil without Config.BackgroundSnapshots
	hooks     Hooks
	applied   position
	shown     atomic.Uint64 // applied plus the offset; see index_offset.go
	// appliedTerm is the term of the applied entry. It is set after the index.
	appliedTerm position
	tally       tally
	onConfig    func() // a membership change was committed
	onCommit    func() // an entry is about to be applied
	restored    atomic.Uint64
	work        atomic.Pointer[membership.Activity] // of the latest term that had any
	// disturbed counts the snapshots that failed because of a restore or an unusable copy, and can be repeated.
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
	log    raft.LogStore // for stubs, and the parts of a restore
	// snapshotErr is the machine's error from the latest attempt to take a snapshot, or nil.
	snapshotErr atomic.Pointer[error]
	// restoreErr is the machine's error from the latest failed attempt to restore a snapshot.
	restoreErr error
	parts      atomic.Pointer[parts] // nil unless a restore is under way; only changed by Apply and Restore

	applying atomic.Bool           // Apply is running
	stall    atomic.Pointer[stall] // nil unless it has been for long

	inUse     chan struct{} // holds a value while the machine is being used
	capturing sync.Mutex
	captures  []*capture
}

var _ raft.ConfigurationStore = (*applier)(nil)

func newApplier(m Machine, h Hooks, onConfig func()) *applier {
	a := &applier{machine: m, hooks: h, inUse: make(chan struct{}, 1), onConfig: onConfig, onMetadata: func(*format.Metadata) {}}
	a.known = func([]byte) error { return nil }
	a.onHalt = func(error) {}
	a.onCommit = func() {}
	if a.typed, _ = m.(*replicatedMachine); a.typed != nil {
		a.typed.halt = a.halt
		a.typed.BeforeApply, a.hooks.BeforeApply = a.typed.hook(h.BeforeApply), nil // it runs between the commands of a batch
	}
	if c, ok := m.(CommandChecker); ok {
		a.known = c.CheckCommand
	}
	a.applied.changed, a.appliedTerm.changed = make(chan struct{}), make(chan struct{})
	return a
}

func (a *applier) halt(err error) {
	if a.halted.CompareAndSwap(nil, &err) {
		a.onHalt(err)
	}
}

func (a *applier) whyHalted() error {
	if err := a.halted.Load(); err != nil {
		return *err
	}
	return nil
}

// Apply returns []byte for a command, [][]byte for a shared entry, an error or nil for
// a restore, and the term (uint64) for this package's other entries.
func (a *applier) Apply(l *raft.Log) any {
	a.onCommit()
	a.applying.Store(true)
	defer a.applying.Store(false)
	l = a.load(l)
	a.exclusive()
	defer a.release()
	if a.whyHalted() != nil {
		return raftnode.NotApplied{}
	}
	a.metadata.Store(a.metadata.Load().WithOffsetOf(l))
	var result any = l.Term
	switch format.EntryKind(l) {
	case format.EntryCommand:
		result = a.command(l, l.Data)
	case format.EntryProposalBatch:
		result = a.shared(l)
	case format.EntryMetadata, format.EntryMetadata2:
		if c, err := format.DecodeMetadata(l.Data); err == nil {
			if was := a.metadata.Load(); was != nil {
				if c.Offsets = was.Offsets; was.EffectiveDataFormat() < c.EffectiveDataFormat() {
					c.SwitchedAt = l.Index
				}
			}
			a.passFormat(l, c)
			a.adopt(c)
		} else {
			a.halt(fmt.Errorf("%w: log entry %d has metadata that this release cannot read", ErrTooOld, a.show(l.Index)))
		}
	case format.EntryNoOp:
		a.parts.Store(nil)
	case format.EntryRestoreChunk:
		a.collect(l)
	case format.EntryRestore:
		result = a.replace(l)
	default:
		a.halt(fmt.Errorf("%w: log entry %d", ErrTooOld, a.show(l.Index)))
	}
	if a.whyHalted() != nil {
		return raftnode.NotApplied{}
	}
	a.tally.entries.Add(1)
	a.tally.bytes.Add(uint64(len(l.Data)))
	a.advance(l.Term, l.Index)
	return result
}

// progress grows while commands or entries are being applied.
func (a *applier) progress() uint64 {
	n := a.tally.commands.Load() + a.applied.get()
	if a.typed != nil {
		n += a.typed.Stats.ApplySteps.Load()
	}
	return n
}

// advance records the entry that the state has reached.
func (a *applier) advance(term, index uint64) {
	offset := a.metadata.Load().Offset().Add
	if offset != a.shown.Load()-a.applied.get() {
		a.machine.Apply(offsetNotice(index, offset))
	}
	if a.typed != nil {
		if a.typed.changes != nil {
			a.typed.changes.SetHead(index, offset)
		}
		a.typed.FinishIndex(index)
	}
	a.shown.Store(index + offset)
	a.applied.set(index)
	a.appliedTerm.set(term)
	a.serveCaptures()
}

func (a *applier) command(l *raft.Log, data []byte) []byte {
	if err := a.known(data); err != nil {
		a.halt(fmt.Errorf("%w: log entry %d: %w", ErrTooOld, a.show(l.Index), err))
		return nil
	}
	e := Entry{Index: a.show(l.Index), Term: l.Term, Data: data}
	if a.hooks.BeforeApply != nil {
		a.hooks.BeforeApply(e)
	}
	a.tally.commands.Add(uint64(a.count(data)))
	a.noteWork(e)
	return a.machine.Apply(e)
}

// count returns how many of the program's commands one call of Machine.Apply executes.
func (a *applier) count(data []byte) int {
	if a.typed == nil {
		return 1
	}
	return typed.CountCommands(data)
}

func (a *applier) shared(l *raft.Log) [][]byte {
	results := make([][]byte, 0, proposal.ListLen(l.Data))
	for rest := l.Data; len(rest) > 0 && a.whyHalted() == nil; {
		command, more, ok := proposal.CutList(rest)
		if !ok {
			a.halt(fmt.Errorf("log entry %d: %w", a.show(l.Index), errCutOff))
			break
		}
		results, rest = append(results, a.command(l, command)), more
	}
	return results
}

// passFormat tells a Replicated of format 2. It goes through Apply, because an offline command may have wrapped the machine.
func (a *applier) passFormat(l *raft.Log, c *format.Metadata) {
	if c.DataFormat >= format.DataFormat2 {
		a.machine.Apply(Entry{Index: a.show(l.Index), Term: l.Term, Data: []byte(typed.FormatSwitchEntry)})
	}
}

func (a *applier) adopt(c *format.Metadata) {
	a.metadata.Store(c)
	a.onMetadata(c)
}

// StoreConfiguration is called for each committed membership change.
func (a *applier) StoreConfiguration(index uint64, _ raft.Configuration) {
	a.exclusive()
	defer a.release()
	if a.whyHalted() == nil {
		a.advance(a.appliedTerm.get(), index) // a leader's first entry is never a configuration
	}
	a.onConfig()
}

func (a *applier) Snapshot() (raft.FSMSnapshot, error) {
	a.exclusive()
	defer a.release()
	if err := a.whyHalted(); err != nil {
		return nil, err
	}
	if a.parts.Load() != nil && a.stopping != nil { // offline, an unfinished restore is dropped
		a.disturbed.Add(1)
		return nil, errors.New("raftstore: cannot take a snapshot while a restore is in progress")
	}
	s, err := a.snapshotState()
	if err != nil {
		return nil, err
	}
	a.snapshot = workaround.NewSnapshot(&machineSnapshot{s: s, metadata: a.metadata.Load(), stopping: a.stopping})
	return a.snapshot, nil
}

func (a *applier) snapshotState() (Snapshot, error) {
	if a.rebuilder != nil && !a.rebuilder.failed.Swap(false) {
		return a.rebuilder.snapshot(), nil
	}
	s, err := a.machine.Snapshot()
	if err != nil {
		a.snapshotErr.Store(&err)
		return nil, err
	}
	a.snapshotErr.Store(nil)
	return s, nil
}

// snapshotCause returns the machine's own error if that is the cause of err. raft keeps only its text.
func (a *applier) snapshotCause(err error) error {
	if cause := a.snapshotErr.Load(); cause != nil && strings.HasSuffix(err.Error(), (*cause).Error()) {
		return *cause
	}
	return err
}

// Restore reads what machineSnapshot.Persist wrote, with the position filled in by
// storage.SnapshotStore.Open.
func (a *applier) Restore(rc io.ReadCloser) error {
	defer rc.Close()
	a.exclusive()
	defer a.release()
	if err := a.whyHalted(); err != nil {
		return err
	}
	h, state, err := format.OpenSnapshot(rc)
	if err != nil {
		return err
	}
	if err := a.restoreMachine(state, h.Index); err != nil {
		if errors.Is(err, ErrDataLoss) { // raft would try an older snapshot, or fetch this one forever
			a.halt(fmt.Errorf("the snapshot at log entry %d: %w", h.Metadata.ExternalIndex(h.Index), err))
		}
		a.restoreErr = err
		return err
	}
	if h.Metadata != nil {
		a.adopt(h.Metadata)
	}
	a.parts.Store(nil)
	a.restored.Add(1)
	if a.snapshot != nil {
		a.disturbed.Add(a.snapshot.AbortOrWait())
	}
	a.advance(h.Term, h.Index)
	a.onConfig()
	return nil
}

// restoreMachine replaces the machine's state with the one at an index.
func (a *applier) restoreMachine(state io.Reader, index uint64) error {
	if a.typed != nil {
		a.typed.clock.replacing(index)
	}
	return a.machine.Restore(state)
}

type machineSnapshot struct {
	s        Snapshot
	metadata *format.Metadata
	stopping <-chan struct{}
}

// Persist leaves it to raft to close or cancel the sink.
func (s *machineSnapshot) Persist(sink raft.SnapshotSink) error {
	var w io.Writer = sink
	_, ofCopy := s.s.(laterSnapshot)  // resting would keep the second copy of the state in memory for longer
	if s.stopping != nil && !ofCopy { // offline, there is no need to pace
		w = &pacedWriter{w: sink, stopping: s.stopping, since: time.Now()}
	}
	return format.WriteSnapshot(w, s.metadata, func(w io.Writer) error {
		_, err := s.s.WriteTo(w)
		return err
	})
}

func (s *machineSnapshot) Release() { s.s.Release() }
