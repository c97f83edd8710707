// Package keytree is the B-tree behind ordered.Map. It has no type parameters, so that the tree is compiled only once,
// and so that package anymap can use it through reflection.
//
// A tree holds untyped pointers to entries, which are structs that start with their key. So a pointer to an entry is
// also a pointer to its key. Callers must only pass pointers to keys of the type that the tree was created for. The
// methods that take a key may rewrite the times within it to their canonical form.
package keytree

import (
	"reflect"
	"sync/atomic"
	"unsafe"

	"github.com/tidwall/btree"
)

// Tree is a set of entries in the order of their keys. Like a Go map, a nil tree is empty, and nothing can be added to
// it. A tree may be read concurrently, but not while it is being changed.
type Tree struct {
	order   *Order
	entries *btree.BTreeG[position]
	changes uint64                  // counts the calls of Set and Delete, so that an iteration notices them
	indexes atomic.Pointer[indexes] // nil if it has none
}

// New returns an empty tree for keys of the type key. It panics unless CheckKey accepts that type.
func New(key reflect.Type) *Tree {
	order := OrderOf(key)
	return &Tree{order: order, entries: btree.NewBTreeGOptions(order.less, btree.Options{NoLocks: true})}
}

// Len returns the number of entries.
func (t *Tree) Len() int {
	if t == nil {
		return 0
	}
	return t.entries.Len()
}

// Get returns the entry with this key, or nil.
func (t *Tree) Get(key unsafe.Pointer) unsafe.Pointer {
	if t == nil {
		return nil
	}
	found, _ := t.entries.Get(t.order.at(key, 0))
	return found.key
}

// Set adds entry, or replaces the entry that has the same key. The tree keeps the pointer, so the key must not change
// afterward. Set is fastest if the keys are added in ascending order.
func (t *Tree) Set(entry unsafe.Pointer) (replaced bool) {
	t.changes++
	old, replaced := t.entries.Load(t.order.at(entry, 0))
	if s := t.indexes.Load(); s != nil {
		s.replace(old.key, entry)
	}
	return replaced
}

// Delete removes the entry with this key, and reports whether there was one.
func (t *Tree) Delete(key unsafe.Pointer) bool {
	if t == nil {
		return false
	}
	t.changes++
	old, deleted := t.entries.Delete(t.order.at(key, 0))
	if s := t.indexes.Load(); s != nil {
		s.replace(old.key, nil)
	}
	return deleted
}

// Range selects the entries of a tree between two bounds. Each bound is a gap between keys, never a key itself, so
// inclusive and exclusive bounds need no separate handling. The zero value is empty.
type Range struct {
	tree      *Tree
	bounds    *Order // that of the keys that From and To take; in an index, they are only the start of the tree's keys
	low, high position
	backward  bool
}

// Range returns the range of all entries. For a tree without entries, it returns a range that stays empty even if
// entries are added later. An emptied tree thereby behaves like a nil one, which is what a restart makes of an empty
// cache.
func (t *Tree) Range() Range {
	if t.Len() == 0 {
		return Range{}
	}
	return t.whole(t.order)
}

func (t *Tree) whole(bounds *Order) Range {
	return Range{tree: t, bounds: bounds, low: position{side: Before}, high: position{side: After}}
}

// From returns r with its lower bound raised to one side of key. It never widens the range.
func (r Range) From(side Side, key unsafe.Pointer) Range {
	if r.tree == nil {
		return r
	}
	return r.from(r.bounds.at(key, side))
}

// To returns r with its upper bound lowered to one side of key. It never widens the range.
func (r Range) To(side Side, key unsafe.Pointer) Range {
	if r.tree == nil {
		return r
	}
	return r.to(r.bounds.at(key, side))
}

func (r Range) from(bound position) Range {
	if r.tree != nil && r.tree.order.less(r.low, bound) {
		r.low = bound
	}
	return r
}

func (r Range) to(bound position) Range {
	if r.tree != nil && r.tree.order.less(bound, r.high) {
		r.high = bound
	}
	return r
}

// Backward returns the range in descending order.
func (r Range) Backward() Range {
	r.backward = true
	return r
}

// Past returns the part of r that follows key in r's direction.
func (r Range) Past(key unsafe.Pointer) Range {
	switch {
	case r.tree == nil:
		return r
	case r.backward:
		return r.to(r.tree.order.at(key, Before))
	}
	return r.from(r.tree.order.at(key, After))
}

// Entries iterates over the range. The loop may change the tree: each step yields the entry that follows the previous
// key at that moment.
func (r Range) Entries(yield func(entry unsafe.Pointer) bool) {
	for r.tree != nil {
		r = r.untilChange(yield)
	}
}

// untilChange yields entries until the tree changes, which invalidates the B-tree's own iteration. It returns the part
// of r that is left, or the zero Range if the iteration is over.
func (r Range) untilChange(yield func(entry unsafe.Pointer) bool) (rest Range) {
	changes := r.tree.changes
	visit := func(p position) bool {
		if r.endsBefore(p) || !yield(p.key) {
			return false
		}
		if r.tree.changes != changes {
			rest = r.Past(p.key)
			return false
		}
		return true
	}
	if r.backward {
		r.tree.entries.Descend(r.high, visit)
	} else {
		r.tree.entries.Ascend(r.low, visit)
	}
	return rest
}

// endsBefore reports whether p lies beyond the far bound of r, in r's direction.
func (r Range) endsBefore(p position) bool {
	if r.backward {
		return r.tree.order.less(p, r.low)
	}
	return r.tree.order.less(r.high, p)
}
