package storage

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// checkRepairPath refuses a path that has missed the data directory by one level. Any other may be that of a node which has lost its files.
func checkRepairPath(path string) error {
	dir, err := filepath.Abs(path)
	if err == nil {
		dir, err = filepath.EvalSymlinks(dir)
	}
	if err != nil {
		return fmt.Errorf("raftstore: data directory: %w", err)
	}
	parent := filepath.Dir(dir)
	if strings.HasPrefix(filepath.Base(dir), copyPrefix) && hasEntry(parent, lockFile) {
		return fmt.Errorf("raftstore: %s is a copy that a repair has set aside; the data directory is %s. "+
			"To put the copy back, see 'Undo a repair' in the manual", path, parent)
	}
	if hasEntry(dir, metaFile) || hasEntry(dir, votesFile) {
		return nil
	}
	var neighbors []string
	if hasEntry(parent, votesFile) { // its node.json alone may be left from this very slip with 0.6.0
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
	return nil
}

func hasEntry(dir, name string) bool {
	_, err := os.Lstat(filepath.Join(dir, name))
	return err == nil
}
