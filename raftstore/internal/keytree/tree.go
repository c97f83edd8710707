// Package keytree is the B-tree behind ordered.Map. It holds pointers to entries, which are structs that start with their key.
// It has no type parameters, so that the tree is compiled only once, and package anymap can use it through reflection.
package keytree

import (
	"fmt"
	"reflect"
	"unsafe"

	"github.com/tidwall/btree"
)

// Tree is a set of entries in the order of their keys. Like a Go map, a nil tree is empty, and nothing can be added to it.
type Tree struct {
	order   *Order
	entries *btree.BTreeG[position]
	changes uint64 // tells an iteration that it must find its place again
}

// New panics unless the type can be a key.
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

// Get returns the entry with a key, or nil.
func (t *Tree) Get(key unsafe.Pointer) unsafe.Pointer {
	if t == nil {
		return nil
	}
	found, _ := t.entries.Get(t.order.at(key, 0))
	return found.key
}

// At returns the entry that has i others before it.
func (t *Tree) At(i int) unsafe.Pointer {
	found, _ := t.entries.GetAt(i)
	return found.key
}

// Set keeps an entry, whose key must not change afterward. It is fastest if the keys ascend.
func (t *Tree) Set(entry unsafe.Pointer) (replaced bool) {
	t.changes++
	_, replaced = t.entries.Load(t.order.at(entry, 0))
	return replaced
}

// Delete reports whether there was an entry with the key.
func (t *Tree) Delete(key unsafe.Pointer) bool {
	if t == nil {
		return false
	}
	t.changes++
	_, deleted := t.entries.Delete(t.order.at(key, 0))
	return deleted
}

// Range is the entries between two gaps. The zero value is empty.
type Range struct {
	tree      *Tree
	low, high position
	backward  bool
}

// Range returns all entries. An emptied tree behaves like a nil one, which is what a restart makes of an empty cache.
func (t *Tree) Range() Range {
	if t.Len() == 0 {
		return Range{}
	}
	return Range{tree: t, low: position{side: Before}, high: position{side: After}}
}

// From raises the lower bound to one side of a key.
func (r Range) From(side Side, key unsafe.Pointer) Range {
	if r.tree == nil {
		return r
	}
	if bound := r.tree.order.at(key, side); r.tree.order.less(r.low, bound) {
		r.low = bound
	}
	return r
}

// To lowers the upper bound to one side of a key.
func (r Range) To(side Side, key unsafe.Pointer) Range {
	if r.tree == nil {
		return r
	}
	if bound := r.tree.order.at(key, side); r.tree.order.less(bound, r.high) {
		r.high = bound
	}
	return r
}

// Backward returns the range in descending order.
func (r Range) Backward() Range {
	r.backward = true
	return r
}

// Past returns what follows a key in the range's direction.
func (r Range) Past(key unsafe.Pointer) Range {
	if r.backward {
		return r.To(Before, key)
	}
	return r.From(After, key)
}

// Entries is an iterator. Each step yields the entry that follows the previous key at that moment.
func (r Range) Entries(yield func(entry unsafe.Pointer) bool) {
	for r.tree != nil {
		r = r.untilChange(yield)
	}
}

// untilChange yields entries until the tree changes, and returns what is left to do.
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

func (r Range) endsBefore(p position) bool {
	if r.backward {
		return r.tree.order.less(p, r.low)
	}
	return r.tree.order.less(r.high, p)
}

// Prefix returns the entries of a tree whose keys start with these fields. It panics if their number or a type is wrong.
func (o *Order) Prefix(t *Tree, values []any) Range {
	if len(o.fields) == 0 {
		panic(fmt.Sprintf("ordered: Prefix needs a key with fields, which %v is not: use AtLeast and Below", o.typ))
	}
	if len(values) > len(o.fields) {
		panic(fmt.Sprintf("ordered: Prefix got %d values, but %v has only %d fields", len(values), o.typ, len(o.fields)))
	}
	r := t.Range()
	key := reflect.New(o.typ).UnsafePointer()
	for i, value := range values {
		f, given := o.fields[i], reflect.ValueOf(value)
		place := reflect.NewAt(f.Type, unsafe.Add(key, f.Offset)).Elem()
		if !accepts(place, given) {
			panic(fmt.Sprintf("ordered: Prefix got a value of type %T for %v.%s, which has type %v", value, o.typ, f.Name, f.Type))
		}
		place.Set(given.Convert(f.Type))
		if isInteger(place) && !sameInteger(place, given) {
			r = Range{} // no key has a number that its field cannot hold
		}
	}
	r.low, r.high = o.at(key, Before), o.at(key, After)
	r.low.parts = int32(o.fields[len(values)-1].parts)
	r.high.parts = r.low.parts
	return r
}

// accepts reports whether a value has the type of a field, or may have been an untyped constant for it.
func accepts(place, given reflect.Value) bool {
	switch {
	case !given.IsValid():
		return false
	case given.Type().AssignableTo(place.Type()):
		return true
	case given.Type().PkgPath() != "":
		return false
	case isInteger(given):
		return isInteger(place)
	}
	return given.Kind() == place.Kind() && given.CanConvert(place.Type())
}

func isInteger(v reflect.Value) bool { return v.CanInt() || v.CanUint() }

func isNegative(v reflect.Value) bool { return v.CanInt() && v.Int() < 0 }

func sameInteger(converted, given reflect.Value) bool {
	return isNegative(converted) == isNegative(given) && converted.Convert(given.Type()).Equal(given)
}
