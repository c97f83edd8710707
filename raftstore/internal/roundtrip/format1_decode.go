package roundtrip

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"reflect"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

// This file decodes a document whose type is known only by its hash. It finds out whether a value was lost, and whether
// the codec's type may be the one that wrote the document, by which package typed picks a conversion.

// DecodeExact is like Decode. It also reports whether the document appears to have been written from
// exactly this type: it has no extra or missing members.
func (c Codec) DecodeExact(data []byte, notes Notes) (v any, exact bool, err error) {
	data = bytes.TrimSpace(data)
	v, err = c.unmarshal(data, notes.TypeHash)
	switch mismatch := errors.As(err, new(*json.UnmarshalTypeError)); {
	case mismatch && notes.TypeHash == "": // readers that predate notes also reject this document
		_, lossErr := checkNoLoss(reflect.ValueOf(v), data, notes)
		err = cmp.Or(lossErr, err)
	case mismatch, err == nil && notes.TypeHash != c.typeHash:
		// Unmarshal skips a value of the wrong type and goes on. That is no loss if the value was zero.
		exact, err = checkNoLoss(reflect.ValueOf(v), data, notes)
	}
	if err == nil {
		err = notes.Restore(v)
	}
	if err != nil {
		return v, false, err
	}
	return v, exact || notes.TypeHash == c.typeHash, nil
}

// MayBeExact is a quick test that returns false only if DecodeExact would. data must be valid JSON, or empty.
func (c Codec) MayBeExact(data []byte, notes Notes) bool {
	data = bytes.TrimSpace(data)
	return notes.TypeHash == c.typeHash || (len(data) > 0 && mayWrite(c.typ, data))
}

// checkNoLoss returns an error if the value that v points to lacks a non-zero value of stored, the document that it was
// decoded from. It finds out by encoding the value again. exact reports whether the two documents are the same.
func checkNoLoss(v reflect.Value, stored document, notes Notes) (exact bool, err error) {
	again, err := encodeAgain(v, len(stored))
	if err != nil {
		return false, err
	}
	isStoredBinary := func(f field) bool { return f.binary && !f.hidden }
	if notes.TypeHash != "" && (len(notes.Binary) > 0 || mayContain(v.Type(), isStoredBinary, true, map[reflect.Type]bool{})) {
		if err := usageOf(v).checkBinaryFields(notes); err != nil {
			return false, err
		}
	}
	if again.extends(stored) && len(again) > len(stored) { // the reader's type only adds to what was stored
		return false, nil
	}
	if again.equals(stored) {
		return true, nil
	}
	s := search{notes: notes, converted: map[member]bool{}}
	return false, s.documents(v.Type(), "", stored, again)
}

// mayWrite reports whether a value of type t may have data as its JSON. It looks only at the start of each collection,
// and returns true when in doubt. data must not be empty.
func mayWrite(t reflect.Type, data document) bool {
	const maxElements = 16
	t = anymap.JSONType(indirect(t))
	info, kind := infoOf(t), t.Kind()
	switch {
	case info.encodes || kind == reflect.Interface || kind == reflect.Pointer || data[0] == 'n': // only null starts with n
		return true
	case (data[0] == '{') != (kind == reflect.Struct || kind == reflect.Map):
		return false
	case kind == reflect.Struct:
		return info.layout == nil || mayWriteFields(info.layout, data)
	case !data.isComposite():
		return kind != reflect.String || data[0] == '"' || t == numberType
	case !mayHaveFields(t):
		return false
	}
	for c, n := data.parts(), 0; n < maxElements && c.next(); n++ {
		if !mayWrite(t.Elem(), c.value) {
			return false
		}
	}
	return true
}

// mayWriteFields is mayWrite for a struct with this layout. Each member of data must fit a field, and each field that
// is not optional must be present.
func mayWriteFields(layout []placedField, data document) bool {
	found := map[string]bool{}
	for c := data.parts(); c.next(); {
		key := c.name()
		i := slices.IndexFunc(layout, func(f placedField) bool { return f.key == key })
		if i < 0 || !mayWrite(layout[i].Type, c.value) {
			return false
		}
		found[key] = true
	}
	return !slices.ContainsFunc(layout, func(f placedField) bool { return !f.optional && !found[f.key] })
}
