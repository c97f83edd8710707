package storage

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"

	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/types"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
)

// zeroStep is how many zeros are written ahead of a segment's data at a time.
const zeroStep = 256 << 10

var zeros [zeroStep]byte

// walFiles is raft-wal's file system, with segmentFiles.
type walFiles struct {
	*walfs.FS
	steps  *walSteps
	marker *tailMarker
	found  walContents
	opened []io.Closer // at startup
	needed neededFiles
}

func (w *walFiles) Create(dir, name string, size uint64) (types.WritableFile, error) {
	if _, err := os.Stat(filepath.Join(dir, name)); err == nil {
		return nil, &fs.PathError{Op: "create", Path: name, Err: fs.ErrExist}
	}
	var base, id uint64
	if _, err := fmt.Sscanf(name, "%d-%x.wal", &base, &id); err != nil {
		return nil, err
	}
	var f *segmentFile
	err := w.steps.run("start the next file of the log", func() (err error) {
		if f, err = w.create(dir, name, size); err != nil {
			f, err = w.create(dir, name, 0) // the disk may be too full to preallocate it, yet have room for some appends
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	w.marker.reset(tailMark{Segment: id})
	w.needed.addTail(filepath.Join(dir, name))
	return f, nil
}

// create replaces what a failed attempt has left.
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
	return &segmentFile{file: file, steps: w.steps, marker: w.marker, size: int64(size)}, nil
}

func (w *walFiles) OpenReader(dir, name string) (types.ReadableFile, error) {
	file, err := w.FS.OpenReader(dir, name)
	if err == nil {
		w.opened = append(w.opened, file)
		w.needed.add(filepath.Join(dir, name))
	}
	return file, err
}

// OpenWriter opens the tail that was found at startup.
func (w *walFiles) OpenWriter(dir, name string) (types.WritableFile, error) {
	file, err := os.OpenFile(filepath.Join(dir, name), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	w.opened = append(w.opened, file)
	w.needed.addTail(file.Name())
	f := &segmentFile{file: file, steps: w.steps, marker: w.marker, used: w.found.used}
	f.end.Store(w.found.last.end)
	return f, nil
}

// Delete needs no sync, because raft-wal deletes a leftover segment again at the next start.
func (w *walFiles) Delete(dir, name string) error {
	w.needed.forget(filepath.Join(dir, name))
	return os.Remove(filepath.Join(dir, name))
}

// segmentFile is the segment to which raft-wal appends. It has one writer. Each write is synced at once, so that
// the two fail, and are repeated, together.
type segmentFile struct {
	file    *os.File
	steps   *walSteps
	marker  *tailMarker
	end     atomic.Int64 // of the complete writes
	size    int64        // preallocated by this process
	used    int64        // the file has only zeros from this offset on
	touched int64        // not even zeros have been written from this offset on
}

// ReadAt hides a torn write. raft-wal would drop its entries, but still believe that it has sealed the segment.
func (f *segmentFile) ReadAt(p []byte, offset int64) (int, error) {
	return io.NewSectionReader(f.file, 0, f.end.Load()).ReadAt(p, offset)
}

func (f *segmentFile) Close() error { return f.file.Close() }

func (f *segmentFile) Sync() error { return nil }

func (f *segmentFile) WriteAt(p []byte, offset int64) (n int, err error) {
	if f.steps.deleting {
		err = f.steps.run("seal a file of the log", func() error { return f.append(p, offset) })
	} else {
		err = f.append(p, offset)
	}
	if err != nil {
		return 0, err
	}
	return len(p), nil
}

// append makes p the end of the file's data.
func (f *segmentFile) append(p []byte, offset int64) error {
	if err := f.marker.beforeWrite(p, offset); err != nil {
		return err
	}
	if err := f.eraseFrom(offset); err != nil {
		return err
	}
	f.used = offset + int64(len(p))
	if _, err := durable.WriteAt(f.file, p, offset); err != nil {
		return err
	}
	if len(p) < zeroStep/4 { // after large writes, zeros cost more than they save
		f.zeroAhead()
	}
	if err := durable.SyncData(f.file); err != nil {
		return err
	}
	f.end.Store(f.used)
	f.marker.afterSync(offset, f.used)
	return nil
}

// eraseFrom overwrites what a failed or interrupted append has left. Behind a shorter append, raft-wal would take
// it for entries at the next start.
func (f *segmentFile) eraseFrom(offset int64) error {
	if f.used <= offset {
		return nil
	}
	info, err := f.file.Stat()
	if err != nil {
		return err
	}
	if _, err := durable.WriteAt(f.file, make([]byte, max(min(f.used, info.Size())-offset, 0)), offset); err != nil {
		return err
	}
	return durable.SyncData(f.file)
}

// zeroAhead makes syncs cheaper. The first write to a preallocated block changes the file's metadata, which a sync
// then has to write as well. The file's contents stay the same, because preallocated space also reads as zeros.
func (f *segmentFile) zeroAhead() {
	if f.used > f.touched && f.used < f.size {
		n, _ := durable.WriteAt(f.file, zeros[:min(zeroStep, f.size-f.used)], f.used) // the data doesn't depend on it
		f.touched = f.used + int64(n)
	}
}
