package fingerprint

import (
	"encoding/json"
	"reflect"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

// A type with its own JSON or text methods is opaque: its fields may hold caches or other things that differ between
// correct nodes, and only its methods know what is stored. By default, such a value does not count at all. This file
// compares it by its JSON instead.

// Scope says how much of a value counts. The zero Scope is what all releases compare.
type Scope struct {
	// Marshaled includes the opaque types, by their JSON. That is only safe if equal values have equal JSON, which is
	// not so for a set that is written in the order of a map.
	Marshaled bool
	// Flat counts the fields of an embedded struct as those of its parent, as JSON does. Moving a field into or out of
	// an embedded struct then leaves the sum unchanged.
	Flat bool
}

// IsOpaque reports whether t holds stored data that only counts with Scope.Marshaled.
func IsOpaque(t reflect.Type) bool {
	return infoOf(t).class == opaque && t.Size() > 0 && t.Kind() != reflect.Interface
}

// jsonOf returns the JSON of v, or "" if that is null or the same as for the zero value of v's type.
func jsonOf(v reflect.Value) string {
	if v.IsZero() {
		return ""
	}
	switch text := marshal(v); text {
	case "null", infoOf(v.Type()).zeroJSON():
		return ""
	default:
		return text
	}
}

// marshal returns the JSON of v, with empty collections written like nil ones. If encoding fails, it returns "", and
// leaves it to a snapshot to report the error.
func marshal(v reflect.Value) string {
	defer func() { _ = recover() }() // the method may not expect a zero value
	data, _ := json.Marshal(anymap.Addressable(v).Addr().Interface())
	if infoOf(v.Type()).hasCollections() {
		return emptyAsNull(data)
	}
	return string(data)
}

// hasCollections reports whether [] or {} in the JSON of t may come from a slice or map that could as well be nil. In a
// json.RawMessage, they are data.
func hasCollections(t reflect.Type) bool {
	types := map[reflect.Type]bool{t: true}
	addTypesWithin(t, types, func(reflect.Type, reflect.StructField) bool { return false })
	for t := range types {
		isList := t.Kind() == reflect.Slice && t.Elem() != reflect.TypeFor[byte]()
		if isList || anymap.Kind(t) == reflect.Map || t.Kind() == reflect.Interface {
			return true
		}
	}
	return false
}

// emptyAsNull replaces each [] and {} in compact JSON with null, except within strings.
func emptyAsNull(data []byte) string {
	out := make([]byte, 0, len(data))
	inString := false
	for i := 0; i < len(data); i++ {
		switch pair := data[i:min(i+2, len(data))]; {
		case data[i] == '\\':
			out = append(out, pair...)
			i++
		case !inString && (string(pair) == "[]" || string(pair) == "{}"):
			out = append(out, "null"...)
			i++
		default:
			inString = inString != (data[i] == '"')
			out = append(out, data[i])
		}
	}
	return string(out)
}

// marshaled is the value of an opaque type in an Outline. It keeps the whole JSON, for decodeAlike.
type marshaled struct {
	typ  reflect.Type
	json string
}

// marshaledOutline returns the outline of a value that is compared by its JSON.
func marshaledOutline(step string, v reflect.Value) Outline {
	text := jsonOf(v)
	o := Outline{step: step, text: text, marshaled: &marshaled{v.Type(), text}}
	if len(text) > maxText {
		o.text = quote(text)
	}
	return o
}

// decodeAlike reports whether two values differ only in how they were written, like a set in two orders. It returns
// false if either is nil.
func decodeAlike(a, b *marshaled) bool {
	if a == nil || b == nil {
		return false
	}
	x, y := reflect.New(a.typ).Interface(), reflect.New(b.typ).Interface()
	return json.Unmarshal([]byte(a.json), x) == nil && json.Unmarshal([]byte(b.json), y) == nil && reflect.DeepEqual(x, y)
}
