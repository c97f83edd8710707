//go:build !portable

package durable

import (
	"os"

	"golang.org/x/sys/unix"
)

// syncData flushes a file's contents to disk, but not its timestamps.
func syncData(f *os.File) error { return unix.Fdatasync(int(f.Fd())) }
