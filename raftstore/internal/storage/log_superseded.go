package storage

import (
	"errors"

	"github.com/hashicorp/raft"
)

// IsSuperseded reports whether log ends before the latest snapshot, or has another term at the snapshot's index. A node
// is left with such a log if it dies after installing a snapshot from the leader, but before raft has emptied the log.
func IsSuperseded(log raft.LogStore, snapshots raft.SnapshotStore) (bool, error) {
	list, listErr := snapshots.List()
	first, firstErr := log.FirstIndex()
	last, lastErr := log.LastIndex()
	if err := errors.Join(listErr, firstErr, lastErr); err != nil || len(list) == 0 || last == 0 || first > list[0].Index {
		return false, err
	}
	if last < list[0].Index {
		return true, nil
	}
	var entry raft.Log
	err := log.GetLog(list[0].Index, &entry)
	return err == nil && entry.Term != list[0].Term, err
}

// DropSuperseded deletes all entries of log if the latest snapshot has superseded it; see IsSuperseded.
func DropSuperseded(log raft.LogStore, snapshots raft.SnapshotStore) error {
	if superseded, err := IsSuperseded(log, snapshots); !superseded {
		return err
	}
	first, firstErr := log.FirstIndex()
	last, lastErr := log.LastIndex()
	if err := errors.Join(firstErr, lastErr); err != nil {
		return err
	}
	return log.DeleteRange(first, last)
}
