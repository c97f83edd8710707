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
)

// With Config.BackgroundSnapshots, a node leaves its live state alone. It builds a second copy from the previous
// snapshot and the log, encodes that, and drops it.

const (
	// quickChecksum is the number of values in a state whose checksum holds up commands for about 10 ms.
	quickChecksum = 200_000
	// longPause is how long a snapshot may hold up commands before the node suggests BackgroundSnapshots.
	longPause = 250 * time.Millisecond
)

// rebuilder builds copies of the state of a Replicated.
type rebuilder struct {
	s    *Store
	turn *semaphore.Weighted // there is only one copy at a time
	// failed means that the latest copy was unusable, so the next snapshot is taken from the live state.
	failed atomic.Bool
}

// laterSnapshot is a Snapshot that does all its work in WriteTo.
type laterSnapshot func(io.Writer) (int64, error)

func (f laterSnapshot) WriteTo(w io.Writer) (int64, error) { return f(w) }
func (laterSnapshot) Release()                             {}

// snapshot returns a snapshot of the current state. The caller has exclusive use of the machine.
func (b *rebuilder) snapshot() Snapshot {
	a := b.s.applier
	index, restores := a.applied.get(), a.restored.Load()
	agrees := a.typed.Sample(quickChecksum)
	ctx := b.s.node.Gate.Ctx
	return b.detach(ctx, func(w io.Writer) (n int64, err error) {
		var why error
		if buildErr := b.withCopy(ctx, index, func(second *replicatedMachine) {
			if why = b.compare(second, index, agrees); why == nil {
				n, err = second.WriteSnapshot(w)
			}
		}); buildErr != nil {
			why = buildErr
		}
		switch {
		case why != nil && ctx.Err() != nil:
			return 0, ErrClosed
		case why != nil:
			if a.restored.Load() == restores { // otherwise the leader's snapshot has replaced the log
				b.s.log.Warn("raftstore: taking a snapshot of the live state instead of a copy, which holds up commands", "why", why)
				b.failed.Store(true)
			}
			a.disturbed.Add(1)
			return 0, fmt.Errorf("raftstore: the snapshot cannot be built in the background: %w", why)
		case err == nil:
			a.snapshotErr.Store(nil)
		case errors.Is(err, ErrDataLoss):
			a.snapshotErr.Store(new(err))
		}
		return n, err
	})
}

// detach returns a snapshot that fails as soon as ctx ends, even if write is busy decoding. raft waits for it to shut down.
func (b *rebuilder) detach(ctx context.Context, write laterSnapshot) laterSnapshot {
	return func(w io.Writer) (int64, error) {
		out, in := io.Pipe()
		defer out.Close()
		defer context.AfterFunc(ctx, func() { in.CloseWithError(ErrClosed) })()
		b.s.node.Background.Go(func() {
			_, err := write(in)
			in.CloseWithError(err)
		})
		return io.Copy(w, out)
	}
}

// compare returns an error if a copy is not what clients have seen. agrees is a sample of the live state.
func (b *rebuilder) compare(second *replicatedMachine, index uint64, agrees func(any) bool) error {
	mismatches := b.s.metrics.mismatches.WithLabelValues(b.s.cfg.NodeID)
	if differ := b.s.applier.typed.ResultLog().Compare(second.ResultLog().Encode(0)); len(differ) > 0 {
		mismatches.Add(float64(len(differ)))
		return fmt.Errorf("the command at log index %d had a different result when it was replayed; %s",
			b.s.applier.show(differ[0]), determinismAdvice)
	}
	if !agrees(second.State()) {
		mismatches.Inc()
		return fmt.Errorf("the state at log index %d was different when the log was replayed; %s", b.s.applier.show(index), determinismAdvice)
	}
	return nil
}

// checksum is like snapshot, but the Snapshot writes only a checksum of the state.
func (b *rebuilder) checksum(ctx context.Context, scope fingerprint.Scope) Snapshot {
	if sum, small := b.s.applier.typed.Checksum(scope, quickChecksum); small {
		return checksumSnapshot(sum)
	}
	index := b.s.applier.applied.get()
	return laterSnapshot(func(w io.Writer) (int64, error) {
		var sum uint64
		if err := b.withCopy(ctx, index, func(second *replicatedMachine) { sum, _ = second.Checksum(scope, math.MaxInt) }); err != nil {
			return 0, err
		}
		return checksumSnapshot(sum).WriteTo(w)
	})
}

// withCopy calls use with a copy of the state at an index.
func (b *rebuilder) withCopy(ctx context.Context, index uint64, use func(*replicatedMachine)) error {
	if err := b.turn.Acquire(ctx, 1); err != nil {
		return err
	}
	defer b.turn.Release(1)
	second, err := b.build(ctx, index)
	if err == nil {
		use(second)
	}
	return err
}

func (b *rebuilder) build(ctx context.Context, index uint64) (_ *replicatedMachine, err error) {
	defer func() {
		if why := recover(); why != nil { // the live state has survived the same commands
			b.s.metrics.mismatches.WithLabelValues(b.s.cfg.NodeID).Inc()
			err = fmt.Errorf("the program panicked when the log was replayed, as it would after a restart; "+
				"rebuild caches in Config.Setup: %v\n%s", why, debug.Stack())
		}
	}()
	second := newApplier(b.s.applier.typed.empty(), Hooks{}, func() {})
	second.log = b.s.storage.Log
	if err := b.restore(ctx, second, index); err != nil {
		return nil, err
	}
	for i := second.applied.get() + 1; i <= index; i++ {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		var l raft.Log
		if err := second.log.GetLog(i, &l); err != nil {
			return nil, fmt.Errorf("read log entry %d: %w", i, err)
		}
		if l.Type == raft.LogCommand {
			second.Apply(&l)
		}
	}
	return second.typed, second.whyHalted()
}

// restore loads the latest snapshot that is not after index, if there is one.
func (b *rebuilder) restore(ctx context.Context, into *applier, index uint64) error {
	list, err := b.s.storage.Snapshots.List()
	i := slices.IndexFunc(list, func(m *raft.SnapshotMeta) bool { return m.Index <= index })
	if err != nil || i < 0 {
		return err
	}
	_, state, err := b.s.storage.Snapshots.Open(list[i].ID)
	if err != nil {
		return err
	}
	return into.Restore(cancelableReader{ctx, state})
}
