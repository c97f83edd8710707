package durable

import (
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
)

// Production code writes to real disks, and the functions in this file then only forward to package os. A test can
// mount a Device on a directory in order to inject slow syncs, I/O errors and power failures.

// Device is a simulated disk. The files are real, but the Device decides when writes and syncs return, whether they
// fail, and what survives a power failure. It sees only the calls that go through this package, so everything that must
// be durable has to be synced here. Each method backs the function of the same name.
type Device interface {
	Access(path string)
	WriteAt(f *os.File, p []byte, offset int64) (int, error)
	Sync(f *os.File) error // f may be a directory
	Delegate(write func() error, synced ...string) error
	SegmentSize(usual int) int
}

var (
	devices    sync.Map    // maps a cleaned directory path to its Device
	anyMounted atomic.Bool // lets production, which mounts nothing, skip the lookup
)

// Mount puts dir and everything below it on the simulated disk d, until unmount is called.
func Mount(dir string, d Device) (unmount func()) {
	dir = filepath.Clean(dir)
	devices.Store(dir, d)
	anyMounted.Store(true)
	return func() { devices.Delete(dir) }
}

// deviceOf returns the Device that is mounted on path or on its nearest ancestor, or nil if path is on a real disk.
func deviceOf(path string) Device {
	if !anyMounted.Load() {
		return nil
	}
	for dir := filepath.Clean(path); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if d, ok := devices.Load(dir); ok {
			return d.(Device)
		}
	}
	return nil
}

// Access announces calls to the file system at path that don't go through this package, such as reads. It waits while
// the path's Device is frozen, and does nothing on a real disk.
func Access(path string) {
	if d := deviceOf(path); d != nil {
		d.Access(path)
	}
}

// WriteAt calls f.WriteAt, through the file's Device if it has one. Use it to change a part of a file that may already
// have been synced.
func WriteAt(f *os.File, p []byte, offset int64) (int, error) {
	if d := deviceOf(f.Name()); d != nil {
		return d.WriteAt(f, p, offset)
	}
	return f.WriteAt(p, offset)
}

// Sync calls f.Sync, or lets the file's Device simulate it.
func Sync(f *os.File) error {
	if d := deviceOf(f.Name()); d != nil {
		return d.Sync(f)
	}
	return f.Sync()
}

// SyncData is like Sync, but need not flush the file's timestamps.
func SyncData(f *os.File) error {
	if d := deviceOf(f.Name()); d != nil {
		return d.Sync(f)
	}
	return syncData(f)
}

// Delegate calls write, in which a third-party library changes the files or directories in synced, and syncs them by
// itself. A Device cannot see those syncs, so Delegate reports them. synced must not be empty, and its first path
// selects the Device.
func Delegate(write func() error, synced ...string) error {
	if d := deviceOf(synced[0]); d != nil {
		return d.Delegate(write, synced...)
	}
	return write()
}

// testSegmentSize overrides the size of log segments, in bytes. Only `make test` sets it, through the linker, because
// the tests' thousands of logs would otherwise spend most of their time on preallocated zeros.
var testSegmentSize string

// SegmentSize returns the size in bytes at which a log in dir starts its next segment file. In production, that is
// defaultSize. A Device may choose a smaller size, so that tests change segments often.
func SegmentSize(dir string, defaultSize int) int {
	if size, err := strconv.Atoi(testSegmentSize); err == nil {
		defaultSize = size
	}
	if d := deviceOf(dir); d != nil {
		return d.SegmentSize(defaultSize)
	}
	return defaultSize
}
