// Package keytree is the B-tree behind ordered.Map. It holds pointers to entries, which are structs that start with their key.
// It has no type parameters, so that the tree is compiled only once, and package anymap can use it through reflection.
package keytree

import (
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
