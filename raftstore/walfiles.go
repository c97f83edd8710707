package raftstore

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/types"
)

// zeroStep is how many zeros are written ahead of a segment's data at a time.
const zeroStep = 256 << 10

var zeros [zeroStep]byte

// walFiles is raft-wal's file system with cheaper syncs. raft-wal preallocates a segment, but the first write to each
// of its blocks still changes the file's metadata, which a sync then has to write as well. So a new segment is
// filled with zeros ahead of its data, and most syncs only write data. Its contents stay the same, because
// preallocated space also reads as zeros.
type walFiles struct{ *walfs.FS }

func (w walFiles) Create(dir, name string, size uint64) (types.WritableFile, error) {
	f, err := w.FS.Create(dir, name, size)
	if err != nil && !errors.Is(err, fs.ErrExist) && os.Remove(filepath.Join(dir, name)) == nil {
		// The disk is too full to preallocate it, and raft-wal would never try again. This way, appends only fail
		// for as long as there is no room for them.
		return w.FS.Create(dir, name, 0)
	}
	if file, ok := f.(*walfs.File); ok && err == nil {
		return &segmentFile{WritableFile: f, file: &file.File, size: int64(size)}, nil
	}
	return f, err
}

// segmentFile is a new segment. It has one writer.
type segmentFile struct {
	types.WritableFile
	file    *os.File
	size    int64 // preallocated
	touched int64 // nothing has been written from this offset on
	synced  bool  // the file and its directory entry are on disk
}

func (f *segmentFile) WriteAt(p []byte, offset int64) (int, error) {
	n, err := f.WritableFile.WriteAt(p, offset)
	end := offset + int64(len(p))
	if end <= f.touched {
		return n, err
	}
	f.touched = end
	if err == nil && end < f.size && len(p) < zeroStep/4 { // after large writes, zeros cost more than they save
		ahead, _ := f.WritableFile.WriteAt(zeros[:min(zeroStep, f.size-end)], end) // the data doesn't depend on it
		f.touched += int64(ahead)
	}
	return n, err
}

func (f *segmentFile) Sync() error {
	if f.synced {
		return syncData(f.file)
	}
	err := f.WritableFile.Sync()
	f.synced = err == nil
	return err
}

// walSegments notices a log whose last segment is full. That is left by a crash between the append that fills a
// segment and the creation of the next. raft-wal opens such a log, but refuses all appends.
type walSegments struct {
	types.SegmentFiler
	sealed bool
}

func (s *walSegments) RecoverTail(info types.SegmentInfo) (types.SegmentWriter, error) {
	tail, err := s.SegmentFiler.RecoverTail(info)
	if err == nil {
		s.sealed, _, err = tail.Sealed()
	}
	return tail, err
}
