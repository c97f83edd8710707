package anymap

import (
	"iter"
	"math/rand/v2"
	"reflect"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/keytree"
)

// KindOf is like Kind, for a value that may be invalid.
func KindOf(v reflect.Value) reflect.Kind {
	if v.Kind() == reflect.Struct {
		return Kind(v.Type())
	}
	return v.Kind()
}

// hasTree tells an ordered map from the other values that these functions accept.
func hasTree(v reflect.Value) bool { return v.Kind() == reflect.Struct }

func treeOf(m reflect.Value) *keytree.Tree {
	return (*keytree.Tree)(m.Field(treeField).UnsafePointer())
}

// IsNil is like v.IsNil.
func IsNil(v reflect.Value) bool {
	if hasTree(v) {
		v = v.Field(treeField)
	}
	return v.IsNil()
}

// Pointer is like v.Pointer.
func Pointer(v reflect.Value) uintptr {
	if hasTree(v) {
		v = v.Field(treeField)
	}
	return v.Pointer()
}

// Len is like v.Len.
func Len(v reflect.Value) int {
	if hasTree(v) {
		return treeOf(v).Len()
	}
	return v.Len()
}

// Make stores a new, empty map in m.
func Make(m reflect.Value) {
	if hasTree(m) {
		*(**keytree.Tree)(m.Field(treeField).Addr().UnsafePointer()) = keytree.New(Key(m.Type()))
	} else {
		m.Set(reflect.MakeMap(m.Type()))
	}
}

// Get is like m.MapIndex.
func Get(m, key reflect.Value) reflect.Value {
	if !hasTree(m) {
		return m.MapIndex(key)
	}
	copied := reflect.New(key.Type())
	copied.Elem().Set(key)
	entry := treeOf(m).Get(copied.UnsafePointer())
	if entry == nil {
		return reflect.Value{}
	}
	return reflect.NewAt(orderedTypeOf(m.Type()).entry, entry).Elem().Field(valueField)
}

// Set is like m.SetMapIndex, but cannot delete.
func Set(m, key, value reflect.Value) {
	if !hasTree(m) {
		m.SetMapIndex(key, value)
		return
	}
	entry := reflect.New(orderedTypeOf(m.Type()).entry)
	entry.Elem().Field(keyField).Set(key)
	entry.Elem().Field(valueField).Set(value)
	treeOf(m).Set(entry.UnsafePointer())
}

// All is like m.Seq2. An ordered map yields its keys in order.
func All(m reflect.Value) iter.Seq2[reflect.Value, reflect.Value] {
	if !hasTree(m) {
		return m.Seq2()
	}
	return func(yield func(key, value reflect.Value) bool) { Scan(m, yield) }
}

// Scan is faster than All, because the key and the value are only valid until visit returns. Both are addressable.
// It reports whether visit has returned true for all entries.
func Scan(m reflect.Value, visit func(key, value reflect.Value) bool) bool {
	if hasTree(m) {
		return ScanEntries(m, func(entry reflect.Value) bool { return visit(entry.Field(keyField), entry.Field(valueField)) })
	}
	key, value := reflect.New(m.Type().Key()).Elem(), reflect.New(m.Type().Elem()).Elem()
	for entry := m.MapRange(); entry.Next(); {
		key.SetIterKey(entry)
		value.SetIterValue(entry)
		if !visit(key, value) {
			return false
		}
	}
	return true
}

// AllFromRandomStart is like All, but starts at a random entry even in an ordered map.
func AllFromRandomStart(m reflect.Value) iter.Seq2[reflect.Value, reflect.Value] {
	if !hasTree(m) || Len(m) == 0 {
		return All(m)
	}
	return func(yield func(key, value reflect.Value) bool) {
		tree, t := treeOf(m), orderedTypeOf(m.Type()).entry
		first := rand.N(tree.Len())
		for i := range tree.Len() {
			entry := reflect.NewAt(t, tree.At((first+i)%tree.Len())).Elem()
			if !yield(entry.Field(keyField), entry.Field(valueField)) {
				return
			}
		}
	}
}
