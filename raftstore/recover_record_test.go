package raftstore

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// The old nodes compare that position with their own, to tell whether they have removed the node or missed its join.
func TestTheRecordOfAnInterruptedRecoveryKeepsTheOldPosition(t *testing.T) {
	dir, err := storage.OpenDir(t.TempDir(), "n1", &storage.Keyring{})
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

func TestARecoveryThatGivesAMemberAVoteIsNoRepetition(t *testing.T) {
	peers := []Peer{{"n1", "a"}, {"n2", "b"}}
	for _, voter := range []bool{true, false} {
		info := Info{ConfigurationIndex: 1, Members: []Member{{ID: "n1", Addr: "a", Voter: true}, {ID: "n2", Addr: "b", Voter: voter}}}
		assert.Equal(t, "whether the cluster keeps its id", isRepeatedRecovery(info, peers), voter)
	}
}
