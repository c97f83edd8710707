//go:build !portable

package storage

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// isUnchanged reports whether the path certainly leads to the same file. Unlike stat, it doesn't ask for the file's
// timestamps. Since Linux 6.13, asking for them makes the next write update them exactly, so that each append would
// have to write the inode too.
func (f *neededFile) isUnchanged() bool {
	var current unix.Statx_t
	if f.info == nil || unix.Statx(unix.AT_FDCWD, f.path, 0, unix.STATX_INO, &current) != nil {
		return false
	}
	original, ok := f.info.Sys().(*syscall.Stat_t)
	return ok && current.Ino == original.Ino &&
		unix.Mkdev(current.Dev_major, current.Dev_minor) == uint64(original.Dev) //nolint:unconvert // its type varies
}
