package keytree

import (
	"fmt"
	"reflect"
	"unsafe"
)

// Prefix returns the entries of a tree whose keys start with these fields. It panics if their number or a type is wrong.
func (o *Order) Prefix(t *Tree, values []any) Range {
	if len(o.fields) == 0 {
		panic(fmt.Sprintf("ordered: Prefix needs a key with fields, which %v is not: use AtLeast and Below", o.typ))
	}
	if len(values) > len(o.fields) {
		panic(fmt.Sprintf("ordered: Prefix got %d values, but %v has only %d fields", len(values), o.typ, len(o.fields)))
	}
	r := t.Range()
	key := reflect.New(o.typ).UnsafePointer()
	for i, value := range values {
		f, given := o.fields[i], reflect.ValueOf(value)
		place := reflect.NewAt(f.Type, unsafe.Add(key, f.Offset)).Elem()
		if !accepts(place, given) {
			panic(fmt.Sprintf("ordered: Prefix got a value of type %T for %v.%s, which has type %v", value, o.typ, f.Name, f.Type))
		}
		place.Set(given.Convert(f.Type))
		if isInteger(place) && !sameInteger(place, given) {
			r = Range{} // no key has a number that its field cannot hold
		}
	}
	r.low, r.high = o.at(key, Before), o.at(key, After)
	r.low.parts = int32(o.fields[len(values)-1].parts)
	r.high.parts = r.low.parts
	return r
}

// accepts reports whether a value has the type of a field, or may have been an untyped constant for it.
func accepts(place, given reflect.Value) bool {
	switch {
	case !given.IsValid():
		return false
	case given.Type().AssignableTo(place.Type()):
		return true
	case given.Type().PkgPath() != "":
		return false
	case isInteger(given):
		return isInteger(place)
	}
	return given.Kind() == place.Kind() && given.CanConvert(place.Type())
}

func isInteger(v reflect.Value) bool { return v.CanInt() || v.CanUint() }

func isNegative(v reflect.Value) bool { return v.CanInt() && v.Int() < 0 }

func sameInteger(converted, given reflect.Value) bool {
	return isNegative(converted) == isNegative(given) && converted.Convert(given.Type()).Equal(given)
}
