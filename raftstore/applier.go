package raftstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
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

// tally counts what has been applied since the node started.
type tally struct{ entries, commands, bytes atomic.Uint64 }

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

// load returns an entry from raft's queue with its data. If that cannot be read, it halts the applier.
func (a *applier) load(queued *raft.Log) *raft.Log {
	entry, err := workaround.ResolveStub(a.log, queued)
	if err != nil {
		a.halt(fmt.Errorf("raftstore: cannot read the committed log entry %d: %w; restart the node", a.show(queued.Index), err))
	}
	return entry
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

// count returns how many of the program's commands one call of Machine.Apply executes.
func (a *applier) count(data []byte) int {
	if a.typed == nil {
		return 1
	}
	return typed.CountCommands(data)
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

// StoreConfiguration is called for each committed membership change.
func (a *applier) StoreConfiguration(index uint64, _ raft.Configuration) {
	a.exclusive()
	defer a.release()
	if a.whyHalted() == nil {
		a.advance(a.appliedTerm.get(), index) // a leader's first entry is never a configuration
	}
	a.onConfig()
}

// progress grows while commands or entries are being applied.
func (a *applier) progress() uint64 {
	n := a.tally.commands.Load() + a.applied.get()
	if a.typed != nil {
		n += a.typed.Stats.ApplySteps.Load()
	}
	return n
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

// hasWork reports whether the state may hold something that a user has put there.
func (a *applier) hasWork() bool {
	if m, ok := a.machine.(commandset.WorkHolder); ok {
		return m.HasWork()
	}
	return a.work.Load() != nil || a.restored.Load() > 0
}

// noteWork is called before a command is applied.
func (a *applier) noteWork(e Entry) {
	m, ok := a.machine.(commandset.Housekeeper)
	reinstates := ok && m.IsReinstatement(e.Data)
	if w := a.work.Load(); reinstates || ((w == nil || w.Term < e.Term) && !a.isHousekeeping(e.Data)) {
		a.work.Store(&membership.Activity{Term: e.Term, At: time.Now(), Reinstates: reinstates})
	}
}

func (a *applier) isHousekeeping(command []byte) bool {
	if m, ok := a.machine.(commandset.Housekeeper); ok {
		return m.IsHousekeeping(command)
	}
	return a.typed != nil && typed.IsKindsEntry(command)
}

// exclusive waits until nobody else uses the machine. The caller must then call release.
func (a *applier) exclusive() { a.inUse <- struct{}{} }
func (a *applier) release()   { <-a.inUse }

// acquire is like exclusive, but gives up when ctx ends.
func (a *applier) acquire(ctx context.Context) error {
	select {
	case a.inUse <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// capture is a request for the state exactly at a log index.
type capture struct {
	index uint64
	take  func() (Snapshot, error)
	done  chan struct{} // closed when the rest is set

	state Snapshot // nil if the node has passed the index
	err   error
}

// captureAt waits until the machine reaches an index, and calls take there. It returns nil if the machine has passed it.
func (a *applier) captureAt(ctx context.Context, index uint64, take func() (Snapshot, error)) (Snapshot, error) {
	c := &capture{index: index, take: take, done: make(chan struct{})}
	if err := a.acquire(ctx); err != nil {
		return nil, err
	}
	a.capturing.Lock()
	a.captures = append(a.captures, c)
	a.capturing.Unlock()
	a.serveCaptures()
	a.release()

	select {
	case <-c.done:
	case <-ctx.Done():
		a.capturing.Lock()
		defer a.capturing.Unlock()
		if i := slices.Index(a.captures, c); i >= 0 {
			a.captures = slices.Delete(a.captures, i, i+1)
			return nil, ctx.Err()
		}
	}
	return c.state, c.err
}

// serveCaptures completes the captures that are due. The caller has exclusive use of the machine.
func (a *applier) serveCaptures() {
	a.capturing.Lock()
	defer a.capturing.Unlock()
	a.captures = slices.DeleteFunc(a.captures, func(c *capture) bool {
		applied := a.applied.get()
		if applied < c.index {
			return false
		}
		if c.err = a.whyHalted(); c.err == nil && applied == c.index {
			c.state, c.err = c.take()
		}
		close(c.done)
		return true
	})
}

// position is an increasing number that callers can wait for.
type position struct {
	value   atomic.Uint64
	waiters atomic.Int32
	mu      sync.Mutex
	changed chan struct{} // closed and replaced when value changes and somebody is waiting
}

func (p *position) get() uint64 { return p.value.Load() }

func (p *position) set(v uint64) {
	p.value.Store(v)
	p.notify()
}

// raise is like set for concurrent callers, of whom the highest wins.
func (p *position) raise(v uint64) {
	for old := p.get(); old < v && !p.value.CompareAndSwap(old, v); {
		old = p.get()
	}
	p.notify()
}

func (p *position) notify() {
	if p.waiters.Load() == 0 {
		return
	}
	p.mu.Lock()
	close(p.changed)
	p.changed = make(chan struct{})
	p.mu.Unlock()
}

// wait returns once the position is at least v.
func (p *position) wait(ctx context.Context, v uint64, closed <-chan struct{}) error {
	if p.get() >= v {
		return nil
	}
	// Register before taking the channel, so that any later set sees this waiter.
	p.waiters.Add(1)
	defer p.waiters.Add(-1)
	for {
		p.mu.Lock()
		ch := p.changed
		p.mu.Unlock()
		if p.get() >= v {
			return nil
		}
		select {
		case <-ch:
		case <-ctx.Done():
			return ctx.Err()
		case <-closed:
			return ErrClosed
		}
	}
}
