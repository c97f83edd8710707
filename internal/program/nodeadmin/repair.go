package nodeadmin

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Repair sets a stopped node's data aside. It prints the result on out, and where the data is on messages.
//
// immutable names the subdirectories whose files the program never changes in place. The node keeps them, and the copy gets links to
// them, because the program may delete what its next state doesn't mention.
func Repair(out, messages io.Writer, dataDir, id string, immutable ...string) error {
	earlier, _ := raftstore.SetAsideCopies(dataDir) // the repair reports an unusable directory
	if err := raftstore.Repair(dataDir, id); err != nil {
		return err
	}
	copies, err := raftstore.SetAsideCopies(dataDir)
	for _, path := range copies {
		if slices.Contains(earlier, path) {
			fmt.Fprintf(messages, "the data from before an earlier repair is still in %s\n", path)
			continue
		}
		fmt.Fprintf(messages, "the old data is now in %s. Delete it once the cluster is healthy, or move it elsewhere now if the disk is full. "+
			"If no other node has the data, see 'Undo a repair' in the manual\n", path)
		for _, name := range immutable {
			if err := linkFiles(filepath.Join(dataDir, name), filepath.Join(path, name)); err != nil {
				fmt.Fprintf(messages, "warning: the copy lacks files that remain in %s: %v\n", filepath.Join(dataDir, name), err)
			}
		}
	}
	if err := errors.Join(err, KeepOwner(dataDir)); err != nil {
		return err
	}
	fmt.Fprintf(out, "%s is empty: start node %s, and it will copy its data from the others\n", dataDir, id)
	return nil
}

func linkFiles(from, to string) error {
	entries, err := os.ReadDir(from)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := errors.Join(err, durable.MkdirAll(to, 0o700)); err != nil {
		return err
	}
	for _, e := range entries {
		if err := os.Link(filepath.Join(from, e.Name()), filepath.Join(to, e.Name())); err != nil {
			return err
		}
	}
	return durable.SyncDir(to)
}
