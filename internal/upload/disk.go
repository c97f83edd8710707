package upload

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload/uploadref"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

const (
	// fileMagic precedes the contents of every stored file. On a node without keys, a file that a user has encrypted
	// could otherwise be mistaken for one that the node has encrypted.
	fileMagic = "HAFILE1\n"
	// partialSuffix ends the name of a file that is still being written.
	partialSuffix = ".partial"
)

// keyring is the part of a raftstore.Sidecar that encrypts files.
type keyring interface {
	Encrypt(w io.Writer) (io.WriteCloser, error)
	Decrypt(path string) (r io.ReadCloser, current bool, err error)
}

// disk is one node's directory of files, each of which is named by its hash. A file is written under a temporary name,
// and renamed only once it is verified and synced, so every file that is named by a hash was complete. Damage after
// that is detected when the file is read. A disk is safe for concurrent use.
type disk struct {
	dir     string
	keys    keyring
	minFree int64 // bytes to leave free on the file system
	now     func() time.Time
	logger  *slog.Logger

	// mu guards the maps below. It is also held while a file is renamed into place or deleted, so that the maps agree
	// with the directory.
	mu            syncutil.Mutex
	incoming      map[*incoming]int64  // the files being written, with the bytes that each still needs
	retainedUntil map[string]time.Time // by hash: until when a file stays even without a record
	outdated      map[string]bool      // the files that are not encrypted with the current key
	// unreadable has the files that have caused an I/O error. They don't count as copies. They are replaced but not
	// deleted, because the error may be transient.
	unreadable map[string]bool
}

// openDisk opens the directory cfg.Dir, which need not exist yet. It deletes the partial files that a crash has left,
// and marks the files that are not encrypted with the current key as outdated.
func openDisk(cfg Config, keys keyring) (*disk, error) {
	d := &disk{
		dir: cfg.Dir, keys: keys, minFree: cfg.Limits.MinFree, now: cfg.Clock, logger: cfg.Logger,
		incoming: map[*incoming]int64{}, retainedUntil: map[string]time.Time{}, outdated: map[string]bool{},
		unreadable: map[string]bool{},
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

// path returns the path of a file, for a call to the file system.
func (d *disk) path(name string) string {
	durable.Access(d.dir)
	return filepath.Join(d.dir, name)
}

// entries lists the directory. A directory that does not exist is empty.
func (d *disk) entries() ([]os.DirEntry, error) {
	durable.Access(d.dir)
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

// has reports whether the directory has a file with this hash. It does not verify the contents.
func (d *disk) has(hash string) bool {
	_, err := os.Stat(d.path(hash))
	return err == nil
}

// isUnreadable reports whether a file is marked as having caused an I/O error.
func (d *disk) isUnreadable(hash string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.unreadable[hash]
}

// forget clears the marks of a copy that is being deleted or replaced. The caller must hold d.mu.
func (d *disk) forget(hash string) {
	delete(d.outdated, hash)
	delete(d.unreadable, hash)
}

// needsRepair reports whether a file is absent, outdated or unreadable, and is not being written already.
func (d *disk) needsRepair(hash string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for in := range d.incoming {
		if in.hash == hash {
			return false
		}
	}
	return d.outdated[hash] || d.unreadable[hash] || !d.has(hash)
}

// countOutdated returns the number of files that are not encrypted with the current key.
func (d *disk) countOutdated() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.outdated)
}

// freeSpace returns how many bytes further files may take: the free space of the file system, less minFree and the
// reservations. It is negative if the files being written don't fit.
func (d *disk) freeSpace() (int64, error) {
	durable.Access(d.dir)
	var st syscall.Statfs_t
	err := syscall.Statfs(d.dir, &st)
	if errors.Is(err, fs.ErrNotExist) {
		err = syscall.Statfs(filepath.Dir(d.dir), &st)
	}
	free := int64(st.Bavail*uint64(st.Bsize)) - d.minFree
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, left := range d.incoming {
		free -= left
	}
	return free, err
}

// retain protects files from remove for at least period from now. It never shortens an earlier retention.
func (d *disk) retain(period time.Duration, hashes ...string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	until := d.now().Add(period)
	for _, hash := range hashes {
		if until.After(d.retainedUntil[hash]) {
			d.retainedUntil[hash] = until
		}
	}
}

// remove deletes files that had no record at the time at, unless they were retained then or have been since. Such a
// file may have got its record after the caller looked.
func (d *disk) remove(hashes []string, at time.Time) (err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.retainedUntil, func(_ string, until time.Time) bool { return until.Before(at) })
	for _, hash := range hashes {
		if _, retained := d.retainedUntil[hash]; !retained {
			d.forget(hash)
			err = errors.Join(err, os.Remove(d.path(hash)))
		}
	}
	return err
}

// open returns a reader for the contents of a file, which verifies them against hash and size. A copy that turns out to
// be damaged is deleted, so that repair replaces it.
func (d *disk) open(hash string, size int64) (io.ReadCloser, error) {
	info, err := os.Stat(d.path(hash))
	if err != nil {
		return nil, err
	}
	f := &localFile{disk: d, info: info}
	r, _, err := d.keys.Decrypt(d.path(hash))
	if err != nil {
		return nil, f.handleReadError(err)
	}
	if _, err := io.CopyN(io.Discard, r, int64(len(fileMagic))); err != nil {
		r.Close()
		return nil, f.handleReadError(err)
	}
	f.Closer, f.r = r, newVerifier(r, hash, size)
	return f, nil
}

// verify checks a file against hash and size by reading it to its end. As with open, a damaged copy is deleted.
func (d *disk) verify(ctx context.Context, hash string, size int64) error {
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

// localFile reads one copy on this node, and reports the outcome to its disk.
type localFile struct {
	io.Closer
	r    io.Reader
	disk *disk
	info fs.FileInfo // identifies the copy that was opened, which may since have been replaced
}

// Read implements io.Reader. A copy that can be read to its end is no longer marked as unreadable.
func (f *localFile) Read(p []byte) (int, error) {
	n, err := f.r.Read(p)
	if errors.Is(err, io.EOF) {
		f.disk.mu.Lock()
		delete(f.disk.unreadable, f.info.Name())
		f.disk.mu.Unlock()
	} else if err != nil {
		err = f.handleReadError(err)
	}
	return n, err
}

// handleReadError classifies err, and returns the error for the caller. An I/O error or a missing key says nothing
// about the contents, so the copy is kept; a system call's error marks it as unreadable, unless the errno is a
// temporary one. Any other error means that the copy is damaged, and it is deleted. A copy that has been replaced since
// it was opened is left alone.
func (f *localFile) handleReadError(err error) error {
	d, hash, path := f.disk, f.info.Name(), f.disk.path(f.info.Name())
	d.mu.Lock()
	defer d.mu.Unlock()
	onDisk, statErr := os.Stat(path)
	isSameCopy := statErr == nil && os.SameFile(onDisk, f.info)
	if errors.As(err, new(*fs.PathError)) || errors.As(err, new(*raftstore.KeyError)) {
		if errno, ok := errors.AsType[syscall.Errno](err); ok && !errno.Temporary() && isSameCopy {
			d.unreadable[hash] = true
		}
		return err
	}
	if isSameCopy {
		d.forget(hash)
		d.logger.Error("an uploaded file is damaged, and will be fetched from another node",
			"path", path, "error", errors.Join(err, os.Remove(path)))
	}
	return fmt.Errorf("%s is damaged: %w", path, err)
}
