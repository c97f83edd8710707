package storage

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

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
