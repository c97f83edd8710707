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

	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/statemachine"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// The commands in this file work on the data directory of a node that is not running. They may be run as root, so they
// give the files that they create to the directory's owner.

// Stopped administers the data directory of a node that is not running.
type Stopped struct {
	Files
	DataDir string
}

// Inspect calls use with a description of the data directory. It fails if the node is running, or the directory cannot
// be read.
func (n Stopped) Inspect(use func(raftstore.Info) error) error {
	return n.open(func(info raftstore.Info, inspectErr error) error {
		if inspectErr != nil {
			return inspectErr
		}
		return use(info)
	})
}

// open inspects the data directory, and calls use even if that has failed, unless the node is running. Afterward, it
// restores the ownership of the directory's files.
func (n Stopped) open(use func(_ raftstore.Info, inspectErr error) error) error {
	info, err := raftstore.Inspect(n.DataDir, n.KeyFile)
	if errors.Is(err, raftstore.ErrLocked) {
		return fmt.Errorf("%w; stop the node first", err)
	}
	err = use(info, err)
	// This may not be a data directory at all, so leave its ownership alone.
	if err != nil && info.NodeID == "" {
		return err
	}
	return errors.Join(err, KeepOwner(n.DataDir))
}

// ErrNoMachine means that a command has to decode the state, but the program has not provided its state machine.
var ErrNoMachine = errors.New("this command needs the program's state machine; set CLI.Machine")

// Replay calls use with an empty state machine, into which use can replay the node's log. It refuses if the data needs
// a higher command set than the program's, because a replay would then drop a part of the state. It does not refuse a
// damaged directory, because use may not need the damaged part. If the machine panics, Replay returns an error.
func (n Stopped) Replay(use func(raftstore.Info, raftstore.Machine) error) error {
	if n.Machine == nil {
		return ErrNoMachine
	}
	return n.open(func(info raftstore.Info, _ error) (err error) {
		defer func() {
			if panicked := recover(); panicked != nil {
				err = fmt.Errorf("the log cannot be replayed: %v; use a release that handles the command, "+
					"and to keep the node's data until then, copy its directory. "+
					"If the panic is in a service's apply function, -skip-panics leaves the command out", panicked)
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

// Backup saves the node's state to a file, by the rules of Files.Save.
func (n Stopped) Backup(path string) error {
	return n.Replay(func(_ raftstore.Info, m raftstore.Machine) error {
		describe := func([]byte) (c raftstore.ArchiveContents, trailer raftstore.TrailerWriter, _ error) {
			if n.Describe != nil {
				c, trailer = n.Describe(n, m)
			}
			return c, trailer, nil
		}
		return n.Save(path, func(w io.Writer) error {
			return raftstore.ExportDescribed(n.DataDir, n.KeyFile, n.MachineName, m, w, describe)
		})
	})
}

// Recover turns the node's data into that of a new cluster of these peers. It is for a cluster that has lost its
// majority. Without yes, it only says how far the node's log goes, so that the operator can choose the best survivor.
func (n Stopped) Recover(peers []raftstore.Peer, yes bool) error {
	for _, p := range peers {
		if err := CheckAddress(p.Addr); err != nil {
			fmt.Fprintln(n.Notes, "warning:", err)
		}
	}
	if !yes {
		return n.Preview("whatever only other nodes have will be lost; use the survivor with the highest term and entry, and add --yes")
	}
	return n.Replay(func(info raftstore.Info, m raftstore.Machine) error {
		if len(info.Members) > 0 && !slices.ContainsFunc(info.Members, func(m raftstore.Member) bool { return m.ID == info.NodeID }) {
			fmt.Fprintf(n.Notes, "warning: %s was removed from its cluster, which may still be running; if so, don't start it\n", info.NodeID)
		}
		err := raftstore.RecoverPeers(n.DataDir, n.KeyFile, m, peers)
		if err != nil || statemachine.TraitsOf(m).StartDrill != nil {
			return err
		}
		fmt.Fprintln(n.Notes, "warning: no other node may start with its old data, or the old cluster can come back. "+
			"This node may have missed the latest changes")
		return nil
	})
}

// Preview returns the usage error of a recovery that the operator has not confirmed. It says where the node's log ends.
func (n Stopped) Preview(advice string) error {
	return n.Inspect(func(info raftstore.Info) error {
		return console.Usagef("the log of %s ends at entry %d of term %d, and %s",
			info.NodeID, max(info.LastIndex, info.SnapshotIndex), info.LastTerm, advice)
	})
}

// Revive lets a node start again that has stopped because a recovery replaced its cluster. It prints the result on out.
func (n Stopped) Revive(out io.Writer, yes bool) error {
	if err := Confirm(yes, "stop the recovered cluster for good, or both will serve"); err != nil {
		return err
	}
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

// Repair sets a stopped node's data aside, so that the node copies the data from the other members when it starts
// again. It prints the result on out, and the location of the old data on messages.
//
// immutable names the subdirectories whose files the program never changes in place. They stay with the node, and the
// set-aside copy gets hard links to their files, because the program may delete those that its next state doesn't
// mention.
func Repair(out, messages io.Writer, dataDir, id string, immutable ...string) error {
	earlier, _ := raftstore.SetAsideCopies(dataDir) // raftstore.Repair reports an unusable directory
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

// linkFiles creates a hard link in the directory to for each file in the directory from, which need not exist.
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

// KeepOwner gives all files in a data directory to the directory's owner, which is the node's user. It does nothing
// unless the process runs as root.
func KeepOwner(dir string) error {
	st, err := os.Stat(dir)
	if err != nil || os.Geteuid() != 0 {
		return err
	}
	owner := st.Sys().(*syscall.Stat_t)
	// If root owns the directory, the node may still run as another user, who must keep its files.
	if owner.Uid == 0 {
		return nil
	}
	// The trailing slash makes WalkDir follow dir if that is a symbolic link.
	return filepath.WalkDir(dir+"/", func(path string, _ fs.DirEntry, err error) error {
		return errors.Join(err, os.Lchown(path, int(owner.Uid), int(owner.Gid)))
	})
}
