package fingerprint

import (
	"cmp"
	"fmt"
	"iter"
	"reflect"
	"slices"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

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
