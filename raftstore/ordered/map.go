// Package ordered provides a map that keeps its keys in order, for use in a replicated state. Apply can iterate over it,
// because the order is the same on every node. Snapshots, conversions and checks treat it like a Go map.
//
// The package does not link Raft, so a service can share its types with clients. docs/ordered-maps.md has a guide.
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
	// Package anymap relies on the order of these fields, and of those of Entry.
	_    [0][]Entry[K, V]
	tree *keytree.Tree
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
	return Range[K, V]{order.Prefix(m.tree, append([]any{first}, more...))}
}

// MarshalJSON writes the map like a sorted slice of [Entry]. The zero value is null.
func (m Map[K, V]) MarshalJSON() ([]byte, error) { return anymap.Marshal(reflect.ValueOf(m)) }

// UnmarshalJSON replaces the map with a new one. The entries may be in any order, but their keys must differ.
func (m *Map[K, V]) UnmarshalJSON(data []byte) error {
	return anymap.Unmarshal(data, reflect.ValueOf(m).Elem())
}
