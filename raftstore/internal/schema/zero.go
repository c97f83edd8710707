package schema

import (
	"bytes"
	"encoding/json"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// This file interprets the zero values in stored JSON with the help of the writer's types. A zero value may be dropped
// where a real one may not, and the JSON alone does not show which is which: "0" may be an unset decimal, and false
// behind a pointer is a value.

// isNull reports whether data is null, or was omitted.
func isNull(data []byte) bool { return len(data) == 0 || string(data) == "null" }

// isZero reports whether data was written from the zero value of t, or from an empty collection. data is nil if the
// value was omitted.
func (t *Type) isZero(data []byte) bool {
	switch text := string(data); {
	case isNull(data), t.Encodes && roundtrip.SameDocument(data, t.Zero):
		return true
	case t.Kind == kindMap, t.Kind == kindOrdered, t.Kind == kindSlice:
		return text == "{}" || text == "[]"
	case t.Encodes, t.Kind == kindPointer, t.Kind == kindAny:
		return false
	case t.Kind != kindStruct && t.Kind != kindArray:
		return text == `""` || text == "0" || text == "false"
	}
	for step, part := range roundtrip.Children(data) {
		if zero, _ := t.isZeroAt([]string{step}, part); !zero {
			return false
		}
	}
	return true
}

// isZeroAt is isZero for the part of t that path leads to. It implements roundtrip.ZeroTest.
func (t *Type) isZeroAt(path []string, data []byte) (zero, known bool) {
	if len(path) == 0 {
		return t.isZero(data), true
	}
	if m := findMember(t.Members, path[0]); m != nil {
		if t.Encodes && len(path) == 1 && isPartOf(t.Zero, m.Name, data) { // the method may write the member in another way
			return true, true
		}
		return m.Type.isZeroAt(path[1:], m.unquote(data))
	}
	switch {
	case t.Kind == kindPointer:
		return t.Elem.isZeroAt(path, data)
	case t.Kind == kindOrdered && len(path) == 1: // an entry
		return false, true
	case t.Kind == kindOrdered && path[1] == "Key":
		return t.Key.isZeroAt(path[2:], data)
	case t.Kind == kindOrdered:
		return t.Elem.isZeroAt(path[2:], data)
	case t.Elem != nil:
		return t.Elem.isZeroAt(path[1:], data)
	}
	// The schema has no such member, so a marshal method has written it. It is only known to be zero if the method
	// writes the same for the zero value.
	zero = len(path) == 1 && isPartOf(t.Zero, path[0], data)
	return zero, zero
}

// isPartOf reports whether the JSON object has the member name, with a value that equals data.
func isPartOf(object []byte, name string, data []byte) bool {
	for step, part := range roundtrip.Children(object) {
		if step == name {
			return roundtrip.SameDocument(data, part)
		}
	}
	return false
}

// unquote returns the JSON that m would have without the tag option "string". Anything but a string with valid JSON in it
// stays as it is.
func (m *Member) unquote(data []byte) []byte {
	if !m.Quoted {
		return data
	}
	var text string
	if json.Unmarshal(data, &text) != nil || !json.Valid([]byte(text)) {
		return data
	}
	return bytes.TrimSpace([]byte(text))
}
