package upload

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/uploadref"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

const (
	// fileMagic precedes the contents, so that a file which a user has encrypted never looks like one that we have.
	fileMagic     = "HAFILE1\n"
	partialSuffix = ".partial"
)

// keyring is the part of a raftstore.Sidecar that encrypts files.
type keyring interface {
	Encrypt(w io.Writer) (io.WriteCloser, error)
	Decrypt(path string) (r io.ReadCloser, current bool, err error)
}

// disk is one node's directory of files, which are named by their hashes.
type disk struct {
	dir     string
	keys    keyring
	minFree int64
	now     func() time.Time
	logger  *slog.Logger

	mu       sync.Mutex
	incoming map[*incoming]int64  // the bytes that each has yet to write
	held     map[string]time.Time // until when a file stays even without a record
	outdated map[string]bool      // files that are not encrypted with the current key
	// unreadable files don't count as copies. They are replaced but not deleted, because the error may pass.
	unreadable map[string]bool
}

// openDisk deletes the partial files that a crash has left, and finds those that need the current key.
func openDisk(cfg Config, keys keyring) (*disk, error) {
	d := &disk{
		dir: cfg.Dir, keys: keys, minFree: cfg.Limits.MinFree, now: cfg.Clock, logger: cfg.Logger,
		incoming: map[*incoming]int64{}, held: map[string]time.Time{}, outdated: map[string]bool{}, unreadable: map[string]bool{},
	}
	entries, err := d.entries()
	for _, e := range entries {
		switch name := e.Name(); {
		case strings.HasSuffix(name, partialSuffix):
			err = errors.Join(err, os.Remove(d.path(name)))
		case uploadref.ValidSHA256(name):
			r, current, err := keys.Decrypt(d.path(name))
			if err == nil {
				r.Close()
			}
			if !current {
				d.outdated[name] = true
			}
		}
	}
	return d, err
}

func (d *disk) path(name string) string { return filepath.Join(d.dir, name) }

func (d *disk) entries() ([]os.DirEntry, error) {
	entries, err := os.ReadDir(d.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return entries, err
}

// list returns the hashes of the complete files, in order.
func (d *disk) list() (hashes []string, err error) {
	entries, err := d.entries()
	for _, e := range entries {
		if uploadref.ValidSHA256(e.Name()) {
			hashes = append(hashes, e.Name())
		}
	}
	return hashes, err
}

func (d *disk) has(hash string) bool {
	_, err := os.Stat(d.path(hash))
	return err == nil
}

func (d *disk) isUnreadable(hash string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.unreadable[hash]
}

// forget drops what is known about a copy that is deleted or replaced. The caller holds mu.
func (d *disk) forget(hash string) {
	delete(d.outdated, hash)
	delete(d.unreadable, hash)
}

// needs reports whether a file is absent, outdated or unreadable, and not on its way.
func (d *disk) needs(hash string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for in := range d.incoming {
		if in.hash == hash {
			return false
		}
	}
	return d.outdated[hash] || d.unreadable[hash] || !d.has(hash)
}

func (d *disk) countOutdated() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.outdated)
}

// room returns how many bytes further files may take. It is negative if those on their way don't fit.
func (d *disk) room() (int64, error) {
	var st syscall.Statfs_t
	err := syscall.Statfs(d.dir, &st)
	if errors.Is(err, fs.ErrNotExist) {
		err = syscall.Statfs(filepath.Dir(d.dir), &st)
	}
	room := int64(st.Bavail*uint64(st.Bsize)) - d.minFree
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, left := range d.incoming {
		room -= left
	}
	return room, err
}

// hold keeps files for at least this long, even without a record.
func (d *disk) hold(period time.Duration, hashes ...string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	until := d.now().Add(period)
	for _, hash := range hashes {
		if until.After(d.held[hash]) {
			d.held[hash] = until
		}
	}
}

// remove deletes files that had no record at a time, unless they were held then or have been since.
func (d *disk) remove(hashes []string, at time.Time) (err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.held, func(_ string, until time.Time) bool { return until.Before(at) })
	for _, hash := range hashes {
		if _, held := d.held[hash]; !held {
			d.forget(hash)
			err = errors.Join(err, os.Remove(d.path(hash)))
		}
	}
	return err
}

// open reads a file. A copy that turns out to be damaged is deleted, so that it gets replaced.
func (d *disk) open(hash string, size int64) (io.ReadCloser, error) {
	info, err := os.Stat(d.path(hash))
	if err != nil {
		return nil, err
	}
	f := &localFile{disk: d, info: info}
	r, _, err := d.keys.Decrypt(d.path(hash))
	if err != nil {
		return nil, f.failed(err)
	}
	if _, err := io.CopyN(io.Discard, r, int64(len(fileMagic))); err != nil {
		r.Close()
		return nil, f.failed(err)
	}
	f.Closer, f.r = r, verify(r, hash, size)
	return f, nil
}

// check reads a file to its end, which deletes it if it is damaged.
func (d *disk) check(ctx context.Context, hash string, size int64) error {
	r, err := d.open(hash, size)
	if err != nil {
		return err
	}
	defer r.Close()
	for ctx.Err() == nil {
		switch _, err := io.CopyN(io.Discard, r, bufferSize); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		}
	}
	return ctx.Err()
}

type localFile struct {
	io.Closer
	r    io.Reader
	disk *disk
	info fs.FileInfo
}

func (f *localFile) Read(p []byte) (int, error) {
	n, err := f.r.Read(p)
	if errors.Is(err, io.EOF) {
		f.disk.mu.Lock()
		delete(f.disk.unreadable, f.info.Name())
		f.disk.mu.Unlock()
	} else if err != nil {
		err = f.failed(err)
	}
	return n, err
}

// failed deletes the file if err means that its contents are wrong, and marks it if the disk cannot read it.
func (f *localFile) failed(err error) error {
	d, hash, path := f.disk, f.info.Name(), f.disk.path(f.info.Name())
	d.mu.Lock()
	defer d.mu.Unlock()
	now, statErr := os.Stat(path)
	current := statErr == nil && os.SameFile(now, f.info)
	if errors.As(err, new(*fs.PathError)) || errors.As(err, new(*raftstore.KeyError)) {
		if errno, ok := errors.AsType[syscall.Errno](err); ok && !errno.Temporary() && current {
			d.unreadable[hash] = true
		}
		return err
	}
	if current {
		d.forget(hash)
		d.logger.Error("an uploaded file is damaged, and will be fetched from another node", "path", path, "error", errors.Join(err, os.Remove(path)))
	}
	return fmt.Errorf("%s is damaged: %w", path, err)
}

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

// verifier reads exactly one file. It withholds the last bytes unless the hash matches, so that nobody
// downstream mistakes wrong contents for a complete file.
type verifier struct {
	r    io.Reader
	want string
	left int64
	sum  hash.Hash
}

func verify(r io.Reader, hash string, size int64) *verifier {
	return &verifier{r: r, want: hash, left: size, sum: sha256.New()}
}

func (v *verifier) Read(p []byte) (n int, err error) {
	if v.left > 0 {
		n, err = v.r.Read(p[:min(int64(len(p)), v.left)])
		v.sum.Write(p[:n])
		v.left -= int64(n)
	}
	switch {
	case v.left > 0 && errors.Is(err, io.EOF):
		return n, io.ErrUnexpectedEOF
	case v.left > 0:
		return n, err
	case hex.EncodeToString(v.sum.Sum(nil)) != v.want:
		return 0, ErrMismatch
	}
	return n, io.EOF
}
