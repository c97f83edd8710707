package storage

import (
	"errors"
	"fmt"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

func TestTheLogCacheIsLimitedInBytes(t *testing.T) {
	c := &cachedLog{LogStore: raft.NewInmemStore()}
	data := make([]byte, maxCachedBytes/2)
	for i := uint64(1); i <= 3; i++ {
		if err := c.StoreLog(&raft.Log{Index: i, Data: data}); err != nil {
			t.Fatal(err)
		}
	}
	if c.slots[1] != nil {
		t.Error("entry 1, the oldest: got it cached, want it dropped")
	}
	if c.slots[2] == nil {
		t.Error("entry 2, which fits: got it dropped, want it cached")
	}
	if c.slots[3] == nil {
		t.Error("entry 3, which fits: got it dropped, want it cached")
	}
	for i := uint64(1); i <= 3; i++ {
		var l raft.Log
		err := c.GetLog(i, &l)
		assert.ErrorIs(t, fmt.Sprintf("reading entry %v", i), err, nil)
		assert.Equal(t, "the index of the entry", l.Index, i)
	}
}

func TestTheLogCacheReturnsOnlyWhatTheLogHas(t *testing.T) {
	c := &cachedLog{LogStore: &ChecksumLog{LogStore: raft.NewInmemStore(), checksumsRequired: true}}
	assert.NoError(t, errors.Join(c.StoreLog(entry(1)), c.DeleteRange(1, 1), c.StoreLog(entry(2))))
	if c.StoreLog(&raft.Log{Index: 3, Extensions: make([]byte, format.ExtensionsLen)}) == nil {
		t.Error("the log's refusal was not passed on")
	}
	for _, index := range []uint64{1, 3, 2 + cacheSlots} {
		if err := c.GetLog(index, new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) {
			t.Errorf("entry %d: got %v, want ErrLogNotFound", index, err)
		}
	}
}
