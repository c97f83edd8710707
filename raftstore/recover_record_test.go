package raftstore

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/crypt"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// The old nodes compare that position with their own, to tell whether they have removed the node or missed its join.
func TestTheRecordOfAnInterruptedRecoveryKeepsTheOldPosition(t *testing.T) {
	dir, err := storage.OpenDir(t.TempDir(), "n1", &crypt.Keyring{})
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	o := offline{&storage.OfflineStorage{Dir: dir}}
	for _, index := range []uint64{7, 7 + format.MinIndexGap} {
		if err := o.recordRecovery(Info{Cluster: "old", NodeID: "n1", SnapshotIndex: index, Members: []Member{{ID: "n1"}}}, nil); err != nil {
			t.Fatal(err)
		}
	}
	if got := dir.Info().Recoveries(); len(got) != 1 || got[0].Log.Index != 7 {
		t.Errorf("got %+v, want one record with the index 7", got)
	}
}
