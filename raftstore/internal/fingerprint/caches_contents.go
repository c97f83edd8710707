package fingerprint

import (
	"cmp"
	"fmt"
	"math"
	"reflect"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
)

// roundingError is what may be left of a sum of floats after all its terms have been subtracted again.
const roundingError = 1e-3

// contents outlines what caches hold. It leaves out whatever depends on how a correct cache was built: the order of lists,
// empty entries, the digits of floats, the shape of trees, and the inside of other modules' types.
type contents struct {
	home     string // the package of the state
	known    map[reference]Outline
	isSealed map[reflect.Type]bool
}

// reference identifies what a pointer, map or slice refers to.
type reference struct {
	typ     reflect.Type
	address uintptr
	length  int
}

func newContents(home string) *contents {
	return &contents{home: home, known: map[reference]Outline{}, isSealed: map[reflect.Type]bool{}}
}

func (c *contents) of(v reflect.Value) Outline {
	if !v.IsValid() || v.IsZero() {
		return Outline{}
	}
	switch class, kind := infoOf(v.Type()).class, v.Kind(); {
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
	case kind == reflect.Struct:
		return c.fields(addressable(v))
	case v.CanFloat() && math.Abs(v.Float()) > roundingError:
		return Outline{text: "set"}
	case kind == reflect.String || kind == reflect.Bool || v.CanInt() || v.CanUint():
		return Outline{text: scalar(v)}
	}
	return Outline{}
}

func (c *contents) referredTo(v reflect.Value) Outline {
	r := reference{typ: v.Type(), address: v.Pointer()}
	if v.Kind() == reflect.Slice {
		r.length = v.Len()
	}
	o, ok := c.known[r]
	if ok {
		return o
	}
	c.known[r] = o // ends cycles
	switch v.Kind() {
	case reflect.Pointer:
		o = c.of(v.Elem())
	case reflect.Map:
		o = c.entries(v)
	default:
		o = c.elements(v)
	}
	c.known[r] = o
	return o
}

func (c *contents) entries(v reflect.Value) (o Outline) {
	for key, value := range v.Seq2() {
		part := c.of(value)
		if value.Type().Size() == 0 { // a set
			part.text = "present"
		}
		o.add("["+c.of(key).String()+"]", part)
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
		sealed = c.isForeign(t) || leadsTo(t, t, map[reflect.Type]bool{})
		c.isSealed[t] = sealed
	}
	if sealed {
		return c.size(v)
	}
	for f := range t.Fields() {
		if f.Name == "sizeCache" && IsProtobuf(t) {
			continue
		}
		if !isCache(f) { // a record's own caches are compared where the state has it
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

var mainModule = sync.OnceValue(func() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		return info.Main.Path
	}
	return ""
})

// isForeign reports whether a struct has fields that are private to another module.
func (c *contents) isForeign(t reflect.Type) bool {
	if IsProtobuf(t) {
		return false
	}
	for f := range t.Fields() {
		if !f.IsExported() && !isCache(f) && f.PkgPath != c.home && !strings.HasPrefix(f.PkgPath+"/", mainModule()+"/") {
			return true
		}
	}
	return false
}

// leadsTo reports whether a value of one type may have one of another within it.
func leadsTo(from, to reflect.Type, seen map[reflect.Type]bool) bool {
	if seen[from] {
		return from == to
	}
	seen[from] = true
	switch from.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return leadsTo(from.Elem(), to, seen)
	case reflect.Struct:
		for f := range from.Fields() {
			if !isCache(f) && leadsTo(f.Type, to, seen) {
				return true
			}
		}
	}
	return false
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
	if order := cmp.Or(cmp.Compare(a.step, b.step), cmp.Compare(a.text, b.text)); order != 0 {
		return order
	}
	return slices.CompareFunc(a.parts, b.parts, compareOutlines)
}
