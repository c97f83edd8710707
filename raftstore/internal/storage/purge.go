package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
)

// This file has the steps of raftstore.Store.Purge that concern the files.

// SealAfterNextAppend makes the next append the last one of its file. raft-wal deletes only whole files, so deleted entries would
// otherwise stay on the disk until their file is full.
func (f *LogFiles) SealAfterNextAppend() error {
	if f.wal == nil {
		return errors.New("its log is in a bbolt file, which keeps deleted data; restart it with Config.LogStore WAL")
	}
	f.wal.steps.sealNext.Store(true)
	return nil
}

// DeleteThrough durably deletes the snapshots and the log entries up to an index. It refuses unless a later snapshot replaces them.
func (s *Storage) DeleteThrough(index uint64) error {
	if s.Files.wal == nil || s.Snapshots.LatestIndex() <= index {
		return fmt.Errorf("it has not prepared for a purge up to entry %d", index)
	}
	ids, err := s.Snapshots.ids()
	for _, id := range ids {
		if err == nil && parseSnapshotID(id).index <= index {
			err = s.Snapshots.remove(id)
		}
	}
	first, firstErr := s.Log.FirstIndex()
	if err = errors.Join(err, firstErr); err == nil && first != 0 && first <= index {
		err = s.Log.DeleteRange(first, index)
	}
	err = errors.Join(err, s.Files.wal.files.retryDeletions())
	return errors.Join(err, durable.SyncDir(s.Snapshots.dir), durable.SyncDir(filepath.Join(s.Dir.Path, logPaths[WAL])))
}

// retryDeletions removes the segments that Delete could not. raft-wal does not report such a failure.
func (w *walFiles) retryDeletions() (err error) {
	for path := range w.undeleted.Range {
		err = errors.Join(err, os.RemoveAll(path.(string)))
	}
	return err
}
