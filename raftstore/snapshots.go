package raftstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/fingerprint"
)

// This file decides when the node takes a snapshot and compacts its log (compactor), and keeps snapshots from slowing down
// commands (pacedWriter and rebuilder). The snapshot itself is taken by applier.Snapshot. The compactor also checks
// that the files in the data directory still exist.
//
// Raft uses the number of entries to decide when to take a snapshot, and how much log to keep behind it. But an entry
// can hold thousands of commands, so raft's own trigger is disabled, and the compactor counts commands and bytes instead.

// compactor keeps the data directory in order: it takes snapshots, and checks that the files are in place.
type compactor struct{ *Store }

const (
	noSnapshotThreshold = math.MaxInt64 // disables raft's own SnapshotThreshold
	// maxTrailingBytes limits the log that is kept behind a snapshot. That much new log also makes a snapshot due.
	maxTrailingBytes = 64 << 20
	// By default, a snapshot is due after minSnapshotCommands, or after one command for every bytesPerCommand of the latest
	// snapshot if that is more. So the cost of snapshots per command doesn't grow with the state, and replaying the log
	// after a restart takes about as long as reading the snapshot.
	minSnapshotCommands = 8192
	bytesPerCommand     = 512
)

// compact takes a snapshot whenever one is due, or when the latest cannot be read. Raft then compacts the log. It runs
// until the node stops.
func (co *compactor) compact() {
	counts := &co.applier.counts
	var entries, commands, bytes uint64 // the counts at the last snapshot
	var replacedAt time.Time            // when an unreadable snapshot last called for a new one
	for {
		delay := co.cfg.SnapshotInterval + rand.N(co.cfg.SnapshotInterval) // jitter, so that nodes don't all snapshot at once
		select {
		case <-time.After(delay):
			if !snapshotDue(counts.commands.Load()-commands, counts.bytes.Load()-bytes, co.cfg.SnapshotThreshold, co.latestSnapshotSize) {
				continue
			}
		case err := <-co.storage.Snapshots.Unreadable: // a follower that needs the snapshot could never catch up
			if time.Since(replacedAt) < time.Second { // the disk may refuse the new one too
				continue
			}
			replacedAt = time.Now()
			co.log.Error("raftstore: the latest snapshot cannot be read; taking a new one; check the disk", "error", err)
		case <-co.node.Stopped:
			return
		}
		if co.logic.mayBeRefused() || co.applier.origin.switchBegin.Load() != 0 {
			continue
		}
		// Raft counts the trailing log in entries, so convert maxTrailingBytes by the average size of the recent ones.
		trailing := co.cfg.TrailingLogs
		if size := counts.bytes.Load() - bytes; size > 0 {
			trailing = min(trailing, maxTrailingBytes*(counts.entries.Load()-entries)/size)
		}
		// Read the counts first, because entries that are applied later may not be in the snapshot.
		newEntries := counts.entries.Load()
		newCommands := counts.commands.Load()
		newBytes := counts.bytes.Load()
		err := co.node.Reconfigure(func(c *raft.ReloadableConfig) { c.TrailingLogs = trailing })
		if err == nil {
			err = co.node.Raft.Snapshot().Error() // raft logs failures
		}
		if r := co.applier.rebuilder; r != nil && r.failed.Load() { // the copy was unusable, so this one uses the live state
			err = co.node.Raft.Snapshot().Error()
		}
		if err == nil || errors.Is(err, raft.ErrNothingNewToSnapshot) {
			entries = newEntries
			commands = newCommands
			bytes = newBytes
		}
	}
}

// snapshotDue reports whether this many commands and bytes of log since the latest snapshot call for a new one. threshold
// is Config.SnapshotThreshold. latestSize returns the size of the latest snapshot, and is called only if that matters.
func snapshotDue(commands, bytes, threshold uint64, latestSize func() uint64) bool {
	if commands < cmp.Or(threshold, minSnapshotCommands) && bytes < maxTrailingBytes {
		return false
	}
	if threshold != 0 {
		return true
	}
	size := latestSize()
	return commands >= max(minSnapshotCommands, size/bytesPerCommand) || bytes >= max(maxTrailingBytes, size)
}

// latestSnapshotSize returns the size of the latest snapshot in bytes, or 0 if there is none or it cannot be read.
func (co *compactor) latestSnapshotSize() uint64 {
	list, err := co.storage.Snapshots.List()
	if err != nil || len(list) == 0 {
		return 0
	}
	return uint64(list[0].Size)
}

// watchDataDir checks once a second that the node's files still exist, until the node stops. Each append checks that too,
// but an idle node makes none.
func (co *compactor) watchDataDir() {
	for {
		select {
		case <-time.After(retry.UntilTick(time.Second)):
			co.storage.CheckFiles()
		case <-co.node.Stopped:
			return
		}
	}
}

// A snapshot of a large state takes seconds of CPU time, and nobody is waiting for it. At full speed it would
// slow down client requests, so it alternates between working and resting. On a busy machine the same work
// takes longer, so the rests get longer too.
const (
	paceWork       = 2 * time.Millisecond   // rest after this much work,
	paceRestFactor = 2                      // this many times as long as the work took,
	maxPaceRest    = 100 * time.Millisecond // but at most this long
)

// pacedWriter rests between writes. It fails once stopping is closed, so that a
// node can stop without waiting for a snapshot.
type pacedWriter struct {
	w        io.Writer
	stopping <-chan struct{}
	since    time.Time // start of the work since the last rest
}

func (p *pacedWriter) Write(b []byte) (int, error) {
	n, err := p.w.Write(b)
	if worked := time.Since(p.since); err == nil && worked >= paceWork {
		err = p.rest(min(paceRestFactor*worked, maxPaceRest))
		p.since = time.Now()
	}
	return n, err
}

// rest sleeps for d, or fails with ErrClosed when stopping is closed.
func (p *pacedWriter) rest(d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-p.stopping:
		return ErrClosed
	}
}

const (
	// quickChecksumValues is how many values of the live state can be hashed while holding up commands for about 10 ms.
	quickChecksumValues = 200_000
	// longPause is how long a snapshot may hold up commands before the node suggests BackgroundSnapshots.
	longPause = 250 * time.Millisecond
	// veryLongPause is the pause from which Member.Warning suggests that too.
	veryLongPause = time.Second
)

// rebuilder implements Config.BackgroundSnapshots for a Replicated. Instead of encoding the live state, which would hold up
// commands, it builds a second copy from the previous snapshot and the log, encodes that, and drops it. The entries that it
// needs are still there, because raft compacts the log only after a snapshot.
//
// The copy equals the live state only if the program is deterministic. So it is compared with the live state before it is
// written, and a snapshot of the live state takes its place if they differ.
type rebuilder struct {
	store    *Store
	copySlot *semaphore.Weighted // allows only one copy at a time, to bound the memory
	// failed means that the latest copy was unusable, so the next snapshot is taken from the live state.
	failed atomic.Bool
}

// lazySnapshot is a Snapshot that captures nothing, and does all its work in WriteTo.
type lazySnapshot func(io.Writer) (int64, error)

func (f lazySnapshot) WriteTo(w io.Writer) (int64, error) { return f(w) }
func (lazySnapshot) Release()                             {}

// snapshot returns a snapshot that rebuilds the state at the current index when it is written. The caller holds the
// applier's lock.
func (b *rebuilder) snapshot() Snapshot {
	a := b.store.applier
	index, restores := a.applied.get(), a.restores.Load()
	matchesLive, copySessionTimes := a.typed.Sample(quickChecksumValues), a.typed.SessionTimes()
	ctx := b.store.node.Gate.Ctx
	return b.detach(ctx, func(w io.Writer) (n int64, err error) {
		var copyErr error
		if buildErr := b.withCopy(ctx, index, func(rebuilt *replicatedMachine) {
			if copyErr = b.checkCopy(rebuilt, index, matchesLive); copyErr == nil {
				copySessionTimes(rebuilt.Machine)
				n, err = rebuilt.WriteSnapshot(w)
			}
		}); buildErr != nil {
			copyErr = buildErr
		}
		switch {
		case copyErr != nil && ctx.Err() != nil:
			return 0, ErrClosed
		case copyErr != nil:
			if a.restores.Load() == restores { // otherwise the leader's snapshot has replaced the log
				b.store.log.Warn("raftstore: taking a snapshot of the live state instead of a copy, which holds up commands", "why", copyErr)
				b.failed.Store(true)
			}
			a.abortedSnapshots.Add(1)
			return 0, fmt.Errorf("raftstore: the snapshot cannot be built in the background: %w", copyErr)
		case err == nil:
			a.snapshotErr.Store(nil)
		case errors.Is(err, ErrDataLoss):
			a.snapshotErr.Store(new(err))
		}
		return n, err
	})
}

// detach runs write on a goroutine of its own, so that the returned snapshot can fail as soon as ctx ends, even while write
// is busy decoding. Raft's shutdown waits for a running snapshot.
func (b *rebuilder) detach(ctx context.Context, write lazySnapshot) lazySnapshot {
	return func(w io.Writer) (int64, error) {
		pipeReader, pipeWriter := io.Pipe()
		defer pipeReader.Close()
		defer context.AfterFunc(ctx, func() { pipeWriter.CloseWithError(ErrClosed) })()
		b.store.node.Background.Go(func() {
			_, err := write(pipeWriter)
			pipeWriter.CloseWithError(err)
		})
		return io.Copy(w, pipeReader)
	}
}

// checkCopy returns an error if the rebuilt copy is not what clients have seen, either in its latest results or in its state.
// matchesLive compares a state with a sample of the live one at index.
func (b *rebuilder) checkCopy(rebuilt *replicatedMachine, index uint64, matchesLive func(any) bool) error {
	mismatches := b.store.metrics.mismatches.WithLabelValues(b.store.cfg.NodeID)
	if differ := b.store.applier.typed.ResultLog().Compare(rebuilt.ResultLog().Encode(0)); len(differ) > 0 {
		mismatches.Add(float64(len(differ)))
		return fmt.Errorf("the command at log index %d had a different result when it was replayed; %s",
			b.store.applier.externalIndex(differ[0]), determinismAdvice)
	}
	if !matchesLive(rebuilt.State()) {
		mismatches.Inc()
		return fmt.Errorf("the state at log index %d was different when the log was replayed; %s",
			b.store.applier.externalIndex(index), determinismAdvice)
	}
	return nil
}

// checksum is like snapshot, but the result writes only a checksum of the state. A small state is hashed at once, without a
// copy.
func (b *rebuilder) checksum(ctx context.Context, scope fingerprint.Scope) Snapshot {
	if sum, small := b.store.applier.typed.Checksum(scope, quickChecksumValues); small {
		return checksumSnapshot(sum)
	}
	index := b.store.applier.applied.get()
	return lazySnapshot(func(w io.Writer) (int64, error) {
		var sum uint64
		if err := b.withCopy(ctx, index, func(rebuilt *replicatedMachine) { sum, _ = rebuilt.Checksum(scope, math.MaxInt) }); err != nil {
			return 0, err
		}
		return checksumSnapshot(sum).WriteTo(w)
	})
}

// withCopy calls use with a copy of the state at an index.
func (b *rebuilder) withCopy(ctx context.Context, index uint64, use func(*replicatedMachine)) error {
	if err := b.copySlot.Acquire(ctx, 1); err != nil {
		return err
	}
	defer b.copySlot.Release(1)
	rebuilt, err := b.build(ctx, index)
	if err == nil {
		use(rebuilt)
	}
	return err
}

// build returns a new machine with the state at an index. It turns a panic of the program into an error.
func (b *rebuilder) build(ctx context.Context, index uint64) (_ *replicatedMachine, err error) {
	defer func() {
		if recovered := recover(); recovered != nil { // the live state has survived the same commands
			b.store.metrics.mismatches.WithLabelValues(b.store.cfg.NodeID).Inc()
			err = fmt.Errorf("the program panicked when the log was replayed, as it would after a restart; "+
				"rebuild caches in Config.Setup: %v\n%s", recovered, debug.Stack())
		}
	}()
	rebuilt := newApplier(b.store.applier.typed.newEmpty(), Hooks{}, func() {})
	rebuilt.log = b.store.storage.Log
	if err := b.restore(ctx, rebuilt, index); err != nil {
		return nil, err
	}
	for i := rebuilt.applied.get() + 1; i <= index; i++ {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		var entry raft.Log
		if err := rebuilt.log.GetLog(i, &entry); err != nil {
			return nil, fmt.Errorf("read log entry %d: %w", i, err)
		}
		if entry.Type == raft.LogCommand {
			rebuilt.Apply(&entry)
		}
	}
	return rebuilt.typed, rebuilt.haltErr()
}

// restore loads the latest snapshot that is not after index into an applier. If there is none, the applier stays empty.
func (b *rebuilder) restore(ctx context.Context, into *applier, index uint64) error {
	list, err := b.store.storage.Snapshots.List()
	i := slices.IndexFunc(list, func(m *raft.SnapshotMeta) bool { return m.Index <= index })
	if err != nil || i < 0 {
		return err
	}
	_, state, err := b.store.storage.Snapshots.Open(list[i].ID)
	if err != nil {
		return err
	}
	return into.Restore(cancelableReader{ctx, state})
}
