package storage

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

const (
	metaFile     = "node.json"
	lockFile     = "LOCK"
	snapshotsDir = "snapshots" // chosen by raft.FileSnapshotStore
	tmpSuffix    = ".tmp"
)

// RestoreFilePattern matches the temporary files of a restore.
const RestoreFilePattern = "restore-*.tmp"

// Dir is a data directory that this process has locked. It owns node.json, and caches the file's content.
type Dir struct {
	Path    string
	lock    *os.File
	Keys    *Keyring
	Retrier Retrier

	presence *presenceChecker // nil during startup and in offline tools

	// updateMu serializes updates, and is held while node.json is written. It is separate from mu, so that readers
	// don't wait for the disk.
	updateMu    syncutil.Mutex
	writeFailed bool       // the last write failed, but may have replaced the file all the same; guarded by updateMu
	mu          sync.Mutex // guards meta once the node runs
	meta        NodeInfo   // changes only after the new content is durable
}

// OpenDir locks the data directory of the node id, and reads its node.json. It creates both if necessary, and completes
// an interrupted repair. Offline tools pass an empty id, which accepts any node's directory, but requires that it
// exists and that no repair is under way.
func OpenDir(path, id string, keys *Keyring) (*Dir, error) {
	durable.Access(path)
	if id != "" {
		if err := os.Mkdir(path, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
			return nil, fmt.Errorf("raftstore: data directory: %w", err)
		}
	}
	lock, err := lockDir(path)
	if err != nil {
		return nil, err
	}
	d := &Dir{Path: path, lock: lock, Keys: keys}
	// An interrupted restore leaves a copy of the whole state behind, secrets included.
	leftovers, _ := fs.Glob(os.DirFS(path), RestoreFilePattern) // filepath.Glob would take path for a pattern too
	for _, name := range leftovers {
		if name != serviceHistoryFile { // it matches the pattern too
			_ = os.Remove(filepath.Join(path, name)) // harmless if it stays
		}
	}
	if err = d.loadMeta(id); err == nil {
		err = d.resumeRepair(id)
	}
	if err != nil {
		d.Close()
		return nil, err
	}
	return d, nil
}

// IsEmpty reports whether a node with the data directory at path would have StatusEmpty. It neither locks nor creates the directory.
func IsEmpty(path string) bool {
	durable.Access(path)
	b, err := os.ReadFile(filepath.Join(path, metaFile))
	if errors.Is(err, fs.ErrNotExist) {
		return !hasData(path)
	}
	var info NodeInfo
	return err == nil && json.Unmarshal(b, &info) == nil && info.Status() == StatusEmpty
}

// lockDir takes the directory's exclusive lock without waiting. It returns errs.ErrLocked if the lock is taken.
func lockDir(path string) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(path, lockFile), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("raftstore: data directory: %w", err)
	}
	if err := tryLock(f); err != nil {
		f.Close()
		return nil, fmt.Errorf("%w: %s", err, path)
	}
	return f, nil
}

// tryLock takes the exclusive lock of f without waiting. It returns errs.ErrLocked only if the lock is taken.
func tryLock(f *os.File) error {
	switch err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); {
	case errors.Is(err, syscall.EWOULDBLOCK):
		return errs.ErrLocked
	case err != nil: // such as ENOLCK, on a network file system
		return fmt.Errorf("raftstore: cannot lock the data directory: %w", err)
	}
	return nil
}

// Close releases the directory's lock. It unlocks explicitly, because a child process that is just being started holds
// a copy of the descriptor until it calls exec, and would keep the lock until then.
func (d *Dir) Close() {
	_ = syscall.Flock(int(d.lock.Fd()), syscall.LOCK_UN)
	d.lock.Close()
}

// Info returns the current contents of node.json.
func (d *Dir) Info() NodeInfo {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.meta
}

// Update applies change to a copy of the NodeInfo, and replaces node.json atomically. If it returns nil, the change is
// durable. If it fails, Info is unchanged, but the file may have either content. Update is safe for concurrent use.
func (d *Dir) Update(change func(*NodeInfo)) error {
	d.updateMu.Lock()
	defer d.updateMu.Unlock()
	prev := d.Info()
	next := prev
	change(&next)
	if next == prev && !d.writeFailed {
		return nil
	}
	if err := d.presence.checkAll(); err != nil { // the path may lead to other data by now
		return err
	}
	b, err := json.Marshal(next)
	if err != nil {
		return err
	}
	err = writeFileDurably(filepath.Join(d.Path, metaFile), withChecksum(b))
	d.writeFailed = err != nil
	if err != nil {
		return fmt.Errorf("raftstore: %w", err)
	}
	d.mu.Lock()
	d.meta = next
	d.mu.Unlock()
	return nil
}

// RecordDataLoss durably records that the node may have lost acknowledged data, which keeps it out of the cluster until
// a leader admits it again. It does nothing unless the node is a member.
func (d *Dir) RecordDataLoss(log *slog.Logger, reason string) error {
	if d.Info().Status() != StatusMember {
		return nil
	}
	log.Error("raftstore: this node has lost data; it stays out of the cluster until a leader admits it again",
		"why", reason, "data_dir", d.Path)
	return d.Update(func(m *NodeInfo) { m.LostData = true })
}

// loadMeta reads node.json, or creates it if it is missing. It checks that this release knows the directory's format,
// and that the directory belongs to the node id, unless id is empty.
func (d *Dir) loadMeta(id string) error {
	b, err := os.ReadFile(filepath.Join(d.Path, metaFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return d.initMeta(id)
	case err != nil:
		return fmt.Errorf("raftstore: %w", err)
	}
	var meta NodeInfo
	if err = checkMetaSum(b); err == nil {
		err = json.Unmarshal(b, &meta)
	}
	if err != nil {
		return damage(filepath.Join(d.Path, metaFile), "the file", err)
	}
	d.meta = meta
	knownFormat := d.meta.Format >= 1 && d.meta.Format <= latestFormat
	// The ID comes first, because a repair ignores every other error. An unknown format may not have the field.
	if id != "" && d.meta.NodeID != id && (knownFormat || d.meta.NodeID != "") {
		return fmt.Errorf("%w: %s holds the data of node %q, not %q; check the node id and the path",
			errs.ErrWrongNode, d.Path, d.meta.NodeID, id)
	}
	if !knownFormat {
		return fmt.Errorf("%w: %s has format %d, this binary knows up to %d", errs.ErrWrongVersion, d.Path, d.meta.Format, latestFormat)
	}
	return nil
}

// initMeta writes the node.json of a new node. The node starts with LostData set, because an empty directory may as
// well belong to a member that has lost its disk.
func (d *Dir) initMeta(id string) error {
	if id == "" {
		return fmt.Errorf("%w: %s is not a data directory", errs.ErrWrongNode, d.Path)
	}
	if hasData(d.Path) { // a new node would overwrite it
		return &errs.DamagedError{Path: filepath.Join(d.Path, metaFile), What: "the file", Err: errors.New("it is missing, " +
			"although the data directory contains a Raft log or a snapshot")}
	}
	if err := durable.SyncParent(filepath.Clean(d.Path)); err != nil { // whoever created the directory may not have synced it
		return cannotUse(d.Path, err)
	}
	return d.Update(func(m *NodeInfo) { *m = NodeInfo{Format: latestFormat, NodeID: id, LostData: true} })
}

// remove deletes a file or subdirectory, together with its watermark if it has one.
func (d *Dir) remove(name string) error {
	path := filepath.Join(d.Path, name)
	return errors.Join(os.RemoveAll(path), os.RemoveAll(path+boltWatermarkSuffix))
}
