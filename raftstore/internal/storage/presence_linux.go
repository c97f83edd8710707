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
	var now unix.Statx_t
	if f.info == nil || unix.Statx(unix.AT_FDCWD, f.path, 0, unix.STATX_INO, &now) != nil {
		return false
	}
	was, ok := f.info.Sys().(*syscall.Stat_t)
	return ok && now.Ino == was.Ino && unix.Mkdev(now.Dev_major, now.Dev_minor) == uint64(was.Dev) //nolint:unconvert // its type varies
}
