package storage

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/longlock"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/crypt"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

const (
	formatVersion = 2 // of a new directory; see also format3.go and format4.go
	metaFile      = "node.json"
	lockFile      = "LOCK"
	snapshotsDir  = "snapshots" // chosen by raft.FileSnapshotStore
	tmpSuffix     = ".tmp"
)

// RestoreFilePattern matches the temporary files of a restore.
const RestoreFilePattern = "restore-*.tmp"

// NodeInfo is what a node must know about itself before it reads its log.
type NodeInfo struct {
	Format int     `json:"format"`
	NodeID string  `json:"node_id"`
	Log    LogKind `json:"log,omitempty"`
	// Unconverted means that the log and the votes are still in format 1, although Format is higher.
	Unconverted bool `json:"unconverted,omitempty"`
	// Cluster is the id of the node's cluster. It is empty if the node doesn't
	// belong to one yet, or if the cluster has no id yet.
	Cluster string `json:"cluster,omitempty"`
	// Version is the highest version seen in the cluster's metadata.
	Version uint32 `json:"version,omitempty"`
	// DataFormat is the data format that the cluster is known to have committed, or is being founded with. 0 means 1.
	DataFormat uint32 `json:"data_format,omitempty"`
	// LostData means that the node may have lost acknowledged data, or never had any.
	// It stays out of the cluster until a leader admits it; see membership/admission.go.
	LostData bool `json:"forgot,omitempty"`
	// Bootstrapping means that this node is founding a cluster, and may have to start over.
	Bootstrapping bool `json:"founding,omitempty"`
	// AdmittedAt is the end of the leader's log when it admitted the node. Until the node's own log has got that far,
	// its list of members is outdated.
	AdmittedAt format.Position `json:"admitted_at,omitzero"`
	// MaxTruncated is the furthest that the log had got when a leader replaced its end. Other nodes may remember that
	// position, although the log now ends before it.
	MaxTruncated format.Position `json:"discarded,omitzero"`
	// LostTail means that the log lacks entries that were synced, and that the node has yet to act on that.
	LostTail bool `json:"shortened,omitempty"`
	// KnownRecoveries is a pointer so that NodeInfo can be compared. Use Recoveries and SetRecoveries.
	KnownRecoveries *[]Recovery `json:"recoveries,omitempty"`
}

// Status says whether a node may take part in a cluster. Only a member may.
type Status int

// The statuses of a node.
const (
	StatusEmpty         Status = iota // has never had any data, as far as it knows
	StatusBootstrapping               // is founding a cluster
	StatusDataLost                    // belongs to a cluster, but may have lost acknowledged data
	StatusMember
)

// Status derives the node's status from the stored fields.
func (m NodeInfo) Status() Status {
	switch {
	case !m.LostData:
		return StatusMember
	case m.Bootstrapping:
		return StatusBootstrapping
	case m.Cluster != "":
		return StatusDataLost
	}
	return StatusEmpty
}

// BecomeMember makes the node a member.
func (m *NodeInfo) BecomeMember() {
	m.LostData, m.Bootstrapping = false, false
	m.LostTail = false
	m.AdmittedAt = format.Position{}
}

// Dir is a locked data directory.
type Dir struct {
	Path    string
	lock    *os.File
	Keys    *crypt.Keyring
	Retrier Retrier

	format3Since uint32    // see UseFormat3Since; 0 means never
	presence     *presence // nil unless the node runs

	updating longlock.Mutex // held while node.json is written, so that readers don't wait for the disk
	unsure   bool           // the last write failed, and may have replaced the file all the same; guarded by updating
	mu       sync.Mutex     // guards meta once the node runs
	meta     NodeInfo
}

// OpenDir opens the directory of node id, or creates it. With id "", any
// owner is accepted but the directory must exist.
func OpenDir(path, id string, keys *crypt.Keyring) (*Dir, error) {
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
	left, _ := filepath.Glob(filepath.Join(path, RestoreFilePattern))
	for _, file := range left {
		if filepath.Base(file) != servedFile {
			_ = os.Remove(file) // harmless if it stays
		}
	}
	if err = d.checkMeta(id); err == nil {
		err = d.resumeRepair(id)
	}
	if err != nil {
		d.Close()
		return nil, err
	}
	return d, nil
}

func lockDir(path string) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(path, lockFile), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("raftstore: data directory: %w", err)
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		f.Close()
		return nil, fmt.Errorf("%w: %s", errs.ErrLocked, path)
	}
	return f, nil
}

// Close unlocks explicitly: a child process that is just being started holds a
// copy of the descriptor until it calls exec, and would keep the lock.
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

// HasCluster reports whether the node's cluster has an id. Only then do all members understand checksums and
// entries with several commands.
func (d *Dir) HasCluster() bool { return d.Info().Cluster != "" }

// Update changes node.json. The change is durable when it returns.
func (d *Dir) Update(change func(*NodeInfo)) error {
	d.updating.Lock()
	defer d.updating.Unlock()
	was := d.Info()
	next := was
	change(&next)
	d.raiseFormat(&next)
	if next == was && !d.unsure {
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
	d.unsure = err != nil
	if err != nil {
		return fmt.Errorf("raftstore: %w", err)
	}
	d.mu.Lock()
	d.meta = next
	d.mu.Unlock()
	return nil
}

// metaSum starts the last field of node.json: a checksum of everything before it.
const metaSum = `,"sum":"`

func withChecksum(object []byte) []byte {
	object = object[:len(object)-1] // without the closing brace
	return fmt.Appendf(object, "%s%08x\"}\n", metaSum, crc32.Checksum(object, format.Castagnoli))
}

// checkMetaSum detects damage that leaves valid JSON. Files without a checksum
// come from earlier releases.
func checkMetaSum(b []byte) error {
	at := bytes.LastIndex(b, []byte(metaSum))
	if at < 0 {
		strict := json.NewDecoder(bytes.NewReader(b))
		strict.DisallowUnknownFields() // such as a checksum with a damaged name
		return strict.Decode(new(NodeInfo))
	}
	if bytes.Equal(withChecksum(append(b[:at:at], '}')), b) {
		return nil
	}
	return errors.New("wrong checksum")
}

// RecordDataLoss records that the node may have lost acknowledged data.
func (d *Dir) RecordDataLoss(log *slog.Logger, why string) error {
	if d.Info().Status() != StatusMember {
		return nil
	}
	log.Error("raftstore: this node has lost data; it stays out of the cluster until a leader admits it again", "why", why, "data_dir", d.Path)
	return d.Update(func(m *NodeInfo) { m.LostData = true })
}

func (d *Dir) checkMeta(id string) error {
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
	if d.meta.Format < 1 || d.meta.Format > format4 {
		return fmt.Errorf("%w: %s has format %d, this binary knows up to %d", errs.ErrWrongVersion, d.Path, d.meta.Format, format4)
	}
	if id != "" && d.meta.NodeID != id {
		return fmt.Errorf("%w: %s holds the data of node %q, not %q; check the node id and the path",
			errs.ErrWrongNode, d.Path, d.meta.NodeID, id)
	}
	return nil
}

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
	return d.Update(func(m *NodeInfo) { *m = NodeInfo{Format: formatVersion, NodeID: id, LostData: true} })
}

// remove deletes a file or directory, and the mark that may belong to it.
func (d *Dir) remove(name string) error {
	path := filepath.Join(d.Path, name)
	return errors.Join(os.RemoveAll(path), os.RemoveAll(path+boltMarkSuffix))
}
