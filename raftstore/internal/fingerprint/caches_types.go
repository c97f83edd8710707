package fingerprint

import (
	"reflect"
	"runtime/debug"
	"slices"
	"strings"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

// mayHaveCaches reports whether a stored type is searched for the program's caches.
func mayHaveCaches(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Pointer, reflect.Interface, reflect.Map, reflect.Slice, reflect.Array:
		return true
	case reflect.Struct:
		class := infoOf(t).class
		isTimers := t.PkgPath() == library+"/internal/typed" // they look after their own caches
		return (class == plain || class == opaque) && !isTimers
	}
	return false
}

// skips reports whether a field of a struct within a cache is left out. A record's own caches are compared where the state has it.
func (c *contents) skips(t reflect.Type, f reflect.StructField) bool {
	if isCache(f) {
		return c.isStored[t] || slices.Contains(c.ignored, f.Name)
	}
	return f.Name == "sizeCache" && IsProtobuf(t)
}

var mainModule = sync.OnceValue(func() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		return info.Main.Path
	}
	return ""
})

// isPrivate reports whether a field is private to another module.
func (c *contents) isPrivate(f reflect.StructField) bool {
	return !f.IsExported() && f.PkgPath != c.home && !strings.HasPrefix(f.PkgPath+"/", mainModule()+"/")
}

// isForeign reports whether a struct has fields that are private to another module.
func (c *contents) isForeign(t reflect.Type) bool {
	if IsProtobuf(t) {
		return false
	}
	for f := range t.Fields() {
		if c.isPrivate(f) && !isCache(f) {
			return true
		}
	}
	return false
}

// addTypesWithin finds the types of the values that one of type t may have within it.
func addTypesWithin(t reflect.Type, found map[reflect.Type]bool, skips func(reflect.Type, reflect.StructField) bool) {
	add := func(part reflect.Type) {
		if !found[part] {
			found[part] = true
			addTypesWithin(part, found, skips)
		}
	}
	switch anymap.Kind(t) {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		add(anymap.Elem(t))
	case reflect.Struct:
		for f := range t.Fields() {
			if !skips(t, f) {
				add(f.Type)
			}
		}
	}
}
