package blocks

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// The service may run as root, and executors choose the paths. So a directory is opened one component at a time,
// and then used through its descriptor: a symbolic link that someone plants in the path is not followed.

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

func closeDir(fd int) {
	if fd != unix.AT_FDCWD {
		unix.Close(fd)
	}
}

// owner holds a directory's current identity and owner.
type owner struct {
	id  DirID
	uid int // -1: the directory does not exist
}

func inspect(dir string, allowed []string) owner {
	fd, err := openDir(dir, allowed)
	if err != nil {
		return owner{uid: -1}
	}
	defer closeDir(fd)
	var st unix.Stat_t
	if unix.Fstat(fd, &st) != nil {
		return owner{uid: -1}
	}
	return owner{identify(fd), int(st.Uid)}
}

// openRoot opens a directory if it still has this ID. No path can escape from the returned root.
func openRoot(dir string, id DirID, allowed []string) (*os.Root, error) {
	fd, err := openDir(dir, allowed)
	if err != nil {
		return nil, err
	}
	defer closeDir(fd)
	if now := identify(fd); now != id || id == (DirID{}) {
		return nil, fmt.Errorf("%w: %.100q", ErrNotOurs, dir)
	}
	return rootOf(fd)
}
