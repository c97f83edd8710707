package sse

import (
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// cacheSize is how many changes an EncodeCache remembers. It matches the length of fsm.Feed.
const cacheSize = 4096

// EncodeCache caches the encodings of the latest changes, so that each is encoded once for all readers. The zero value is
// ready for concurrent use.
type EncodeCache[T any] struct {
	mu     sync.Mutex                // guards latest, but is not held while a change is encoded
	latest [cacheSize]*cacheEntry[T] // a ring, indexed by the change's number
}

// cacheEntry is one entry of an EncodeCache. The first reader computes value, and concurrent readers wait for it.
type cacheEntry[T any] struct {
	change fsm.Change // all of it is compared, because numbers can repeat after a restore
	once   sync.Once
	value  T
}

// Get returns the result of encode for c, and calls encode only if that result is not cached. Other readers share the
// result, so the caller must not modify it.
func (s *EncodeCache[T]) Get(c *fsm.Change, encode func(*fsm.Change) T) T {
	s.mu.Lock()
	slot := &s.latest[c.Number%cacheSize]
	if *slot == nil || (*slot).change != *c {
		*slot = &cacheEntry[T]{change: *c}
	}
	entry := *slot
	s.mu.Unlock()
	entry.once.Do(func() { entry.value = encode(c) })
	return entry.value
}
