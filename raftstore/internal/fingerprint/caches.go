package fingerprint

import (
	"fmt"
	"reflect"
	"slices"
)

// CacheDifference is a difference within a field that is tagged `json:"-"`.
type CacheDifference struct {
	Difference
	Field string
}

// DiffCaches takes pointers to a state and to what a restart has made of it. It returns a difference between their caches, or
// nil. It skips the fields with the ignored names, and those that are empty in live, because apply may have invalidated them.
func DiffCaches(live, restarted any, ignored []string) *CacheDifference {
	c := cacheComparison{ignored: ignored, contents: newContents(reflect.TypeOf(live).Elem().PkgPath())}
	return c.values("", reflect.ValueOf(live), reflect.ValueOf(restarted))
}

// cacheComparison walks through the stored parts of two states.
type cacheComparison struct {
	ignored  []string
	contents *contents
}

func (c cacheComparison) values(path string, a, b reflect.Value) *CacheDifference {
	if !a.IsValid() || !b.IsValid() || infoOf(a.Type()).class != plain {
		return nil
	}
	switch a.Kind() {
	case reflect.Pointer:
		return c.values(path, a.Elem(), b.Elem())
	case reflect.Struct:
		return c.fields(path, addressable(a), addressable(b))
	case reflect.Map:
		for key, value := range a.Seq2() {
			if d := c.values(path+Scope{Marshaled: true}.keyStep(key), value, b.MapIndex(key)); d != nil {
				return d
			}
		}
	case reflect.Slice, reflect.Array:
		for i := 0; i < min(a.Len(), b.Len()) && a.Type().Elem().Kind() != reflect.Uint8; i++ {
			if d := c.values(fmt.Sprintf("%s[%d]", path, i), a.Index(i), b.Index(i)); d != nil {
				return d
			}
		}
	}
	return nil
}

func (c cacheComparison) fields(path string, a, b reflect.Value) *CacheDifference {
	if a.Type().PkgPath() == library+"/internal/typed" { // timers look after their own caches
		return nil
	}
	for f := range a.Type().Fields() {
		x, y := fieldOf(a, f), fieldOf(b, f)
		if !isCache(f) || slices.Contains(c.ignored, f.Name) || isSameObject(x, y) {
			continue
		}
		if live := c.contents.of(x); !live.isEmpty() {
			if d := Diff(live, c.contents.of(y)); d != nil {
				d.Path = path + "." + f.Name + d.Path
				return &CacheDifference{*d, f.Name}
			}
		}
	}
	for _, f := range infoOf(a.Type()).fields {
		if d := c.values(path+f.step, a.Field(f.index), b.Field(f.index)); d != nil {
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
	return a.Kind() == b.Kind() && (a.Kind() == reflect.Pointer || a.Kind() == reflect.Map) && a.Pointer() == b.Pointer()
}
