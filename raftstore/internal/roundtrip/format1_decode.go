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

// DecodeExact is like Decode. It also reports whether the document appears to have been written from
// exactly this type: it has no extra or missing members.
func (c Codec) DecodeExact(data []byte, notes Notes) (v any, exact bool, err error) {
	data = bytes.TrimSpace(data)
	v, err = c.unmarshal(data, notes.TypeHash)
	switch mismatch := errors.As(err, new(*json.UnmarshalTypeError)); {
	case mismatch && notes.TypeHash == "": // readers that predate notes also reject this document
		_, lost := findLoss(reflect.ValueOf(v), data, notes)
		err = cmp.Or(lost, err)
	case mismatch, err == nil && notes.TypeHash != c.shape: // Unmarshal skips a value of the wrong type, which may have been zero
		exact, err = findLoss(reflect.ValueOf(v), data, notes)
	}
	if err == nil {
		err = notes.Restore(v)
	}
	if err != nil {
		return v, false, err
	}
	return v, exact || notes.TypeHash == c.shape, nil
}

// MayBeExact is a quick test that returns false only if DecodeExact would. data must be valid JSON, or empty.
func (c Codec) MayBeExact(data []byte, notes Notes) bool {
	data = bytes.TrimSpace(data)
	return notes.TypeHash == c.shape || (len(data) > 0 && mayWrite(c.typ, data))
}

// findLoss re-encodes the value that v points to, and compares the result with the stored document
// that it was decoded from. exact reports whether the two are the same.
func findLoss(v reflect.Value, stored document, notes Notes) (exact bool, err error) {
	again, err := encodeAgain(v, len(stored))
	if err != nil {
		return false, err
	}
	binary := func(f field) bool { return f.binary && !f.hidden }
	if notes.TypeHash != "" && (len(notes.Binary) > 0 || mayContain(v.Type(), binary, true, map[reflect.Type]bool{})) {
		if err := usageOf(v).checkBinaryFields(notes); err != nil {
			return false, err
		}
	}
	if again.extends(stored) && len(again) > len(stored) {
		return false, nil
	}
	if again.equals(stored) {
		return true, nil
	}
	s := search{notes: notes, converted: map[member]bool{}}
	return false, s.documents(v.Type(), "", stored, again)
}

// mayWrite returns false if no value of type t has this JSON. It looks only at the start of each collection.
func mayWrite(t reflect.Type, data document) bool {
	const samples = 16
	t = anymap.JSONType(indirect(t))
	info, kind := infoOf(t), t.Kind()
	switch {
	case info.encodes || kind == reflect.Interface || kind == reflect.Pointer || data[0] == 'n':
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
	for c, n := data.parts(), 0; n < samples && c.next(); n++ {
		if !mayWrite(t.Elem(), c.value) {
			return false
		}
	}
	return true
}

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
