// Package ordered provides a map that keeps its keys in order, for use in a replicated state. Apply can iterate over it,
// because the order is the same on every node. Snapshots, conversions and checks treat it like a Go map.
//
// The package does not link Raft, so a service can share its types with clients. docs/library/ordered-maps.md has a guide.
package ordered

import (
	"encoding/json"
	"iter"
	"reflect"
	"unsafe"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/keytree"
)

// Map is a map whose entries are sorted by key. The zero value is an empty map, ready to use.
//
// A key is a string, an integer, a bool, a time.Time, or an array or struct of those. Structs are compared field by field, in the
// order of their declaration. Times are compared as instants, and kept in UTC. With any other type of key, raftstore.Replicate
// returns an error, and Set and Prefix panic.
//
// Like a Go map, a Map refers to its entries, so its copies share them. The zero value has nothing to share yet: after you change
// a copy, store it back. Any number of goroutines may read a Map, as long as none changes it.
//
// Don't embed a Map in a struct: raftstore.Replicate refuses that.
type Map[K, V any] struct {
	// Package anymap accesses these fields, and those of Entry, by their positions. The blank field takes no space, and
	// lets reflection find K and V. The tree has no type parameters: it holds each *Entry[K, V] as an unsafe.Pointer.
	_    [0][]Entry[K, V]
	tree *keytree.Tree // nil in the zero value
}

var (
	_ json.Marshaler   = Map[int, int]{}
	_ json.Unmarshaler = (*Map[int, int])(nil)
)

// Entry is a key with its value.
type Entry[K, V any] struct {
	Key   K
	Value V
}

// Len returns the number of entries.
func (m Map[K, V]) Len() int { return m.tree.Len() }

// Get returns the value for a key, and whether there is one.
func (m Map[K, V]) Get(key K) (value V, ok bool) {
	entry := (*Entry[K, V])(m.tree.Get(unsafe.Pointer(&key)))
	if entry == nil {
		return value, false
	}
	return entry.Value, true
}

// Set adds an entry, or replaces its value.
func (m *Map[K, V]) Set(key K, value V) {
	if m.tree == nil {
		m.tree = keytree.New(reflect.TypeFor[K]())
		m.tree.BuildIndexes(reflect.TypeFor[Entry[K, V]]())
	}
	m.tree.Set(unsafe.Pointer(&Entry[K, V]{key, value}))
}

// Delete removes the entry with a key, and reports whether there was one.
func (m *Map[K, V]) Delete(key K) bool { return m.tree.Delete(unsafe.Pointer(&key)) }

// All iterates over the entries in ascending order. The loop may change the map; see [Range.All].
func (m Map[K, V]) All() iter.Seq2[K, V] { return m.Range().All() }

// Range returns the range of all entries.
func (m Map[K, V]) Range() Range[K, V] { return Range[K, V]{m.tree.Range()} }

// Prefix returns the range of the entries whose keys have these values in their first fields. Untyped constants work for
// named types and for integers of any width.
//
// It panics if K is not a struct, if it has too few fields, or if a value has the wrong type, even if the map is empty.
func (m Map[K, V]) Prefix(first any, more ...any) Range[K, V] {
	order := keytree.OrderOf(reflect.TypeFor[K]())
	return Range[K, V]{order.Prefix(m.tree.Range(), append([]any{first}, more...))}
}

// MarshalJSON writes the map like a sorted slice of [Entry]. The zero value is null.
func (m Map[K, V]) MarshalJSON() ([]byte, error) { return anymap.Marshal(reflect.ValueOf(m)) }

// UnmarshalJSON replaces the map with a new one. The entries may be in any order, but their keys must differ.
func (m *Map[K, V]) UnmarshalJSON(data []byte) error {
	err := anymap.Unmarshal(data, reflect.ValueOf(m).Elem())
	anymap.BuildIndexes(m)
	return err
}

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
func (r Range[K, V]) First() (key K, value V, ok bool) { return first(r.All()) }

func first[K, V any](entries iter.Seq2[K, V]) (key K, value V, ok bool) {
	for key, value := range entries {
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
