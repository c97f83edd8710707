// Package durable writes files so that they survive a power failure. Syncing a file makes only its contents durable; a
// new name also needs a sync of the directory that holds it.
//
// All syncs go through this package, so that tests can put a directory on a simulated disk; see Device.
//
// [CheckBoltFile] and [RecoverBolt] detect bbolt files that have been damaged all the same.
package durable

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// Write atomically replaces the file at path with what write produces, so that not even a power failure leaves a
// partial file. write receives a temporary file named ".NAME.DIGITS" in the same directory, which is synced and then
// renamed. Only a crash leaves the temporary file behind.
func Write(path string, mode os.FileMode, write func(*os.File) error) error {
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	if err := errors.Join(f.Chmod(mode), write(f), Sync(f), f.Close()); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return err
	}
	return SyncParent(path)
}

// WriteFile is like Write, for contents that are in memory.
func WriteFile(path string, data []byte, mode os.FileMode) error {
	return Write(path, mode, func(f *os.File) error {
		_, err := f.Write(data)
		return err
	})
}

// MkdirAll is like os.MkdirAll, but also makes each directory that it creates durable, by syncing its parent.
func MkdirAll(path string, mode os.FileMode) error {
	path = filepath.Clean(path)
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) || path == filepath.Dir(path) {
		return os.MkdirAll(path, mode) // nothing to create, but this fails if path is not a directory
	}
	if err := MkdirAll(filepath.Dir(path), mode); err != nil {
		return err
	}
	if err := os.MkdirAll(path, mode); err != nil {
		return err
	}
	return SyncParent(path)
}

// SyncParent makes the name of a file or directory durable, by syncing the directory that contains it. It returns nil
// if the permissions or the file system don't allow that.
func SyncParent(path string) error {
	err := SyncDir(filepath.Dir(path))
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, errors.ErrUnsupported) ||
		errors.Is(err, syscall.EINVAL) || errors.Is(err, syscall.EBADF) {
		return nil // not every directory can be opened or synced
	}
	return err
}

// SyncDir makes the entries of the directory at path durable. Unlike SyncParent, it reports every error.
func SyncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(Sync(dir), dir.Close())
}
