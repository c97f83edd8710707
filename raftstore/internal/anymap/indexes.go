package anymap

import (
	"cmp"
	"reflect"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/keytree"
)

// BuildIndexes builds the indexes of the ordered maps within a state or a command that has been decoded. If that were left to the first
// query, commands would wait for it, and each node would build them from the values of another moment.
func BuildIndexes(v any) {
	walkIndexed(v, func(m reflect.Value) { treeOf(m).BuildIndexes(orderedTypeOf(m.Type()).entry) })
}

// CheckIndexes calls keytree.Tree.CheckIndexes for the ordered maps within a state, and returns the first error.
func CheckIndexes(state any) (err error) {
	walkIndexed(state, func(m reflect.Value) { err = cmp.Or(err, treeOf(m).CheckIndexes()) })
	return err
}

// isIndexed reports whether t is an ordered map for which an index is declared.
func isIndexed(t reflect.Type) bool {
	o := orderedTypeOf(t)
	return o != nil && len(keytree.Declared(o.entry)) > 0
}

// typesWithIndexes caches the results of hasIndexes. Indexes are declared before any node starts.
var typesWithIndexes sync.Map

// hasIndexes reports whether a value of type t may contain an ordered map with an index, even in a field that is not stored.
func hasIndexes(t reflect.Type) bool {
	found, known := typesWithIndexes.Load(t)
	if !known {
		found = leadsToIndexed(t, map[reflect.Type]bool{})
		typesWithIndexes.Store(t, found)
	}
	return found.(bool)
}

// leadsToIndexed is hasIndexes without the cache. It does not look at the types in seen again.
func leadsToIndexed(t reflect.Type, seen map[reflect.Type]bool) bool {
	if seen[t] {
		return false
	}
	seen[t] = true
	switch Kind(t) {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return isIndexed(t) || leadsToIndexed(Elem(t), seen)
	case reflect.Struct:
		for f := range t.Fields() {
			if leadsToIndexed(f.Type, seen) {
				return true
			}
		}
	}
	return false
}

// walkIndexed calls visit for each ordered map within root that has indexes, and is not nil.
func walkIndexed(root any, visit func(m reflect.Value)) {
	if root != nil && hasIndexes(reflect.TypeOf(root)) {
		walkIndexedIn(reflect.ValueOf(root), visit, map[Reference]bool{})
	}
}

// walkIndexedIn is walkIndexed for a part. It does not follow the references in visited again.
func walkIndexedIn(v reflect.Value, visit func(m reflect.Value), visited map[Reference]bool) {
	if !hasIndexes(v.Type()) {
		return
	}
	if kind := KindOf(v); kind != reflect.Struct && kind != reflect.Array {
		if IsNil(v) || visited[ReferenceTo(v)] {
			return
		}
		visited[ReferenceTo(v)] = true
	}
	switch {
	case v.Kind() == reflect.Pointer:
		walkIndexedIn(v.Elem(), visit, visited)
	case KindOf(v) == reflect.Struct:
		for i := range v.NumField() {
			walkIndexedIn(v.Field(i), visit, visited)
		}
	case hasIndexes(Elem(v.Type())):
		for _, part := range All(v) {
			walkIndexedIn(part, visit, visited)
		}
	}
	if isIndexed(v.Type()) {
		visit(v)
	}
}
