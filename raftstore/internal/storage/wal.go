package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/boltcheck"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
)

// walLog is a raft-wal log that stays correct when writes fail. It has one writer.
type walLog struct {
	*wal.WAL
	steps    walSteps
	segments walSegments
}

func openWALLog(path string, retrier *Retrier) (*walLog, error) {
	made := os.Mkdir(path, 0o700)
	if made != nil && !errors.Is(made, fs.ErrExist) {
		return nil, fmt.Errorf("raftstore: %w", made)
	}
	w := &walLog{steps: walSteps{retrier: retrier}}
	w.segments.SegmentFiler = segment.NewFiler(path, walFiles{walfs.New(), &w.steps})
	w.segments.steps = &w.steps
	meta := &walMeta{steps: &w.steps}
	err := boltcheck.Recover(func() (err error) {
		w.WAL, err = wal.Open(path, wal.WithSegmentSize(durable.SegmentSize(path, segmentSize)), wal.WithLogger(hclog.NewNullLogger()),
			wal.WithSegmentFiler(&w.segments), wal.WithMetaStore(meta))
		if err != nil {
			_ = meta.Close() // raft-wal would keep it locked
		}
		return err
	})
	if err != nil {
		if made == nil {
			_ = os.RemoveAll(path) // half a log would look damaged at the next start
		}
		return nil, damage(path, "the log", err)
	}
	return w, nil
}

// GetLog hides deleted entries: raft-wal returns them for as long as their file exists.
func (w *walLog) GetLog(index uint64, l *raft.Log) error {
	first, err := w.FirstIndex()
	if err == nil && index < first {
		return raft.ErrLogNotFound
	}
	return errors.Join(err, w.WAL.GetLog(index, l))
}

func (w *walLog) StoreLog(l *raft.Log) error { return w.StoreLogs([]*raft.Log{l}) }

func (w *walLog) StoreLogs(logs []*raft.Log) error {
	w.steps.awaitRotation()
	if err := w.steps.failed.Load(); err != nil {
		return *err
	}
	return w.WAL.StoreLogs(logs)
}

func (w *walLog) DeleteRange(first, last uint64) error {
	w.steps.awaitRotation()
	w.steps.deleting = true
	defer func() { w.steps.deleting = false }()
	return w.WAL.DeleteRange(first, last)
}

// Close waits for a rotation, which raft-wal would drop if it had not begun.
func (w *walLog) Close() error {
	w.steps.awaitRotation()
	return w.WAL.Close()
}

// walSteps runs the writes whose failure raft-wal v0.4.2 does not roll back: sealing a segment, creating one, and
// saving their list. Afterwards, its memory and its files would disagree. So each step is repeated below raft-wal,
// to which the disk just seems slow. If the node gives up, nothing more is written, as after a crash.
type walSteps struct {
	retrier  *Retrier
	failed   atomic.Pointer[error]
	deleting bool // a write to a segment seals it; otherwise, it is an append, which may fail

	// rotation is set while raft-wal replaces a full segment in the background, and closed afterwards.
	rotation atomic.Pointer[chan struct{}]
}

// awaitRotation keeps the writer away from raft-wal's mutex, which is held during a rotation; see package longlock.
func (s *walSteps) awaitRotation() {
	if done := s.rotation.Load(); done != nil {
		<-*done
	}
}

func (s *walSteps) endRotation() {
	if done := s.rotation.Swap(nil); done != nil {
		close(*done)
	}
}

func (s *walSteps) run(what string, write func() error) error {
	if err := s.failed.Load(); err != nil {
		return *err
	}
	err := s.retrier.Do(what, write)
	if err != nil {
		s.failed.Store(&err)
		s.endRotation()
	}
	return err
}

// walMeta is the list of segments.
type walMeta struct {
	metadb.BoltMetaDB
	steps   *walSteps
	commits *boltCommits
}

func (m *walMeta) Load(dir string) (state types.PersistentState, err error) {
	path := filepath.Join(dir, metadb.FileName)
	m.commits = newBoltCommits(path)
	load := func() (err error) {
		state, err = m.BoltMetaDB.Load(dir)
		return err
	}
	if _, missing := os.Stat(path); missing != nil {
		err = durable.Delegate(load, path, dir)
	} else {
		err = load()
	}
	return state, err
}

func (m *walMeta) CommitState(state types.PersistentState) error {
	return m.steps.run("save the list of the log's files", func() error {
		return m.commits.run(func() error { return m.BoltMetaDB.CommitState(state) })
	})
}

// walSegments notices a log whose last segment is sealed. That is left by a crash between sealing a segment and
// creating the next. raft-wal opens such a log, but refuses all appends.
type walSegments struct {
	types.SegmentFiler
	steps  *walSteps
	sealed bool
}

func (s *walSegments) Create(info types.SegmentInfo) (types.SegmentWriter, error) {
	defer s.steps.endRotation()
	tail, err := s.SegmentFiler.Create(info)
	return walTail{tail, s.steps}, err
}

func (s *walSegments) RecoverTail(info types.SegmentInfo) (types.SegmentWriter, error) {
	tail, err := s.SegmentFiler.RecoverTail(info)
	if err == nil {
		s.sealed, _, err = tail.Sealed()
	}
	return walTail{tail, s.steps}, err
}

// walTail is the segment to which raft-wal appends.
type walTail struct {
	types.SegmentWriter
	steps *walSteps
}

// Sealed is called after each append. If it returns true, raft-wal starts a rotation.
func (t walTail) Sealed() (sealed bool, indexStart uint64, err error) {
	sealed, indexStart, err = t.SegmentWriter.Sealed()
	if sealed {
		t.steps.rotation.Store(new(make(chan struct{})))
	}
	return sealed, indexStart, err
}
