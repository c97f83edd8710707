package nodeadmin

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Stopped is a node that is not running.
type Stopped struct {
	Files
	DataDir string
}

// Inspect calls use if the directory is that of a stopped node, and can be read.
func (n Stopped) Inspect(use func(raftstore.Info) error) error {
	return n.open(func(info raftstore.Info, unreadable error) error {
		if unreadable != nil {
			return unreadable
		}
		return use(info)
	})
}

func (n Stopped) open(use func(_ raftstore.Info, unreadable error) error) error {
	info, err := raftstore.Inspect(n.DataDir, n.KeyFile)
	if errors.Is(err, raftstore.ErrLocked) {
		return fmt.Errorf("%w; stop the node first", err)
	}
	err = use(info, err)
	if err != nil && info.NodeID == "" { // it may be any directory
		return err
	}
	return errors.Join(err, KeepOwner(n.DataDir))
}

// Replay calls use with an empty machine, unless that would drop a part of the node's state. It leaves damage for use
// to find, which may not need the damaged part.
func (n Stopped) Replay(use func(raftstore.Info, raftstore.Machine) error) error {
	if n.Machine == nil {
		return errors.New("this command needs the program's state machine; set CLI.Machine")
	}
	return n.open(func(info raftstore.Info, _ error) (err error) {
		defer func() {
			if why := recover(); why != nil {
				err = fmt.Errorf("the log cannot be replayed: %v; use a release that handles the command, "+
					"and to keep the node's data until then, copy its directory", why)
			}
		}()
		m, version := n.Machine(), n.Version
		if v, ok := m.(raftstore.Versioner); ok && version == 0 {
			version = v.CommandVersion()
		}
		if version != 0 && info.Version > version {
			return fmt.Errorf("%s needs command set %d, but this release has %d; use the release that the node runs",
				n.DataDir, info.Version, version)
		}
		return use(info, m)
	})
}

// Backup saves the node's state to a file.
func (n Stopped) Backup(path string) error {
	return n.Replay(func(_ raftstore.Info, m raftstore.Machine) error {
		return n.Save(path, func(w io.Writer) error { return raftstore.ExportSnapshot(n.DataDir, n.KeyFile, n.MachineName, m, w) })
	})
}

// Recover makes the node a member of a new cluster of these peers.
func (n Stopped) Recover(peers []raftstore.Peer) error {
	return n.Replay(func(info raftstore.Info, m raftstore.Machine) error {
		if len(info.Members) > 0 && !slices.ContainsFunc(info.Members, func(m raftstore.Member) bool { return m.ID == info.NodeID }) {
			fmt.Fprintf(n.Notes, "warning: %s was removed from its cluster, which may still be running; if so, don't start it\n", info.NodeID)
		}
		if err := raftstore.RecoverPeers(n.DataDir, n.KeyFile, m, peers); err != nil {
			return err
		}
		fmt.Fprintln(n.Notes, "warning: no other node may start with its old data, or the old cluster can come back. "+
			"This node may have missed the latest changes")
		return nil
	})
}

// Revive lets a node start again that has stopped because a recovery replaced its cluster.
func (n Stopped) Revive(out io.Writer) error {
	replaced, err := raftstore.Revive(n.DataDir)
	if errors.Is(err, raftstore.ErrLocked) {
		return fmt.Errorf("%w; stop the node first", err)
	}
	if err != nil {
		return err
	}
	if replaced {
		fmt.Fprintf(out, "%s: the node's cluster now ignores all recoveries so far; start the node as usual\n", n.DataDir)
	} else {
		fmt.Fprintf(out, "%s: the node is not marked as replaced, so there was no stop to undo. It stays in its present cluster, "+
			"and will ignore any earlier recovery of that cluster that it hears of\n", n.DataDir)
	}
	return KeepOwner(n.DataDir)
}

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

// KeepOwner changes the owner of the files that root wrote in a data directory to the directory's owner, which
// is the node's user.
func KeepOwner(dir string) error {
	st, err := os.Stat(dir)
	if err != nil || os.Geteuid() != 0 {
		return err
	}
	owner := st.Sys().(*syscall.Stat_t)
	if owner.Uid == 0 { // the node may still run as another user, who must keep its files
		return nil
	}
	// With the slash, dir may be a symbolic link.
	return filepath.WalkDir(dir+"/", func(path string, _ fs.DirEntry, err error) error {
		return errors.Join(err, os.Lchown(path, int(owner.Uid), int(owner.Gid)))
	})
}
