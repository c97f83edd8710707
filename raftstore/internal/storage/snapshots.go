package storage

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/telemetry"
)

// SnapshotStore extends raft's file snapshot store, whose layout it keeps: each snapshot is a directory with the state
// and a meta.json. It differs in four ways:
//
//   - Open fills in the snapshot's position in the header; see format.SnapshotHeader.
//   - A new snapshot is verified and durable before it is moved into place; see snapshotSink.
//   - meta.json, which lists the members, has a checksum.
//   - The state is encrypted if the node has keys.
//
// Each node encrypts with its own key, so raft sends the plaintext that Open returns, and the receiver encrypts it
// again in Create. meta.json has the size of the encrypted file. Open replaces that with the size of the plaintext,
// because raft announces the size to the receiver, which waits for that many bytes.
type SnapshotStore struct {
	raft.SnapshotStore
	dir         string
	hook        Hook
	keys        *Keyring
	staleKeyIDs []string // the IDs of the snapshots that are not encrypted with the primary key; set by check

	// ReplaceAll means that the next snapshot replaces all others, even those at later positions; see workaround.Inbox.Install.
	// It cannot be a parameter, because raft creates and closes the sink.
	ReplaceAll atomic.Bool
	retrier    *Retrier

	// Unreadable receives an error when the latest snapshot is needed, but cannot be read. The receiver should take a
	// new snapshot. An error is dropped if nobody is receiving.
	Unreadable   chan error
	latestID     atomic.Pointer[string] // the ID of the latest snapshot; nil if there is none
	unreadableID atomic.Pointer[string] // the ID of the last snapshot that could not be read
	// Pinned is the ID of a snapshot that is retained in place of a later one, or nil.
	Pinned     atomic.Pointer[string]
	prepareDir func(format.Metadata) error // Dir.prepareForSnapshot

	// namingMu serializes reserveID and refreshLatest, because a node can take a snapshot while it receives one.
	namingMu syncutil.Mutex
	retain   int // how many snapshots to keep
	log      *slog.Logger
}

// OpenSnapshots opens the directory's snapshot store, and verifies every snapshot in it.
func (d *Dir) OpenSnapshots(cfg Config) (*SnapshotStore, error) {
	// Make raft retain all snapshots, because it would remove old ones in a way that a crash can leave half done; see reap.
	fss, err := raft.NewFileSnapshotStoreWithLogger(d.Path, math.MaxInt, telemetry.RaftLogger(cfg.Logger))
	if err != nil {
		return nil, err
	}
	// raft makes snapshots world-readable. Chmod fails if another user owns the directory; then its
	// permissions are up to that user.
	_ = os.Chmod(filepath.Join(d.Path, snapshotsDir), 0o700)
	s := &SnapshotStore{
		SnapshotStore: fss, dir: filepath.Join(d.Path, snapshotsDir), hook: cfg.Hook, keys: d.Keys,
		retrier: &d.Retrier, retain: cfg.SnapshotRetain, log: cfg.Logger, prepareDir: d.prepareForSnapshot, Unreadable: make(chan error),
	}
	s.refreshLatest()
	return s, s.check()
}

// check verifies all snapshots, and finds those that reencrypt must replace. Left alone, raft would fall back from a
// damaged snapshot to an older one, and the log might not reach back that far.
func (s *SnapshotStore) check() error {
	ids, err := s.ids()
	if err != nil {
		return fmt.Errorf("raftstore: %w", err)
	}
	for _, id := range ids {
		_, state, err := s.open(id)
		if errors.As(err, new(*errs.KeyError)) {
			return err
		}
		if err != nil {
			return damage(filepath.Join(s.dir, id), "the snapshot", err)
		}
		state.Close()
		if !state.KeyIsCurrent {
			s.staleKeyIDs = append(s.staleKeyIDs, id)
		}
	}
	return nil
}

// ids returns the IDs of the snapshots, from the latest to the oldest. It goes by the names of their directories alone.
func (s *SnapshotStore) ids() (ids []string, err error) {
	durable.Access(s.dir)
	entries, err := os.ReadDir(s.dir)
	if errors.Is(err, os.ErrNotExist) { // the next snapshot creates it again
		return nil, nil
	}
	for _, e := range entries {
		if e.IsDir() && parseSnapshotID(e.Name()).String() == e.Name() { // neither temporary, nor an operator's spare copy
			ids = append(ids, e.Name())
		}
	}
	slices.SortFunc(ids, func(a, b string) int {
		x, y := parseSnapshotID(a), parseSnapshotID(b)
		return cmp.Or(cmp.Compare(y.term, x.term), cmp.Compare(y.index, x.index), cmp.Compare(b, a))
	})
	return ids, err
}

// List returns the snapshots' metadata, from the latest to the oldest. Unlike raft's store, it does not list an
// operator's spare copy under the ID of its original. A snapshot with a damaged meta.json is skipped here; check and
// LatestOnlyStore report it.
func (s *SnapshotStore) List() (list []*raft.SnapshotMeta, err error) {
	ids, err := s.ids()
	for _, id := range ids {
		if meta, err := readSnapshotMeta(filepath.Join(s.dir, id)); err == nil {
			list = append(list, meta)
		}
	}
	return list, err
}

// snapshotID is the parsed ID of a snapshot, which is also the name of its directory.
type snapshotID struct {
	term, index uint64
	millis      int64 // Unix time of the creation; orders snapshots of the same entry
}

// parseSnapshotID parses as much of name as it can. name is a valid ID only if the result's String method returns it.
func parseSnapshotID(name string) (id snapshotID) {
	_, _ = fmt.Sscanf(name, "%d-%d-%d", &id.term, &id.index, &id.millis) // ids skips any other name
	return id
}

func (id snapshotID) String() string { return fmt.Sprintf("%d-%d-%d", id.term, id.index, id.millis) }

// Open verifies a snapshot and returns its plaintext, whose header has the snapshot's position. If the latest snapshot
// cannot be read, that is also reported on Unreadable.
func (s *SnapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, state, err := s.open(id)
	if err != nil {
		s.reportUnreadable(id, err)
		return nil, nil, err // avoid a non-nil interface that holds a nil *EncryptedFile
	}
	return meta, state, nil
}

// open is Open without the report.
func (s *SnapshotStore) open(id string) (*raft.SnapshotMeta, *EncryptedFile, error) {
	// The checksums come first, so that damage is not mistaken for an unknown key or version.
	if _, err := readSnapshotMeta(filepath.Join(s.dir, id)); err != nil {
		return nil, nil, err
	}
	meta, rc, err := s.SnapshotStore.Open(id) // verifies raft's checksum of the state
	if err != nil {
		return nil, nil, err
	}
	rc.Close()
	state, err := s.keys.Open(filepath.Join(s.dir, id, stateFile))
	if err != nil {
		return nil, nil, err
	}
	h, err := format.ReadSnapshotHeader(state)
	if err != nil {
		state.Close()
		return nil, nil, err
	}
	h.Index, h.Term = meta.Index, meta.Term
	meta.Size = state.Size
	state.Reader = io.MultiReader(bytes.NewReader(h.Encode()), state.Reader)
	return meta, state, nil
}

// PeekHeader returns a snapshot's header without reading the rest, and so without verifying it. It is only good as a hint.
func (s *SnapshotStore) PeekHeader(id string) (format.SnapshotHeader, error) {
	state, err := s.keys.Open(filepath.Join(s.dir, id, stateFile))
	if err != nil {
		return format.SnapshotHeader{}, err
	}
	defer state.Close()
	return format.ReadSnapshotHeader(state)
}

// reencrypt ensures that all snapshots are encrypted with the primary key. It rewrites the latest one if necessary, and
// then removes those that check has listed, which spares reading each snapshot again. It runs at startup, before raft.
func (s *SnapshotStore) reencrypt(log *slog.Logger) error {
	if len(s.staleKeyIDs) == 0 {
		return nil
	}
	log.Info("raftstore: encrypting the snapshots with the first key", "file", s.keys.File)
	ids, err := s.ids()
	if err == nil && slices.Contains(s.staleKeyIDs, ids[0]) {
		err = s.rewrite(ids[0])
	}
	for _, id := range s.staleKeyIDs { // a node only needs the newest one
		if err == nil {
			err = s.remove(id)
		}
	}
	if err != nil {
		return fmt.Errorf("raftstore: encrypt the snapshots: %w", err)
	}
	s.staleKeyIDs = nil
	return nil
}

// reap removes all but the latest retain snapshots. It also removes an unreadable snapshot that a later one has
// replaced, because that would keep the node from starting.
func (s *SnapshotStore) reap() error {
	ids, err := s.ids()
	unreadable := s.unreadableID.Load()
	retain := s.retain
	if pinned := s.Pinned.Load(); pinned != nil && slices.Index(ids, *pinned) >= retain {
		ids = slices.DeleteFunc(ids, func(id string) bool { return id == *pinned })
		retain--
	}
	for i := 1; err == nil && i < len(ids); i++ {
		if i >= retain || (unreadable != nil && ids[i] == *unreadable) {
			err = s.remove(ids[i])
		}
	}
	return err
}

// removeLaterThan makes the snapshot id the latest, by removing all later ones. The one that was the latest goes last,
// so that a crash leaves either it or id in force, and never one in between.
func (s *SnapshotStore) removeLaterThan(id string) error {
	ids, err := s.ids()
	at := slices.Index(ids, id)
	for i := at - 1; err == nil && i >= 0; i-- {
		err = s.retrier.Do("remove a snapshot", func() error { return s.remove(ids[i]) })
	}
	return err
}

// removedSuffix tells a removed snapshot from one that is being written.
const removedSuffix = ".old" + tmpSuffix

// remove deletes a snapshot, which it renames first. A half-deleted snapshot under its own name would look damaged, and
// keep the node from starting. remove is safe to retry.
func (s *SnapshotStore) remove(id string) error {
	path := filepath.Join(s.dir, id)
	if err := os.Rename(path, path+removedSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) { // an earlier attempt may have renamed it
		return err
	}
	return s.hook.Run(WriteOp{Kind: "remove"}, func() error { return s.sweep(removedSuffix) })
}

// sweep deletes the directories whose names end in suffix. It first syncs their parent, so that a power failure cannot
// bring a half-deleted snapshot back under its old name.
func (s *SnapshotStore) sweep(suffix string) error {
	entries, err := os.ReadDir(s.dir)
	if err := errors.Join(err, durable.SyncDir(s.dir)); err != nil {
		return err
	}
	for _, e := range entries {
		if e.IsDir() && strings.HasSuffix(e.Name(), suffix) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(s.dir, e.Name())))
		}
	}
	return err
}

// rewrite writes a new snapshot with the content and position of the snapshot id, encrypted with the primary key.
func (s *SnapshotStore) rewrite(id string) error {
	meta, state, err := s.open(id)
	if err != nil {
		return err
	}
	defer state.Close()
	sink, err := s.Create(meta.Version, meta.Index, meta.Term, meta.Configuration, meta.ConfigurationIndex, nil)
	if err != nil {
		return err
	}
	if _, err := io.Copy(sink, state); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

const (
	// The files in a snapshot's directory. The first two names are raft's.
	stateFile           = "state.bin"
	snapshotMetaFile    = "meta.json"
	snapshotMetaSumFile = "meta.sum" // the checksum of meta.json
)

// readSnapshotMeta reads and verifies the meta.json of the snapshot in dir. It accepts one without a checksum, which
// earlier releases can leave.
func readSnapshotMeta(dir string) (*raft.SnapshotMeta, error) {
	durable.Access(dir)
	content, err := os.ReadFile(filepath.Join(dir, snapshotMetaFile))
	if err != nil {
		return nil, err
	}
	switch want, err := os.ReadFile(filepath.Join(dir, snapshotMetaSumFile)); {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return nil, err
	case !bytes.Equal(checksumLine(content), want):
		return nil, errors.New("wrong checksum of " + snapshotMetaFile)
	}
	meta := new(raft.SnapshotMeta)
	if err := json.Unmarshal(content, meta); err != nil {
		return nil, err
	}
	if id := parseSnapshotID(filepath.Base(dir)); meta.ID != id.String() || meta.Term != id.term || meta.Index != id.index {
		return nil, errors.New("its description does not match its name")
	}
	return meta, nil
}

// checksumLine returns what meta.sum contains for a meta.json with this content.
func checksumLine(content []byte) []byte {
	return fmt.Appendf(nil, "%08x\n", crc32.Checksum(content, format.Castagnoli))
}
