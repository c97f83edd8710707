//go:build !portable

package blocks

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// maxLinks is how many symbolic links a path may contain, as in the kernel.
const maxLinks = 40

// openDir opens the directory at the absolute path with O_PATH, and returns a descriptor that the caller must pass to
// closeDir. It walks the path one component at a time, and resolves symbolic links itself. It follows a link only if
// nobody but root or the service's own user could have created it, and not among the components that the executor
// controls.
func openDir(path string, allowed []string) (fd int, err error) {
	fd = unix.AT_FDCWD
	defer func() {
		if err != nil {
			closeDir(fd)
			err = fmt.Errorf("%.100q: %w", path, err)
		}
	}()
	parts := strings.Split("/"+path, "/") // the components that are still to be walked
	links := 0                            // the number of links that were followed
	// untrusted is the number of components that the executor controls: those below the last entry of allowed that
	// contains path. They are always the last elements of parts.
	untrusted := 0
	for _, a := range allowed {
		if Within(path, a) {
			untrusted = len(strings.Split(strings.TrimPrefix(path, a), "/")) - 1
		}
	}
	for len(parts) > 0 {
		name := parts[0]
		parts = parts[1:]
		switch {
		case fd == unix.AT_FDCWD: // nothing is open yet, or a link with an absolute target restarts the walk
			name = "/"
		case name == "" || name == ".":
			continue
		}
		next, err := unix.Openat(fd, name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
		if err != nil {
			return fd, err
		}
		target, err := linkTarget(fd, next)
		// Unless next is a link to follow, it becomes the current descriptor, which the deferred function closes after
		// an error.
		if target == "" || err != nil {
			closeDir(fd)
			fd = next
			if err != nil {
				return fd, err
			}
			continue
		}
		closeDir(next)
		links++
		controlledByExecutor := len(parts) < untrusted
		if links > maxLinks || controlledByExecutor {
			return fd, fmt.Errorf("%w: %q is a symbolic link", ErrNotOurs, name)
		}
		parts = append(strings.Split(target, "/"), parts...)
		if target[0] == '/' {
			closeDir(fd)
			fd = unix.AT_FDCWD
		}
	}
	return fd, nil
}

// linkTarget examines fd, an entry of the directory parent. It returns "" if the entry is a directory, and the target
// if it is a trusted symbolic link. Anything else is an error. A link is trusted if both it and parent belong to a
// trusted user, and neither the group nor others may write to parent.
func linkTarget(parent, fd int) (string, error) {
	var st, parentSt unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return "", err
	}
	switch st.Mode & unix.S_IFMT {
	case unix.S_IFDIR:
		return "", nil
	case unix.S_IFLNK:
	default:
		return "", unix.ENOTDIR
	}
	if err := unix.Fstat(parent, &parentSt); err != nil {
		return "", err
	}
	if !isTrustedUID(st.Uid) || !isTrustedUID(parentSt.Uid) || parentSt.Mode&0o022 != 0 {
		return "", fmt.Errorf("%w: the path contains a symbolic link that others could have created", ErrNotOurs)
	}
	target := make([]byte, unix.PathMax)
	n, err := unix.Readlinkat(fd, "", target)
	if err == nil && n == 0 {
		err = unix.ENOENT
	}
	return string(target[:max(n, 0)]), err
}

// isTrustedUID reports whether uid is root or the service's own user.
func isTrustedUID(uid uint32) bool { return uid == 0 || int(uid) == os.Geteuid() }

// openSubdir opens a subdirectory of fd. It fails if name is a symbolic link.
func openSubdir(fd int, name string) (int, error) {
	return unix.Openat(fd, name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
}

// rootOf reopens the directory fd as an os.Root, even if its path now leads elsewhere.
func rootOf(fd int) (*os.Root, error) { return os.OpenRoot("/proc/self/fd/" + strconv.Itoa(fd)) }

// dirIDOf returns the identity of the open directory fd, or the zero DirID if that cannot be determined.
func dirIDOf(fd int) DirID {
	var st unix.Statx_t
	if unix.Statx(fd, "", unix.AT_EMPTY_PATH, unix.STATX_INO|unix.STATX_BTIME, &st) != nil { // Linux has no statx before 4.11
		var legacy unix.Stat_t
		if unix.Fstat(fd, &legacy) != nil {
			return DirID{}
		}
		return DirID{Dev: legacy.Dev, Ino: legacy.Ino}
	}
	id := DirID{Dev: unix.Mkdev(st.Dev_major, st.Dev_minor), Ino: st.Ino}
	if st.Mask&unix.STATX_BTIME != 0 {
		id.Born = st.Btime.Sec*1e9 + int64(st.Btime.Nsec)
	}
	return id
}
