package fingerprint

import (
	"cmp"
	"fmt"
	"iter"
	"math"
	"reflect"
	"runtime/debug"
	"slices"
	"strings"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

// This file reduces the content of a cache to an Outline, in which two correct caches look alike. caches.go compares
// them.

// cacheOutliner outlines what caches hold. It leaves out whatever depends on how a correct cache was built: the order
// of lists, empty entries, rounding errors, the structure of trees, and the inside of other modules' types.
type cacheOutliner struct {
	statePkg string                       // the import path of the state's package
	ignored  []string                     // the names of the caches to leave out
	isStored map[reflect.Type]bool        // the types that the state has outside its caches
	outlines map[anymap.Reference]Outline // the outlines that are done or in progress; see referredTo
	isSealed map[reflect.Type]bool        // whether a struct is only outlined by its size; see fields
}

func newCacheOutliner(state reflect.Type, ignored []string) *cacheOutliner {
	c := &cacheOutliner{
		statePkg: state.PkgPath(), ignored: ignored,
		isStored: map[reflect.Type]bool{}, outlines: map[anymap.Reference]Outline{}, isSealed: map[reflect.Type]bool{},
	}
	addTypesWithin(state, c.isStored, func(_ reflect.Type, f reflect.StructField) bool { return isCache(f) })
	c.isStored[state] = true
	return c
}

// outline returns the outline of v. It is empty for a value that holds nothing worth comparing, such as a zero value or
// a function.
func (c *cacheOutliner) outline(v reflect.Value) Outline {
	if !v.IsValid() || v.IsZero() {
		return Outline{}
	}
	switch class, kind := infoOf(v.Type()).class, anymap.KindOf(v); {
	case kind == reflect.Interface:
		return c.outline(v.Elem())
	case class == opaque || class == text || isUUID(v.Type()):
		return marshaledOutline("", v)
	case class != plain:
		return Scope{}.outline("", v)
	case kind == reflect.Pointer || kind == reflect.Map || kind == reflect.Slice:
		return c.referredTo(v)
	case kind == reflect.Array:
		return c.elements(v)
	case v.Type() == reflect.TypeFor[sync.Map]():
		return c.syncMap(anymap.Addressable(v).Addr().Interface().(*sync.Map))
	case v.Type().PkgPath() == "sync/atomic":
		return c.outline(anymap.Addressable(v).Addr().MethodByName("Load").Call(nil)[0])
	case kind == reflect.Struct:
		return c.fields(anymap.Addressable(v))
	case v.CanFloat():
		return floatOutline(v)
	case kind == reflect.String || kind == reflect.Bool || v.CanInt() || v.CanUint():
		return Outline{text: scalar(v)}
	}
	return Outline{}
}

// referredTo outlines what a pointer, map or slice refers to. Each target is outlined only once.
func (c *cacheOutliner) referredTo(v reflect.Value) Outline {
	r := anymap.ReferenceTo(v)
	o, ok := c.outlines[r]
	if ok {
		return o
	}
	c.outlines[r] = o // an empty placeholder, which ends cycles
	switch anymap.KindOf(v) {
	case reflect.Pointer:
		o = c.outline(v.Elem())
	case reflect.Map:
		o = c.entries(anymap.All(v))
	default:
		o = c.elements(v)
	}
	c.outlines[r] = o
	return o
}

func (c *cacheOutliner) syncMap(m *sync.Map) Outline {
	return c.entries(func(yield func(key, value reflect.Value) bool) {
		m.Range(func(key, value any) bool { return yield(reflect.ValueOf(key), reflect.ValueOf(value)) })
	})
}

// entries outlines the entries of a map, in a canonical order.
func (c *cacheOutliner) entries(all iter.Seq2[reflect.Value, reflect.Value]) (o Outline) {
	for key, value := range all {
		part := c.outline(value)
		if !value.IsValid() || value.Type().Size() == 0 { // in a set, the key alone counts
			part.text = "present"
		}
		o.add(stepOf(c.outline(key)), part)
	}
	slices.SortFunc(o.parts, compareOutlines)
	return o
}

// elements outlines a slice or an array as an unordered collection.
func (c *cacheOutliner) elements(v reflect.Value) (o Outline) {
	for i := range v.Len() {
		o.add("[]", c.outline(v.Index(i)))
	}
	slices.SortFunc(o.parts, compareOutlines)
	return o
}

// fields outlines an addressable struct. A struct is sealed, and only outlined by its size, if it is foreign, or if its
// type is recursive, like the node of a tree whose structure depends on the order of insertions.
func (c *cacheOutliner) fields(v reflect.Value) (o Outline) {
	t := v.Type()
	sealed, ok := c.isSealed[t]
	if !ok {
		within := map[reflect.Type]bool{}
		addTypesWithin(t, within, c.skips)
		sealed = c.isForeign(t) || within[t]
		c.isSealed[t] = sealed
	}
	if sealed {
		return c.size(v)
	}
	for f := range t.Fields() {
		if !c.skips(t, f) {
			o.add("."+f.Name, c.outline(fieldOf(v, f)))
		}
	}
	return o
}

// size outlines a sealed struct by the result of its Len method, or else only by the fact that it is set. A foreign
// struct without that method does not count.
func (c *cacheOutliner) size(v reflect.Value) (o Outline) {
	switch container, ok := reflect.TypeAssert[interface{ Len() int }](v.Addr()); {
	case ok && container.Len() > 0:
		o.text = fmt.Sprint("of length ", container.Len())
	case !ok && !c.isForeign(v.Type()):
		o.text = "set"
	}
	return o
}

// skips reports whether the field f of the struct t is left out of an outline. The caches of a type that the state also
// stores are left out, because they are compared where the state has them.
func (c *cacheOutliner) skips(t reflect.Type, f reflect.StructField) bool {
	if isCache(f) {
		return c.isStored[t] || slices.Contains(c.ignored, f.Name)
	}
	return f.Name == "sizeCache" && IsProtobuf(t)
}

// isPrivate reports whether f is unexported, and belongs neither to the state's package nor to the main module.
func (c *cacheOutliner) isPrivate(f reflect.StructField) bool {
	return !f.IsExported() && f.PkgPath != c.statePkg && !strings.HasPrefix(f.PkgPath+"/", mainModule()+"/")
}

// isForeign reports whether the struct t has private fields other than caches. Protobuf messages don't count as
// foreign.
func (c *cacheOutliner) isForeign(t reflect.Type) bool {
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

func (o Outline) isEmpty() bool { return o.text == "" && len(o.parts) == 0 }

// add appends part to o, unless part is empty.
func (o *Outline) add(step string, part Outline) {
	if !part.isEmpty() {
		part.step = step
		o.parts = append(o.parts, part)
	}
}

// compareOutlines orders the parts of an unordered collection. Floats that are near each other count as equal.
func compareOutlines(a, b Outline) int {
	if a.step == b.step && a.float != nil && b.float != nil {
		return a.float.compare(b.float)
	}
	if order := cmp.Or(cmp.Compare(a.step, b.step), cmp.Compare(a.text, b.text)); order != 0 {
		return order
	}
	return slices.CompareFunc(a.parts, b.parts, compareOutlines)
}

// approxFloat is a float in a cache. It may be a sum, whose rounding depends on the order of its terms, so it is
// compared with a tolerance.
type approxFloat struct{ value, tolerance float64 }

// floatOutline returns the outline of a float, which is empty for a value that is almost zero.
func floatOutline(v reflect.Value) Outline {
	// residue is what may be left of a sum after its terms have been subtracted again. No usual amount is close to it.
	// relative is the tolerance for larger values, as a fraction of the value.
	residue, relative := 0x1p-20, 1e-11
	if v.Kind() == reflect.Float32 {
		residue, relative = 0x1p-10, 1e-4
	}
	x := v.Float()
	if math.Abs(x) <= residue {
		return Outline{}
	}
	o := Outline{text: fmt.Sprintf("%.13g", x), float: &approxFloat{value: x}}
	if !math.IsInf(x, 0) {
		o.float.tolerance = max(residue, relative*math.Abs(x))
	}
	return o
}

func (a *approxFloat) compare(b *approxFloat) int {
	if a.isNear(b) {
		return 0
	}
	return cmp.Compare(a.value, b.value)
}

// isNear reports whether a and b are equal within the tolerance. It returns false if either is nil.
func (a *approxFloat) isNear(b *approxFloat) bool {
	return a != nil && b != nil && math.Abs(a.value-b.value) <= max(a.tolerance, b.tolerance)
}

// mainModule returns the path of the module that is being run, or "" if that is unknown.
var mainModule = sync.OnceValue(func() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		return info.Main.Path
	}
	return ""
})

// addTypesWithin adds to found the types that a value of type t may have within it. It does not follow the fields for
// which skips returns true.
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
