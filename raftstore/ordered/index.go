package ordered

import (
	"fmt"
	"iter"
	"reflect"
	"runtime"
	"unsafe"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/keytree"
)

// Index sorts the entries of a Map[K, V] by a second key, of type I. Set and Delete keep it up to date. It is not stored, but
// built when the state is loaded, so you can add or remove one without a conversion.
type Index[I, K, V any] struct{ declaration *keytree.Declaration }

// Cursor is the place of an entry in an index: its index key, and its key in the map.
type Cursor[I, K any] struct {
	Index I
	Key   K
}

// item is what the tree of an index holds.
type item[I, K, V any] struct {
	cursor Cursor[I, K]
	entry  *Entry[K, V]
}

// NewIndex declares an index. Call it once, for a package-level variable. keyOf returns the index key of an entry, which need not
// be unique, or false to leave the entry out. It may depend only on its arguments, and must not change them.
//
// Every Map[K, V] in the process keeps the index, so give K or V a type of its own. If keyOf panics for an entry, that only
// affects the queries of this index on that map: they panic as long as the entry is there.
//
// After you change a value through a pointer, slice or map, call Set again.
//
// NewIndex panics unless I and K can be the key of a [Map], and have no fields that JSON would omit from a [Cursor].
// It also panics if one line of the program declares the same index again.
func NewIndex[I, K, V any](keyOf func(K, V) (I, bool)) *Index[I, K, V] {
	_, file, line, _ := runtime.Caller(1)
	d := &keytree.Declaration{
		Key: keytree.OrderOf(reflect.TypeFor[I]()), Cursor: keytree.OrderOf(reflect.TypeFor[Cursor[I, K]]()),
		Place:   fmt.Sprintf("%s:%d", file, line),
		EntryOf: func(p unsafe.Pointer) unsafe.Pointer { return unsafe.Pointer((*item[I, K, V])(p).entry) },
		ItemOf: func(p unsafe.Pointer) unsafe.Pointer {
			entry := (*Entry[K, V])(p)
			if key, ok := keyOf(entry.Key, entry.Value); ok {
				return unsafe.Pointer(&item[I, K, V]{Cursor[I, K]{key, entry.Key}, entry})
			}
			return nil
		},
	}
	requireExported(reflect.TypeFor[Cursor[I, K]]())
	keytree.Declare(reflect.TypeFor[Entry[K, V]](), d)
	return &Index[I, K, V]{d}
}

// requireExported panics if JSON would omit a field within t, which is a valid type of key.
func requireExported(t reflect.Type) {
	switch {
	case anymap.EncodesItself(t):
	case t.Kind() == reflect.Array:
		requireExported(t.Elem())
	case t.Kind() == reflect.Struct:
		for f := range t.Fields() {
			isPromoted := f.Anonymous && f.Type.Kind() == reflect.Struct
			if !f.IsExported() && !isPromoted && f.Name != "_" {
				panic(fmt.Sprintf("ordered: JSON would omit %v.%s from the cursors of an index: export the field", t, f.Name))
			}
			requireExported(f.Type)
		}
	}
}

// Of returns the range of the entries of m that are in the index. It only reads m.
func (x *Index[I, K, V]) Of(m Map[K, V]) IndexRange[I, K, V] {
	return IndexRange[I, K, V]{m.tree.IndexRange(x.declaration)}
}

// IndexRange is like [Range], but its entries are sorted by their index keys, and then by their own keys. Its bounds are index keys.
type IndexRange[I, K, V any] struct{ items keytree.IndexRange }

func (r IndexRange[I, K, V]) with(items keytree.Range) IndexRange[I, K, V] {
	r.items.Range = items
	return r
}

// Prefix keeps the entries whose index keys have these values in their first fields; see [Map.Prefix]. If I has no fields,
// it takes a whole index key.
func (r IndexRange[I, K, V]) Prefix(first any, more ...any) IndexRange[I, K, V] {
	order := keytree.OrderOf(reflect.TypeFor[I]())
	if !order.HasFields() && len(more) == 0 {
		order = keytree.OrderOf(reflect.TypeFor[Cursor[I, K]]())
	}
	return r.with(order.Prefix(r.items.Range, append([]any{first}, more...)))
}

// AtLeast keeps the index keys that are greater than or equal to key.
func (r IndexRange[I, K, V]) AtLeast(key I) IndexRange[I, K, V] {
	return r.with(r.items.From(keytree.Before, unsafe.Pointer(&key)))
}

// Above keeps the index keys that are greater than key.
func (r IndexRange[I, K, V]) Above(key I) IndexRange[I, K, V] {
	return r.with(r.items.From(keytree.After, unsafe.Pointer(&key)))
}

// AtMost keeps the index keys that are less than or equal to key.
func (r IndexRange[I, K, V]) AtMost(key I) IndexRange[I, K, V] {
	return r.with(r.items.To(keytree.After, unsafe.Pointer(&key)))
}

// Below keeps the index keys that are less than key.
func (r IndexRange[I, K, V]) Below(key I) IndexRange[I, K, V] {
	return r.with(r.items.To(keytree.Before, unsafe.Pointer(&key)))
}

// Backward returns the range in descending order of both keys. Calling it again changes nothing.
func (r IndexRange[I, K, V]) Backward() IndexRange[I, K, V] { return r.with(r.items.Backward()) }

// All iterates over the entries. The loop may set and delete any keys: each step goes to the entry that follows the previous
// place in the index at that moment. So an entry that the loop moves ahead is visited again.
func (r IndexRange[I, K, V]) All() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		r.items.Items(func(p unsafe.Pointer) bool {
			entry := (*item[I, K, V])(p).entry
			return yield(entry.Key, entry.Value)
		})
	}
}

// First returns the first entry in the range's direction, and whether there is one.
func (r IndexRange[I, K, V]) First() (key K, value V, ok bool) { return first(r.All()) }

// Page is like [Range.Page]. after may come from a client too.
func (r IndexRange[I, K, V]) Page(after *Cursor[I, K], limit int) (entries []Entry[K, V], next *Cursor[I, K]) {
	if after != nil {
		r = r.with(r.items.Past(unsafe.Pointer(new(*after))))
	}
	var last *item[I, K, V]
	for p := range r.items.Items {
		if len(entries) >= max(limit, 1) {
			return entries, new(last.cursor)
		}
		last = (*item[I, K, V])(p)
		entries = append(entries, *last.entry)
	}
	return entries, nil
}
