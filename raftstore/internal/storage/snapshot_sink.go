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

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// snapshotSink writes a snapshot that raft's file snapshot store can read. That store's own sink leaves files behind
// if a write fails, does not sync the snapshot's directory, and trusts the clock to order snapshots of the same entry.
type snapshotSink struct {
	store *SnapshotStore
	meta  raft.SnapshotMeta
	check format.SnapshotChecker
	ended bool

	// The state passes through these in turn.
	encrypter io.WriteCloser
	buffer    *bufio.Writer
	sum       hash.Hash64
	file      *os.File

	unsynced int   // bytes
	syncErr  error // a later sync would succeed without the lost data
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

// reserveID creates a temporary directory, with an id that comes after those of other snapshots of the same entry.
func (s *SnapshotStore) reserveID(term, index uint64) (string, error) {
	s.naming.Lock()
	defer s.naming.Unlock()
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

func (s *snapshotSink) start() (err error) {
	if s.meta.ID, err = s.store.reserveID(s.meta.Term, s.meta.Index); err != nil {
		return err
	}
	if s.file, err = os.OpenFile(filepath.Join(s.tmp(), stateFile), os.O_CREATE|os.O_WRONLY, 0o600); err != nil {
		return err
	}
	s.buffer = bufio.NewWriter(io.MultiWriter(s.sum, s.file))
	s.encrypter, err = s.store.keys.Writer(s.buffer)
	return err
}

func (s *snapshotSink) ID() string { return s.meta.ID }

func (s *snapshotSink) tmp() string { return filepath.Join(s.store.dir, s.ID()+tmpSuffix) }

// syncEvery limits the unsynced bytes of a snapshot. Writes to the log wait while the disk syncs them.
const syncEvery = 4 << 20

func (s *snapshotSink) Write(p []byte) (int, error) {
	_, _ = s.check.Write(p)
	n, err := s.encrypter.Write(p)
	s.unsynced += n
	if err != nil || s.unsynced < syncEvery {
		return n, err
	}
	return n, s.sync()
}

func (s *snapshotSink) sync() error {
	s.unsynced = 0
	if s.syncErr == nil {
		s.syncErr = durable.Sync(s.file)
	}
	return s.syncErr
}

func (s *snapshotSink) Cancel() error {
	if s.ended || s.ID() == "" {
		return nil
	}
	s.ended = true
	_ = s.file.Close() // it may not be open
	return os.RemoveAll(s.tmp())
}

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
	s.store.noteLatest()
	if err := s.store.reap(); err != nil {
		s.store.log.Warn("raftstore: could not remove an old snapshot; trying again after the next one", "error", err)
	}
	return nil
}

// moveIntoPlace first makes sure that all files are complete and durable.
func (s *snapshotSink) moveIntoPlace() (err error) {
	if err := errors.Join(s.check.Check(), s.encrypter.Close(), s.buffer.Flush()); err != nil {
		return err
	}
	s.meta.Size, err = s.file.Seek(0, io.SeekCurrent)
	if err := errors.Join(err, s.sync(), s.file.Close()); err != nil {
		return err
	}
	if err := s.describe(); err != nil {
		return err
	}
	if err := s.store.prepareFor(s.check.Metadata()); err != nil {
		return err
	}
	return os.Rename(s.tmp(), filepath.Join(s.store.dir, s.ID()))
}

func (s *snapshotSink) describe() error {
	content, err := json.Marshal(struct {
		raft.SnapshotMeta
		CRC []byte
	}{s.meta, s.sum.Sum(nil)})
	if err != nil {
		return err
	}
	return errors.Join(
		writeSynced(filepath.Join(s.tmp(), description), content),
		writeSynced(filepath.Join(s.tmp(), descriptionSum), sumOf(content)),
		durable.SyncDir(s.tmp()),
	)
}
