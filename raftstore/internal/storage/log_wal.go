package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
)

// walLog is a raft-wal log that stays correct when writes fail. It has one writer.
type walLog struct {
	*wal.WAL
	steps walSteps
	files walFiles
	meta  walMeta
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
	for _, l := range logs {
		if size := len(l.Data) + len(l.Extensions); size > maxWALEntry {
			return fmt.Errorf("raftstore: log entry %d has %d bytes, but at most %d fit; lower MaxCommandBytes", l.Index, size, maxWALEntry)
		}
	}
	return w.WAL.StoreLogs(logs)
}

// maxWALEntry leaves room for an entry's other fields. raft-wal stores larger entries, but refuses to read them.
const maxWALEntry = segment.MaxEntrySize - 48

func (w *walLog) DeleteRange(first, last uint64) error {
	w.steps.awaitRotation()
	w.steps.deleting = true
	defer func() { w.steps.deleting = false }()
	return w.WAL.DeleteRange(first, last)
}

// Close waits for a rotation, which raft-wal would drop if it had not begun.
func (w *walLog) Close() error {
	w.steps.awaitRotation()
	defer w.files.marker.close()
	return w.WAL.Close()
}

// readWAL opens a log without changing its files. It returns nil if the log has yet to be created.
func readWAL(dir string) (closableLog, error) {
	found, err := checkWAL(dir)
	if err != nil || len(found.list.Segments) == 0 {
		return nil, err
	}
	w := newWALLog(dir, found, new(Retrier))
	if err := w.start(dir, readOnlyFiles{&w.files}); err != nil {
		return nil, damage(dir, "the log", err)
	}
	return w, nil
}

// readOnlyFiles keeps raft-wal from cleaning up after a crash.
type readOnlyFiles struct{ *walFiles }

func (readOnlyFiles) Delete(_, _ string) error { return nil }

func (readOnlyFiles) Create(_, _ string, _ uint64) (types.WritableFile, error) {
	return new(segmentFile), nil // it reads as empty
}

// openWAL opens or creates a log for writing. Everything that can be read from it is durable.
func openWAL(dir string, retrier *Retrier) (closableLog, error) {
	found, err := checkWAL(dir)
	if err != nil {
		return nil, err
	}
	w := newWALLog(dir, found, retrier)
	if err := w.settle(dir); err != nil {
		w.release()
		return nil, cannotUse(dir, err)
	}
	if err := w.start(dir, &w.files); err != nil {
		return nil, cannotUse(dir, err)
	}
	return w, nil
}

func newWALLog(dir string, found walContents, retrier *Retrier) *walLog {
	w := &walLog{steps: walSteps{retrier: retrier}}
	w.files = walFiles{FS: walfs.New(), steps: &w.steps, found: found, marker: newTailMarker(dir)}
	w.meta = walMeta{steps: &w.steps, list: &w.files.found.list}
	return w
}

// settle completes what the previous process may have left unfinished or unsynced.
func (w *walLog) settle(dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	found := &w.files.found
	if err := w.meta.open(dir); err != nil || len(found.list.Segments) == 0 || found.missing {
		return err
	}
	tail := found.tail()
	if err := resync(filepath.Join(dir, segment.FileName(*tail)), found.used); err != nil {
		return err
	}
	if found.last.indexStart == 0 {
		w.files.marker.reset(tailMark{tail.ID, found.last.start, found.last.end, found.mark.AmbiguousUntil})
		return nil
	}

	// The process died between sealing the tail and listing the next one. raft-wal would refuse all appends.
	next := *tail
	next.ID = found.list.NextSegmentID
	next.BaseIndex, next.MinIndex = found.next, found.next
	next.CreateTime = time.Now()
	tail.SealTime = next.CreateTime
	tail.MaxIndex = found.next - 1
	tail.IndexStart = uint64(found.last.indexStart)
	found.list.Segments = append(found.list.Segments, next)
	found.list.NextSegmentID++
	return w.meta.CommitState(found.list)
}

func (w *walLog) start(dir string, files types.VFS) (err error) {
	segments := walSegments{segment.NewFiler(dir, files), &w.steps}
	w.WAL, err = wal.Open(dir, wal.WithSegmentSize(durable.SegmentSize(dir, segmentSize)), wal.WithLogger(hclog.NewNullLogger()),
		wal.WithSegmentFiler(segments), wal.WithMetaStore(&w.meta))
	if err != nil {
		w.release()
	}
	return err
}

// release closes the files of a log that could not be opened, which raft-wal does not do.
func (w *walLog) release() {
	for _, f := range append(w.files.opened, &w.meta) {
		_ = f.Close() // there is another error to report
	}
	w.files.marker.close()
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
	list    *types.PersistentState // at startup
	commits boltCommits
}

func (m *walMeta) Load(string) (types.PersistentState, error) { return *m.list, nil }

// open opens or creates the file for writing.
func (m *walMeta) open(dir string) error {
	m.commits.path = filepath.Join(dir, metadb.FileName)
	load := func() error {
		_, err := m.BoltMetaDB.Load(dir)
		return err
	}
	if _, err := os.Stat(m.commits.path); errors.Is(err, fs.ErrNotExist) {
		m.commits.synced = true
		return durable.Delegate(load, m.commits.path, dir)
	}
	return errors.Join(m.commits.settle(), load())
}

func (m *walMeta) CommitState(state types.PersistentState) error {
	return m.steps.run("save the list of the log's files", func() error {
		return m.commits.run(func() error { return m.BoltMetaDB.CommitState(state) })
	})
}

// walSegments tells walSteps when a rotation begins and ends.
type walSegments struct {
	types.SegmentFiler
	steps *walSteps
}

func (s walSegments) Create(info types.SegmentInfo) (types.SegmentWriter, error) {
	defer s.steps.endRotation()
	tail, err := s.SegmentFiler.Create(info)
	return walTail{tail, s.steps}, err
}

func (s walSegments) RecoverTail(info types.SegmentInfo) (types.SegmentWriter, error) {
	tail, err := s.SegmentFiler.RecoverTail(info)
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
