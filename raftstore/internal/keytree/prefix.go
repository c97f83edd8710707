package keytree

import (
	"fmt"
	"reflect"
	"unsafe"
)

// HasFields reports whether the keys are structs with fields, as Prefix requires.
func (o *Order) HasFields() bool { return len(o.fields) > 0 }

// Prefix returns the part of r whose keys have these values in their first fields. values must not be empty. Prefix
// panics if there are too many values, or if one has the wrong type, even if r is empty.
func (o *Order) Prefix(r Range, values []any) Range {
	if !o.HasFields() {
		panic(fmt.Sprintf("ordered: Prefix needs a key with fields, which %v is not: use AtLeast and Below", o.typ))
	}
	if len(values) > len(o.fields) {
		panic(fmt.Sprintf("ordered: Prefix got %d values, but %v has only %d fields", len(values), o.typ, len(o.fields)))
	}
	key := reflect.New(o.typ).UnsafePointer()
	for i, value := range values {
		f, given := o.fields[i], reflect.ValueOf(value)
		target := reflect.NewAt(f.Type, unsafe.Add(key, f.Offset)).Elem()
		if !accepts(target, given) {
			panic(fmt.Sprintf("ordered: Prefix got a value of type %T for %v.%s, which has type %v", value, o.typ, f.Name, f.Type))
		}
		target.Set(given.Convert(f.Type))
		if isInteger(target) && !sameInteger(target, given) {
			r = Range{} // no key has a number that its field cannot hold
		}
	}
	// Only the parts of the given fields count, so the bounds enclose all keys that start with them.
	low, high := o.at(key, Before), o.at(key, After)
	low.parts = int32(o.fields[len(values)-1].parts)
	high.parts = low.parts
	return r.from(low).to(high)
}

// accepts reports whether given has the type of the field target, or may have been an untyped constant for it.
func accepts(target, given reflect.Value) bool {
	switch {
	case !given.IsValid():
		return false
	case given.Type().AssignableTo(target.Type()):
		return true
	case given.Type().PkgPath() != "": // an untyped constant never becomes a named type of a package
		return false
	case isInteger(given):
		return isInteger(target)
	}
	return given.Kind() == target.Kind() && given.CanConvert(target.Type())
}

func isInteger(v reflect.Value) bool { return v.CanInt() || v.CanUint() }

func isNegative(v reflect.Value) bool { return v.CanInt() && v.Int() < 0 }

// sameInteger reports whether converting given to another integer type has kept its value.
func sameInteger(converted, given reflect.Value) bool {
	return isNegative(converted) == isNegative(given) && converted.Convert(given.Type()).Equal(given)
}
