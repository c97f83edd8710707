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
func (s *Store) latestSnapshotSize() uint64 {
	list, err := s.storage.Snapshots.List()
	if err != nil || len(list) == 0 {
		return 0
	}
	return uint64(list[0].Size)
}

// tally counts what has been applied since the node started.
type tally struct{ entries, commands, bytes atomic.Uint64 }

// compact takes snapshots until the node stops.
func (s *Store) compact() {
	t := &s.applier.tally
	var entries, commands, bytes uint64 // at the last snapshot
	var replaced time.Time              // when an unreadable snapshot last called for a new one
	for {
		wait := s.cfg.SnapshotInterval + rand.N(s.cfg.SnapshotInterval) // jitter, so that nodes don't all snapshot at once
		select {
		case <-time.After(wait):
			if !snapshotDue(t.commands.Load()-commands, t.bytes.Load()-bytes, s.cfg.SnapshotThreshold, s.latestSnapshotSize) {
				continue
			}
		case err := <-s.storage.Snapshots.Unreadable: // a follower that needs it could never catch up
			if time.Since(replaced) < time.Second { // the disk may refuse the new one too
				continue
			}
			replaced = time.Now()
			s.log.Error("raftstore: the latest snapshot cannot be read; taking a new one; check the disk", "error", err)
		case <-s.node.Stopped:
			return
		}
		trailing := s.cfg.TrailingLogs
		if size := t.bytes.Load() - bytes; size > 0 {
			trailing = min(trailing, maxTrailing*(t.entries.Load()-entries)/size)
		}
		e, c, b := t.entries.Load(), t.commands.Load(), t.bytes.Load() // later ones may not be in the snapshot
		err := s.node.Reconfigure(func(c *raft.ReloadableConfig) { c.TrailingLogs = trailing })
		if err == nil {
			err = s.node.Raft.Snapshot().Error() // raft logs failures
		}
		if r := s.applier.rebuilder; r != nil && r.failed.Load() {
			err = s.node.Raft.Snapshot().Error()
		}
		if err == nil || errors.Is(err, raft.ErrNothingNewToSnapshot) {
			entries, commands, bytes = e, c, b
		}
	}
}
