package storage

import (
	"testing"

	"github.com/hashicorp/raft"
)

func TestTheLogCacheIsLimitedInBytes(t *testing.T) {
	c := &logCache{LogStore: raft.NewInmemStore()}
	small, large := &raft.Log{Index: 1, Data: []byte("x")}, &raft.Log{Index: 2, Data: make([]byte, maxCached+1)}
	if err := c.StoreLogs([]*raft.Log{small, large}); err != nil {
		t.Fatal(err)
	}
	if c.latest[1] != small || c.latest[2] != nil {
		t.Error("it keeps the large entry, or not the small one")
	}
	for i := uint64(1); i <= 2; i++ {
		var l raft.Log
		if err := c.GetLog(i, &l); err != nil || l.Index != i {
			t.Errorf("entry %d: %+v, %v", i, l.Index, err)
		}
	}
}
