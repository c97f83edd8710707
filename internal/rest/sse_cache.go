package rest

import (
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// sseCacheSize is how many changes an sseCache remembers. It matches the length of fsm.Feed.
const sseCacheSize = 4096

// sseCache caches the encodings of the latest changes, so that each is encoded once for all readers. The zero value is
// ready for concurrent use.
type sseCache[T any] struct {
	mu     sync.Mutex                      // guards latest, but is not held while a change is encoded
	latest [sseCacheSize]*sseCacheEntry[T] // a ring, indexed by the change's number
}

// sseCacheEntry is one entry of an sseCache. The first reader computes value, and concurrent readers wait for it.
type sseCacheEntry[T any] struct {
	change fsm.Change // all of it is compared, because numbers can repeat after a restore
	once   sync.Once
	value  T
}

// Get returns the result of encode for c, and calls encode only if that result is not cached. Other readers share the
// result, so the caller must not modify it.
func (s *sseCache[T]) Get(c *fsm.Change, encode func(*fsm.Change) T) T {
	s.mu.Lock()
	slot := &s.latest[c.Number%sseCacheSize]
	if *slot == nil || (*slot).change != *c {
		*slot = &sseCacheEntry[T]{change: *c}
	}
	entry := *slot
	s.mu.Unlock()
	entry.once.Do(func() { entry.value = encode(c) })
	return entry.value
}
