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
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/longlock"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/crypt"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/telemetry"
)

// SnapshotStore extends raft's file snapshot store in four ways. Opening a snapshot fills in its position in the header
// (see format/snapshot.go). A new snapshot is checked and complete before it is moved into place (see snapshot_sink.go).
// Its description, which lists the members, has a checksum. And it can be encrypted.
//
// Each node encrypts with its own key, so another node can't use the file as it is: raft sends the plaintext
// that Open returns, and the receiver encrypts it again in Create. The description has the size of the
// encrypted file. Open replaces it with the plaintext size, because raft announces that size to the receiver,
// which waits for that many bytes.
type SnapshotStore struct {
	raft.SnapshotStore
	dir  string
	hook Hook
	keys *crypt.Keyring
	old  []string // snapshots that are not encrypted with the first key; set by check

	// ReplaceAll means that the next snapshot replaces all others, even those at later positions; see workaround.Inbox.Install.
	ReplaceAll atomic.Bool
	retrier    *Retrier

	// Unreadable receives an error when the latest snapshot is needed, but cannot be read.
	Unreadable chan error
	latest     atomic.Pointer[string]      // its id
	spoiled    atomic.Pointer[string]      // the id of the last one that could not be read
	prepareFor func(format.Metadata) error // see Dir.prepareForSnapshot

	naming longlock.Mutex // a node can take a snapshot while it receives one
	retain int
	log    *slog.Logger
}

// OpenSnapshots verifies the snapshots.
func (d *Dir) OpenSnapshots(cfg Config) (*SnapshotStore, error) {
	// raft would remove old snapshots in a way that a crash can leave half done; see reap.
	fss, err := raft.NewFileSnapshotStoreWithLogger(d.Path, math.MaxInt, telemetry.RaftLogger(cfg.Logger))
	if err != nil {
		return nil, err
	}
	// raft makes snapshots world-readable. Chmod fails if another user owns the directory; then its
	// permissions are up to that user.
	_ = os.Chmod(filepath.Join(d.Path, snapshotsDir), 0o700)
	s := &SnapshotStore{SnapshotStore: fss, dir: filepath.Join(d.Path, snapshotsDir), hook: cfg.Hook, keys: d.Keys, retrier: &d.Retrier, retain: cfg.SnapshotRetain, log: cfg.Logger}
	s.prepareFor = d.prepareForSnapshot
	s.Unreadable = make(chan error)
	s.noteLatest()
	return s, s.check()
}

// check reads all snapshots. raft would fall back from a damaged snapshot to an
// older one, and the log might not reach back that far.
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
			s.old = append(s.old, id)
		}
	}
	return nil
}

// ids lists the snapshots by their names, from the latest to the oldest.
func (s *SnapshotStore) ids() (ids []string, err error) {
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

// List describes the snapshots, from the latest to the oldest. raft's store would also list a spare copy, under the id of
// its original. A damaged description is skipped here; check and LatestOnlyStore report it.
func (s *SnapshotStore) List() (list []*raft.SnapshotMeta, err error) {
	ids, err := s.ids()
	for _, id := range ids {
		if meta, err := readDescription(filepath.Join(s.dir, id)); err == nil {
			list = append(list, meta)
		}
	}
	return list, err
}

// snapshotID is the name of a snapshot's directory.
type snapshotID struct {
	term, index uint64
	millis      int64
}

func parseSnapshotID(name string) (id snapshotID) {
	_, _ = fmt.Sscanf(name, "%d-%d-%d", &id.term, &id.index, &id.millis) // ids skips any other name
	return id
}

func (id snapshotID) String() string { return fmt.Sprintf("%d-%d-%d", id.term, id.index, id.millis) }

// Open returns a snapshot's plaintext, with its position in the header.
func (s *SnapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, state, err := s.open(id)
	if err != nil {
		s.reportUnreadable(id, err)
		return nil, nil, err // avoid a non-nil interface that holds a nil *crypt.File
	}
	return meta, state, nil
}

func (s *SnapshotStore) open(id string) (*raft.SnapshotMeta, *crypt.File, error) {
	// The checksums come first, so that damage is not mistaken for an unknown key or version.
	if _, err := readDescription(filepath.Join(s.dir, id)); err != nil {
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

// reencrypt makes sure that all snapshots are encrypted with the first key.
func (s *SnapshotStore) reencrypt(log *slog.Logger) error {
	if len(s.old) == 0 {
		return nil
	}
	log.Info("raftstore: encrypting the snapshots with the first key", "file", s.keys.File)
	ids, err := s.ids()
	if err == nil && slices.Contains(s.old, ids[0]) {
		err = s.copy(ids[0])
	}
	for _, id := range s.old { // a node only needs the newest one
		if err == nil {
			err = s.remove(id)
		}
	}
	if err != nil {
		return fmt.Errorf("raftstore: encrypt the snapshots: %w", err)
	}
	s.old = nil
	return nil
}

// reap removes all but the newest snapshots. It also removes an unreadable one that has been replaced, because that would
// keep the node from starting.
func (s *SnapshotStore) reap() error {
	ids, err := s.ids()
	spoiled := s.spoiled.Load()
	for i := 1; err == nil && i < len(ids); i++ {
		if i >= s.retain || (spoiled != nil && ids[i] == *spoiled) {
			err = s.remove(ids[i])
		}
	}
	return err
}

// removeLaterThan makes a snapshot the latest. The one that was the latest goes last, so that a crash leaves one
// of the two in force.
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

// remove renames a snapshot before deleting it. A half-deleted snapshot under its own name would look damaged and keep
// the node from starting.
func (s *SnapshotStore) remove(id string) error {
	path := filepath.Join(s.dir, id)
	if err := os.Rename(path, path+removedSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) { // an earlier attempt may have renamed it
		return err
	}
	return s.hook.Run(WriteOp{Kind: "remove"}, func() error { return s.sweep(removedSuffix) })
}

// sweep makes the names of all snapshots durable, and then deletes those with a suffix.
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

func (s *SnapshotStore) copy(id string) error {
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
	stateFile      = "state.bin" // raft's names for these
	description    = "meta.json"
	descriptionSum = "meta.sum"
)

// readDescription accepts a snapshot without a checksum, which earlier releases can leave.
func readDescription(dir string) (*raft.SnapshotMeta, error) {
	content, err := os.ReadFile(filepath.Join(dir, description))
	if err != nil {
		return nil, err
	}
	switch want, err := os.ReadFile(filepath.Join(dir, descriptionSum)); {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return nil, err
	case !bytes.Equal(sumOf(content), want):
		return nil, errors.New("wrong checksum of " + description)
	}
	meta := new(raft.SnapshotMeta)
	if err := json.Unmarshal(content, meta); err != nil {
		return nil, err
	}
	if name := parseSnapshotID(filepath.Base(dir)); meta.ID != name.String() || meta.Term != name.term || meta.Index != name.index {
		return nil, errors.New("its description does not match its name")
	}
	return meta, nil
}
func sumOf(content []byte) []byte {
	return fmt.Appendf(nil, "%08x\n", crc32.Checksum(content, format.Castagnoli))
}

// LatestOnlyStore is the store as raft sees it: without the older snapshots. If raft cannot restore the latest, it would
// fall back on those, and with an empty log it would not notice what is missing.
type LatestOnlyStore struct{ *SnapshotStore }

// OnlyLatest returns the store without its older snapshots.
func (s *SnapshotStore) OnlyLatest() LatestOnlyStore { return LatestOnlyStore{s} }

// unreadablePause precedes each further attempt to read a snapshot that has failed. raft would try again every millisecond, and
// may read the whole file each time.
const unreadablePause = 20 * time.Millisecond

// List returns the latest snapshot, if there is one. It fails if that has disappeared while the node was running.
func (s LatestOnlyStore) List() ([]*raft.SnapshotMeta, error) {
	want := s.latest.Load()
	if spoiled := s.spoiled.Load(); want != nil && spoiled != nil && *spoiled == *want {
		time.Sleep(unreadablePause)
	}
	list, err := s.SnapshotStore.List()
	if err == nil && want != nil && !slices.ContainsFunc(list, func(m *raft.SnapshotMeta) bool { return m.ID == *want }) {
		err = errors.New("it is missing, or its description is damaged")
	}
	if err != nil && want != nil {
		s.reportUnreadable(*want, err)
		return nil, fmt.Errorf("snapshot %s: %w", *want, err)
	}
	return list[:min(len(list), 1)], err
}

// LatestIndex returns the index of the latest snapshot, or 0.
func (s *SnapshotStore) LatestIndex() uint64 {
	if id := s.latest.Load(); id != nil {
		return parseSnapshotID(*id).index
	}
	return 0
}

// noteLatest must be called after a snapshot has been added, and before older ones are removed.
func (s *SnapshotStore) noteLatest() {
	s.naming.Lock()
	defer s.naming.Unlock()
	var latest *string
	if ids, err := s.ids(); err == nil && len(ids) > 0 {
		latest = &ids[0]
	}
	s.latest.Store(latest)
}

// reportUnreadable asks for a new snapshot, unless a later one has replaced this one.
func (s *SnapshotStore) reportUnreadable(id string, why error) {
	if latest := s.latest.Load(); latest == nil || *latest != id {
		return
	}
	s.spoiled.Store(&id)
	select {
	case s.Unreadable <- fmt.Errorf("%s: %w", filepath.Join(s.dir, id), why):
	default:
	}
}
