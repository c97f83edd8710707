package storage

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// This file recognizes a path that an operator has mistaken for a data directory, before anything there is changed.

// checkRepairPath returns an error if path seems to be a mistake: a copy, the parent or a child of a data directory, or
// a directory with unrelated files. It accepts an empty directory, which may be that of a node that has lost its files.
func checkRepairPath(path string) error {
	dir, err := realPath(path)
	if err := cmp.Or(err, CheckNotSetAside(path)); err != nil {
		return err
	}
	if hasEntry(dir, metaFile) || hasEntry(dir, votesFile) {
		return nil
	}
	var neighbors []string
	// A node.json alone does not make the parent a data directory: release 0.6.0 may have left it after the same mistake.
	if parent := filepath.Dir(dir); hasEntry(parent, votesFile) {
		neighbors = append(neighbors, parent)
	}
	entries, _ := os.ReadDir(dir) // the repair reports an unusable directory
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), copyPrefix) {
			neighbors = append(neighbors, filepath.Join(dir, e.Name()))
		}
	}
	for _, other := range neighbors {
		if hasEntry(other, metaFile) && hasEntry(other, lockFile) {
			return fmt.Errorf("raftstore: %s is not a data directory, but %s is; check the path. A node without data needs no repair", path, other)
		}
	}
	if i := slices.IndexFunc(entries, isForeign); i >= 0 && !hasEntry(dir, lockFile) && !hasData(dir) {
		return fmt.Errorf("raftstore: %s is not a data directory: it has %s, but no file of a node; check the path. "+
			"A node without data needs no repair", path, entries[i].Name())
	}
	return nil
}

// CheckNotSetAside returns an error if path is a copy that a repair has left in a data directory, because nothing may
// change such a copy.
func CheckNotSetAside(path string) error {
	dir, err := realPath(path)
	if err != nil {
		return err
	}
	if parent := filepath.Dir(dir); strings.HasPrefix(filepath.Base(dir), copyPrefix) && hasEntry(parent, lockFile) {
		return fmt.Errorf("raftstore: %s is a copy that a repair has set aside; the data directory is %s. "+
			"To put the copy back, see 'Undo a repair' in the manual", path, parent)
	}
	return nil
}

// realPath returns the absolute form of path, without symbolic links.
func realPath(path string) (string, error) {
	dir, err := filepath.Abs(path)
	if err == nil {
		dir, err = filepath.EvalSymlinks(dir)
	}
	if err != nil {
		return "", fmt.Errorf("raftstore: data directory: %w", err)
	}
	return dir, nil
}

// isForeign reports whether a directory entry would be out of place on a new disk, or among the remains of a node.
func isForeign(e os.DirEntry) bool {
	expectedNames := append(slices.Concat(dataNames...), "lost+found", "files") // "files" holds the dispatcher's uploads
	return !strings.HasPrefix(e.Name(), ".") && !strings.HasPrefix(e.Name(), copyPrefix) && !slices.Contains(expectedNames, e.Name())
}

// hasEntry reports whether dir contains anything of that name, even a dangling link.
func hasEntry(dir, name string) bool {
	_, err := os.Lstat(filepath.Join(dir, name))
	return err == nil
}
