package upload

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
)

const (
	// bufferSize is how many bytes of a file are copied at a time.
	bufferSize = 256 << 10
	// maxUnsyncedBytes is how much of a file is written between two syncs. It is small because the log's next sync, on
	// the same disk, may have to wait for these bytes.
	maxUnsyncedBytes = 8 << 20
)

// incoming is a file that is being written, and for which disk space is reserved.
type incoming struct {
	disk *disk
	hash string
	size int64
}

// reserve sets space aside for a file, or returns ErrNoSpace. The caller must call release on the result.
func (d *disk) reserve(hash string, size int64) (*incoming, error) {
	in := &incoming{d, hash, size}
	if err := in.setRemaining(size); err != nil {
		in.release()
		return nil, err
	}
	return in, nil
}

// setRemaining sets the reservation to the left bytes that have yet to be written, and returns ErrNoSpace if the
// reservations no longer fit. It registers the reservation before it checks, so that concurrent uploads cannot both
// count on the same space.
func (in *incoming) setRemaining(left int64) error {
	in.disk.mu.Lock()
	in.disk.incoming[in] = left
	in.disk.mu.Unlock()
	free, err := in.disk.freeSpace()
	if err == nil && free < 0 {
		return ErrNoSpace
	}
	return err
}

// release ends the reservation.
func (in *incoming) release() {
	in.disk.mu.Lock()
	defer in.disk.mu.Unlock()
	delete(in.disk.incoming, in)
}

// store reads the contents from r, verifies them, and makes them durable under their hash. Contents that are wrong or
// incomplete leave nothing behind. The new file is retained for the given time, even without a record.
func (in *incoming) store(r io.Reader, retention time.Duration) error {
	d := in.disk
	if err := os.Mkdir(d.dir, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	f, err := os.CreateTemp(d.dir, "*"+partialSuffix)
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	if err := errors.Join(in.write(f, newVerifier(r, in.hash, in.size)), f.Close()); err != nil {
		return err
	}
	d.retain(retention, in.hash) // before the rename, so that a sweep never sees the file unprotected
	d.mu.Lock()
	if err = os.Rename(f.Name(), d.path(in.hash)); err == nil {
		d.forget(in.hash)
	}
	d.mu.Unlock()
	// Sync the parent too, because the directory itself may be new.
	return errors.Join(err, durable.SyncDir(d.dir), durable.SyncDir(filepath.Dir(d.dir)))
}

// write encrypts the contents from r into f, and syncs f. It works in parts of maxUnsyncedBytes, and syncs each part
// while it receives the next.
func (in *incoming) write(f *os.File, r io.Reader) error {
	w, err := in.disk.keys.Encrypt(f)
	if err != nil {
		return err
	}
	if _, err := io.WriteString(w, fileMagic); err != nil {
		return err
	}
	var syncing errgroup.Group
	buf := make([]byte, bufferSize)
	for left := in.size; ; {
		n, err := io.CopyBuffer(w, io.LimitReader(r, maxUnsyncedBytes), buf)
		left -= n
		if err := errors.Join(err, syncing.Wait(), in.setRemaining(left)); err != nil {
			return err
		}
		if left == 0 {
			return errors.Join(w.Close(), durable.Sync(f))
		}
		syncing.Go(func() error { return durable.Sync(f) })
	}
}
