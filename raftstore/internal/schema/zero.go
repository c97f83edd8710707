package schema

import (
	"bytes"
	"encoding/json"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

func isNull(data []byte) bool { return len(data) == 0 || string(data) == "null" }

// isZero reports whether JSON was written from a zero value of the type, or from an empty collection. An omitted value is nil.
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

// isZeroAt is a roundtrip.ZeroTest.
func (t *Type) isZeroAt(path []string, data []byte) (zero, known bool) {
	if len(path) == 0 {
		return t.isZero(data), true
	}
	if m := named(t.Members, path[0]); m != nil {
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
	zero = len(path) == 1 && isPartOf(t.Zero, path[0], data)
	return zero, zero
}

func isPartOf(object []byte, name string, data []byte) bool {
	for step, part := range roundtrip.Children(object) {
		if step == name {
			return roundtrip.SameDocument(data, part)
		}
	}
	return false
}

// unquote returns the JSON that the member would have without the tag option "string".
func (m *Member) unquote(data []byte) []byte {
	if !m.Quoted {
		return data
	}
	return unquoted(data)
}

// unquoted returns the JSON within a string, or else data.
func unquoted(data []byte) []byte {
	var text string
	if json.Unmarshal(data, &text) != nil || !json.Valid([]byte(text)) {
		return data
	}
	return bytes.TrimSpace([]byte(text))
}
