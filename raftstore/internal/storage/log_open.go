package storage

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
)

// The log is opened in two phases. readLogFiles opens it read-only, so that it can be verified without any change to
// the directory. reopenWritable then cleans up after a crash, converts or re-encrypts the log if necessary, and opens
// it for appends.

// LogKind names an implementation of the log's lowest layer. Its values are those of raftstore.LogStore.
type LogKind string

// The log stores, as node.json names them.
const (
	WAL  LogKind = "wal"
	Bolt LogKind = "bolt"
)

const (
	votesFile   = "votes.db" // the stable store, since directory format 2
	segmentSize = 16 << 20   // in bytes; raft-wal preallocates each segment at this size
)

// logPaths has the name of each kind of log within the data directory.
var logPaths = map[LogKind]string{WAL: "wal", Bolt: "log.db"}

// LogFiles is the open log, without the layers that only a running node needs, together with the stable store.
type LogFiles struct {
	Log       *ChecksumLog
	Encrypted *encryptedLog // the layer beneath Log; nil in directory format 1
	Stable    *StableStore  // the term and the vote
	closeLog  func() error
	wal       *walLog      // the lowest layer; nil for another kind of log
	needed    *neededFiles // the files that the next start must find
	missing   bool         // the log or the stable store was not found, and reads as empty
	lostTail  bool         // the log ends before its watermark; see NodeInfo.LostTail
}

// closableLog is the lowest layer of a log.
type closableLog interface {
	raft.LogStore
	io.Closer
}

// emptyLog stands in, during the read-only phase, for a log that has yet to be created.
type emptyLog struct{ *raft.InmemStore }

func (emptyLog) Close() error { return nil }

// Close closes the log and the stable store.
func (f *LogFiles) Close() error { return errors.Join(f.closeLog(), f.Stable.close()) }

// Check reads and verifies every entry of the log. raft reads the log at startup too, but panics on damage.
func (f *LogFiles) Check() error {
	first, err := f.Log.FirstIndex()
	if err != nil {
		return err
	}
	last, err := f.Log.LastIndex()
	if err != nil {
		return err
	}
	if first > last || (first == 0 && last > 0) {
		return damage(f.Log.path, "the log", fmt.Errorf("it claims to have the entries %d to %d", first, last))
	}
	for i := max(first, 1); i <= last; i++ {
		if err := f.Log.GetLog(i, new(raft.Log)); err != nil {
			return err
		}
	}
	return nil
}

// readLogFiles opens the log and the stable store read-only, and verifies everything but the log's entries. want is the
// kind of log to look for if node.json names none.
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
		store = emptyLog{raft.NewInmemStore()}
	}
	files := d.lowerLayers(name, store)
	files.Stable = &StableStore{rec: vote, closeFile: func() error { return nil }}
	files.missing = missing
	switch l := store.(type) {
	case *walLog:
		files.lostTail = l.files.found.lostSegment || l.files.found.lastBatch.end < l.files.found.watermark.End
	case readOnlyBoltLog:
		files.lostTail = l.lostTail
	}
	if files.lostTail {
		log.Warn("raftstore: the end of the log is missing although it was synced; unless this is a copy, check the disk", "log", files.Log.path)
	}
	return files, nil
}

// reopenWritable closes readOnly, which comes from readLogFiles and has passed Check, and opens the same files for
// writing. The resulting log is of the kind want and encrypted with the primary key.
//
// Any sign of lost data is recorded in node.json first. Opening the files for writing creates the missing ones and
// resets the watermark, so a later start could not detect the loss again.
func (d *Dir) reopenWritable(readOnly *LogFiles, want LogKind, log *slog.Logger) (*LogFiles, error) {
	// The previous process may have died before it synced node.json, which decides what is deleted here.
	if err := errors.Join(readOnly.Close(), durable.SyncDir(d.Path)); err != nil {
		return nil, cannotUse(d.Path, err)
	}
	if readOnly.missing {
		if err := d.RecordDataLoss(log, "its log or its votes are missing"); err != nil {
			return nil, err
		}
	}
	if d.meta.hasFormat1Files() {
		return d.convertFormat1(readOnly.Stable.rec, want, log)
	}
	err := d.Update(func(m *NodeInfo) {
		m.Log = cmp.Or(m.Log, want)
		m.LostTail = m.LostTail || readOnly.lostTail
	})
	if err != nil {
		return nil, err
	}
	if err := d.dropOtherLogs(); err != nil {
		return nil, fmt.Errorf("raftstore: %w", err)
	}
	votes, err := d.openVotes(readOnly.Stable.rec)
	if err != nil {
		return nil, err
	}
	files, err := d.openLog(logPaths[d.meta.Log])
	if err != nil {
		return nil, errors.Join(err, votes.close())
	}
	files.Stable = votes
	switch {
	case d.meta.Log != want:
		return d.convert(files, want, log)
	case readOnly.Encrypted.needsReencryption.Load():
		return d.reencrypt(files, log)
	}
	return d.syncDirOrClose(files)
}

// syncDirOrClose syncs the directory, so that newly created files stay in it, and returns files. If the sync fails, it
// closes them.
func (d *Dir) syncDirOrClose(files *LogFiles) (*LogFiles, error) {
	if err := durable.SyncDir(d.Path); err != nil {
		return nil, errors.Join(err, files.Close())
	}
	return files, nil
}

// openLog opens the log with the given file name for writing, or creates it. The caller sets the result's Stable.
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
