package roundtrip

import (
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
	bits   int     // of a number
	elem   *simple // of a pointer or slice
	fields []simpleField
}

type simpleField struct {
	*simple
	key                 string // with quotes and colon
	index               []int
	omitEmpty, omitZero bool
}

// simpleOf returns nil unless the type is simple. outer lists the types that contain t.
func simpleOf(t reflect.Type, outer ...reflect.Type) *simple {
	s := &simple{kind: anymap.Kind(t), time: t == timeType, bytes: isBytes(t)}
	if s.time {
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
		return s.withFields(infoOf(t).layout, append(outer, t))
	case s.kind == reflect.Pointer || s.kind == reflect.Slice && t.Elem().Kind() != reflect.Uint8:
		s.elem = simpleOf(t.Elem(), append(outer, t)...)
		if s.elem == nil {
			return nil
		}
	default:
		return nil
	}
	return s
}

func (s *simple) withFields(layout []placedField, outer []reflect.Type) *simple {
	for _, f := range layout {
		part := simpleOf(f.Type, outer...)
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
