package storage

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/boltcheck"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// walMarkFile is in the log's directory, so that earlier releases delete it together with the log.
const walMarkFile = "mark"

// tailMark says that a segment exists, and how far it has been synced. That stays true if an earlier release continues
// the log, because raft-wal neither shortens a segment nor reuses its id.
type tailMark struct {
	Segment    uint64
	Start, End int64 // of the last write
	// AmbiguousUntil is the offset up to which commands may contain what looks like a batch.
	AmbiguousUntil int64
}

// tailMarker keeps the mark of the segment to which raft-wal appends.
type tailMarker struct {
	markFile[tailMark]
	mark tailMark
}

func newTailMarker(dir string) *tailMarker {
	return &tailMarker{markFile: markFile[tailMark]{path: filepath.Join(dir, walMarkFile)}}
}

// reset is called when a segment has been created or opened.
func (m *tailMarker) reset(mark tailMark) {
	m.mark = mark
	_ = m.writeDurably(mark) // a mark may be outdated
}

// beforeWrite makes sure that a torn write will not be mistaken for damage that complete writes follow.
func (m *tailMarker) beforeWrite(p frames, offset int64) error {
	if !p.hasLookalike(offset) {
		return nil
	}
	m.mark.AmbiguousUntil = max(m.mark.AmbiguousUntil, offset+int64(len(p)))
	return m.writeDurably(m.mark)
}

func (m *tailMarker) afterSync(start, end int64) {
	m.mark.Start, m.mark.End = start, end
	_ = m.write(m.mark) // a mark may be outdated
}

// boltMark says where the log ended after a transaction. bbolt's pages have no checksums, so a flipped bit in a page's
// number can lead to an earlier version of that page, which is valid but lacks the latest entries.
type boltMark struct {
	File        uint64 // a random id, because an earlier release may replace the log and leave the mark
	Transaction uint64
	LastIndex   uint64
}

const boltMarkSuffix = ".mark"

// fileIDKey is the key of boltMark.File in the log's file.
var fileIDKey = []byte("file")

func (b *boltStore) currentMark() (mark boltMark, err error) {
	err = boltcheck.Recover(func() (err error) {
		if mark.File, err = b.GetUint64(fileIDKey); err != nil && !errors.Is(err, raftboltdb.ErrKeyNotFound) {
			return err
		}
		if mark.LastIndex, err = b.LastIndex(); err != nil {
			return err
		}
		mark.Transaction, err = boltcheck.Transaction(b.commits.path)
		return err
	})
	return mark, err
}

// markFile holds a note of how far a log has got, because a log that has lost its end may look complete. The note is
// written after the log's sync, and is not synced with it. So it may be outdated or missing, but it is never ahead.
// T has a fixed size, which fits in a sector.
type markFile[T any] struct {
	path string
	file *os.File // nil until the first write
}

// readMark returns false if the mark is missing or damaged. The log is usable without it.
func readMark[T any](path string) (mark T, ok bool) {
	b, err := os.ReadFile(path)
	if err != nil || len(b) < crc32.Size || binary.BigEndian.Uint32(b) != crc32.Checksum(b[crc32.Size:], format.Castagnoli) {
		return mark, false
	}
	_, err = binary.Decode(b[crc32.Size:], binary.BigEndian, &mark)
	return mark, err == nil
}

func (m *markFile[T]) write(mark T) error {
	b, err := binary.Append(make([]byte, crc32.Size, 64), binary.BigEndian, mark)
	if err != nil {
		return err
	}
	binary.BigEndian.PutUint32(b, crc32.Checksum(b[crc32.Size:], format.Castagnoli))
	if m.file == nil {
		if m.file, err = os.OpenFile(m.path, os.O_CREATE|os.O_WRONLY, 0o600); err != nil {
			return err
		}
	}
	_, err = durable.WriteAt(m.file, b, 0)
	return err
}

func (m *markFile[T]) writeDurably(mark T) error {
	if err := m.write(mark); err != nil {
		return err
	}
	return errors.Join(durable.SyncData(m.file), durable.SyncDir(filepath.Dir(m.path)))
}

func (m *markFile[T]) close() {
	if m.file != nil {
		_ = m.file.Close() // the log doesn't depend on it
	}
}
