package storage

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/crypt"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// dirWithFormat3Since9 opens a directory with the given node.json.
func dirWithFormat3Since9(t *testing.T, info string) *Dir {
	t.Helper()
	path := t.TempDir()
	assert.NoError(t, os.WriteFile(filepath.Join(path, metaFile), []byte(info), 0o600))
	d, err := OpenDir(path, "n1", &crypt.Keyring{})
	assert.NoError(t, err)
	t.Cleanup(d.Close)
	assert.NoError(t, d.UseFormat3Since(9))
	return d
}

func TestTheFormatFollowsTheVersion(t *testing.T) {
	for info, want := range map[string]int{
		`{"format":2,"node_id":"n1","version":8}`:                               2,
		`{"format":2,"node_id":"n1","version":9}`:                               3,
		`{"format":2,"node_id":"n1","version":9,"forgot":true,"founding":true}`: 2,
	} {
		if got := dirWithFormat3Since9(t, info).Info().Format; got != want {
			t.Errorf("%s: got format %d, want %d", info, got, want)
		}
	}
}

func TestTheFormatRisesBeforeASnapshotIsInPlace(t *testing.T) {
	d := dirWithFormat3Since9(t, `{"format":2,"node_id":"n1","version":8}`)
	store, err := d.OpenSnapshots(Config{Logger: slog.New(slog.DiscardHandler), SnapshotRetain: 5})
	assert.NoError(t, err)
	_, transport := raft.NewInmemTransport("")
	defer transport.Close()
	save := func(index uint64, version uint32) error {
		sink, err := store.Create(raft.SnapshotVersionMax, index, 1, raft.Configuration{}, 1, transport)
		assert.NoError(t, err)
		assert.NoError(t, format.WriteSnapshot(sink, &format.Metadata{Cluster: "c", Version: version}, writeSomeState))
		return sink.Close()
	}
	assert.NoError(t, save(1, 8))

	obstacle := filepath.Join(d.Path, metaFile+".tmp")
	assert.NoError(t, os.Mkdir(obstacle, 0o700))
	err = save(2, 9)
	list, listErr := store.List()
	if err == nil {
		t.Fatal("saving while node.json cannot be written: got no error, want one")
	}
	assert.Equal(t, "the number of snapshots while node.json cannot be written", len(list), 1)
	assert.Equal(t, "the format while node.json cannot be written", d.Info().Format, 2)
	assert.NoError(t, errors.Join(listErr, os.Remove(obstacle), save(3, 9)))
	if info := d.Info(); info.Format != 3 || info.Version != 9 {
		t.Errorf("got %+v, want format 3 and version 9", info)
	}
	assert.NoError(t, save(4, 10))
	if got := d.Info().Version; got != 10 {
		t.Errorf("got version %d after a snapshot of version 10, so a release with version 9 would read it", got)
	}
}

// A node that is upgraded from the first release keeps its files until its next start.
func TestFilesInFormat1SurviveFormat3(t *testing.T) {
	d := dirWithFormat3Since9(t, `{"format":1,"node_id":"n1"}`)
	files, err := d.openChecked(WAL, slog.New(slog.DiscardHandler))
	assert.NoError(t, err)
	vote(t, files)
	fill(t, files, 1, 3)
	assert.NoError(t, d.Update((*NodeInfo).BecomeMember))
	assert.NoError(t, d.Update(func(m *NodeInfo) { m.Cluster, m.Version = "c", 9 }))
	assert.NoError(t, files.Close())
	for range 2 {
		assert.NoError(t, d.checkMeta("n1"))
		if d.Info().Format != 3 {
			t.Errorf("got %+v, want format 3", d.Info())
		}
		files, err = d.openChecked(WAL, slog.New(slog.DiscardHandler))
		assert.NoError(t, err)
		last, err := files.Log.LastIndex()
		assert.NoError(t, errors.Join(err, files.Close()))
		assert.Equal(t, "the last index after the conversion", last, 3)
		assert.Equal(t, "whether the log of format 1 exists after the conversion", d.has(format1Log), false)
		assert.Equal(t, "the status after the conversion", d.Info().Status(), StatusMember)
	}
}

func TestTheFormatRisesBeforeAnEntryIsStored(t *testing.T) {
	d := dirWithFormat3Since9(t, `{"format":2,"node_id":"n1","version":8}`)
	log := dirLog{raft.NewInmemStore(), d, func(l *raft.Log) uint32 { return map[uint64]uint32{2: 9}[l.Index] }}
	entries := []*raft.Log{entry(1), entry(2), entry(3)}
	obstacle := filepath.Join(d.Path, metaFile+tmpSuffix)
	assert.NoError(t, os.Mkdir(obstacle, 0o700))
	err := log.StoreLogs(entries)
	if err == nil {
		t.Fatal("storing entries while node.json cannot be written: got no error, want one")
	}
	assert.Equal(t, "the last index while node.json cannot be written", extent(log).last, 0)
	assert.NoError(t, errors.Join(os.Remove(obstacle), log.StoreLogs(entries)))
	if info := d.Info(); info.Format != 3 || info.Version != 9 {
		t.Errorf("got %+v, want format 3 and version 9", info)
	}
}
