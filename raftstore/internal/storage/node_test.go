package storage

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

var quiet = slog.New(slog.DiscardHandler)

// sampleAndAll runs a test with one in every sample cases, and as a slow test with all.
func sampleAndAll(t *testing.T, sample int, test func(t *testing.T, sample int)) {
	t.Run("sample", func(t *testing.T) { test(t, sample) })
	t.Run("all", func(t *testing.T) {
		testutil.Slow(t)
		test(t, 1)
	})
}

// stride is the step of a sweep over system calls.
func stride() int { return testutil.Sample(2, 1) }

// memoryDir is a file system in memory, or "" if the system has none.
var memoryDir string

// fastDir returns a temporary directory, in memory if possible: bbolt syncs for real even on a simulated disk.
func fastDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp(memoryDir, "storage")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// openChecked opens the log and the votes as Open does.
func (d *Dir) openChecked(want LogKind, log *slog.Logger) (*LogFiles, error) {
	s, err := d.readLogFiles(want, log)
	if err != nil {
		return nil, err
	}
	if err := s.Check(); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return d.reopenWritable(s, want, log)
}

// keyring has one key for each letter.
func keyring(t *testing.T, letters string) *Keyring {
	t.Helper()
	if letters == "" {
		return &Keyring{}
	}
	var text []byte
	for _, letter := range []byte(letters) {
		text = fmt.Appendln(text, base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{letter}, 32)))
	}
	file := filepath.Join(fastDir(t), "keys")
	assert.NoError(t, os.WriteFile(file, text, 0o600))
	keys, err := ReadKeys(file)
	assert.NoError(t, err)
	return keys
}

// plainDisk has small segments and needs no time for a sync.
type plainDisk struct{ segmentSize int }

func (plainDisk) WriteAt(f *os.File, p []byte, offset int64) (int, error) {
	return f.WriteAt(p, offset)
}
func (plainDisk) Sync(*os.File) error                            { return nil }
func (plainDisk) Delegate(write func() error, _ ...string) error { return write() }
func (plainDisk) Access(string)                                  {}
func (d plainDisk) SegmentSize(int) int                          { return d.segmentSize }

// node uses a Storage as raft would.
type node struct {
	*Storage // nil while it is stopped
	t        *testing.T
	path     func() string
	kind     LogKind
	keys     *Keyring
}

// newMember returns a running node with a vote and entry 1.
func newMember(t *testing.T, kind LogKind, keys string, segmentSize int) *node {
	t.Helper()
	dir := fastDir(t)
	t.Cleanup(durable.Mount(dir, plainDisk{segmentSize}))
	n := &node{t: t, path: func() string { return dir }, kind: kind, keys: keyring(t, keys)}
	n.found()
	return n
}

func (n *node) found() {
	n.t.Helper()
	n.t.Cleanup(n.stop)
	assert.NoError(n.t, n.restart())
	assert.NoError(n.t, errors.Join(n.learnCluster(), n.vote(1), n.append(1, 1, 1, 10), n.Dir.Update((*NodeInfo).BecomeMember)))
}

func (n *node) restart() (err error) {
	n.stop()
	n.Storage, err = Open(Config{
		DataDir: n.path(), NodeID: "n1", Keys: n.keys, LogStore: n.kind, SnapshotRetain: 2, DiskDeadline: time.Hour, Logger: quiet,
		OnAppend: func(time.Duration) {}, OnFailure: func(error) {},
		BeforeWrite: func(*OfflineStorage) error { return nil }, VersionOf: func(*raft.Log) uint32 { return 0 },
	})
	return err
}

func (n *node) stop() {
	if n.Storage != nil {
		_ = n.Close(time.Minute) // the disk may be gone
		n.Storage = nil
	}
}

func (n *node) learnCluster() error { return n.Dir.Update(func(m *NodeInfo) { m.Cluster = "c" }) }

func (n *node) vote(term uint64) error { return n.Files.Stable.SaveCampaign(term, []byte("n1")) }

func (n *node) append(term, first, last uint64, size int) error {
	var entries []*raft.Log
	for i := first; i <= last; i++ {
		entries = append(entries, &raft.Log{Index: i, Term: term, Data: bytes.Repeat([]byte{byte('a' + i%26)}, size)})
	}
	return n.Log.StoreLogs(entries)
}

func (n *node) snapshot(term, index uint64, member raft.ServerID) error {
	sink, err := n.Snapshots.Create(1, index, term, raft.Configuration{Servers: []raft.Server{{ID: member, Address: "a"}}}, 1, nil)
	if err != nil {
		return err
	}
	if err := format.WriteSnapshot(sink, &format.Metadata{Cluster: "c"}, writeSomeState); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

// contents describes what the node must not lose. It leaves out the entries that its snapshot covers.
func (n *node) contents() string {
	n.t.Helper()
	info, vote := n.Dir.Info(), n.Files.Stable.rec
	text := fmt.Appendf(nil, "cluster %q, status %d, vote %d %d %s", info.Cluster, info.Status(), vote.term, vote.voteTerm, vote.candidate)
	list, err := n.Snapshots.List()
	assert.NoError(n.t, err)
	next := uint64(1)
	if len(list) > 0 {
		meta, state, err := n.Snapshots.Open(list[0].ID)
		assert.NoError(n.t, err)
		data, err := io.ReadAll(state)
		assert.NoError(n.t, errors.Join(err, state.Close()))
		text = fmt.Appendf(text, ", snapshot %d/%d %v %x", meta.Term, meta.Index, meta.Configuration, crc32.ChecksumIEEE(data))
		next = meta.Index + 1
	}
	for last := extent(n.Log).last; next <= last; next++ {
		var l raft.Log
		assert.NoError(n.t, n.Log.GetLog(next, &l))
		text = fmt.Appendf(text, ", %d/%d %d %x", l.Term, l.Index, l.Type, crc32.ChecksumIEEE(l.Data))
	}
	return string(text)
}

// tail returns the path of the last segment.
func (n *node) tail() string {
	segments, _ := filepath.Glob(filepath.Join(n.path(), logPaths[WAL], "*.wal"))
	return segments[len(segments)-1]
}

// image has the contents of files by their paths.
type image map[string][]byte

func (n *node) image() image {
	n.t.Helper()
	files := make(image)
	assert.NoError(n.t, filepath.WalkDir(n.path(), func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() && e.Name() != lockFile {
			files[path], err = os.ReadFile(path)
		}
		return err
	}))
	return files
}

// load stops the node, and replaces its files.
func (n *node) load(files image) {
	n.t.Helper()
	n.stop()
	n.replace(n.image(), files)
}

func (n *node) replace(current, files image) {
	n.t.Helper()
	for path := range current {
		if _, wanted := files[path]; !wanted {
			assert.NoError(n.t, os.Remove(path))
		}
	}
	for path, data := range files {
		if old, exists := current[path]; !exists || !bytes.Equal(old, data) {
			assert.NoError(n.t, os.WriteFile(path, data, 0o600))
		}
	}
}

// with returns a copy in which a file has other contents, or is missing if they are nil.
func (i image) with(path string, data []byte) image {
	other := maps.Clone(i)
	other[path] = data
	if data == nil {
		delete(other, path)
	}
	return other
}

func isDamage(err error) bool { return errors.As(err, new(*errs.DamagedError)) }
