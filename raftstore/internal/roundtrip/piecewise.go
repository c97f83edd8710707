package roundtrip

import (
	"bytes"
	"encoding/json"
	"errors"
	"iter"
	"reflect"
	"slices"
	"strconv"

	jsonv2 "github.com/go-json-experiment/json"
)

// This file is for a reader that knows the writer's types, and decodes a document one part at a time.

// Children yields the members of a valid JSON object, or the elements of an array with their indexes.
func Children(data []byte) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		if len(data) == 0 || !document(data).isComposite() {
			return
		}
		for c, i := document(data).parts(), 0; c.next(); i++ {
			var name string
			if c.object {
				name = c.name()
			} else {
				name = strconv.Itoa(i)
			}
			if !yield(name, bytes.TrimSpace(c.value)) {
				return
			}
		}
	}
}

// LossErrorf returns an error about a value, which Within can locate. The text continues a sentence that starts with its path.
func LossErrorf(format string, args ...any) error { return lossAt(nil, format, args...) }

// PrependPath adds a step to the start of a loss's path. It returns other errors as they are.
func PrependPath(step string, err error) error {
	if l, ok := errors.AsType[*loss](err); ok {
		l.at = slices.Insert(l.at, 0, step)
	}
	return err
}

// ZeroTest says whether the JSON at a path was written from a zero value, if that is known.
type ZeroTest func(at []string, data []byte) (zero, known bool)

// DecodeChecked decodes a document into the zero value that a pointer refers to. It encodes that again, and fails if a value
// has gone missing.
func DecodeChecked(data []byte, into reflect.Value, isZero ZeroTest) error {
	err := json.Unmarshal(data, into.Interface())
	if err != nil && !errors.As(err, new(*json.UnmarshalTypeError)) { // such a value is skipped, and may have been zero
		return LossErrorf("has a value that does not fit the type %v: %v", into.Type().Elem(), err)
	}
	again, err := encodeAgain(into, len(data))
	if err != nil {
		return err
	}
	s := search{zeroTest: isZero, converted: map[member]bool{}}
	return s.documents(into.Type(), "", data, again)
}

// DecodeInto is json.Unmarshal for an addressable zero value, but takes the codec's shortcuts.
func (c Codec) DecodeInto(data []byte, into reflect.Value) error {
	pointer := into.Addr().Interface()
	if c.DecodeSimple(data, pointer) || (c.rules != nil && jsonv2.Unmarshal(data, pointer, c.rules) == nil) {
		return nil
	}
	into.SetZero()
	return json.Unmarshal(data, pointer)
}

// DecodeKey decodes the key of a map as encoding/json does.
func DecodeKey(t reflect.Type, text string) (key reflect.Value, ok bool) {
	if infoOf(t).custom() {
		return unmarshalKey(t, text)
	}
	key, ok = parseKey(t, text)
	return key, ok && keyText(key) == text
}

// FieldByIndexAlloc returns a field of an addressable struct, and creates the embedded structs on the way to it.
func FieldByIndexAlloc(v reflect.Value, index []int) reflect.Value {
	for _, i := range index {
		if v.Kind() == reflect.Pointer && v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
		}
		v = reflect.Indirect(v).Field(i)
		if !v.CanSet() { // an embedded struct may be unexported
			v = reflect.NewAt(v.Type(), v.Addr().UnsafePointer()).Elem()
		}
	}
	return v
}

// CustomMarshalers reports whether a type has its own methods for encoding and for decoding, and whether it embeds Dropped.
func CustomMarshalers(t reflect.Type) (encodes, decodes, dropped bool) {
	info := infoOf(t)
	return info.encodes, info.decodes, info.dropped
}

// SameDocument reports whether two documents are equal, apart from formatting and the order of members. nil equals none.
func SameDocument(a, b []byte) bool { return a != nil && b != nil && document(a).equals(b) }
