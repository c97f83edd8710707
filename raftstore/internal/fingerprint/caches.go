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

// contents outlines what caches hold. It leaves out whatever depends on how a correct cache was built: the order of lists,
// empty entries, rounding errors, the shape of trees, and the inside of other modules' types.
type contents struct {
	home     string                // the package of the state
	ignored  []string              // names of fields
	isStored map[reflect.Type]bool // the types that the state has outside its caches
	known    map[reference]Outline
	isSealed map[reflect.Type]bool
}

// reference identifies what a pointer, map or slice refers to.
type reference struct {
	typ     reflect.Type
	address uintptr
	length  int
}

func referenceTo(v reflect.Value) reference {
	r := reference{typ: v.Type(), address: anymap.Pointer(v)}
	if v.Kind() == reflect.Slice {
		r.length = v.Len()
	}
	return r
}

func newContents(state reflect.Type, ignored []string) *contents {
	c := &contents{
		home: state.PkgPath(), ignored: ignored,
		isStored: map[reflect.Type]bool{}, known: map[reference]Outline{}, isSealed: map[reflect.Type]bool{},
	}
	addTypesWithin(state, c.isStored, func(_ reflect.Type, f reflect.StructField) bool { return isCache(f) })
	c.isStored[state] = true
	return c
}

func (c *contents) of(v reflect.Value) Outline {
	if !v.IsValid() || v.IsZero() {
		return Outline{}
	}
	switch class, kind := infoOf(v.Type()).class, anymap.KindOf(v); {
	case kind == reflect.Interface:
		return c.of(v.Elem())
	case class == opaque || class == text || isUUID(v.Type()):
		return marshaledOutline("", v)
	case class != plain:
		return Scope{}.outline("", v)
	case kind == reflect.Pointer || kind == reflect.Map || kind == reflect.Slice:
		return c.referredTo(v)
	case kind == reflect.Array:
		return c.elements(v)
	case v.Type() == reflect.TypeFor[sync.Map]():
		return c.syncMap(addressable(v).Addr().Interface().(*sync.Map))
	case v.Type().PkgPath() == "sync/atomic":
		return c.of(addressable(v).Addr().MethodByName("Load").Call(nil)[0])
	case kind == reflect.Struct:
		return c.fields(addressable(v))
	case v.CanFloat():
		return floatOutline(v)
	case kind == reflect.String || kind == reflect.Bool || v.CanInt() || v.CanUint():
		return Outline{text: scalar(v)}
	}
	return Outline{}
}

func (c *contents) referredTo(v reflect.Value) Outline {
	r := referenceTo(v)
	o, ok := c.known[r]
	if ok {
		return o
	}
	c.known[r] = o // ends cycles
	switch anymap.KindOf(v) {
	case reflect.Pointer:
		o = c.of(v.Elem())
	case reflect.Map:
		o = c.entries(anymap.All(v))
	default:
		o = c.elements(v)
	}
	c.known[r] = o
	return o
}

func (c *contents) syncMap(m *sync.Map) Outline {
	return c.entries(func(yield func(key, value reflect.Value) bool) {
		m.Range(func(key, value any) bool { return yield(reflect.ValueOf(key), reflect.ValueOf(value)) })
	})
}

func (c *contents) entries(all iter.Seq2[reflect.Value, reflect.Value]) (o Outline) {
	for key, value := range all {
		part := c.of(value)
		if !value.IsValid() || value.Type().Size() == 0 { // a set
			part.text = "present"
		}
		o.add(stepOf(c.of(key)), part)
	}
	slices.SortFunc(o.parts, compareOutlines)
	return o
}

func (c *contents) elements(v reflect.Value) (o Outline) {
	for i := range v.Len() {
		o.add("[]", c.of(v.Index(i)))
	}
	slices.SortFunc(o.parts, compareOutlines)
	return o
}

func (c *contents) fields(v reflect.Value) (o Outline) {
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
			o.add("."+f.Name, c.of(fieldOf(v, f)))
		}
	}
	return o
}

// size outlines a struct whose fields cannot be compared.
func (c *contents) size(v reflect.Value) (o Outline) {
	switch container, ok := reflect.TypeAssert[interface{ Len() int }](v.Addr()); {
	case ok && container.Len() > 0:
		o.text = fmt.Sprint("of length ", container.Len())
	case !ok && !c.isForeign(v.Type()):
		o.text = "set"
	}
	return o
}

func (o Outline) isEmpty() bool { return o.text == "" && len(o.parts) == 0 }

// add appends a part, unless that is empty.
func (o *Outline) add(step string, part Outline) {
	if !part.isEmpty() {
		part.step = step
		o.parts = append(o.parts, part)
	}
}

func compareOutlines(a, b Outline) int {
	if a.step == b.step && a.float != nil && b.float != nil {
		return a.float.compare(b.float)
	}
	if order := cmp.Or(cmp.Compare(a.step, b.step), cmp.Compare(a.text, b.text)); order != 0 {
		return order
	}
	return slices.CompareFunc(a.parts, b.parts, compareOutlines)
}

// rounded is a float in a cache. It may be a sum, which depends on the order of its terms.
type rounded struct{ value, tolerance float64 }

func floatOutline(v reflect.Value) Outline {
	// residue is what may be left of a sum after its terms have been subtracted again. No usual amount is close to it.
	residue, relative := 0x1p-20, 1e-11
	if v.Kind() == reflect.Float32 {
		residue, relative = 0x1p-10, 1e-4
	}
	x := v.Float()
	if math.Abs(x) <= residue {
		return Outline{}
	}
	o := Outline{text: fmt.Sprintf("%.13g", x), float: &rounded{value: x}}
	if !math.IsInf(x, 0) {
		o.float.tolerance = max(residue, relative*math.Abs(x))
	}
	return o
}

func (a *rounded) compare(b *rounded) int {
	if a.isNear(b) {
		return 0
	}
	return cmp.Compare(a.value, b.value)
}

func (a *rounded) isNear(b *rounded) bool {
	return a != nil && b != nil && math.Abs(a.value-b.value) <= max(a.tolerance, b.tolerance)
}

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
