package storage

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// recordFile is a file that holds a CRC-32 followed by one value of type T, and is overwritten in place. T must have a
// fixed size that fits in a sector, so that the disk writes it atomically. The watermarks and the service history are
// stored this way.
type recordFile[T any] struct {
	path string
	file *os.File // nil until the first write
}

// readRecord reads a recordFile. It returns false if the file is missing or damaged, which all callers tolerate.
func readRecord[T any](path string) (record T, ok bool) {
	durable.Access(path)
	b, err := os.ReadFile(path)
	if err != nil || len(b) < crc32.Size || binary.BigEndian.Uint32(b) != crc32.Checksum(b[crc32.Size:], format.Castagnoli) {
		return record, false
	}
	_, err = binary.Decode(b[crc32.Size:], binary.BigEndian, &record)
	return record, err == nil
}

// write replaces the record without syncing it.
func (f *recordFile[T]) write(record T) error {
	b, err := binary.Append(make([]byte, crc32.Size, 64), binary.BigEndian, record)
	if err != nil {
		return err
	}
	binary.BigEndian.PutUint32(b, crc32.Checksum(b[crc32.Size:], format.Castagnoli))
	if f.file == nil {
		if f.file, err = os.OpenFile(f.path, os.O_CREATE|os.O_WRONLY, 0o600); err != nil {
			return err
		}
	}
	_, err = durable.WriteAt(f.file, b, 0)
	return err
}

// writeDurably replaces the record, and syncs the file and its directory.
func (f *recordFile[T]) writeDurably(record T) error {
	if err := f.write(record); err != nil {
		return err
	}
	return errors.Join(durable.SyncData(f.file), durable.SyncDir(filepath.Dir(f.path)))
}

func (f *recordFile[T]) close() {
	if f.file != nil {
		_ = f.file.Close() // the record is allowed to lag
	}
}
