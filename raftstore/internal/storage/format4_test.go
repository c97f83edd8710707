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
	assert.NoError(t, errors.Join(err, d.forgetData("n1")))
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
