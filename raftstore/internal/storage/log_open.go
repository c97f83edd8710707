package storage

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
)

// LogKind is a raftstore.LogStore.
type LogKind string

// The log stores, as node.json names them.
const (
	WAL  LogKind = "wal"
	Bolt LogKind = "bolt"
)

const (
	votesFile   = "votes.db"
	segmentSize = 16 << 20 // of the WAL; files are preallocated at this size
)

var logPaths = map[LogKind]string{WAL: "wal", Bolt: "log.db"}

// LogFiles is what a node keeps on disk besides its snapshots: the log, and term
// and vote.
type LogFiles struct {
	Log       *ChecksumLog
	Unchecked *encryptedLog // beneath Log; nil in format 1
	Stable    *StableStore
	closeLog  func() error
	needed    *neededFiles
	missing   bool // the log or the votes were not found, and read as empty
	shortened bool // see NodeInfo.Shortened
}

// closableLog is the lowest layer of a log.
type closableLog interface {
	raft.LogStore
	io.Closer
}

// noLog stands in for a log that has yet to be created.
type noLog struct{ *raft.InmemStore }

func (noLog) Close() error { return nil }

// Close closes the log and the votes.
func (s *LogFiles) Close() error { return errors.Join(s.closeLog(), s.Stable.close()) }

// Check reads the whole log. raft does the same at startup, but panics on damage.
func (s *LogFiles) Check() error {
	first, err := s.Log.FirstIndex()
	if err != nil {
		return err
	}
	last, err := s.Log.LastIndex()
	if err != nil {
		return err
	}
	if first > last || (first == 0 && last > 0) {
		return damage(s.Log.path, "the log", fmt.Errorf("it claims to have the entries %d to %d", first, last))
	}
	for i := max(first, 1); i <= last; i++ {
		if err := s.Log.GetLog(i, new(raft.Log)); err != nil {
			return err
		}
	}
	return nil
}

// readLogFiles opens the log and the votes for reading, and checks everything but the entries. It changes nothing.
func (d *Dir) readLogFiles(want LogKind, log *slog.Logger) (_ *LogFiles, err error) {
	name, readVote := logPaths[cmp.Or(d.meta.Log, want)], d.readVote
	if d.meta.hasFormat1Files() {
		name, readVote = format1Log, d.readFormat1Vote
	}
	vote, err := readVote()
	if err != nil {
		return nil, err
	}
	var store closableLog
	if path := filepath.Join(d.Path, name); name == logPaths[WAL] {
		store, err = readWAL(path)
	} else {
		store, err = readBoltLog(path)
	}
	if err != nil {
		return nil, err
	}
	missing := store == nil || !vote.found
	if store == nil {
		store = noLog{raft.NewInmemStore()}
	}
	s := d.lowerLayers(name, store)
	s.Stable = &StableStore{rec: vote, end: func() error { return nil }}
	s.missing = missing
	switch l := store.(type) {
	case *walLog:
		s.shortened = l.files.found.superseded || l.files.found.last.end < l.files.found.mark.End
	case foundBoltLog:
		s.shortened = l.shortened
	}
	if s.shortened {
		log.Warn("raftstore: the end of the log is missing although it was synced; unless this is a copy, check the disk", "log", s.Log.path)
	}
	return s, nil
}

// reopen closes what readLogFiles has returned, and opens it for writing. If the log or the votes are missing, the node
// has lost data, and that is recorded.
func (d *Dir) reopen(read *LogFiles, want LogKind, log *slog.Logger) (*LogFiles, error) {
	// The previous process may have died before it synced node.json, which decides what is deleted here.
	if err := errors.Join(read.Close(), durable.SyncDir(d.Path)); err != nil {
		return nil, cannotUse(d.Path, err)
	}
	if read.missing {
		if err := d.RecordDataLoss(log, "its log or its votes are missing"); err != nil {
			return nil, err
		}
	}
	if d.meta.hasFormat1Files() {
		return d.openFormat1(want, log)
	}
	err := d.Update(func(m *NodeInfo) {
		m.Log = cmp.Or(m.Log, want)
		m.LostTail = m.LostTail || read.shortened // opening the log resets its mark
	})
	if err != nil {
		return nil, err
	}
	if err := d.dropOtherLogs(); err != nil {
		return nil, fmt.Errorf("raftstore: %w", err)
	}
	votes, err := d.openVotes(read.Stable.rec)
	if err != nil {
		return nil, err
	}
	s, err := d.openLog(logPaths[d.meta.Log])
	if err != nil {
		return nil, errors.Join(err, votes.close())
	}
	s.Stable = votes
	switch {
	case d.meta.Log != want:
		return d.convert(s, want, log)
	case read.Unchecked.old.Load():
		return d.reencrypt(s, log)
	}
	return d.synced(s)
}

// synced makes sure that newly created files stay in the directory. If it fails, it closes them.
func (d *Dir) synced(s *LogFiles) (*LogFiles, error) {
	if err := durable.SyncDir(d.Path); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func (d *Dir) has(name string) bool {
	_, err := os.Stat(filepath.Join(d.Path, name))
	return !errors.Is(err, fs.ErrNotExist)
}

// openLog opens or creates a log for writing.
func (d *Dir) openLog(name string) (_ *LogFiles, err error) {
	var store closableLog
	if path := filepath.Join(d.Path, name); name == logPaths[WAL] {
		store, err = openWAL(path, &d.Retrier)
	} else {
		store, err = openBoltLog(path)
	}
	if err != nil {
		return nil, err
	}
	return d.lowerLayers(name, store), nil
}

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
