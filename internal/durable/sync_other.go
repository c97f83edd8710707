//go:build !linux || portable

package durable

import (
	"os"
)

// syncData flushes a file to the disk. On macOS, Sync uses F_FULLFSYNC, which
// also empties the drive's cache; fsync(2) would not.
func syncData(f *os.File) error { return f.Sync() }
