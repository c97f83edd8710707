package blocks

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf16"
)

// Location is where an executor keeps its files. It is immutable; its address
// identifies the registration in caches.
type Location struct {
	Dirs    []string // absolute
	IDs     []DirID  // parallel to Dirs; zero if the directory did not exist at registration, so it is never used
	SubDirs int      // subdirectories per dir, spark.diskStore.subDirectories

	infos   []dirInfo // parallel to Dirs; as of NewLocation
	allowed []string  // the allowed directories that were passed to NewLocation
}

// Limits of a Location. Spark's default is one directory with 64 subdirectories.
const (
	maxDirs    = 128
	maxDirLen  = 4096
	maxSubDirs = 1 << 16
)

// ErrBadLocation is wrapped if a registration contains directories that no
// executor could use.
var ErrBadLocation = errors.New("unusable local directories")

// NewLocation validates an executor's directories, and records the identity and owner that each has now. If allowed is
// not empty, each directory must be inside one of its entries. Errors wrap ErrBadLocation.
func NewLocation(dirs []string, subDirs int, allowed []string) (*Location, error) {
	if len(dirs) == 0 || len(dirs) > maxDirs {
		return nil, fmt.Errorf("%w: %d directories, 1 to %d are allowed", ErrBadLocation, len(dirs), maxDirs)
	}
	if subDirs < 1 || subDirs > maxSubDirs {
		return nil, fmt.Errorf("%w: %d subdirectories, 1 to %d are allowed", ErrBadLocation, subDirs, maxSubDirs)
	}
	l := &Location{SubDirs: subDirs, allowed: allowed}
	for _, d := range dirs {
		if err := checkDir(d, allowed); err != nil {
			return nil, err
		}
		d = filepath.Clean(d)
		info := inspectDir(d, allowed)
		l.Dirs = append(l.Dirs, d)
		l.IDs = append(l.IDs, info.id)
		l.infos = append(l.infos, info)
	}
	return l, nil
}

// open opens the i-th directory, provided that it is still the one that was registered. The caller must close the
// result.
func (l *Location) open(i int) (*os.Root, error) { return openRoot(l.Dirs[i], l.IDs[i], l.allowed) }

// checkDir checks that d is an absolute path without "..", and that it is inside one of the allowed directories if
// there are any. It looks only at the text of the path.
func checkDir(d string, allowed []string) error {
	switch {
	case !filepath.IsAbs(d) || len(d) > maxDirLen || strings.ContainsRune(d, 0):
		return fmt.Errorf("%w: %.100q is not an absolute path of at most %d bytes", ErrBadLocation, d, maxDirLen)
	case strings.Contains(d+"/", "/../"):
		return fmt.Errorf("%w: %.100q contains \"..\"", ErrBadLocation, d)
	}
	contains := func(a string) bool { return Within(filepath.Clean(d), filepath.Clean(a)) }
	if len(allowed) > 0 && !slices.ContainsFunc(allowed, contains) {
		return fmt.Errorf("%w: %.100q is not in an allowed directory", ErrBadLocation, d)
	}
	return nil
}

// Within reports whether the clean path p is dir or inside it.
func Within(p, dir string) bool {
	return p == dir || strings.HasPrefix(p, strings.TrimSuffix(dir, "/")+"/")
}

// Equal reports whether l and o describe the same directories.
func (l *Location) Equal(o *Location) bool {
	if o == nil || l.SubDirs != o.SubDirs {
		return false
	}
	return slices.Equal(l.Dirs, o.Dirs) && slices.Equal(l.IDs, o.IDs)
}

// Overlaps reports whether l and o share a directory, possibly under different paths.
func (l *Location) Overlaps(o *Location) bool {
	for i, d := range l.Dirs {
		if slices.Contains(o.Dirs, d) || (l.IDs[i] != (DirID{}) && slices.Contains(o.IDs, l.IDs[i])) {
			return true
		}
	}
	return false
}

// CheckOwner returns an error if a directory belongs to a user other than uid. Root may register any
// directory; -1 means that the user is unknown.
func (l *Location) CheckOwner(uid int) error {
	for i, o := range l.infos {
		// A directory that was missing at a restart has no owner, but keeps its ID, and is served if it comes back.
		if usable := o.uid >= 0 || l.IDs[i] != (DirID{}); usable && uid > 0 && o.uid != uid {
			return fmt.Errorf("%w: %.100q belongs to user %d, and the executor runs as user %d", ErrBadLocation, l.Dirs[i], o.uid, uid)
		}
	}
	return nil
}

// Find returns the local dir of the file called name, and the path within it
// (ExecutorDiskUtils.getFilePath in Spark).
func (l *Location) Find(name string) (dir, rel string) {
	i, rel := l.find(name)
	return l.Dirs[i], rel
}

// find is like Find, but returns the index of the local dir in l.Dirs.
func (l *Location) find(name string) (i int, rel string) {
	hash := nonNegativeHash(name)
	sub := hash / len(l.Dirs) % l.SubDirs
	return hash % len(l.Dirs), fmt.Sprintf("%02x/%s", sub, name)
}

// nonNegativeHash is the absolute value of Java's String.hashCode, or 0 if that is Integer.MIN_VALUE.
func nonNegativeHash(s string) int {
	var h int32
	for _, r := range utf16.Encode([]rune(s)) { // Java hashes UTF-16 code units
		h = 31*h + int32(r)
	}
	return int(max(h, -h, 0)) // the negation of MIN_VALUE is MIN_VALUE
}
