package upload

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
)

const (
	bufferSize = 256 << 10
	// syncEvery limits the unsynced bytes of a file, because the log's next sync may have to wait for them.
	syncEvery = 8 << 20
)

// incoming is a file for which disk space is reserved.
type incoming struct {
	disk *disk
	hash string
	size int64
}

// reserve sets space aside for a file, until release is called.
func (d *disk) reserve(hash string, size int64) (*incoming, error) {
	in := &incoming{d, hash, size}
	if err := in.expect(size); err != nil {
		in.release()
		return nil, err
	}
	return in, nil
}

// expect updates the reservation, and checks that it still fits.
func (in *incoming) expect(left int64) error {
	in.disk.mu.Lock()
	in.disk.incoming[in] = left
	in.disk.mu.Unlock()
	room, err := in.disk.room()
	if err == nil && room < 0 {
		return ErrNoSpace
	}
	return err
}

func (in *incoming) release() {
	in.disk.mu.Lock()
	defer in.disk.mu.Unlock()
	delete(in.disk.incoming, in)
}

// store verifies the contents and makes them durable, or else leaves nothing behind.
func (in *incoming) store(r io.Reader, hold time.Duration) error {
	d := in.disk
	if err := os.Mkdir(d.dir, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	f, err := os.CreateTemp(d.dir, "*"+partialSuffix)
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	if err := errors.Join(in.write(f, verify(r, in.hash, in.size)), f.Close()); err != nil {
		return err
	}
	d.hold(hold, in.hash)
	d.mu.Lock()
	if err = os.Rename(f.Name(), d.path(in.hash)); err == nil {
		d.forget(in.hash)
	}
	d.mu.Unlock()
	return errors.Join(err, durable.SyncDir(d.dir), durable.SyncDir(filepath.Dir(d.dir)))
}

// write syncs each part while it receives the next.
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
		n, err := io.CopyBuffer(w, io.LimitReader(r, syncEvery), buf)
		left -= n
		if err := errors.Join(err, syncing.Wait(), in.expect(left)); err != nil {
			return err
		}
		if left == 0 {
			return errors.Join(w.Close(), durable.Sync(f))
		}
		syncing.Go(func() error { return durable.Sync(f) })
	}
}
