package raftstore

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"math/rand/v2"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// This file decides when the node takes a snapshot and compacts its log (compactor), and keeps snapshots from slowing down
// commands (pacedWriter). The snapshot itself is taken by applier.Snapshot. The compactor also checks
// that the files in the data directory still exist.
//
// Raft uses the number of entries to decide when to take a snapshot, and how much log to keep behind it. But an entry
// can hold thousands of commands, so raft's own trigger is disabled, and the compactor counts commands and bytes instead.

// compactor keeps the data directory in order: it takes snapshots, and checks that the files are in place.
type compactor struct {
	cfg     *Config
	node    *raftnode.Node
	storage *storage.Storage
	applier *applier
	logic   *logicGuard

	saving   syncutil.Mutex // held while raft takes a snapshot
	trailing uint64         // how many entries a regular snapshot leaves in the log; guarded by saving
}

const (
	noSnapshotThreshold = math.MaxInt64 // disables raft's own SnapshotThreshold
	// maxTrailingBytes limits the log that is kept behind a snapshot. That much new log also makes a snapshot due.
	maxTrailingBytes = 64 << 20
	// By default, a snapshot is due after minSnapshotCommands, or after one command for every bytesPerCommand of the latest
	// snapshot if that is more. So the cost of snapshots per command doesn't grow with the state, and replaying the log
	// after a restart takes about as long as reading the snapshot.
	minSnapshotCommands = 8192
	bytesPerCommand     = 512
	// maxForeignLog is how much new log it takes until a foreign state is worth a snapshot. Without one, the node's files still give the
	// build in force an exact state.
	maxForeignLog = 512 << 20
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
			if co.applier.builds().ForeignFrom != 0 && counts.bytes.Load()-bytes < maxForeignLog {
				continue
			}
			if !snapshotDue(counts.commands.Load()-commands, counts.bytes.Load()-bytes, co.cfg.SnapshotThreshold, co.latestSnapshotSize) {
				continue
			}
		case err := <-co.storage.Snapshots.Unreadable: // a follower that needs the snapshot could never catch up
			if time.Since(replacedAt) < time.Second { // the disk may refuse the new one too
				continue
			}
			replacedAt = time.Now()
			co.node.Logger.Error("raftstore: the latest snapshot cannot be read; taking a new one; check the disk", "error", err)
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
		co.saving.Lock()
		co.trailing = trailing
		err := co.save(trailing) // raft logs failures
		if co.applier.machine.shouldRepeatSnapshot() {
			err = co.save(trailing)
		}
		co.saving.Unlock()
		if err == nil || errors.Is(err, raft.ErrNothingNewToSnapshot) {
			entries = newEntries
			commands = newCommands
			bytes = newBytes
		}
	}
}

// save makes raft take a snapshot, and keep this many entries behind it. The caller holds co.saving.
func (co *compactor) save(trailing uint64) error {
	if err := co.node.Reconfigure(func(c *raft.ReloadableConfig) { c.TrailingLogs = trailing }); err != nil {
		return err
	}
	co.applier.machine.prepareSnapshot()
	return co.node.WaitFuture(co.node.Raft.Snapshot())
}

// takeSnapshot makes raft take a snapshot, and returns the id of the newest one. It tries again if the snapshot was aborted
// by a restore, or because a copy of the state was unusable.
func (co *compactor) takeSnapshot(ctx context.Context) (string, error) {
	if err := co.applier.applied.wait(ctx, co.logic.replayEnd, co.node.Closing); err != nil {
		return "", err
	}
	for {
		machineErrBefore := co.applier.snapshotErr.Load()
		abortedBefore, applied := co.applier.abortedSnapshots.Load(), co.applier.applied.get()
		err := co.node.AwaitRequest(ctx, func() error {
			co.saving.Lock()
			defer co.saving.Unlock()
			return co.save(co.trailing)
		})
		if err == nil || errors.Is(err, raft.ErrNothingNewToSnapshot) {
			break
		}
		if ctx.Err() != nil {
			return "", err
		}
		if co.applier.abortedSnapshots.Load() == abortedBefore {
			return "", co.applier.snapshotCause(err, machineErrBefore)
		}
		if co.applier.isReplacing() { // until that ends, every snapshot is refused
			if err := co.applier.applied.wait(ctx, applied+1, co.node.Closing); err != nil {
				return "", err
			}
		}
	}
	id := co.storage.Snapshots.LatestID()
	if id == "" {
		return "", errors.New("raftstore: nothing to save yet")
	}
	return id, nil
}

// takeSnapshotUnlessClosing is takeSnapshot for a caller outside the gate. It fails if the node is closing.
func (co *compactor) takeSnapshotUnlessClosing(ctx context.Context) error {
	if !co.node.Gate.Enter() {
		return ErrClosed
	}
	defer co.node.Gate.Leave()
	_, err := co.takeSnapshot(ctx)
	return err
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
