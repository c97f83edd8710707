package storage

import (
	"errors"

	"github.com/hashicorp/raft"
)

// IsSuperseded reports whether a log ends before the latest snapshot or disagrees with it. Such a log is left if the
// node dies right after installing the snapshot.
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

// DropSuperseded empties a log if it IsSuperseded.
func DropSuperseded(log raft.LogStore, snapshots raft.SnapshotStore) error {
	if replaced, err := IsSuperseded(log, snapshots); !replaced {
		return err
	}
	first, firstErr := log.FirstIndex()
	last, lastErr := log.LastIndex()
	if err := errors.Join(firstErr, lastErr); err != nil {
		return err
	}
	return log.DeleteRange(first, last)
}
