package keytree

import (
	"fmt"
	"reflect"
	"slices"
	"sort"
	"sync"
	"unsafe"
)

// An index is a second tree, which belongs to the tree of a map. It holds items: an index key, the entry's own key, and a
// pointer to the entry. A stored map does not say which indexes it has, so it gets all that are declared for its type.
//
// A value with references can change without a Set. A query must not repair the index then, because each node serves other
// queries, and apply would give each other results. It only passes over such an entry, and CheckIndexes reports it.

// Declaration describes an index to the trees, which don't know its types.
type Declaration struct {
	Key, Cursor *Order                                    // the orders of the index keys and of the items
	ItemOf      func(entry unsafe.Pointer) unsafe.Pointer // returns nil for an entry that is left out
	EntryOf     func(item unsafe.Pointer) unsafe.Pointer
	Place       string // the file and line of the declaration, for messages
	mutable     bool   // the entries have references
}

var declared struct {
	sync.RWMutex
	byEntry map[reflect.Type][]*Declaration
}

// Declare adds an index for the trees with this type of entry. It panics if the declaration is repeated, because an index lasts for ever.
func Declare(entry reflect.Type, d *Declaration) {
	declared.Lock()
	defer declared.Unlock()
	if declared.byEntry == nil {
		declared.byEntry = map[reflect.Type][]*Declaration{}
	}
	if slices.ContainsFunc(declared.byEntry[entry], func(other *Declaration) bool { return other.Place == d.Place }) {
		panic(fmt.Sprintf("ordered: the index at %s is declared twice: call NewIndex once, for a package-level variable", d.Place))
	}
	d.mutable = hasReferences(entry)
	declared.byEntry[entry] = append(declared.byEntry[entry], d)
}

// Declared returns the indexes for a type of entry.
func Declared(entry reflect.Type) []*Declaration {
	declared.RLock()
	defer declared.RUnlock()
	return declared.byEntry[entry]
}

// hasReferences reports whether a copy of a value of type t may share memory with it that can change.
func hasReferences(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Struct:
		return !isTime(t) && slices.ContainsFunc(slices.Collect(t.Fields()), func(f reflect.StructField) bool { return hasReferences(f.Type) })
	case reflect.Array:
		return hasReferences(t.Elem())
	}
	return scalars[t.Kind()] == nil && t.Kind() != reflect.Float32 && t.Kind() != reflect.Float64
}

// indexes holds the indexes of a tree. Readers may add one, and so need the lock. A writer is alone anyway.
type indexes struct {
	sync.Mutex
	all []*index
}

// index is one index of one tree. Its maps have the entries as their keys.
type index struct {
	*Declaration
	tree   *Tree
	items  map[unsafe.Pointer]unsafe.Pointer
	panics map[unsafe.Pointer]any // what ItemOf has panicked with; only a query passes it on, as the map may be an unrelated one
}

// index returns an index of t, which it builds if necessary.
func (t *Tree) index(d *Declaration) (x *index, built bool) {
	if t.indexes.Load() == nil {
		t.indexes.CompareAndSwap(nil, new(indexes))
	}
	s := t.indexes.Load()
	s.Lock()
	defer s.Unlock()
	if i := slices.IndexFunc(s.all, func(x *index) bool { return x.Declaration == d }); i >= 0 {
		return s.all[i], false
	}
	x = newIndex(d, t)
	s.all = append(s.all, x)
	return x, true
}

// newIndex builds an index of t. It sorts the items first, because a tree is filled fastest in ascending order.
func newIndex(d *Declaration, t *Tree) *index {
	x := &index{Declaration: d, tree: New(d.Cursor.typ), panics: map[unsafe.Pointer]any{}}
	var items []position
	for entry := range t.Range().Entries {
		if item, cause := x.evaluate(entry); cause != nil {
			x.panics[entry] = cause
		} else if item != nil {
			items = append(items, d.Cursor.at(item, 0))
		}
	}
	x.items = make(map[unsafe.Pointer]unsafe.Pointer, len(items))
	for _, item := range items {
		x.items[d.EntryOf(item.key)] = item.key
	}
	sort.Slice(items, func(i, j int) bool { return d.Cursor.less(items[i], items[j]) })
	for _, item := range items {
		x.tree.Set(item.key)
	}
	return x
}

// BuildIndexes gives t, which has this type of entry, all its indexes, and brings those that it has up to date.
// It counts as a change of t.
func (t *Tree) BuildIndexes(entry reflect.Type) {
	for _, d := range Declared(entry) {
		if x, built := t.index(d); !built {
			for entry := range t.Range().Entries {
				if x.isStale(entry) {
					x.replace(entry, entry)
				}
			}
		}
	}
}

// evaluate returns the item that an entry should have now, or why there is none.
func (x *index) evaluate(entry unsafe.Pointer) (item unsafe.Pointer, cause any) {
	defer func() { cause = recover() }()
	return x.ItemOf(entry), nil
}

// replace takes the entry old out of the index, and puts entry in. Either may be nil.
func (x *index) replace(old, entry unsafe.Pointer) {
	if item := x.items[old]; item != nil {
		x.tree.Delete(item)
		delete(x.items, old)
	}
	delete(x.panics, old)
	if entry == nil {
		return
	}
	if item, cause := x.evaluate(entry); cause != nil {
		x.panics[entry] = cause
	} else if item != nil {
		x.items[entry] = item
		x.tree.Set(item)
	}
}

// isStale reports whether an entry belongs elsewhere than where the index has it.
func (x *index) isStale(entry unsafe.Pointer) bool {
	item, cause := x.evaluate(entry)
	old := x.items[entry]
	if item == nil || old == nil {
		return item != old || (cause == nil) != (x.panics[entry] == nil)
	}
	a, b := x.Cursor.at(item, 0), x.Cursor.at(old, 0)
	return x.Cursor.less(a, b) || x.Cursor.less(b, a)
}

// replace is index.replace for all indexes.
func (s *indexes) replace(old, entry unsafe.Pointer) {
	for _, x := range s.all {
		x.replace(old, entry)
	}
}

// CheckIndexes returns an error if an index of t has an entry in the wrong place.
func (t *Tree) CheckIndexes() error {
	s := t.indexes.Load()
	if s == nil {
		return nil
	}
	s.Lock()
	all := s.all
	s.Unlock()
	for _, x := range all {
		if !x.mutable {
			continue
		}
		for entry := range t.Range().Entries {
			if x.isStale(entry) {
				return fmt.Errorf("the index declared at %s is out of date for the key %+v, whose value was changed "+
					"through a pointer, slice or map: call Set after such a change", x.Place, t.order.value(entry))
			}
		}
	}
	return nil
}

// IndexRange is a range of the items of an index. The zero value is empty.
type IndexRange struct {
	Range
	of    *Tree
	index *index
}

// IndexRange returns the whole of an index of t. As with Range, that of an empty tree stays empty.
func (t *Tree) IndexRange(d *Declaration) IndexRange {
	if t.Len() == 0 {
		return IndexRange{}
	}
	x, _ := t.index(d)
	return IndexRange{x.tree.whole(d.Key), t, x}
}

// Items iterates over the range, like Range.Entries. It leaves out the entries that no longer belong where they are.
func (r IndexRange) Items(yield func(item unsafe.Pointer) bool) {
	if r.index == nil {
		return
	}
	r.passOnPanic()
	x := r.index
	r.Entries(func(item unsafe.Pointer) bool { return (x.mutable && x.isStale(x.EntryOf(item))) || yield(item) })
	r.passOnPanic()
}

// passOnPanic panics if the index's function has done so for an entry, because an answer might lack that entry.
func (r IndexRange) passOnPanic() {
	for entry, cause := range r.index.panics {
		panic(fmt.Sprintf("ordered: the index declared at %s panics for the key %+v: %v", r.index.Place, r.of.order.value(entry), cause))
	}
}
