package storage

import (
	"sync"

	"github.com/hashicorp/raft"
)

const (
	cachedEntries = 128
	cachedBytes   = 32 << 20
)

// cachedLog keeps the latest entries in memory, because raft reads each of them once for every follower.
type cachedLog struct {
	raft.LogStore
	mu     sync.RWMutex
	latest [cachedEntries]*raft.Log // by index
	bytes  int
}

func (c *cachedLog) GetLog(index uint64, l *raft.Log) error {
	c.mu.RLock()
	cached := c.latest[index%cachedEntries]
	c.mu.RUnlock()
	if cached != nil && cached.Index == index {
		*l = *cached
		return nil
	}
	return c.LogStore.GetLog(index, l)
}

func (c *cachedLog) StoreLog(l *raft.Log) error { return c.StoreLogs([]*raft.Log{l}) }

func (c *cachedLog) StoreLogs(logs []*raft.Log) error {
	if err := c.LogStore.StoreLogs(logs); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range logs {
		c.put(l.Index, l)
		for next := l.Index + 1; c.bytes > cachedBytes; next++ { // the oldest entry follows the latest
			c.put(next, nil)
		}
	}
	return nil
}

// put replaces the entry in the slot for an index. l may be nil.
func (c *cachedLog) put(index uint64, l *raft.Log) {
	slot := &c.latest[index%cachedEntries]
	if *slot != nil {
		c.bytes -= len((*slot).Data)
	}
	if l != nil {
		c.bytes += len(l.Data)
	}
	*slot = l
}

func (c *cachedLog) DeleteRange(first, last uint64) error {
	c.mu.Lock()
	clear(c.latest[:])
	c.bytes = 0
	c.mu.Unlock()
	return c.LogStore.DeleteRange(first, last)
}
