package storage

import (
	"bytes"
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

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/crypt"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/telemetry"
)

// SnapshotStore extends raft's file snapshot store in four ways. Opening a
// snapshot fills in its position in the header (see format/snapshot.go). A new snapshot is
// checked, and its directory synced, before it is moved into place. Its
// description, which lists the members, has a checksum. And it can be encrypted.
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

	// Outdated means that the next snapshot replaces all others, even those at later positions; see workaround.Inbox.Install.
	Outdated atomic.Bool
	retrier  *Retrier

	prepareFor func(version uint32) error // see Dir.prepareFor

	retain int
	log    *slog.Logger
}

// OpenSnapshots removes unfinished snapshots and verifies the others.
func (d *Dir) OpenSnapshots(cfg Config) (*SnapshotStore, error) {
	if err := d.dropPartialSnapshots(); err != nil {
		return nil, err
	}
	// raft would remove old snapshots in a way that a crash can leave half done; see reap.
	fss, err := raft.NewFileSnapshotStoreWithLogger(d.Path, math.MaxInt, telemetry.RaftLogger(cfg.Logger))
	if err != nil {
		return nil, err
	}
	// raft makes snapshots world-readable. Chmod fails if another user owns the directory; then its
	// permissions are up to that user.
	_ = os.Chmod(filepath.Join(d.Path, snapshotsDir), 0o700)
	s := &SnapshotStore{SnapshotStore: fss, dir: filepath.Join(d.Path, snapshotsDir), hook: cfg.Hook, keys: d.Keys, retrier: &d.Retrier, retain: cfg.SnapshotRetain, log: cfg.Logger}
	s.prepareFor = d.prepareFor
	return s, errors.Join(s.check(), durable.SyncDir(d.Path))
}

// check reads all snapshots. raft would fall back from a damaged snapshot to an
// older one, and the log might not reach back that far.
func (s *SnapshotStore) check() error {
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return fmt.Errorf("raftstore: %w", err)
	}
	for _, e := range entries {
		if !e.IsDir() {
			continue
		}
		meta, state, err := s.open(e.Name())
		if errors.As(err, new(*errs.KeyError)) {
			return err
		}
		if err == nil {
			state.Close()
			if !state.Current {
				s.old = append(s.old, e.Name())
			}
			if !strings.HasPrefix(e.Name(), fmt.Sprintf("%d-%d-", meta.Term, meta.Index)) {
				err = errors.New("its position does not match its name")
			}
			err = errors.Join(err, checkDescription(filepath.Join(s.dir, e.Name())))
		}
		if err != nil {
			return damage(filepath.Join(s.dir, e.Name()), "the snapshot", err)
		}
	}
	return nil
}

// Create starts a snapshot, which is encrypted if the node has keys.
func (s *SnapshotStore) Create(version raft.SnapshotVersion, index, term uint64, conf raft.Configuration,
	confIndex uint64, trans raft.Transport) (raft.SnapshotSink, error) {
	var sink raft.SnapshotSink
	err := s.hook.Run(WriteOp{Kind: "snapshot"}, func() (err error) {
		sink, err = s.SnapshotStore.Create(version, index, term, conf, confIndex, trans)
		return err
	})
	if err != nil {
		return nil, err
	}
	state, err := s.keys.Writer(sink)
	if err != nil {
		return nil, errors.Join(err, sink.Cancel())
	}
	return &checkedSink{sink, s, state, filepath.Join(s.dir, sink.ID()+".tmp"), format.SnapshotChecker{}, 0}, nil
}

// Open returns a snapshot's plaintext, with its position in the header.
func (s *SnapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, state, err := s.open(id)
	if err != nil {
		return nil, nil, err // avoid a non-nil interface that holds a nil *crypt.File
	}
	return meta, state, nil
}

func (s *SnapshotStore) open(id string) (*raft.SnapshotMeta, *crypt.File, error) {
	state, err := s.keys.Open(filepath.Join(s.dir, id, stateFile))
	if err != nil {
		return nil, nil, err
	}
	meta, rc, err := s.SnapshotStore.Open(id) // verifies raft's checksum of the file
	if err == nil {
		rc.Close()
		var h format.SnapshotHeader
		if h, err = format.ReadSnapshotHeader(state); err == nil {
			h.Index, h.Term = meta.Index, meta.Term
			meta.Size = state.Size
			state.Reader = io.MultiReader(bytes.NewReader(h.Encode()), state.Reader)
			return meta, state, nil
		}
	}
	state.Close()
	return nil, nil, err
}

// reencrypt makes sure that all snapshots are encrypted with the first key.
func (s *SnapshotStore) reencrypt(log *slog.Logger) error {
	if len(s.old) == 0 {
		return nil
	}
	log.Info("raftstore: encrypting the snapshots with the first key", "file", s.keys.File)
	list, err := s.List()
	if err == nil && slices.Contains(s.old, list[0].ID) {
		err = s.copy(list[0].ID)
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

// reap removes all but the newest snapshots.
func (s *SnapshotStore) reap() error {
	list, err := s.List()
	for i := s.retain; err == nil && i < len(list); i++ {
		err = s.remove(list[i].ID)
	}
	return err
}

// removeLaterThan makes a snapshot the latest. The one that was the latest goes last, so that a crash leaves one
// of the two in force.
func (s *SnapshotStore) removeLaterThan(id string) error {
	list, err := s.List()
	at := slices.IndexFunc(list, func(m *raft.SnapshotMeta) bool { return m.ID == id })
	for i := at - 1; err == nil && i >= 0; i-- {
		err = s.retrier.Do("remove a snapshot", func() error { return s.remove(list[i].ID) })
	}
	return err
}

// remove renames a snapshot to *.tmp before deleting it, so that dropPartialSnapshots cleans up after a
// crash. A half-deleted snapshot under its own name would look damaged and keep the node from starting.
func (s *SnapshotStore) remove(id string) error {
	path := filepath.Join(s.dir, id)
	err := os.Rename(path, path+".tmp")
	if errors.Is(err, fs.ErrNotExist) {
		err = nil // an earlier attempt may have renamed it
	}
	if err = errors.Join(err, durable.SyncDir(s.dir)); err != nil {
		return err
	}
	return s.hook.Run(WriteOp{Kind: "remove"}, func() error { return os.RemoveAll(path + ".tmp") })
}

func (s *SnapshotStore) copy(id string) error {
	meta, state, err := s.open(id)
	if err != nil {
		return err
	}
	defer state.Close()
	_, trans := raft.NewInmemTransport("")
	defer trans.Close()
	sink, err := s.Create(meta.Version, meta.Index, meta.Term, meta.Configuration, meta.ConfigurationIndex, trans)
	if err != nil {
		return err
	}
	if _, err := io.Copy(sink, state); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

// checkedSink rejects an incomplete snapshot and syncs its directory.
type checkedSink struct {
	raft.SnapshotSink
	store *SnapshotStore
	state io.WriteCloser // encrypts
	tmp   string
	check format.SnapshotChecker

	unsynced int // bytes
}

// syncEvery limits the unsynced bytes of a snapshot. Writes to the log wait while the disk syncs them.
const syncEvery = 4 << 20

func (s *checkedSink) Write(p []byte) (int, error) {
	_, _ = s.check.Write(p)
	n, err := s.state.Write(p)
	if s.unsynced += n; err != nil || s.unsynced < syncEvery {
		return n, err
	}
	s.unsynced = 0
	f, err := os.OpenFile(filepath.Join(s.tmp, stateFile), os.O_WRONLY, 0) // raft does not expose its own
	if err != nil {
		return n, err
	}
	return n, errors.Join(durable.Sync(f), f.Close())
}

func (s *checkedSink) Close() error {
	err := errors.Join(s.check.Check(), s.state.Close(), durable.SyncDir(s.tmp))
	if err == nil {
		err = s.store.prepareFor(s.check.Version())
	}
	if err != nil {
		_ = s.Cancel() // err is the error to report
		return err
	}
	final := strings.TrimSuffix(s.tmp, ".tmp")
	err = durable.Delegate(s.SnapshotSink.Close, filepath.Join(final, stateFile), filepath.Join(final, description), s.store.dir)
	if err == nil {
		err = addDescriptionSum(final)
	}
	if err != nil {
		// After an error, raft continues without this snapshot. If it were still there at the next start, the
		// node would load the state of a restore that failed.
		return errors.Join(err, s.store.remove(s.ID()))
	}
	if s.store.Outdated.Load() {
		if err := s.store.removeLaterThan(s.ID()); err != nil {
			return err
		}
	}
	if err := s.store.reap(); err != nil {
		s.store.log.Warn("raftstore: could not remove an old snapshot; trying again after the next one", "error", err)
	}
	return nil
}

const (
	stateFile      = "state.bin" // raft's names for these
	description    = "meta.json"
	descriptionSum = "meta.sum"
)

// addDescriptionSum runs after raft has moved the snapshot into place, because raft
// writes the description last.
func addDescriptionSum(dir string) error {
	sum, err := sumOf(filepath.Join(dir, description))
	if err != nil {
		return err
	}
	return writeFileDurably(filepath.Join(dir, descriptionSum), sum)
}

// checkDescription accepts a snapshot without a checksum: an earlier release
// wrote it, or the node died just before writing the checksum.
func checkDescription(dir string) error {
	want, err := os.ReadFile(filepath.Join(dir, descriptionSum))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	got, sumErr := sumOf(filepath.Join(dir, description))
	if err := errors.Join(err, sumErr); err != nil {
		return err
	}
	if !bytes.Equal(got, want) {
		return errors.New("wrong checksum of " + description)
	}
	return nil
}

func sumOf(file string) ([]byte, error) {
	content, err := os.ReadFile(file)
	return fmt.Appendf(nil, "%08x\n", crc32.Checksum(content, format.Castagnoli)), err
}
