package storage

import (
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
)

// resync makes the beginning of a file durable as it reads now. Syncing again is not enough: after a failed sync,
// Linux keeps the data in its cache, but never writes it, not even for the next process. So it is written again.
type resync struct {
	path  string
	bytes int64 // 0 if there is nothing to do
}

// start makes a first attempt.
func (r *resync) start(bytes int64) {
	r.bytes = bytes
	_ = r.finish() // the file can be read regardless
}

// finish must succeed before anything else is written to the file.
func (r *resync) finish() error {
	if r.bytes == 0 {
		return nil
	}
	f, err := os.OpenFile(r.path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	data, err := io.ReadAll(io.NewSectionReader(f, 0, r.bytes))
	if err == nil {
		_, err = durable.WriteAt(f, data, 0)
	}
	if err = errors.Join(err, durable.Sync(f), f.Close(), durable.SyncDir(filepath.Dir(r.path))); err == nil {
		r.bytes = 0
	}
	return err
}
