package blocks

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// The service may run as root, and executors choose the paths. So a directory is opened one component at a time,
// and then used through its descriptor: a symbolic link that someone plants in the path is not followed.
// This file has the portable part of that scheme, and dir_linux.go has the system calls.

// DirID distinguishes directories that have had the same path. Inode numbers are reused, so it includes the
// creation time if the file system records it.
type DirID struct {
	Dev  uint64 `json:"dev"`
	Ino  uint64 `json:"ino"`
	Born int64  `json:"born"` // Unix nanoseconds, 0 if unknown
}

// ErrNotOurs is wrapped if a directory is not the registered one, or is not acceptable for
// registration.
var ErrNotOurs = errors.New("not the directory that was registered")

// closeDir closes a descriptor from openDir or openSubdir. It ignores AT_FDCWD, which openDir uses while nothing is
// open.
func closeDir(fd int) {
	if fd != unix.AT_FDCWD {
		unix.Close(fd)
	}
}

// dirInfo is the identity and the owner of a directory.
type dirInfo struct {
	id  DirID
	uid int // -1 if the directory does not exist or cannot be opened
}

// inspectDir returns the current identity and owner of dir. If openDir fails, the result has a zero ID, which openRoot
// never accepts.
func inspectDir(dir string, allowed []string) dirInfo {
	fd, err := openDir(dir, allowed)
	if err != nil {
		return dirInfo{uid: -1}
	}
	defer closeDir(fd)
	var st unix.Stat_t
	if unix.Fstat(fd, &st) != nil {
		return dirInfo{uid: -1}
	}
	return dirInfo{dirIDOf(fd), int(st.Uid)}
}

// openRoot opens dir, provided that it still has the given ID; otherwise, the error wraps ErrNotOurs. No path can
// escape from the returned root, which the caller must close.
func openRoot(dir string, id DirID, allowed []string) (*os.Root, error) {
	fd, err := openDir(dir, allowed)
	if err != nil {
		return nil, err
	}
	defer closeDir(fd)
	if current := dirIDOf(fd); current != id || id == (DirID{}) {
		return nil, fmt.Errorf("%w: %.100q", ErrNotOurs, dir)
	}
	return rootOf(fd)
}
