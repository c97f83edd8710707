package fingerprint

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

// CacheDifference is a difference within a field that is tagged `json:"-"`.
type CacheDifference struct {
	Difference
	Field string
}

// DiffCaches takes pointers to a state and to what a restart has made of it. It returns a difference between their caches, or
// nil. It skips the fields with the ignored names, and those that are empty in live, because apply may have invalidated them.
func DiffCaches(live, restarted any, ignored []string) *CacheDifference {
	c := cacheComparison{contents: newContents(reflect.TypeOf(live).Elem(), ignored), visited: map[reference]bool{}}
	return c.values("", reflect.ValueOf(live), reflect.ValueOf(restarted))
}

// cacheComparison walks through the stored parts of two states.
type cacheComparison struct {
	contents *contents
	visited  map[reference]bool
	// inOpaque is set within a type with its own methods, which may have cycles and reorder lists.
	inOpaque bool
}

func (c cacheComparison) values(path string, a, b reflect.Value) *CacheDifference {
	if !a.IsValid() || !b.IsValid() || a.Type() != b.Type() || !mayHaveCaches(a.Type()) || isSameObject(a, b) {
		return nil
	}
	c.inOpaque = c.inOpaque || infoOf(a.Type()).class == opaque
	if kind := anymap.KindOf(a); c.inOpaque && (kind == reflect.Pointer || kind == reflect.Map || kind == reflect.Slice) {
		if c.visited[referenceTo(a)] {
			return nil
		}
		c.visited[referenceTo(a)] = true
	}
	switch anymap.KindOf(a) {
	case reflect.Pointer, reflect.Interface:
		return c.values(path, a.Elem(), b.Elem())
	case reflect.Struct:
		return c.fields(path, addressable(a), addressable(b))
	case reflect.Map:
		for key, value := range anymap.All(a) {
			if d := c.values(path+Scope{Marshaled: true}.keyStep(key), value, anymap.Get(b, key)); d != nil {
				return d
			}
		}
	case reflect.Slice, reflect.Array:
		for i := 0; i < min(a.Len(), b.Len()) && mayHaveCaches(a.Type().Elem()); i++ {
			x, y := a.Index(i), b.Index(i)
			if d := c.values(fmt.Sprintf("%s[%d]", path, i), x, y); d != nil && !c.isReordered(x, y) {
				return d
			}
		}
	}
	return nil
}

// isReordered reports whether two lists have different records at one position.
func (c cacheComparison) isReordered(a, b reflect.Value) bool {
	return c.inOpaque && Diff(c.contents.of(a), c.contents.of(b)) != nil
}

func (c cacheComparison) fields(path string, a, b reflect.Value) *CacheDifference {
	for f := range a.Type().Fields() {
		x, y := fieldOf(a, f), fieldOf(b, f)
		if !isCache(f) || slices.Contains(c.contents.ignored, f.Name) || isSameObject(x, y) {
			continue
		}
		if live := c.contents.of(x); !live.isEmpty() {
			if d := Diff(live, c.contents.of(y)); d != nil {
				d.Path = path + "." + f.Name + d.Path
				return &CacheDifference{*d, f.Name}
			}
		}
	}
	for f := range a.Type().Fields() {
		if isCache(f) || (c.contents.isPrivate(f) && !isInlined(f)) {
			continue
		}
		if d := c.values(path+"."+f.Name, fieldOf(a, f), fieldOf(b, f)); d != nil {
			return d
		}
	}
	return nil
}

func isCache(f reflect.StructField) bool { return f.Tag.Get("json") == "-" }

// fieldOf returns a field of an addressable struct, and gives access to it even if it is unexported.
func fieldOf(v reflect.Value, f reflect.StructField) reflect.Value {
	return reflect.NewAt(f.Type, v.Field(f.Index[0]).Addr().UnsafePointer()).Elem()
}

// isSameObject reports whether both states refer to something outside them, which other goroutines may be changing.
func isSameObject(a, b reflect.Value) bool {
	if a.Kind() == reflect.Interface {
		a, b = a.Elem(), b.Elem()
	}
	kind := anymap.KindOf(a)
	return kind == anymap.KindOf(b) && (kind == reflect.Pointer || kind == reflect.Map) && anymap.Pointer(a) == anymap.Pointer(b)
}
