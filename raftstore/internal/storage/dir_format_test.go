package storage

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/crypt"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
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
		assert.NoError(t, d.loadMeta("n1"))
		if d.Info().Format != 3 {
			t.Errorf("got %+v, want format 3", d.Info())
		}
		files, err = d.openChecked(WAL, slog.New(slog.DiscardHandler))
		assert.NoError(t, err)
		last, err := files.Log.LastIndex()
		assert.NoError(t, errors.Join(err, files.Close()))
		assert.Equal(t, "the last index after the conversion", last, 3)
		assert.Equal(t, "whether the log of format 1 exists after the conversion", d.hasFile(format1Log), false)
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

var switched = &format.Metadata{Cluster: "c", DataFormat: format.DataFormat2}

func TestFormat4PrecedesTheEntryWithTheSwitch(t *testing.T) {
	d := dirWithFormat3Since9(t, `{"format":2,"node_id":"n1"}`)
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
	d := dirWithFormat3Since9(t, `{"format":2,"node_id":"n1"}`)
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

func TestFormat4WaitsUntilAFounderCannotStartOver(t *testing.T) {
	d := dirWithFormat3Since9(t, `{"format":2,"node_id":"n1","data_format":2,"forgot":true,"founding":true}`)
	before := d.Info().Format
	assert.NoError(t, d.Update((*NodeInfo).BecomeMember))
	if after := d.Info().Format; before != 2 || after != 4 {
		t.Errorf("got the formats %d and %d, want 2 and 4", before, after)
	}
}

func TestAClosedLogRefusesADeletion(t *testing.T) {
	s, err := Open(Config{DataDir: t.TempDir(), NodeID: "n1", Keys: &crypt.Keyring{}, LogStore: Bolt, Logger: slog.New(slog.DiscardHandler)})
	assert.NoError(t, err)
	assert.NoError(t, s.Close(time.Minute))
	if err := s.Log.deleteRange(1, 1); !errors.Is(err, errs.ErrClosed) {
		t.Errorf("got %v, want %v", err, errs.ErrClosed)
	}
}
