package storage

import (
	"testing"

	"github.com/hashicorp/raft"
)

func TestTheLogCacheIsLimitedInBytes(t *testing.T) {
	c := &logCache{LogStore: raft.NewInmemStore()}
	data := make([]byte, cachedBytes/2)
	for i := uint64(1); i <= 3; i++ {
		if err := c.StoreLog(&raft.Log{Index: i, Data: data}); err != nil {
			t.Fatal(err)
		}
	}
	if c.latest[1] != nil || c.latest[2] == nil || c.latest[3] == nil {
		t.Error("it keeps the oldest entry, or not the two that fit")
	}
	for i := uint64(1); i <= 3; i++ {
		var l raft.Log
		if err := c.GetLog(i, &l); err != nil || l.Index != i {
			t.Errorf("entry %d: %+v, %v", i, l.Index, err)
		}
	}
}
