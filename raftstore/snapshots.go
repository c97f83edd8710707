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

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/fingerprint"
)

// compactor keeps the data directory in order: it takes snapshots, and checks that the files are in place.
type compactor struct{ *Store }

// raft decides by the number of entries when to take a snapshot and how much log
// to keep behind it. Since an entry can hold hundreds of commands, this node does
// its own counting.

const (
	noSnapshotThreshold = math.MaxInt64 // disables raft's own SnapshotThreshold
	// maxTrailing is the maximum size of the log kept behind a snapshot, in bytes.
	maxTrailing = 64 << 20
	// By default, a snapshot is due after minCommands, or after one command for every bytesPerCommand of the latest
	// snapshot if that is more. So the cost of snapshots per command doesn't grow with the state, and replaying the
	// log after a restart takes about as long as reading the snapshot.
	minCommands     = 8192
	bytesPerCommand = 512
)

// compact takes snapshots until the node stops.
func (co *compactor) compact() {
	t := &co.applier.tally
	var entries, commands, bytes uint64 // at the last snapshot
	var replaced time.Time              // when an unreadable snapshot last called for a new one
	for {
		wait := co.cfg.SnapshotInterval + rand.N(co.cfg.SnapshotInterval) // jitter, so that nodes don't all snapshot at once
		select {
		case <-time.After(wait):
			if !snapshotDue(t.commands.Load()-commands, t.bytes.Load()-bytes, co.cfg.SnapshotThreshold, co.latestSnapshotSize) {
				continue
			}
		case err := <-co.storage.Snapshots.Unreadable: // a follower that needs it could never catch up
			if time.Since(replaced) < time.Second { // the disk may refuse the new one too
				continue
			}
			replaced = time.Now()
			co.log.Error("raftstore: the latest snapshot cannot be read; taking a new one; check the disk", "error", err)
		case <-co.node.Stopped:
			return
		}
		trailing := co.cfg.TrailingLogs
		if size := t.bytes.Load() - bytes; size > 0 {
			trailing = min(trailing, maxTrailing*(t.entries.Load()-entries)/size)
		}
		e, c, b := t.entries.Load(), t.commands.Load(), t.bytes.Load() // later ones may not be in the snapshot
		err := co.node.Reconfigure(func(c *raft.ReloadableConfig) { c.TrailingLogs = trailing })
		if err == nil {
			err = co.node.Raft.Snapshot().Error() // raft logs failures
		}
		if r := co.applier.rebuilder; r != nil && r.failed.Load() {
			err = co.node.Raft.Snapshot().Error()
		}
		if err == nil || errors.Is(err, raft.ErrNothingNewToSnapshot) {
			entries, commands, bytes = e, c, b
		}
	}
}

// snapshotDue reports whether this many commands and bytes of log call for a snapshot. threshold is
// Config.SnapshotThreshold, and latest returns the size of the latest snapshot.
func snapshotDue(commands, bytes, threshold uint64, latest func() uint64) bool {
	if commands < cmp.Or(threshold, minCommands) && bytes < maxTrailing {
		return false
	}
	if threshold != 0 {
		return true
	}
	size := latest()
	return commands >= max(minCommands, size/bytesPerCommand) || bytes >= max(maxTrailing, size)
}

// latestSnapshotSize returns 0 if there is no snapshot, or if it cannot be read.
func (co *compactor) latestSnapshotSize() uint64 {
	list, err := co.storage.Snapshots.List()
	if err != nil || len(list) == 0 {
		return 0
	}
	return uint64(list[0].Size)
}

// tendDataDir notices the loss of an idle node's files.
func (co *compactor) tendDataDir() {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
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
	paceWork = 2 * time.Millisecond   // rest after this much work,
	paceRest = 2                      // this many times as long as the work took,
	paceMost = 100 * time.Millisecond // but at most this long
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
		err = p.rest(min(paceRest*worked, paceMost))
		p.since = time.Now()
	}
	return n, err
}

func (p *pacedWriter) rest(d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-p.stopping:
		return ErrClosed
	}
}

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
