package raftstore

import (
	"cmp"
	"errors"
	"math"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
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

// tally counts what has been applied since the node started.
type tally struct{ entries, commands, bytes atomic.Uint64 }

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
