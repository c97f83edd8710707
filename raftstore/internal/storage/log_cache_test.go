package storage

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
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

func TestTheLogCacheReturnsOnlyWhatTheLogHas(t *testing.T) {
	c := &logCache{LogStore: &ChecksumLog{LogStore: raft.NewInmemStore(), required: true}}
	assert.NoError(t, errors.Join(c.StoreLog(entry(1)), c.DeleteRange(1, 1), c.StoreLog(entry(2))))
	if c.StoreLog(&raft.Log{Index: 3, Extensions: make([]byte, format.ChecksumLen)}) == nil {
		t.Error("the log's refusal was not passed on")
	}
	for _, index := range []uint64{1, 3, 2 + cachedEntries} {
		if err := c.GetLog(index, new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) {
			t.Errorf("entry %d: got %v, want ErrLogNotFound", index, err)
		}
	}
}
