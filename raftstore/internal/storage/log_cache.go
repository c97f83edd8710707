package storage

import (
	"sync"

	"github.com/hashicorp/raft"
)

const (
	cachedEntries = 128
	// maxCached is the size of the largest entry that is cached, which limits the cache to 32 MiB.
	maxCached = 256 << 10
)

// logCache keeps the latest entries in memory, because raft reads each of them once for every follower.
type logCache struct {
	raft.LogStore
	mu     sync.RWMutex
	latest [cachedEntries]*raft.Log // by index
}

func (c *logCache) GetLog(index uint64, l *raft.Log) error {
	c.mu.RLock()
	cached := c.latest[index%cachedEntries]
	c.mu.RUnlock()
	if cached != nil && cached.Index == index {
		*l = *cached
		return nil
	}
	return c.LogStore.GetLog(index, l)
}

func (c *logCache) StoreLog(l *raft.Log) error { return c.StoreLogs([]*raft.Log{l}) }

func (c *logCache) StoreLogs(logs []*raft.Log) error {
	if err := c.LogStore.StoreLogs(logs); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range logs {
		c.latest[l.Index%cachedEntries] = nil
		if len(l.Data) <= maxCached {
			c.latest[l.Index%cachedEntries] = l
		}
	}
	return nil
}

func (c *logCache) DeleteRange(first, last uint64) error {
	c.mu.Lock()
	clear(c.latest[:])
	c.mu.Unlock()
	return c.LogStore.DeleteRange(first, last)
}
