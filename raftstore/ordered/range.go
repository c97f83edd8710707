package ordered

import (
	"iter"
	"unsafe"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/keytree"
)

// Range is a part of a [Map], with a direction. Its methods return a new range, and a bound can only narrow it.
// Bounds refer to the order of the keys, whatever the direction.
//
// A range copies no entries, so it may only be used where its map may. It sees later changes, unless it was taken from an empty map.
type Range[K, V any] struct{ keys keytree.Range }

// AtLeast keeps the keys that are greater than or equal to key.
func (r Range[K, V]) AtLeast(key K) Range[K, V] {
	return Range[K, V]{r.keys.From(keytree.Before, unsafe.Pointer(&key))}
}

// Above keeps the keys that are greater than key.
func (r Range[K, V]) Above(key K) Range[K, V] {
	return Range[K, V]{r.keys.From(keytree.After, unsafe.Pointer(&key))}
}

// AtMost keeps the keys that are less than or equal to key.
func (r Range[K, V]) AtMost(key K) Range[K, V] {
	return Range[K, V]{r.keys.To(keytree.After, unsafe.Pointer(&key))}
}

// Below keeps the keys that are less than key.
func (r Range[K, V]) Below(key K) Range[K, V] {
	return Range[K, V]{r.keys.To(keytree.Before, unsafe.Pointer(&key))}
}

// Backward returns the range in descending order. Calling it again changes nothing.
func (r Range[K, V]) Backward() Range[K, V] { return Range[K, V]{r.keys.Backward()} }

// All iterates over the entries. The loop may set and delete any keys: each step goes to the entry that follows the previous key
// at that moment. So it visits the entries that are added ahead of it, and skips those that are deleted.
func (r Range[K, V]) All() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		r.keys.Entries(func(p unsafe.Pointer) bool {
			entry := (*Entry[K, V])(p)
			return yield(entry.Key, entry.Value)
		})
	}
}

// First returns the first entry in the range's direction, and whether there is one.
func (r Range[K, V]) First() (key K, value V, ok bool) {
	for key, value := range r.All() {
		return key, value, true
	}
	return key, value, false
}

// Page returns up to limit entries that follow the key after, or the first ones if after is nil. Pass next as after to get
// the next page. It is nil on the last one.
//
// after need not be in the map, and cannot lead out of the range, so it may come from a client. A limit below 1 counts as 1.
func (r Range[K, V]) Page(after *K, limit int) (entries []Entry[K, V], next *K) {
	if after != nil {
		r.keys = r.keys.Past(unsafe.Pointer(new(*after)))
	}
	for entry := range r.keys.Entries {
		if len(entries) >= max(limit, 1) {
			return entries, new(entries[len(entries)-1].Key)
		}
		entries = append(entries, *(*Entry[K, V])(entry))
	}
	return entries, nil
}
