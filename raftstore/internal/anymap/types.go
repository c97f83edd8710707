// Package anymap is reflection that treats an ordered.Map like a Go map. Code that walks through a program's types or values
// calls these functions instead of the methods of package reflect. For all other types, they do the same as those.
//
// The two kinds of map behave alike: both are references, and may be nil. They differ in their JSON, which for an ordered map
// is that of a slice of entries; see JSONType. Also, the keys and values of an ordered map are addressable.
package anymap

import (
	"fmt"
	"reflect"
	"strings"
	"sync"
	"unsafe"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/keytree"
)

// The fields of ordered.Map.
const (
	typeField = iota // an empty array of slices of entries
	treeField
)

// The fields of ordered.Entry.
const (
	keyField = iota
	valueField
)

var orderedPackage = strings.TrimSuffix(reflect.TypeFor[keytree.Tree]().PkgPath(), "internal/keytree") + "ordered"

// orderedType has the types within an ordered map.
type orderedType struct{ list, entry, key, value reflect.Type }

var orderedTypes sync.Map // reflect.Type → *orderedType

// orderedTypeOf returns nil unless t is an ordered map.
func orderedTypeOf(t reflect.Type) *orderedType {
	if t.Kind() != reflect.Struct || t.Size() != unsafe.Sizeof(uintptr(0)) {
		return nil
	}
	if o, ok := orderedTypes.Load(t); ok {
		return o.(*orderedType)
	}
	var o *orderedType
	if t.PkgPath() == orderedPackage && strings.HasPrefix(t.Name(), "Map[") {
		list := t.Field(typeField).Type.Elem()
		entry := list.Elem()
		o = &orderedType{list, entry, entry.Field(keyField).Type, entry.Field(valueField).Type}
	}
	orderedTypes.Store(t, o)
	return o
}

// IsOrdered reports whether t is an ordered.Map. A struct that embeds one is not.
func IsOrdered(t reflect.Type) bool { return orderedTypeOf(t) != nil }

// Kind returns reflect.Map for both kinds of map.
func Kind(t reflect.Type) reflect.Kind {
	if IsOrdered(t) {
		return reflect.Map
	}
	return t.Kind()
}

// Key is like t.Key.
func Key(t reflect.Type) reflect.Type {
	if o := orderedTypeOf(t); o != nil {
		return o.key
	}
	return t.Key()
}

// Elem is like t.Elem.
func Elem(t reflect.Type) reflect.Type {
	if o := orderedTypeOf(t); o != nil {
		return o.value
	}
	return t.Elem()
}

// JSONType returns the slice of entries that has the same JSON as an ordered map. It returns other types as they are.
func JSONType(t reflect.Type) reflect.Type {
	if o := orderedTypeOf(t); o != nil {
		return o.list
	}
	return t
}

// CheckKey returns an error if t is an ordered map whose keys have no order.
func CheckKey(t reflect.Type) error {
	if o := orderedTypeOf(t); o != nil {
		return keytree.CheckKey(o.key)
	}
	return nil
}

// CheckType is like CheckKey, but also refuses a struct that embeds an ordered map. With the map's JSON methods, it would lose its
// other fields, and hide the entries from checksums and conversions.
func CheckType(t reflect.Type) error {
	if Kind(t) != reflect.Struct {
		return CheckKey(t)
	}
	for f := range t.Fields() {
		inner := f.Type
		if inner.Kind() == reflect.Pointer {
			inner = inner.Elem()
		}
		if f.Anonymous && IsOrdered(inner) {
			return fmt.Errorf("%v embeds an ordered.Map, whose JSON methods would stand for the whole struct: give the field a name", t)
		}
	}
	return nil
}
