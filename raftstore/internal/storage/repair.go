package storage

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// A repair lets a node with damaged data start again as a member that has lost its data. It deletes nothing, but moves
// the data into a subdirectory, the copy, which is a data directory in its own right. A place outside would not do: the
// data directory may be a mount point, or the only one that the node may write to.
//
// A repair can be interrupted at any point. The copy is named partialCopy until it is complete. Once any data has moved
// there, the next start completes the repair, and offline tools refuse the directory. So nobody ever uses half of the
// data.

// The names of the copies.
const (
	copyPrefix  = "set-aside-" // followed by a number, from 1 on
	partialCopy = copyPrefix + "partial"
)

// dataNames lists the files with a node's data, in groups, in the order in which a repair moves them. The stable store
// goes first: without it, a node of any release knows that it has lost data, whatever else a crash leaves.
var dataNames = [][]string{{format1Votes, votesFile}, {format1Log, logPaths[WAL], logPaths[Bolt]}, {snapshotsDir}}

// hasData reports whether a directory has a stable store, a log or a snapshot. An empty subdirectory does not count.
func hasData(path string) bool {
	return slices.ContainsFunc(slices.Concat(dataNames...), func(name string) bool {
		entries, err := os.ReadDir(filepath.Join(path, name))
		return len(entries) > 0 || (err != nil && !errors.Is(err, fs.ErrNotExist)) // a regular file fails with ENOTDIR
	})
}

// SetAsideCopies returns the paths of the copies that repairs have left in a data directory, from the oldest to the latest.
func SetAsideCopies(path string) (copies []string, err error) {
	entries, err := os.ReadDir(path)
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), copyPrefix) && e.Name() != partialCopy {
			copies = append(copies, filepath.Join(path, e.Name()))
		}
	}
	slices.SortStableFunc(copies, func(a, b string) int { return cmp.Compare(copyNumber(a), copyNumber(b)) })
	return copies, err
}

// copyNumber returns the number in the name of the copy at path.
func copyNumber(path string) int {
	n, _ := strconv.Atoi(strings.TrimPrefix(filepath.Base(path), copyPrefix)) // 0 if an operator has renamed or packed it
	return n
}

// SetAsideData repairs the data directory of the stopped node id: it moves the data into a new copy, and records that
// the node has lost it. If an earlier repair was interrupted, it completes that one.
func SetAsideData(path, id string) error {
	if err := checkRepairPath(path); err != nil {
		return err
	}
	lock, err := lockDir(path)
	if err != nil {
		return err
	}
	d := &Dir{Path: path, lock: lock, Keys: &Keyring{}}
	defer d.Close()
	// Any other error is ignored, because node.json may be the damaged file.
	if err := d.loadMeta(id); errors.Is(err, errs.ErrWrongNode) {
		return err
	}
	if err := d.chownToOwner(lockFile, metaFile); err != nil {
		return cannotUse(path, err)
	}
	switch {
	case d.repairHasBegun():
	case !hasData(path):
		return d.resetNodeInfo(id)
	default:
		d.releaseUnusedSpace()
		if err := d.prepareCopy(); err != nil {
			_ = os.Remove(filepath.Join(path, partialCopy, metaFile)) // both are harmless if they stay
			_ = os.Remove(filepath.Join(path, partialCopy))
			return fmt.Errorf("raftstore: cannot set the data aside, so nothing has changed: %w; "+
				"if the disk is full, make room or move the contents of %s to another disk, and then repeat the repair", err, path)
		}
	}
	return d.finishRepair(id)
}

// repairHasBegun reports whether an unfinished repair has moved any data.
func (d *Dir) repairHasBegun() bool { return hasData(filepath.Join(d.Path, partialCopy)) }

// resumeRepair completes an interrupted repair, if there is one. For an offline tool, which passes an empty id, it
// returns an error instead.
func (d *Dir) resumeRepair(id string) error {
	switch {
	case !d.repairHasBegun():
		return nil
	case id == "":
		return fmt.Errorf("raftstore: a repair of %s was interrupted; repeat it, which sets all of the old data aside", d.Path)
	}
	return d.finishRepair(id)
}

// prepareCopy creates the directory partialCopy, with a copy of node.json. It moves no data yet.
func (d *Dir) prepareCopy() error {
	if err := os.MkdirAll(filepath.Join(d.Path, partialCopy), 0o700); err != nil {
		return err
	}
	from, to := filepath.Join(d.Path, metaFile), filepath.Join(d.Path, partialCopy, metaFile)
	if err := os.RemoveAll(to); err != nil { // an interrupted repair may have left a link to the original
		return err
	}
	meta, _ := os.ReadFile(from) // it may be the damaged file
	err := writeSynced(to, meta)
	if isDiskFull(err) && os.Remove(to) == nil {
		err = os.Link(from, to) // a link needs no space, but not every file system has links
	}
	return cmp.Or(err, d.chownToOwner(partialCopy, filepath.Join(partialCopy, metaFile)), d.syncWithCopy())
}

// finishRepair moves the remaining data into the copy, and records the loss. It is safe to repeat. The copy gets its
// final name last, and nothing writes to it after that.
func (d *Dir) finishRepair(id string) error {
	err := d.moveData()
	if err == nil {
		err = d.resetNodeInfo(id)
	}
	if err == nil {
		err = d.nameCopy()
	}
	if err != nil {
		return fmt.Errorf("raftstore: the repair of %s is incomplete, but has deleted nothing: %w; fix that, and repeat it", d.Path, err)
	}
	return nil
}

// moveData moves the files of dataNames into the copy. Each group's move is durable before the next begins.
func (d *Dir) moveData() error {
	for _, names := range dataNames {
		for _, name := range names {
			if err := d.moveToCopy(name); err != nil {
				return err
			}
			if err := d.moveToCopy(name + boltWatermarkSuffix); err != nil {
				return err
			}
		}
		if err := d.syncWithCopy(); err != nil {
			return err
		}
	}
	return nil
}

// moveToCopy moves one file or directory, if it exists. It never overwrites anything in the copy.
func (d *Dir) moveToCopy(name string) error {
	to := filepath.Join(partialCopy, name)
	for {
		if _, err := os.Lstat(filepath.Join(d.Path, to)); err != nil {
			break
		}
		to += ".later" // an earlier release has created it again after an interrupted repair
	}
	if err := os.Rename(filepath.Join(d.Path, name), filepath.Join(d.Path, to)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// syncWithCopy syncs the copy and then the data directory, so that a moved file's new name is durable before its old
// one is gone.
func (d *Dir) syncWithCopy() error {
	if err := durable.SyncDir(filepath.Join(d.Path, partialCopy)); err != nil {
		return err
	}
	return durable.SyncDir(d.Path)
}

// resetNodeInfo records the loss of the data in node.json. It keeps the cluster's ID, command set and formats, as far
// as the old file was readable.
func (d *Dir) resetNodeInfo(id string) error {
	err := d.Update(func(m *NodeInfo) {
		prev := *m
		*m = NodeInfo{Format: latestFormat, NodeID: id, Cluster: prev.Cluster, Version: prev.Version, DataFormat: prev.DataFormat, LostData: true}
	})
	if isDiskFull(err) { // the node will find its stable store missing, and record the loss when it starts
		err = nil
		if d.Info().NodeID == "" { // but a damaged file would keep it from starting
			err = d.remove(metaFile)
		}
	}
	return cmp.Or(err, d.chownToOwner(metaFile, metaFile+tmpSuffix))
}

// nameCopy renames partialCopy to the next free number, which completes the repair.
func (d *Dir) nameCopy() error {
	copies, err := SetAsideCopies(d.Path)
	if err != nil {
		return err
	}
	number := 1
	for _, earlier := range copies {
		number = max(number, copyNumber(earlier)+1)
	}
	if err := os.Rename(filepath.Join(d.Path, partialCopy), filepath.Join(d.Path, copyPrefix+strconv.Itoa(number))); err != nil {
		return err
	}
	return durable.SyncDir(d.Path)
}

// chownToOwner gives the named files to the node's user if root runs the repair, so that the node can start even after
// an interruption. It skips missing files.
func (d *Dir) chownToOwner(names ...string) error {
	owner := d.owner()
	if owner == nil || os.Geteuid() != 0 {
		return nil
	}
	for _, name := range names {
		err := os.Lchown(filepath.Join(d.Path, name), int(owner.Uid), int(owner.Gid))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// owner returns the status of a file that belongs to the node's user, or nil if that user seems to be root. The
// directory alone does not tell, because root may own a volume that another user writes to.
func (d *Dir) owner() *syscall.Stat_t {
	for _, name := range []string{".", metaFile, lockFile} {
		if info, err := os.Stat(filepath.Join(d.Path, name)); err == nil && info.Sys().(*syscall.Stat_t).Uid != 0 {
			return info.Sys().(*syscall.Stat_t)
		}
	}
	return nil
}

// releaseUnusedSpace frees the space that is preallocated in the log's last segment, so that the node can start a new
// log on a full disk. No file's contents change. The repair does not depend on this step, so errors are ignored.
func (d *Dir) releaseUnusedSpace() {
	dir := filepath.Join(d.Path, logPaths[WAL])
	entries, _ := os.ReadDir(dir)
	for _, e := range slices.Backward(entries) {
		if filepath.Ext(e.Name()) == ".wal" {
			_ = releaseTrailingZeros(filepath.Join(dir, e.Name()))
			return
		}
	}
}

// releaseTrailingZeros frees the disk space of the zeros at the end of a file.
func releaseTrailingZeros(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	data, err := io.ReadAll(f)
	if err != nil {
		return err
	}
	dataEnd := len(bytes.TrimRight(data, "\x00"))
	return punchHole(f, int64(dataEnd), int64(len(data)-dataEnd))
}
