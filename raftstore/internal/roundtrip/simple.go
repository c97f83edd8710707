package roundtrip

import (
	"encoding"
	"encoding/json"
	"reflect"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

// simple describes a type that consists of booleans, numbers, strings, bytes and times, in structs and slices or behind
// pointers. Most commands and results have such a type, and a JSON library spends more time on setting up a small value
// than on the value itself. So simple_encode.go and simple_decode.go handle their common forms, exactly as
// encoding/json would. They give up at anything else, and the libraries remain the definition of the format.
type simple struct {
	kind   reflect.Kind
	time   bool
	bytes  bool
	text   bool
	bits   int     // of a number
	elem   *simple // of a pointer, slice or Go map, or the entry of an ordered map
	fields []simpleField
}

type simpleField struct {
	*simple
	key                 string // with quotes and colon
	index               []int
	omitEmpty, omitZero bool
}

// purpose is what a description is used for. One that only has to work in one direction covers more types.
type purpose int

const (
	forRoundTrips purpose = iota
	forWriting            // also ordered maps
	forReading            // also ordered maps, Go maps with string keys, and types with UnmarshalText, whose values need not survive
)

// simpleOf returns nil unless the type is simple.
func simpleOf(t reflect.Type) *simple { return simpleFor(forRoundTrips, t) }

// simpleFor is like simpleOf. outer lists the types that contain t.
func simpleFor(use purpose, t reflect.Type, outer ...reflect.Type) *simple {
	s := &simple{kind: anymap.Kind(t), time: t == timeType, bytes: isBytes(t)}
	s.text = use == forReading && readsText(t)
	if s.time || s.text {
		return s
	}
	if !infoOf(t).transparent || slices.Contains(outer, t) {
		return nil
	}
	zero := reflect.Zero(t)
	switch {
	case zero.CanInt() || zero.CanUint() || zero.CanFloat():
		s.bits = t.Bits()
	case s.kind == reflect.Bool || s.kind == reflect.String || s.bytes:
	case s.kind == reflect.Struct:
		return s.withFields(use, infoOf(t).layout, append(outer, t))
	case use.coversElements(t):
		s.elem = simpleFor(use, anymap.JSONType(t).Elem(), append(outer, t)...)
		if s.elem == nil {
			return nil
		}
	default:
		return nil
	}
	return s
}

func (p purpose) coversElements(t reflect.Type) bool {
	if t.Kind() == reflect.Slice {
		return t.Elem().Kind() != reflect.Uint8
	}
	if t.Kind() == reflect.Map {
		return p == forReading && t.Key() == reflect.TypeFor[string]()
	}
	return t.Kind() == reflect.Pointer || (p != forRoundTrips && anymap.IsOrdered(t))
}

// readsText reports whether encoding/json hands a string to the type's UnmarshalText.
func readsText(t reflect.Type) bool {
	p := reflect.PointerTo(t)
	return t.Name() != "" && p.Implements(reflect.TypeFor[encoding.TextUnmarshaler]()) && !implements[json.Unmarshaler](t)
}

func (s *simple) withFields(use purpose, layout []placedField, outer []reflect.Type) *simple {
	for _, f := range layout {
		part := simpleFor(use, f.Type, outer...)
		if part == nil {
			return nil
		}
		s.fields = append(s.fields, simpleField{part, `"` + f.key + `":`, f.Index, f.omitEmpty, f.omitZero})
	}
	return s
}

// verbatim has the bytes that stand for themselves in the strings that encoding/json writes.
var verbatim = func() (is [256]bool) {
	for c := ' '; c <= '~'; c++ {
		is[c] = c != '"' && c != '\\' && c != '<' && c != '>' && c != '&'
	}
	return is
}()

// verbatimPrefix returns the number of such bytes at the start of a text.
func verbatimPrefix[T string | []byte](text T) int {
	for i := range len(text) {
		if !verbatim[text[i]] {
			return i
		}
	}
	return len(text)
}
