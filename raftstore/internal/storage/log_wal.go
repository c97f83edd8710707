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

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
)

// raft-wal keeps the log in a series of files, the segments, and lists them in a bbolt file. It appends to the last
// segment, the tail. When the tail is full, raft-wal seals it and starts the next one in the background, which is
// called a rotation.
//
// raft-wal does not cope with every failed write, so this package replaces the parts below it: walMeta stores the list,
// walSegments creates the segments, and walFiles (wal_files.go) writes them. wal_check.go inspects the files before
// raft-wal opens them.

// walLog is the lowest layer of a log of the kind WAL: a raft-wal log that stays correct when writes fail. It allows
// only one writer at a time.
type walLog struct {
	*wal.WAL
	steps walSteps
	files walFiles
	meta  walMeta
}

// GetLog reads an entry. It hides compacted entries, which raft-wal returns for as long as their segment exists.
func (w *walLog) GetLog(index uint64, l *raft.Log) error {
	first, err := w.FirstIndex()
	if err == nil && index < first {
		return raft.ErrLogNotFound
	}
	return errors.Join(err, w.WAL.GetLog(index, l))
}

func (w *walLog) StoreLog(l *raft.Log) error { return w.StoreLogs([]*raft.Log{l}) }

// StoreLogs appends and syncs entries. Once a step has failed for good, it refuses all appends; see walSteps.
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

// maxWALEntry is the maximum size of an entry's data and extensions, in bytes, which leaves space for its other fields.
// raft-wal would store a larger entry, but refuse to read it back.
const maxWALEntry = segment.MaxEntrySize - 48

// DeleteRange deletes entries. raft-wal may seal the tail for that, so segmentFile is told to retry its writes meanwhile.
func (w *walLog) DeleteRange(first, last uint64) error {
	w.steps.awaitRotation()
	w.steps.sealing = true
	defer func() { w.steps.sealing = false }()
	return w.WAL.DeleteRange(first, last)
}

// Close closes the log. It first waits for a pending rotation, which raft-wal would drop if it had not begun.
func (w *walLog) Close() error {
	w.steps.awaitRotation()
	defer w.files.watermark.close()
	return w.WAL.Close()
}

// readWAL verifies a log and opens it without changing its files. It returns nil and no error if the log has yet to be
// created.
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

// readOnlyFiles is a file system that ignores deletions and only pretends to create files. It keeps raft-wal from
// cleaning up after a crash.
type readOnlyFiles struct{ *walFiles }

func (readOnlyFiles) Delete(_, _ string) error { return nil }

func (readOnlyFiles) Create(_, _ string, _ uint64) (types.WritableFile, error) {
	return new(segmentFile), nil // it reads as empty
}

// openWAL opens a log for writing, or creates it. Everything that can be read from the result is durable.
func openWAL(dir string, retrier *Retrier) (closableLog, error) {
	found, err := checkWAL(dir)
	if err != nil {
		return nil, err
	}
	w := newWALLog(dir, found, retrier)
	if err := w.cleanUpAfterCrash(dir); err != nil {
		w.closeAfterFailedOpen()
		return nil, cannotUse(dir, err)
	}
	if err := w.start(dir, &w.files); err != nil {
		return nil, cannotUse(dir, err)
	}
	return w, nil
}

// newWALLog connects the parts of a log whose files checkWAL has described in found. The log is unusable until start
// succeeds.
func newWALLog(dir string, found walContents, retrier *Retrier) *walLog {
	w := &walLog{steps: walSteps{retrier: retrier}}
	w.files = walFiles{FS: walfs.New(), steps: &w.steps, found: found, watermark: newWatermarkWriter(dir)}
	w.meta = walMeta{steps: &w.steps, list: &w.files.found.list}
	return w
}

// cleanUpAfterCrash completes what the previous process may have left unfinished or unsynced, and opens the list of
// segments. raft acknowledges the entries that it finds without writing them again, so they must be durable before it
// starts.
func (w *walLog) cleanUpAfterCrash(dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	found := &w.files.found
	if err := w.meta.open(dir); err != nil || len(found.list.Segments) == 0 || found.tailMissing {
		return err
	}
	tail := found.tail()
	if err := resync(filepath.Join(dir, segment.FileName(*tail)), found.dataEnd); err != nil {
		return err
	}
	// The usual case: the tail is not sealed, and appends continue after its last complete write.
	if found.lastBatch.indexStart == 0 {
		w.files.watermark.reset(walWatermark{tail.ID, found.lastBatch.start, found.lastBatch.end, found.watermark.AmbiguousUntil})
		return nil
	}

	// The process died after sealing the tail, but before listing the next segment. raft-wal would refuse all appends,
	// so finish the rotation in the list. raft-wal creates the missing file when it starts.
	next := *tail
	next.ID = found.list.NextSegmentID
	next.BaseIndex, next.MinIndex = found.nextIndex, found.nextIndex
	next.CreateTime = time.Now()
	tail.SealTime = next.CreateTime
	tail.MaxIndex = found.nextIndex - 1
	tail.IndexStart = uint64(found.lastBatch.indexStart)
	found.list.Segments = append(found.list.Segments, next)
	found.list.NextSegmentID++
	return w.meta.CommitState(found.list)
}

// start opens raft-wal on top of files.
func (w *walLog) start(dir string, files types.VFS) (err error) {
	segments := walSegments{segment.NewFiler(dir, files), &w.steps}
	w.WAL, err = wal.Open(dir, wal.WithSegmentSize(durable.SegmentSize(dir, segmentSize)), wal.WithLogger(hclog.NewNullLogger()),
		wal.WithSegmentFiler(segments), wal.WithMetaStore(&w.meta))
	if err != nil {
		w.closeAfterFailedOpen()
	}
	return err
}

// closeAfterFailedOpen closes the files of a log that could not be opened, because raft-wal leaves them open.
func (w *walLog) closeAfterFailedOpen() {
	for _, f := range append(w.files.opened, &w.meta) {
		_ = f.Close() // there is another error to report
	}
	w.files.watermark.close()
}

// walSteps runs the writes whose failure raft-wal v0.4.2 does not roll back: sealing a segment, creating one, and
// saving the list of segments. After such a failure, raft-wal's memory and its files would disagree. So each step is
// retried below raft-wal, to which the disk just seems slow. If the node gives up on a step, nothing more is written,
// and the files look as they would after a crash.
type walSteps struct {
	retrier *Retrier
	failed  atomic.Pointer[error] // the error of a step that was given up; never reset
	// sealing is set while a write to a segment is a step that seals it, as during DeleteRange. At other times, such a
	// write is an append, which is allowed to fail. It cannot be a parameter, because raft-wal makes the call to
	// segmentFile.WriteAt. Only the log's writer uses this field.
	sealing  bool
	sealNext atomic.Bool // see LogFiles.SealAfterNextAppend

	// rotation is non-nil while raft-wal replaces a full segment in the background. The channel is closed when that ends.
	rotation atomic.Pointer[chan struct{}]
}

// awaitRotation waits until no rotation is running. Otherwise, the writer would wait for the disk on raft-wal's
// sync.Mutex, which is held during a rotation. Package syncutil explains why that must be avoided.
func (s *walSteps) awaitRotation() {
	if done := s.rotation.Load(); done != nil {
		<-*done
	}
}

// endRotation releases the callers of awaitRotation. It does nothing if no rotation is running.
func (s *walSteps) endRotation() {
	if done := s.rotation.Swap(nil); done != nil {
		close(*done)
	}
}

// run retries write until it succeeds or the Retrier gives up. In the latter case, all later steps and appends fail
// too. what describes the step in log messages.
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

// walMeta stores the list of segments for raft-wal. It adds retries and a boltCommitter to raft-wal's own store.
type walMeta struct {
	metadb.BoltMetaDB
	steps     *walSteps
	list      *types.PersistentState // as found at startup
	committer boltCommitter
}

// Load returns the list that checkWAL has read and verified, so that a read-only log need not open the file.
func (m *walMeta) Load(string) (types.PersistentState, error) { return *m.list, nil }

// open opens the list's file for writing, or creates it.
func (m *walMeta) open(dir string) error {
	m.committer.path = filepath.Join(dir, metadb.FileName)
	load := func() error {
		_, err := m.BoltMetaDB.Load(dir)
		return err
	}
	if _, err := os.Stat(m.committer.path); errors.Is(err, fs.ErrNotExist) {
		m.committer.synced = true
		return durable.Delegate(load, m.committer.path, dir)
	}
	return errors.Join(m.committer.ensureSynced(), load())
}

// CommitState saves the list durably.
func (m *walMeta) CommitState(state types.PersistentState) error {
	return m.steps.run("save the list of the log's files", func() error {
		return m.committer.run(func() error { return m.BoltMetaDB.CommitState(state) })
	})
}

// walSegments wraps raft-wal's segment filer in order to tell walSteps when a rotation begins and ends.
type walSegments struct {
	types.SegmentFiler
	steps *walSteps
}

// Create creates a new tail, which is the last step of a rotation.
func (s walSegments) Create(info types.SegmentInfo) (types.SegmentWriter, error) {
	defer s.steps.endRotation()
	tail, err := s.SegmentFiler.Create(info)
	return walTail{tail, s.steps}, err
}

// RecoverTail opens the existing tail at startup.
func (s walSegments) RecoverTail(info types.SegmentInfo) (types.SegmentWriter, error) {
	tail, err := s.SegmentFiler.RecoverTail(info)
	return walTail{tail, s.steps}, err
}

// walTail is the segment to which raft-wal appends.
type walTail struct {
	types.SegmentWriter
	steps *walSteps
}

// Sealed reports whether the segment is full. raft-wal calls it after each append and starts a rotation if it returns
// true, so this is where walSteps learns of the rotation.
func (t walTail) Sealed() (sealed bool, indexStart uint64, err error) {
	if t.steps.sealNext.Swap(false) {
		t.steps.sealing = true
		defer func() { t.steps.sealing = false }()
		if _, err := t.ForceSeal(); err != nil {
			return false, 0, err
		}
	}
	sealed, indexStart, err = t.SegmentWriter.Sealed()
	if sealed {
		t.steps.rotation.Store(new(make(chan struct{})))
	}
	return sealed, indexStart, err
}
