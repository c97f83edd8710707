package storage

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"
	wal "github.com/hashicorp/raft-wal"
	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
)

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
