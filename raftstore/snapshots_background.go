package raftstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/fingerprint"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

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
	node    *raftnode.Node
	storage *storage.Storage
	applier *applier
	metrics *metrics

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
	a := b.applier
	index, restores := a.applied.get(), a.restores.Load()
	matchesLive, sessionTimes := a.typed.Sample(quickChecksumValues), a.typed.SessionTimes()
	ctx := b.node.Gate.Ctx
	return b.detach(ctx, func(w io.Writer) (n int64, err error) {
		var copyErr error
		if buildErr := b.withCopy(ctx, index, func(rebuilt *replicatedMachine) {
			if copyErr = b.checkCopy(rebuilt, index, matchesLive); copyErr == nil {
				rebuilt.SetSessionTimes(sessionTimes)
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
				b.node.Logger.Warn("raftstore: taking a snapshot of the live state instead of a copy, which holds up commands", "why", copyErr)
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
		b.node.Background.Go(func() {
			_, err := write(pipeWriter)
			pipeWriter.CloseWithError(err)
		})
		return io.Copy(w, pipeReader)
	}
}

// checkCopy returns an error if the rebuilt copy is not what clients have seen, either in its latest results or in its state.
// matchesLive compares a state with a sample of the live one at index.
func (b *rebuilder) checkCopy(rebuilt *replicatedMachine, index uint64, matchesLive func(any) bool) error {
	mismatches := b.metrics.mismatches.WithLabelValues(b.node.ID)
	if differ := b.applier.typed.ResultLog().Compare(rebuilt.ResultLog().Encode(0)); len(differ) > 0 {
		mismatches.Add(float64(len(differ)))
		return fmt.Errorf("the command at log index %d had a different result when it was replayed; %s",
			b.applier.externalIndex(differ[0]), determinismAdvice)
	}
	if !matchesLive(rebuilt.State()) {
		mismatches.Inc()
		return fmt.Errorf("the state at log index %d was different when the log was replayed; %s",
			b.applier.externalIndex(index), determinismAdvice)
	}
	return nil
}

// checksum is like snapshot, but the result writes only a checksum of the state. A small state is hashed at once, without a
// copy.
func (b *rebuilder) checksum(ctx context.Context, scope fingerprint.Scope) Snapshot {
	if sum, small := b.applier.typed.Checksum(scope, quickChecksumValues); small {
		return checksumSnapshot(sum)
	}
	index := b.applier.applied.get()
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
			b.metrics.mismatches.WithLabelValues(b.node.ID).Inc()
			err = fmt.Errorf("the program panicked when the log was replayed, as it would after a restart; "+
				"rebuild caches in Config.Setup: %v\n%s", recovered, debug.Stack())
		}
	}()
	rebuilt := newApplier(b.applier.typed.newEmpty(), Hooks{}, noEvents)
	rebuilt.log = b.storage.Log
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
	list, err := b.storage.Snapshots.List()
	i := slices.IndexFunc(list, func(m *raft.SnapshotMeta) bool { return m.Index <= index })
	if err != nil || i < 0 {
		return err
	}
	_, state, err := b.storage.Snapshots.Open(list[i].ID)
	if err != nil {
		return err
	}
	return into.Restore(cancelableReader{ctx, state})
}
