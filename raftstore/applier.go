package raftstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/membership"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/outcome"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/workaround"
)

// This file has the applier, and the two ways in which other goroutines wait for its progress: a capture takes the state at
// exactly one index, and a watermark wakes its waiters once an index or a term has been reached.

// applier is raft's state machine: the thin layer between raft and a stateMachine. It unpacks log entries into
// commands, handles raftstore's own entries, and tracks how far the log has been applied. Offline commands and
// copies of the state use appliers of their own.
//
// Raft calls Apply, StoreConfiguration, Snapshot and Restore on one goroutine. Each holds the applier's lock, so another
// goroutine that takes the lock sees the machine between two entries, in exactly the state at the index applied. The atomic
// fields may be read without the lock.
type applier struct {
	applierEvents
	machine         stateMachine
	traits          traits // the machine's
	hooks           Hooks
	applied         watermark     // raft's index of the last entry that the state includes
	externalApplied atomic.Uint64 // applied as users see it; see externalIndex
	// appliedTerm is the term of that entry. It is set after applied, so a goroutine that has waited for a term also
	// sees an index from that term.
	appliedTerm watermark
	counts      appliedCounts
	restores    atomic.Uint64                       // how often a snapshot or an archive has replaced the state
	activity    atomic.Pointer[membership.Activity] // the activity of the latest term that had any; see recordActivity
	// abortedSnapshots counts the snapshots that failed because of a restore or an unusable copy, and are worth repeating.
	abortedSnapshots atomic.Uint64
	// metadata is the cluster's replicated metadata, or nil until it has any. The value is replaced, never modified.
	metadata       atomic.Pointer[format.Metadata]
	stopping       <-chan struct{}      // aborts a running snapshot; nil unless this is a running node's applier
	open           context.Context      // ends when that node begins to close
	latestSnapshot *workaround.Snapshot // only Snapshot and Restore use it
	// halted is the reason why this node could not apply an entry or a snapshot, or nil. Once it is set, the node applies
	// nothing more, because its state would diverge. It still responds to raft, whose goroutines would otherwise block
	// forever.
	halted atomic.Pointer[error]
	log    raft.LogStore // for resolving stubs, and for reading the chunks of a restore
	// snapshotErr is the machine's error from the latest attempt to take a snapshot, or nil.
	snapshotErr atomic.Pointer[error]
	// restoreErr is the machine's error from the latest failed attempt to restore a snapshot.
	restoreErr    error
	restoreChunks atomic.Pointer[chunkList] // nil unless a restore is in progress; only Apply and Restore change it

	// These belong to the comparison of outcomes; see logic_apply.go.
	outcomes      *outcome.Log             // nil unless the applier compares them
	lastRecord    atomic.Uint64            // the highest index in outcomes, for readers that must not wait for the disk
	keeper        outcomeKeeper            // nil unless this is a running node's applier, with outcomes
	firstMismatch atomic.Pointer[mismatch] // see mismatch

	origin          stateOrigin                     // see switch_apply.go
	stopContext     atomic.Pointer[context.Context] // set during the snapshot of a stop, which it bounds
	restoredVersion atomic.Uint32                   // the version in force in the latest snapshot that was restored, or 0

	// These are for the checks in progress.go.
	busy            atomic.Bool               // Apply, StoreConfiguration or Snapshot is running
	snapshotBeganAt atomic.Pointer[time.Time] // nil unless the machine's Snapshot is running, or it loads the state of a switch
	snapshotTime    atomic.Int64              // a time.Duration: how long the latest one took

	inUse      syncutil.Mutex // the lock: held while the machine is being used
	capturesMu sync.Mutex     // guards captures; taken after the lock, if both are needed
	captures   []*capture
}

// applierEvents are the calls through which an applier reaches the rest of its node.
type applierEvents struct {
	onConfig   func()                 // a change of members is committed, or a snapshot is restored
	onCommit   func()                 // an entry is about to be applied
	onSwitch   func(index uint64)     // a switch has given the node the leader's state, found it equal, or accepted it
	onMetadata func(*format.Metadata) // a metadata entry or a snapshot has been applied
	onHalt     func(error)            // the applier has halted; called once
}

// noEvents is for an applier that belongs to no running node.
var noEvents = applierEvents{
	onConfig: func() {}, onCommit: func() {}, onSwitch: func(uint64) {}, onMetadata: func(*format.Metadata) {}, onHalt: func(error) {},
}

var _ raft.ConfigurationStore = (*applier)(nil)

// appliedCounts counts what has been applied since the node started. The compactor uses these counts to decide when a
// snapshot is due.
type appliedCounts struct{ entries, commands, bytes atomic.Uint64 }

// newApplier returns an applier for an empty machine. The caller must set its log.
func newApplier(m Machine, h Hooks, events applierEvents) *applier {
	a := &applier{applierEvents: events, machine: adapt(m), hooks: h}
	a.traits = a.machine.traits()
	a.origin.build, a.origin.types = a.traits.build, a.traits.types
	a.origin.commands = a.traits.commands
	a.machine.bind(a)
	a.applied.changed, a.appliedTerm.changed = make(chan struct{}), make(chan struct{})
	return a
}

// Apply applies a committed entry. It implements raft.FSM, and raft passes the result to the entry's future on the leader.
// The type of the result depends on the kind of entry:
//
//   - a command: []byte
//   - a proposal batch: [][]byte, with a result for each command
//   - the final entry of a restore or a switch: an error, or nil
//   - any other entry: its term, as a uint64
//
// Once the applier has halted, the result is raftnode.NotApplied, and the applied index stays where it is. The result of commands can
// also be raftnode.Withheld; see tracked.
func (a *applier) Apply(entry *raft.Log) any {
	a.onCommit()
	a.busy.Store(true)
	defer a.busy.Store(false)
	entry = a.resolveStub(entry)
	a.inUse.Lock()
	defer a.inUse.Unlock()
	if a.haltErr() != nil {
		return raftnode.NotApplied{}
	}
	a.metadata.Store(a.metadata.Load().WithOffsetOf(entry))
	var result any = entry.Term
	switch format.EntryKind(entry) {
	case format.EntryCommand:
		result = a.tracked(entry, func() any { return a.applyCommand(entry, entry.Data) })
	case format.EntryProposalBatch:
		result = a.tracked(entry, func() any { return a.applyBatch(entry) })
	case format.EntryMetadata, format.EntryMetadata2:
		if md, err := format.DecodeMetadata(entry.Data); err == nil {
			if previous := a.metadata.Load(); previous != nil {
				md.Offsets = previous.Offsets // only restores and no-op entries change them
				md.Builds = previous.Builds
				if previous.EffectiveDataFormat() < md.EffectiveDataFormat() {
					md.SwitchedAt = entry.Index
				}
			}
			a.announceFormat(entry, md)
			a.setMetadata(md)
		} else {
			a.halt(fmt.Errorf("%w: log entry %d has metadata that this release cannot read", ErrTooOld, a.externalIndex(entry.Index)))
		}
	case format.EntryNoOp:
		a.applyNoOp(entry)
	case format.EntryRestoreChunk:
		a.recordChunk(entry)
	case format.EntryRestore:
		if s, ok := format.SwitchOf(entry); ok {
			result = a.applySwitch(entry, s)
		} else {
			result = a.applyRestore(entry)
		}
	default:
		a.halt(fmt.Errorf("%w: log entry %d", ErrTooOld, a.externalIndex(entry.Index)))
	}
	if a.haltErr() != nil {
		return raftnode.NotApplied{}
	}
	a.counts.entries.Add(1)
	a.counts.bytes.Add(uint64(len(entry.Data)))
	a.advance(entry.Term, entry.Index)
	return result
}

// resolveStub returns an entry from raft's queue with its data; see workaround.ResolveStub. If the entry cannot be read, it
// halts the applier and returns nil.
func (a *applier) resolveStub(queued *raft.Log) *raft.Log {
	entry, err := workaround.ResolveStub(a.log, queued)
	if err != nil {
		a.halt(fmt.Errorf("raftstore: cannot read the committed log entry %d: %w; restart the node", a.externalIndex(queued.Index), err))
	}
	return entry
}

// applyCommand passes one command of an entry to the machine, and returns its result. It halts the applier at a command
// that this release does not know.
func (a *applier) applyCommand(entry *raft.Log, data []byte) []byte {
	if err := a.machine.checkCommand(data); err != nil {
		a.halt(fmt.Errorf("%w: log entry %d: %w", ErrTooOld, a.externalIndex(entry.Index), err))
		return nil
	}
	e := Entry{Index: a.externalIndex(entry.Index), Term: entry.Term, Data: data, MinVersion: a.metadata.Load().EffectiveVersion()}
	if a.hooks.BeforeApply != nil {
		a.hooks.BeforeApply(e)
	}
	a.counts.commands.Add(uint64(a.machine.countCommands(data)))
	a.recordActivity(e)
	return a.machine.applyAt(e, entry.AppendedAt)
}

// applyBatch applies the commands of an entry of the kind format.EntryProposalBatch in order, and returns their results.
func (a *applier) applyBatch(entry *raft.Log) [][]byte {
	results := make([][]byte, 0, proposal.ListLen(entry.Data))
	for rest := entry.Data; len(rest) > 0 && a.haltErr() == nil; {
		command, more, ok := proposal.CutList(rest)
		if !ok {
			a.halt(fmt.Errorf("log entry %d: %w", a.externalIndex(entry.Index), errTruncatedList))
			break
		}
		results = append(results, a.applyCommand(entry, command))
		rest = more
	}
	return results
}

// announceFormat tells the machine that the cluster has data format 2. The notice goes through Apply,
// because an offline command may have wrapped the machine.
func (a *applier) announceFormat(entry *raft.Log, md *format.Metadata) {
	if md.DataFormat >= format.DataFormat2 {
		a.machine.Apply(Entry{Index: a.externalIndex(entry.Index), Term: entry.Term, Data: []byte(format.DataFormat2Notice)})
	}
}

// setMetadata installs the metadata from an entry or a snapshot.
func (a *applier) setMetadata(md *format.Metadata) {
	a.metadata.Store(md)
	a.onMetadata(md)
}

// advance records that the state has reached an entry, and wakes whoever waits for that. The caller holds the lock. The
// watermarks move only after the machine has finished the entry, because a linearizable read may go ahead as soon as they
// do.
func (a *applier) advance(term, index uint64) {
	offset := a.metadata.Load().Offset().Add
	previousOffset := a.externalApplied.Load() - a.applied.get()
	if offset != previousOffset {
		a.machine.Apply(offsetNotice(index, offset))
	}
	a.machine.advance(index, offset)
	a.externalApplied.Store(index + offset)
	a.applied.set(index)
	a.appliedTerm.set(term)
	a.serveCaptures()
}

// StoreConfiguration implements raft.ConfigurationStore. Raft calls it instead of Apply for each committed change of
// members.
func (a *applier) StoreConfiguration(index uint64, _ raft.Configuration) {
	a.busy.Store(true)
	defer a.busy.Store(false)
	a.inUse.Lock()
	defer a.inUse.Unlock()
	if a.haltErr() == nil {
		// Raft does not pass the term. Keeping the previous one is safe, because a leader's first entry is never a change
		// of members.
		a.advance(a.appliedTerm.get(), index)
	}
	a.onConfig()
}

// isBehind reports whether entries up to the index committed are waiting for the machine. Comparing the indexes is not enough,
// because raft's own entries never reach the applier.
func (a *applier) isBehind(committed uint64) bool {
	return a.busy.Load() && a.applied.get() < committed
}

// progress returns a number that changes while entries are being applied, even within one long entry.
func (a *applier) progress() uint64 {
	return a.counts.commands.Load() + a.applied.get() + a.traits.steps.Load()
}

// lastSnapshotTime returns how long the machine's latest Snapshot took.
func (a *applier) lastSnapshotTime() time.Duration { return time.Duration(a.snapshotTime.Load()) }

// halt stops the applier for good because of err. Only the first call has an effect.
func (a *applier) halt(err error) {
	if a.halted.CompareAndSwap(nil, &err) {
		a.onHalt(err)
	}
}

// haltErr returns why the applier has halted, or nil.
func (a *applier) haltErr() error {
	if err := a.halted.Load(); err != nil {
		return *err
	}
	return nil
}

// Snapshot captures the state for raft, which persists it later on another goroutine. It implements raft.FSM.
func (a *applier) Snapshot() (raft.FSMSnapshot, error) {
	a.busy.Store(true)
	defer a.busy.Store(false)
	a.inUse.Lock()
	var method snapshotMethod
	defer func() {
		if method != streamLive {
			a.inUse.Unlock()
		}
	}()
	if err := a.unusable(); err != nil {
		return nil, err
	}
	// A node that started from a snapshot within a restore or a switch would lack its first entries at the final one. Offline, an
	// unfinished restore is dropped instead. At a stop, the state is exact, and so the very one that an unfinished switch has.
	online, stop := a.stopping != nil, a.stopContext.Load()
	if online && a.isReplacing() && (stop == nil || a.origin.switchBegin.Load() == 0) {
		a.abortedSnapshots.Add(1)
		return nil, errors.New("raftstore: cannot take a snapshot while a restore is in progress")
	}
	builds := a.builds()
	if stop != nil && builds.ForeignFrom != 0 {
		return nil, raft.ErrNothingNewToSnapshot // a command has just made the state a foreign one
	}
	method, state := a.machine.beginSnapshot()
	if method == encodeLive {
		var err error
		if state, err = a.snapshotState(); err != nil {
			return nil, err
		}
	}
	if stop == nil && builds.Since != 0 && a.origin.runs(builds.InForce) {
		builds.Settled = true
		a.setBuilds(builds)
	}
	s := &machineSnapshot{state: state, metadata: a.metadata.Load(), wrap: func(w io.Writer) io.Writer { return w }}
	// Pacing would keep a second copy of the state in memory for longer, or make commands wait longer for a stream. Offline and at a
	// stop, there are no clients to make way for.
	if stop != nil {
		builds.StoppedBy, builds.LastCommand = a.origin.build, a.origin.lastChange()
		s.metadata = s.metadata.WithBuilds(builds)
		s.wrap = func(w io.Writer) io.Writer { return steppingWriter{cancelableWriter{*stop, w}, a.traits.steps} }
	} else if method == streamLive {
		s.wrap = func(w io.Writer) io.Writer { return cancelableWriter{a.open, w} }
	} else if online && method == encodeLive {
		s.wrap = func(w io.Writer) io.Writer { return &pacedWriter{w: w, stopping: a.stopping, since: time.Now()} }
	}
	a.latestSnapshot = workaround.NewSnapshot(s)
	return a.latestSnapshot, nil
}

// isReplacing reports whether a restore or a switch has begun, and has not ended yet.
func (a *applier) isReplacing() bool {
	return a.restoreChunks.Load() != nil || a.origin.switchBegin.Load() != 0
}

// snapshotState captures the machine's state.
func (a *applier) snapshotState() (Snapshot, error) {
	began := time.Now()
	a.snapshotBeganAt.Store(&began)
	s, err := a.machine.Snapshot()
	a.snapshotBeganAt.Store(nil)
	a.snapshotTime.Store(int64(time.Since(began)))
	if err != nil {
		a.snapshotErr.Store(&err)
		return nil, err
	}
	a.snapshotErr.Store(nil)
	return s, nil
}

// snapshotCause returns the machine's own error if that is why raft's snapshot has failed with err, which raft does not wrap.
// Otherwise, it returns err. earlier is the value of snapshotErr from before that snapshot.
func (a *applier) snapshotCause(err error, earlier *error) error {
	if cause := a.snapshotErr.Load(); cause != nil && cause != earlier {
		return *cause
	}
	return err
}

// machineSnapshot is a Snapshot of the machine, together with the cluster's metadata at the same index. It implements
// raft.FSMSnapshot.
type machineSnapshot struct {
	state    Snapshot
	metadata *format.Metadata
	wrap     func(io.Writer) io.Writer // paces or ends the writing
}

// Persist writes the header and the state. It leaves it to raft to close or cancel the sink.
func (s *machineSnapshot) Persist(sink raft.SnapshotSink) error {
	return format.WriteSnapshot(s.wrap(sink), s.metadata, func(w io.Writer) error {
		_, err := s.state.WriteTo(w)
		return err
	})
}

func (s *machineSnapshot) Release() { s.state.Release() }

// Restore replaces the state with one of raft's snapshots, at startup or when the leader has sent one. It implements
// raft.FSM. It reads what machineSnapshot.Persist wrote, with the position filled in by storage.SnapshotStore.Open.
func (a *applier) Restore(rc io.ReadCloser) error {
	defer rc.Close()
	a.inUse.Lock()
	defer a.inUse.Unlock()
	if err := a.haltErr(); err != nil {
		return err
	}
	header, state, err := format.OpenSnapshot(rc)
	if err != nil {
		return err
	}
	version := header.Metadata.EffectiveVersion()
	if err := a.machine.checkReplayable(version); err != nil {
		a.halt(err)
		return err
	}
	if err := a.restoreMachine(state, header.Index); err != nil {
		if errors.Is(err, ErrDataLoss) { // without a halt, raft would try an older snapshot, or fetch this one forever
			a.halt(fmt.Errorf("the snapshot at log entry %d: %w", header.Metadata.ExternalIndex(header.Index), err))
		}
		a.restoreErr = err
		return err
	}
	a.restoredVersion.Store(version)
	builds := header.Metadata.CurrentBuilds()
	lastCommand := builds.LastCommand
	builds.StoppedBy, builds.LastCommand = format.Build{}, 0
	if header.Metadata != nil {
		a.setMetadata(header.Metadata.WithBuilds(builds))
	}
	a.trackReplacement(header.Index)
	a.resumeLogTime()
	a.restoreChunks.Store(nil)
	a.restores.Add(1)
	if a.latestSnapshot != nil && a.latestSnapshot.AbortOrWait() {
		a.abortedSnapshots.Add(1)
	}
	a.advance(header.Term, header.Index)
	if lastCommand > header.Metadata.Offset().From {
		a.machine.restored(lastCommand)
	}
	a.onConfig()
	return nil
}

// restoreMachine replaces the machine's state with the one at an index, from a snapshot or an archive.
func (a *applier) restoreMachine(state io.Reader, index uint64) error {
	a.traits.clock.beforeRestore(index)
	return a.machine.Restore(state)
}

// hasUserData reports whether the state may hold something that a user has put there.
func (a *applier) hasUserData() bool {
	if a.traits.HasUserData != nil {
		return a.traits.HasUserData()
	}
	return a.activity.Load() != nil || a.restores.Load() > 0
}

// recordActivity is called before a command is applied. It records the first command of each term that is not housekeeping,
// and every reinstatement. From these, package membership tells whether the cluster has really been in use.
func (a *applier) recordActivity(e Entry) {
	reinstates := a.traits.IsReinstatement != nil && a.traits.IsReinstatement(e.Data)
	latest := a.activity.Load()
	noneInTerm := latest == nil || latest.Term < e.Term
	if reinstates || (noneInTerm && !a.isHousekeeping(e.Data)) {
		a.activity.Store(&membership.Activity{Term: e.Term, At: time.Now(), Reinstates: reinstates})
	}
}

// isHousekeeping reports whether the nodes have written a command on their own, rather than for a user.
func (a *applier) isHousekeeping(command []byte) bool {
	return a.traits.IsHousekeeping != nil && a.traits.IsHousekeeping(command)
}

// capture is a request for the state at exactly one log index. Verify uses it to compare all nodes at the same index.
type capture struct {
	index uint64
	take  func() (Snapshot, error) // called with the applier's lock held
	done  chan struct{}            // closed when state and err are set

	state Snapshot // nil if the node has passed the index
	err   error
}

// captureAt waits until the machine has reached an index, and calls take before the next entry is applied. It returns nil
// and no error if the machine has already passed that index.
func (a *applier) captureAt(ctx context.Context, index uint64, take func() (Snapshot, error)) (Snapshot, error) {
	c := &capture{index: index, take: take, done: make(chan struct{})}
	if err := a.inUse.Acquire(ctx); err != nil {
		return nil, err
	}
	a.capturesMu.Lock()
	a.captures = append(a.captures, c)
	a.capturesMu.Unlock()
	a.serveCaptures()
	a.inUse.Unlock()

	select {
	case <-c.done:
	case <-ctx.Done():
		a.capturesMu.Lock()
		defer a.capturesMu.Unlock()
		// If the capture is no longer listed, it was served just now. Return it then, so that the caller releases the
		// snapshot.
		if i := slices.Index(a.captures, c); i >= 0 {
			a.captures = slices.Delete(a.captures, i, i+1)
			return nil, ctx.Err()
		}
	}
	return c.state, c.err
}

// serveCaptures completes the captures whose index has been reached or passed. The caller holds the lock.
func (a *applier) serveCaptures() {
	a.capturesMu.Lock()
	defer a.capturesMu.Unlock()
	a.captures = slices.DeleteFunc(a.captures, func(c *capture) bool {
		applied := a.applied.get()
		if applied < c.index {
			return false
		}
		if c.err = a.haltErr(); c.err == nil && applied == c.index {
			c.state, c.err = c.take()
		}
		close(c.done)
		return true
	})
}

// watermark is a log index or a term that goroutines can wait for. Moving it takes no lock unless somebody is waiting. Its
// owner must create the channel changed.
type watermark struct {
	value   atomic.Uint64
	waiters atomic.Int32
	mu      sync.Mutex    // guards changed
	changed chan struct{} // closed and replaced when value changes and somebody is waiting
}

func (w *watermark) get() uint64 { return w.value.Load() }

// set moves the watermark to v. Calls must not overlap.
func (w *watermark) set(v uint64) {
	w.value.Store(v)
	w.notify()
}

// raise moves the watermark up to v, unless it is already higher. It is safe for concurrent use.
func (w *watermark) raise(v uint64) {
	for old := w.get(); old < v && !w.value.CompareAndSwap(old, v); {
		old = w.get()
	}
	w.notify()
}

// notify wakes the waiters, if there are any.
func (w *watermark) notify() {
	if w.waiters.Load() == 0 {
		return
	}
	w.mu.Lock()
	close(w.changed)
	w.changed = make(chan struct{})
	w.mu.Unlock()
}

// wait returns nil once the watermark is at least v. It fails if ctx ends first, or with ErrClosed if closed, which may be
// nil, is closed.
func (w *watermark) wait(ctx context.Context, v uint64, closed <-chan struct{}) error {
	if w.get() >= v {
		return nil
	}
	// Register before taking the channel, so that any later set sees this waiter.
	w.waiters.Add(1)
	defer w.waiters.Add(-1)
	for {
		w.mu.Lock()
		ch := w.changed
		w.mu.Unlock()
		if w.get() >= v {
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
