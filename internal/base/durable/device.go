package durable

import (
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
)

// Device is a simulated disk. The files are real, but it decides when writes and syncs return, whether they fail, and
// what survives a power failure. So everything that must be durable is synced through this package.
type Device interface {
	WriteAt(f *os.File, p []byte, offset int64) (int, error)
	Sync(f *os.File) error // f may be a directory
	Delegate(write func() error, synced ...string) error
	SegmentSize(usual int) int
}

var (
	devices    sync.Map    // by directory
	anyMounted atomic.Bool // false in production
)

// Mount puts a directory and everything in it on a simulated disk.
func Mount(dir string, d Device) (unmount func()) {
	dir = filepath.Clean(dir)
	devices.Store(dir, d)
	anyMounted.Store(true)
	return func() { devices.Delete(dir) }
}

// deviceOf returns nil for a path on a real disk.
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

// WriteAt is f.WriteAt. Use it to change a part of a file that may have been synced.
func WriteAt(f *os.File, p []byte, offset int64) (int, error) {
	if d := deviceOf(f.Name()); d != nil {
		return d.WriteAt(f, p, offset)
	}
	return f.WriteAt(p, offset)
}

// Sync is f.Sync.
func Sync(f *os.File) error {
	if d := deviceOf(f.Name()); d != nil {
		return d.Sync(f)
	}
	return f.Sync()
}

// SyncData is like Sync, but may leave out the file's timestamps.
func SyncData(f *os.File) error {
	if d := deviceOf(f.Name()); d != nil {
		return d.Sync(f)
	}
	return syncData(f)
}

// Delegate calls write, in which a library changes the listed files or directories and syncs them by itself.
func Delegate(write func() error, synced ...string) error {
	if d := deviceOf(synced[0]); d != nil {
		return d.Delegate(write, synced...)
	}
	return write()
}

// testSegmentSize is a number of bytes that only `make test` sets, through the linker. Its thousands of logs would otherwise
// spend most of their time on preallocated zeros.
var testSegmentSize string

// SegmentSize returns the size at which a log in dir starts its next file. A simulated disk may choose a smaller one
// than usual, so that this happens often.
func SegmentSize(dir string, usual int) int {
	if size, err := strconv.Atoi(testSegmentSize); err == nil {
		usual = size
	}
	if d := deviceOf(dir); d != nil {
		return d.SegmentSize(usual)
	}
	return usual
}
