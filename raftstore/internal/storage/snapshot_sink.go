package storage

import (
	"bufio"
	"encoding/json"
	"errors"
	"hash"
	"hash/crc64"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// snapshotSink writes a snapshot in the layout of raft's file snapshot store. That store's own sink leaves files behind
// if a write fails, does not sync the snapshot's directory, and trusts the clock to order snapshots of the same entry.
//
// The sink writes into a temporary directory, and renames it only when all of its files are verified and durable. So a
// crash leaves either a complete snapshot, or a temporary directory that the next start deletes.
type snapshotSink struct {
	store   *SnapshotStore
	meta    raft.SnapshotMeta
	checker format.SnapshotChecker // sees the plaintext
	ended   bool                   // the snapshot is in place, or canceled

	// The state passes through encrypter and buffer, and then goes to both sum and file.
	encrypter io.WriteCloser
	buffer    *bufio.Writer
	sum       hash.Hash64 // the checksum that raft's store expects in meta.json
	file      *os.File

	unsynced int   // bytes written since the last sync
	syncErr  error // the first failure, which is final: a later sync would succeed without the lost data
}

// Create starts a snapshot, which is encrypted if the node has keys.
func (s *SnapshotStore) Create(version raft.SnapshotVersion, index, term uint64, conf raft.Configuration,
	confIndex uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	sink := &snapshotSink{store: s, sum: crc64.New(crc64.MakeTable(crc64.ECMA))}
	sink.meta = raft.SnapshotMeta{Version: version, Index: index, Term: term, Configuration: conf, ConfigurationIndex: confIndex}
	if err := s.hook.Run(WriteOp{Kind: "snapshot"}, sink.start); err != nil {
		_ = sink.Cancel() // err is the error to report
		return nil, err
	}
	return sink, nil
}

// reserveID chooses the ID of a new snapshot, and creates its temporary directory. The ID sorts after those of other
// snapshots of the same entry, even if the clock has been set back.
func (s *SnapshotStore) reserveID(term, index uint64) (string, error) {
	s.namingMu.Lock()
	defer s.namingMu.Unlock()
	durable.Access(s.dir)
	entries, err := os.ReadDir(s.dir)
	if errors.Is(err, os.ErrNotExist) {
		err = errors.Join(os.Mkdir(s.dir, 0o700), durable.SyncParent(s.dir))
	}
	if err != nil {
		return "", err
	}
	id := snapshotID{term, index, time.Now().UnixMilli()}
	for _, e := range entries {
		if other := parseSnapshotID(e.Name()); other.term == term && other.index == index && other.String() >= id.String() {
			id.millis = other.millis + 1
		}
	}
	if err := os.Mkdir(filepath.Join(s.dir, id.String()+tmpSuffix), 0o700); err != nil {
		return "", err
	}
	return id.String(), nil
}

// start creates the temporary directory and the state's file, and sets up the writers.
func (s *snapshotSink) start() (err error) {
	if s.meta.ID, err = s.store.reserveID(s.meta.Term, s.meta.Index); err != nil {
		return err
	}
	if s.file, err = os.OpenFile(filepath.Join(s.tmpDir(), stateFile), os.O_CREATE|os.O_WRONLY, 0o600); err != nil {
		return err
	}
	s.buffer = bufio.NewWriter(io.MultiWriter(s.sum, s.file))
	s.encrypter, err = s.store.keys.Writer(s.buffer)
	return err
}

func (s *snapshotSink) ID() string { return s.meta.ID }

func (s *snapshotSink) tmpDir() string { return filepath.Join(s.store.dir, s.ID()+tmpSuffix) }

// maxUnsyncedBytes is how much of a snapshot is written between two syncs. Appends to the log have to wait while the
// disk syncs, so a single sync at the end would delay them for too long.
const maxUnsyncedBytes = 4 << 20

// Write adds to the state. An invalid stream is only reported by Close.
func (s *snapshotSink) Write(p []byte) (int, error) {
	durable.Access(s.store.dir)
	_, _ = s.checker.Write(p)
	n, err := s.encrypter.Write(p)
	s.unsynced += n
	if err != nil || s.unsynced < maxUnsyncedBytes {
		return n, err
	}
	return n, s.sync()
}

// sync syncs the state's file. After one failure, it keeps returning that error.
func (s *snapshotSink) sync() error {
	s.unsynced = 0
	if s.syncErr == nil {
		s.syncErr = durable.Sync(s.file)
	}
	return s.syncErr
}

// Cancel discards the snapshot. It does nothing once the snapshot is in place.
func (s *snapshotSink) Cancel() error {
	if s.ended || s.ID() == "" {
		return nil
	}
	s.ended = true
	_ = s.file.Close() // it may not be open
	return os.RemoveAll(s.tmpDir())
}

// Close completes the snapshot, and removes the ones that it makes obsolete. If it returns nil, the snapshot is durable.
func (s *snapshotSink) Close() error {
	if s.ended {
		return nil
	}
	if err := s.moveIntoPlace(); err != nil {
		_ = s.Cancel() // err is the error to report
		return err
	}
	s.ended = true
	if err := durable.SyncDir(s.store.dir); err != nil {
		// After an error, raft continues without this snapshot, so the next start should not find it.
		return errors.Join(err, s.store.remove(s.ID()))
	}
	if s.store.ReplaceAll.Load() {
		if err := s.store.removeLaterThan(s.ID()); err != nil {
			return err
		}
	}
	s.store.refreshLatest()
	if err := s.store.reap(); err != nil {
		s.store.log.Warn("raftstore: could not remove an old snapshot; trying again after the next one", "error", err)
	}
	return nil
}

// moveIntoPlace verifies the stream, makes all files durable, raises the directory format if the snapshot requires
// that, and only then gives the snapshot its final name. The caller must make that name durable.
func (s *snapshotSink) moveIntoPlace() (err error) {
	if err := errors.Join(s.checker.Check(), s.encrypter.Close(), s.buffer.Flush()); err != nil {
		return err
	}
	s.meta.Size, err = s.file.Seek(0, io.SeekCurrent)
	if err := errors.Join(err, s.sync(), s.file.Close()); err != nil {
		return err
	}
	if err := s.writeMeta(); err != nil {
		return err
	}
	if err := s.store.prepareDir(s.checker.Metadata()); err != nil {
		return err
	}
	return os.Rename(s.tmpDir(), filepath.Join(s.store.dir, s.ID()))
}

// writeMeta writes meta.json and its checksum, and syncs them and the temporary directory.
func (s *snapshotSink) writeMeta() error {
	content, err := json.Marshal(struct {
		raft.SnapshotMeta
		CRC []byte
	}{s.meta, s.sum.Sum(nil)})
	if err != nil {
		return err
	}
	return errors.Join(
		writeSynced(filepath.Join(s.tmpDir(), snapshotMetaFile), content),
		writeSynced(filepath.Join(s.tmpDir(), snapshotMetaSumFile), checksumLine(content)),
		durable.SyncDir(s.tmpDir()),
	)
}
