package storage

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// dirWithInfo opens a directory with the given node.json.
func dirWithInfo(t *testing.T, info string) *Dir {
	t.Helper()
	path := t.TempDir()
	assert.NoError(t, os.WriteFile(filepath.Join(path, metaFile), []byte(info), 0o600))
	d, err := OpenDir(path, "n1", &Keyring{})
	assert.NoError(t, err)
	t.Cleanup(d.Close)
	return d
}

func TestTheFormatRisesBeforeASnapshotIsInPlace(t *testing.T) {
	d := dirWithInfo(t, `{"format":2,"node_id":"n1","version":8}`)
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
	obstacle := filepath.Join(d.Path, metaFile+".tmp")
	assert.NoError(t, os.Mkdir(obstacle, 0o700))
	err = save(2, 9)
	list, listErr := store.List()
	if err == nil {
		t.Fatal("saving while node.json cannot be written: got no error, want one")
	}
	assert.Equal(t, "the number of snapshots while node.json cannot be written", len(list), 0)
	assert.Equal(t, "the format while node.json cannot be written", d.Info().Format, 2)
	assert.NoError(t, errors.Join(listErr, os.Remove(obstacle), save(3, 9)))
	if info := d.Info(); info.Format != 4 || info.Version != 9 || info.Release != format.Release {
		t.Errorf("got %+v, want format 4, version 9 and this release", info)
	}
	assert.NoError(t, save(4, 10))
	if got := d.Info().Version; got != 10 {
		t.Errorf("got version %d after a snapshot of version 10, so a release with version 9 would read it", got)
	}
}

func TestTheFormatRisesBeforeAnEntryIsStored(t *testing.T) {
	d := dirWithInfo(t, `{"format":2,"node_id":"n1","version":8}`)
	log := dirLog{raft.NewInmemStore(), d, func(l *raft.Log) uint32 { return map[uint64]uint32{2: 9, 4: 10}[l.Index] }}
	entries := []*raft.Log{entry(1), entry(2), entry(3)}
	obstacle := filepath.Join(d.Path, metaFile+tmpSuffix)
	assert.NoError(t, os.Mkdir(obstacle, 0o700))
	err := log.StoreLogs(entries)
	if err == nil {
		t.Fatal("storing entries while node.json cannot be written: got no error, want one")
	}
	assert.Equal(t, "the last index while node.json cannot be written", extent(log).last, 0)
	assert.NoError(t, errors.Join(os.Remove(obstacle), log.StoreLogs(entries)))
	if info := d.Info(); info.Format != 4 || info.Version != 9 || info.Release != format.Release {
		t.Errorf("got %+v, want format 4, version 9 and this release", info)
	}
	assert.NoError(t, log.StoreLog(entry(4)))
	assert.Equal(t, "the version after an entry of a later command set", d.Info().Version, 10)
}

var switched = &format.Metadata{Cluster: "c", DataFormat: format.DataFormat2}

func TestFormat4PrecedesTheEntryWithTheSwitch(t *testing.T) {
	d := dirWithInfo(t, `{"format":2,"node_id":"n1"}`)
	log := dirLog{raft.NewInmemStore(), d, func(*raft.Log) uint32 { return 0 }}
	entry := switched.Entry()
	entry.Index = 1
	obstacle := filepath.Join(d.Path, metaFile+tmpSuffix)
	assert.NoError(t, os.Mkdir(obstacle, 0o700))
	if log.StoreLog(&entry) == nil {
		t.Fatal("storing the entry while node.json cannot be written: got no error, want one")
	}
	if log.GetLog(1, new(raft.Log)) == nil {
		t.Fatal("reading the entry that could not be stored: got no error, want one")
	}
	assert.NoError(t, errors.Join(os.Remove(obstacle), log.StoreLog(&entry)))
	if info := d.Info(); info.Format != 4 || info.DataFormat != 0 {
		t.Errorf("got %+v, want format 4, and no data format before the entry is committed", info)
	}
}

func TestFormat4ComesWithASnapshotAndOutlastsARepair(t *testing.T) {
	d := dirWithInfo(t, `{"format":2,"node_id":"n1"}`)
	store, err := d.OpenSnapshots(Config{Logger: slog.New(slog.DiscardHandler), SnapshotRetain: 1})
	assert.NoError(t, err)
	sink, err := store.Create(raft.SnapshotVersionMax, 1, 1, raft.Configuration{}, 1, nil)
	assert.NoError(t, err)
	assert.NoError(t, errors.Join(format.WriteSnapshot(sink, switched, writeSomeState), sink.Close()))
	file, err := os.ReadFile(filepath.Join(store.dir, sink.ID(), stateFile))
	assert.NoError(t, errors.Join(err, d.resetNodeInfo("n1")))
	if info := d.Info(); info.Format != 4 || info.DataFormat != 2 || file[7] != 3 {
		t.Errorf("got %+v and the header %q, want format 4, data format 2 and header 3", info, file[:8])
	}
}

func TestAClosedLogRefusesADeletion(t *testing.T) {
	n := newMember(t, Bolt, "", 1024)
	s := n.Storage
	n.stop()
	if err := s.Log.deleteRange(1, 1); !errors.Is(err, errs.ErrClosed) {
		t.Errorf("got %v, want %v", err, errs.ErrClosed)
	}
}
