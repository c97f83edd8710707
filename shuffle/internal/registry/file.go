package registry

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"
	"golang.org/x/sys/unix"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
)

// This file keeps a damaged database from taking the service down. bbolt trusts its file: it reacts to damage with a
// panic or a memory fault, sometimes on a goroutine of its own, where neither can be recovered. So the file is verified
// before each transaction, and a damaged one is set aside. The caller has all records in memory, and can write them to
// a new file.

var (
	// errDamaged means that the contents of the file are wrong or gone. An I/O error never leads to it.
	errDamaged = errors.New("the file is damaged")
	// errNoSpace means that the file cannot be created, because of a full disk, a quota or a limit on file sizes.
	errNoSpace = errors.New("there is no room to create the file")
)

// lockTimeout is how long to wait for a previous process to release its lock on the file.
const lockTimeout = time.Second

// file is a bbolt file that is opened, or created, when a transaction needs it. It is not safe for concurrent use.
type file struct {
	path      string
	handle    *os.File  // the locked file, which db shares; nil while the file is not open
	db        *bbolt.DB // nil while the file is not open
	closed    bool      // close has been called, so the file is never opened again
	asidePath string    // the new path of the last damaged file; see Registry.SetAside
}

// Values for the writable parameter of transact.
const (
	readOnly  = false
	readWrite = true
)

// transact runs do in a transaction. If the error wraps errDamaged, the file has been discarded, and the next
// transaction creates a new one. Losing the file is better than refusing to run, which would fail every application on
// the host.
func (f *file) transact(writable bool, do func(*bbolt.Tx) error) (err error) {
	if f.closed {
		return berrors.ErrDatabaseNotOpen
	}
	if fault := durable.RecoverBolt(func() error { err = f.runTx(writable, do); return nil }); fault != nil {
		// bbolt has panicked. Abandon the DB, because closing it would wait for locks that it still holds.
		f.db = nil
		// An I/O error in the mapped file causes a memory fault too, so only a readable file counts as damaged.
		if _, err = f.readAll(); err == nil {
			err = fmt.Errorf("%w: %w", errDamaged, fault)
		}
	}
	if errors.Is(err, berrors.ErrIncompatibleValue) || errors.Is(err, berrors.ErrInvalid) || errors.Is(err, unix.EISDIR) {
		err = fmt.Errorf("%w: %w", errDamaged, err)
	}
	damaged := errors.Is(err, errDamaged)
	if damaged {
		err = cmp.Or(f.discard(), err)
	}
	if damaged || f.db == nil {
		_ = f.release() // err is the more informative error
	}
	return err
}

// discard renames a damaged file. If that fails, as it can on a full disk, it empties the file.
func (f *file) discard() error {
	if f.isUnlinked() { // the path may belong to another process by now
		return nil
	}
	aside := fmt.Sprintf("%s.damaged-%d", f.path, time.Now().UnixNano())
	if err := os.Rename(f.path, aside); err != nil {
		if os.Truncate(f.path, 0) != nil {
			return fmt.Errorf("moving the damaged file aside: %w", err)
		}
		aside = f.path
	}
	f.asidePath = aside
	return nil
}

// isUnlinked reports whether the open file is no longer at its path.
func (f *file) isUnlinked() bool {
	ours, err := f.handle.Stat()
	if err != nil {
		return false
	}
	current, err := os.Stat(f.path)
	return errors.Is(err, os.ErrNotExist) || (err == nil && !os.SameFile(ours, current))
}

// verifyOpenFile returns an error that wraps errDamaged if the open file has been damaged, deleted or replaced. It must
// run before each transaction: after a failed commit, bbolt scans all pages on another goroutine, where damage would
// crash the process.
func (f *file) verifyOpenFile() error {
	if f.isUnlinked() {
		return fmt.Errorf("%w: it was deleted or replaced", errDamaged)
	}
	if durable.CheckBoltFile(f.path) == nil {
		return nil
	}
	_, err := f.verifyContents() // slower, but tells damage from I/O errors
	return err
}

// verifyContents reads the whole file and checks its page structure. It returns the total size of the pages in bytes,
// which is 0 for a new file.
func (f *file) verifyContents() (size int, err error) {
	data, err := f.readAll()
	if err != nil {
		return 0, err
	}
	if size, err = durable.CheckBoltBytes(data); err != nil {
		return 0, fmt.Errorf("%w: %w", errDamaged, err)
	}
	return size, nil
}

// runTx opens or verifies the file, and runs do in a transaction, which it commits if writable is set and do succeeds.
// It avoids bbolt's Update, which reacts to a panic by scanning the damaged file on another goroutine.
func (f *file) runTx(writable bool, do func(*bbolt.Tx) error) error {
	prepare := f.verifyOpenFile
	if f.db == nil {
		prepare = f.open
	}
	if err := prepare(); err != nil {
		return err
	}
	tx, err := f.db.Begin(writable)
	if err != nil {
		return err
	}
	if err := do(tx); err != nil || !writable {
		return errors.Join(err, tx.Rollback())
	}
	return tx.Commit()
}

// open creates the file if necessary, locks and verifies it, and hands it to bbolt. After an error, the caller must
// call release.
func (f *file) open() (err error) {
	if err := durable.MkdirAll(filepath.Dir(f.path), 0o700); err != nil {
		return fmt.Errorf("data directory: %w", creationError(err))
	}
	if f.handle, err = os.OpenFile(f.path, os.O_RDWR|os.O_CREATE, 0o600); err != nil {
		return creationError(err)
	}
	if err := f.lock(); err != nil { // first, because a file that is being written may look damaged
		return err
	}
	size, err := f.verifyContents()
	if err != nil {
		return err
	}
	f.db, err = bbolt.Open(f.path, 0o600, &bbolt.Options{
		NoFreelistSync: true, FreelistType: bbolt.FreelistMapType, InitialMmapSize: size,
		OpenFile: func(string, int, os.FileMode) (*os.File, error) { return f.handle, nil },
	})
	if err != nil && size == 0 {
		_ = os.Remove(f.path) // half a file would look damaged
		return creationError(err)
	}
	_ = durable.SyncDir(filepath.Dir(f.path)) // bbolt doesn't sync the directory, and not every file system can
	return err
}

// creationError wraps err in errNoSpace if it was caused by a lack of space.
func creationError(err error) error {
	if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) || errors.Is(err, unix.EFBIG) {
		return fmt.Errorf("%w: %w", errNoSpace, err)
	}
	return err
}

// lock takes an exclusive lock on the open file. It returns ErrLocked if another process holds the lock for longer than
// lockTimeout.
func (f *file) lock() error {
	for start := time.Now(); time.Since(start) < lockTimeout; time.Sleep(lockTimeout / 20) {
		if err := unix.Flock(int(f.handle.Fd()), unix.LOCK_EX|unix.LOCK_NB); !errors.Is(err, unix.EWOULDBLOCK) {
			return err
		}
	}
	return fmt.Errorf("%w; is another shuffle service running with this data directory?", ErrLocked)
}

// readAll returns the contents of the open file. It does not use the memory mapping, so an I/O error is returned
// instead of causing a fault.
func (f *file) readAll() ([]byte, error) {
	info, err := f.handle.Stat()
	if err != nil {
		return nil, err
	}
	return io.ReadAll(io.NewSectionReader(f.handle, 0, info.Size()))
}

// release closes and unlocks the file. Unlike close, it lets the next transaction open the file again.
func (f *file) release() (err error) {
	if f.db != nil {
		err = f.db.Close()
	} else if f.handle != nil {
		_ = unix.Flock(int(f.handle.Fd()), unix.LOCK_UN) // an abandoned mapping would keep the lock
		f.handle.Close()
	}
	f.db, f.handle = nil, nil
	return err
}

// close releases the file, and makes all later transactions fail.
func (f *file) close() error {
	f.closed = true
	return f.release()
}
