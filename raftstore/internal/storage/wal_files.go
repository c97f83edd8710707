package storage

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/types"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
)

// zeroStep is how many bytes of zeros are written ahead of a segment's data at a time; see segmentFile.zeroAhead.
const zeroStep = 256 << 10

// zeros is a shared block of zero bytes, to write and to compare with. It is never modified.
var zeros [zeroStep]byte

// walFiles is the file system that raft-wal runs on. It supplies a segmentFile for each tail, and keeps the watermark
// and the set of needed files in step with the segments.
type walFiles struct {
	*walfs.FS
	steps     *walSteps
	watermark *watermarkWriter
	found     walContents // the state of the files at startup
	opened    []io.Closer // the existing files that raft-wal has opened; see closeAfterFailedOpen
	needed    neededFiles
	undeleted sync.Map // the paths that Delete could not remove, and that raft-wal has forgotten
}

// Create creates the file of a new tail, preallocated at size bytes if possible. The file and its name are durable
// before the watermark refers to it.
func (w *walFiles) Create(dir, name string, size uint64) (types.WritableFile, error) {
	if _, err := os.Stat(filepath.Join(dir, name)); err == nil {
		return nil, &fs.PathError{Op: "create", Path: name, Err: fs.ErrExist}
	}
	// raft-wal names a segment after its first index and its ID.
	var base, id uint64
	if _, err := fmt.Sscanf(name, "%d-%x.wal", &base, &id); err != nil {
		return nil, err
	}
	var f *segmentFile
	err := w.steps.run("start the next file of the log", func() (err error) {
		if f, err = w.create(dir, name, size); err != nil {
			f, err = w.create(dir, name, 0) // a disk that is too full to preallocate may still fit some appends
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	w.watermark.reset(walWatermark{Segment: id})
	w.needed.addTail(filepath.Join(dir, name))
	return f, nil
}

// create makes one attempt to create a segment durably. It replaces any file that a failed attempt has left.
func (w *walFiles) create(dir, name string, size uint64) (*segmentFile, error) {
	if err := os.Remove(filepath.Join(dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	f, err := w.FS.Create(dir, name, size)
	if err != nil {
		return nil, err
	}
	file := &f.(*walfs.File).File
	if err := errors.Join(durable.Sync(file), durable.SyncDir(dir)); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &segmentFile{file: file, steps: w.steps, watermark: w.watermark, size: int64(size)}, nil
}

// OpenReader opens a sealed segment.
func (w *walFiles) OpenReader(dir, name string) (types.ReadableFile, error) {
	file, err := w.FS.OpenReader(dir, name)
	if err == nil {
		w.opened = append(w.opened, file)
		w.needed.add(filepath.Join(dir, name))
	}
	return file, err
}

// OpenWriter opens the tail that was found at startup. Reads end after its last complete write, and the next append
// erases anything beyond that.
func (w *walFiles) OpenWriter(dir, name string) (types.WritableFile, error) {
	file, err := os.OpenFile(filepath.Join(dir, name), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	w.opened = append(w.opened, file)
	w.needed.addTail(file.Name())
	f := &segmentFile{file: file, steps: w.steps, watermark: w.watermark, dataEnd: w.found.dataEnd}
	f.end.Store(w.found.lastBatch.end)
	return f, nil
}

// Delete removes a segment. It needs no sync, because raft-wal deletes a leftover segment again at the next start.
func (w *walFiles) Delete(dir, name string) error {
	w.needed.forget(filepath.Join(dir, name))
	err := os.Remove(filepath.Join(dir, name))
	if err != nil {
		w.undeleted.Store(filepath.Join(dir, name), true)
	}
	return err
}

// segmentFile is the file of the segment to which raft-wal appends. It allows one writer, and concurrent readers.
//
// WriteAt syncs each write at once, so that the write and its sync fail, and are retried, together. Retrying a sync
// alone would not be safe; see resync. The invariant is end <= dataEnd: the bytes before end are complete, durable writes,
// and those between end and dataEnd are the remains of a failed one.
type segmentFile struct {
	file        *os.File
	steps       *walSteps
	watermark   *watermarkWriter
	end         atomic.Int64 // the offset after the last complete write
	size        int64        // how many bytes this process has preallocated
	dataEnd     int64        // the file has only zeros from this offset on
	zeroedUntil int64        // the offset up to which zeroAhead has written zeros
}

// ReadAt reads only complete writes. If raft-wal saw a torn one, it would drop the entries, but might still believe
// that the write has sealed the segment.
func (f *segmentFile) ReadAt(p []byte, offset int64) (int, error) {
	return io.NewSectionReader(f.file, 0, f.end.Load()).ReadAt(p, offset)
}

func (f *segmentFile) Close() error { return f.file.Close() }

// Sync does nothing, because WriteAt has already synced.
func (f *segmentFile) Sync() error { return nil }

// WriteAt writes and syncs one batch. A failed append is reported to raft, but the sealing of a segment by
// itself is retried, because raft-wal cannot roll it back.
func (f *segmentFile) WriteAt(p []byte, offset int64) (n int, err error) {
	if f.steps.sealing {
		err = f.steps.run("seal a file of the log", func() error { return f.append(p, offset) })
	} else {
		err = f.append(p, offset)
	}
	if err != nil {
		return 0, err
	}
	return len(p), nil
}

// append durably makes p the end of the file's data. Neither end nor the watermark advances until the sync has succeeded.
func (f *segmentFile) append(p []byte, offset int64) error {
	if err := f.watermark.beforeWrite(p, offset); err != nil {
		return err
	}
	if err := f.eraseFrom(offset); err != nil {
		return err
	}
	f.dataEnd = offset + int64(len(p))
	if _, err := durable.WriteAt(f.file, p, offset); err != nil {
		return err
	}
	if len(p) < zeroStep/4 { // after large writes, zeros cost more than they save
		f.zeroAhead()
	}
	if err := durable.SyncData(f.file); err != nil {
		return err
	}
	f.end.Store(f.dataEnd)
	f.watermark.afterSync(offset, f.dataEnd)
	return nil
}

// eraseFrom durably zeroes what a failed or interrupted append has left from offset on. If those bytes remained behind
// a shorter append, raft-wal could take them for entries at the next start.
func (f *segmentFile) eraseFrom(offset int64) error {
	if f.dataEnd <= offset {
		return nil
	}
	info, err := f.file.Stat()
	if err != nil {
		return err
	}
	end := min(f.dataEnd, info.Size())
	blank := make([]byte, max(end-offset, 0))
	if _, err := durable.WriteAt(f.file, blank, offset); err != nil {
		return err
	}
	return durable.SyncData(f.file)
}

// zeroAhead fills the next part of the preallocated space with zeros, which makes later syncs cheaper. The first write
// to a preallocated block changes the file's metadata, which a sync then has to write as well. The file's contents stay
// the same, because preallocated space also reads as zeros.
func (f *segmentFile) zeroAhead() {
	if f.dataEnd > f.zeroedUntil && f.dataEnd < f.size {
		n, _ := durable.WriteAt(f.file, zeros[:min(zeroStep, f.size-f.dataEnd)], f.dataEnd) // the data doesn't depend on it
		f.zeroedUntil = f.dataEnd + int64(n)
	}
}
