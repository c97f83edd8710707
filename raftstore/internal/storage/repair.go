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

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/crypt"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// A repair moves a node's data into a subdirectory, which is a data directory in its own right. A place outside would not do:
// the directory may be a mount point, or the only one that the node may write to.
const (
	copyPrefix  = "set-aside-" // and a number
	partialCopy = copyPrefix + "partial"
)

// dataNames lists the data in the order in which it is moved. The votes go first: without them, a node of any release
// knows that it has lost data, whatever else a crash leaves.
var dataNames = [][]string{{format1Votes, votesFile}, {format1Log, logPaths[WAL], logPaths[Bolt]}, {snapshotsDir}}

// hasData reports whether a directory has votes, a log or a snapshot.
func hasData(path string) bool {
	return slices.ContainsFunc(slices.Concat(dataNames...), func(name string) bool {
		entries, err := os.ReadDir(filepath.Join(path, name))
		return len(entries) > 0 || (err != nil && !errors.Is(err, fs.ErrNotExist)) // as for a file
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

func copyNumber(path string) int {
	n, _ := strconv.Atoi(strings.TrimPrefix(filepath.Base(path), copyPrefix)) // 0 if an operator has renamed or packed it
	return n
}

// SetAsideData sets a stopped node's data aside, and records that the node has lost it.
func SetAsideData(path, id string) error {
	if err := checkRepairPath(path); err != nil {
		return err
	}
	lock, err := lockDir(path)
	if err != nil {
		return err
	}
	d := &Dir{Path: path, lock: lock, Keys: &crypt.Keyring{}}
	defer d.Close()
	if err := d.checkMeta(id); errors.Is(err, errs.ErrWrongNode) {
		return err
	}
	if err := d.giveToOwner(lockFile, metaFile); err != nil {
		return cannotUse(path, err)
	}
	switch {
	case d.repairHasBegun():
	case !hasData(path):
		return d.forgetData(id)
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

func (d *Dir) repairHasBegun() bool { return hasData(filepath.Join(d.Path, partialCopy)) }

// resumeRepair keeps nodes and tools from using the part of the data that an interrupted repair has left. id is empty for a tool.
func (d *Dir) resumeRepair(id string) error {
	switch {
	case !d.repairHasBegun():
		return nil
	case id == "":
		return fmt.Errorf("raftstore: a repair of %s was interrupted; repeat it, which sets all of the old data aside", d.Path)
	}
	return d.finishRepair(id)
}

// prepareCopy creates the directory of the copy, with its node.json.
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
	if isFull(err) && os.Remove(to) == nil {
		err = os.Link(from, to) // it needs no room, but not every file system has links
	}
	return cmp.Or(err, d.giveToOwner(partialCopy, filepath.Join(partialCopy, metaFile)), d.syncWithCopy())
}

// finishRepair moves what is left of the data. The copy gets its name last, and nothing writes to it after that.
func (d *Dir) finishRepair(id string) error {
	err := d.moveData()
	if err == nil {
		err = d.forgetData(id)
	}
	if err == nil {
		err = d.nameCopy()
	}
	if err != nil {
		return fmt.Errorf("raftstore: the repair of %s is incomplete, but has deleted nothing: %w; fix that, and repeat it", d.Path, err)
	}
	return nil
}

func (d *Dir) moveData() error {
	for _, names := range dataNames {
		for _, name := range names {
			if err := d.moveToCopy(name); err != nil {
				return err
			}
			if err := d.moveToCopy(name + boltMarkSuffix); err != nil {
				return err
			}
		}
		if err := d.syncWithCopy(); err != nil {
			return err
		}
	}
	return nil
}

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

// syncWithCopy makes new names durable before the removal of the old ones.
func (d *Dir) syncWithCopy() error {
	if err := durable.SyncDir(filepath.Join(d.Path, partialCopy)); err != nil {
		return err
	}
	return durable.SyncDir(d.Path)
}

// forgetData records the loss in node.json. It keeps the node's place in its cluster, as far as that was readable.
func (d *Dir) forgetData(id string) error {
	err := d.Update(func(m *NodeInfo) {
		was := *m
		*m = NodeInfo{Format: formatVersion, NodeID: id, Cluster: was.Cluster, Version: was.Version, LostData: true}
		if was.Format == format3 || was.Format == format4 {
			m.Format, m.DataFormat = was.Format, was.DataFormat
		}
	})
	if isFull(err) { // the node will miss its votes, and record the loss when it starts
		err = nil
		if d.Info().NodeID == "" { // but a damaged file would keep it from starting
			err = d.remove(metaFile)
		}
	}
	return cmp.Or(err, d.giveToOwner(metaFile, metaFile+tmpSuffix))
}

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

// giveToOwner gives what root has created to the node's user, so that the node can start even after an interruption.
func (d *Dir) giveToOwner(names ...string) error {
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

// owner describes a file of the node's user, or returns nil if that seems to be root. Root may own a volume that another user writes to.
func (d *Dir) owner() *syscall.Stat_t {
	for _, name := range []string{".", metaFile, lockFile} {
		if info, err := os.Stat(filepath.Join(d.Path, name)); err == nil && info.Sys().(*syscall.Stat_t).Uid != 0 {
			return info.Sys().(*syscall.Stat_t)
		}
	}
	return nil
}

// releaseUnusedSpace frees what the log has preallocated, so that the node can start a new one on a full disk.
// No file's contents change. The repair does not depend on it, so errors are ignored.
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
	used := len(bytes.TrimRight(data, "\x00"))
	return punchHole(f, int64(used), int64(len(data)-used))
}

// CheckNotSetAside refuses a copy that a repair has left in a data directory, because nothing may change it.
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

// checkRepairPath refuses a path that has missed the data directory. An empty one may be that of a node which has lost its files.
func checkRepairPath(path string) error {
	dir, err := realPath(path)
	if err := cmp.Or(err, CheckNotSetAside(path)); err != nil {
		return err
	}
	if hasEntry(dir, metaFile) || hasEntry(dir, votesFile) {
		return nil
	}
	var neighbors []string
	if parent := filepath.Dir(dir); hasEntry(parent, votesFile) { // its node.json alone may be left from this very slip with 0.6.0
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

// isForeign reports whether an entry would be out of place on a new disk, or among the remains of a node.
func isForeign(e os.DirEntry) bool {
	usual := append(slices.Concat(dataNames...), "lost+found", "files") // the dispatcher's uploads
	return !strings.HasPrefix(e.Name(), ".") && !strings.HasPrefix(e.Name(), copyPrefix) && !slices.Contains(usual, e.Name())
}

func hasEntry(dir, name string) bool {
	_, err := os.Lstat(filepath.Join(dir, name))
	return err == nil
}
