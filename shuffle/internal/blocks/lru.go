package blocks

import "container/list"

// lru is a least-recently-used cache with a limit on the total weight of its
// entries. It is not safe for concurrent use.
type lru[K comparable, V any] struct {
	maxWeight int64
	weight    int64               // sum of the entries' weights
	order     list.List           // elements are *lruEntry, most recent first
	entries   map[K]*list.Element // the elements of order, by key
	onEvict   func(V)             // called for every value that leaves the cache, for whatever reason; may be nil
}

// lruEntry is an element of lru.order. It includes the key, so that the oldest entry can be deleted from lru.entries.
type lruEntry[K comparable, V any] struct {
	key    K
	value  V
	weight int64
}

func newLRU[K comparable, V any](maxWeight int64, onEvict func(V)) *lru[K, V] {
	return &lru[K, V]{maxWeight: maxWeight, entries: map[K]*list.Element{}, onEvict: onEvict}
}

// get returns the value for k, and marks it as the most recently used.
func (c *lru[K, V]) get(k K) (v V, ok bool) {
	e, ok := c.entries[k]
	if !ok {
		return v, false
	}
	c.order.MoveToFront(e)
	return e.Value.(*lruEntry[K, V]).value, true
}

// put stores v for k, in place of any earlier value. It then evicts the least recently used entries until the total
// weight is within maxWeight. An entry that exceeds maxWeight by itself empties the cache, and is evicted too.
func (c *lru[K, V]) put(k K, v V, weight int64) {
	c.remove(k)
	c.entries[k] = c.order.PushFront(&lruEntry[K, V]{k, v, weight})
	c.weight += weight
	for c.weight > c.maxWeight {
		c.remove(c.order.Back().Value.(*lruEntry[K, V]).key)
	}
}

// remove deletes the entry for k, if there is one, and passes its value to onEvict.
func (c *lru[K, V]) remove(k K) {
	e, ok := c.entries[k]
	if !ok {
		return
	}
	entry := c.order.Remove(e).(*lruEntry[K, V])
	delete(c.entries, k)
	c.weight -= entry.weight
	if c.onEvict != nil {
		c.onEvict(entry.value)
	}
}

// removeIf removes all entries for which drop returns true.
func (c *lru[K, V]) removeIf(drop func(K, V) bool) {
	for k, e := range c.entries {
		if drop(k, e.Value.(*lruEntry[K, V]).value) {
			c.remove(k)
		}
	}
}
