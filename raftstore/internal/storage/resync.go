package storage

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
)

// resync makes a file's name and its first bytes durable as they read now. Syncing again is not enough: after a failed
// sync, Linux keeps the data in its cache, but never writes it, not even for the next process. So it is written again.
func resync(path string, size int64) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	data := make([]byte, size)
	n, err := f.ReadAt(data, 0)
	if err == nil || errors.Is(err, io.EOF) {
		_, err = durable.WriteAt(f, bytes.TrimRight(data[:n], "\x00"), 0) // filling a hole would fail on a full disk
	}
	return errors.Join(err, durable.Sync(f), f.Close(), durable.SyncDir(filepath.Dir(path)))
}
