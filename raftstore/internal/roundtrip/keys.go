package roundtrip

import (
	"encoding"
	"encoding/json"
	"fmt"
	"reflect"
	"strconv"
	"unicode/utf8"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

// This file converts between the keys of maps and the steps of a path. Links are stored, so these spellings cannot
// change.

// keyText returns the key of a Go map as it appears in JSON, without quotes.
func keyText(key reflect.Value) string {
	if key.Kind() == reflect.String {
		return key.String()
	}
	isNil := key.Kind() == reflect.Pointer && key.IsNil()
	if a, ok := reflect.TypeAssert[encoding.TextAppender](key); ok && !isNil {
		text, _ := a.AppendText(nil) // encoding/json reports the error
		return string(text)
	}
	if m, ok := reflect.TypeAssert[encoding.TextMarshaler](key); ok && !isNil {
		text, _ := m.MarshalText() // encoding/json reports the error
		return string(text)
	}
	switch {
	case key.CanInt():
		return strconv.FormatInt(key.Int(), 10)
	case key.CanUint():
		return strconv.FormatUint(key.Uint(), 10)
	}
	return fmt.Sprint(key)
}

// stepTo returns the step to the entry with this key in m. For either kind of map, that is the JSON of the key, without
// the quotes of a string.
func stepTo(m, key reflect.Value) string {
	if m.Kind() == reflect.Map || hasPlainText(key.Type()) || (key.Kind() != reflect.String && infoOf(key.Type()).text) {
		return keyText(key)
	}
	data, _ := json.Marshal(anymap.Addressable(key).Addr().Interface()) // encoding the map reports the error
	return stepOf(data)
}

// hasPlainText reports whether the step for a key of this type is its keyText even in an ordered map.
func hasPlainText(key reflect.Type) bool { return !infoOf(key).custom() && isReadableKey(key) }

// stepOf returns the step for the JSON of a key.
func stepOf(key []byte) string {
	if hasPrefix(key, `"`) {
		return (&cursor{key: key}).name()
	}
	return string(key)
}

// keyAt is the inverse of stepTo.
func keyAt(m reflect.Value, step string) (reflect.Value, bool) {
	t := anymap.Key(m.Type())
	if m.Kind() == reflect.Map || hasPlainText(t) {
		key, ok := parseKey(t, step)
		if ok && !anymap.Get(m, key).IsValid() {
			key, _ = fixedKey(key)
		}
		return key, ok
	}
	quoted, _ := json.Marshal(step) // can't fail: a string
	// The step does not show whether the key's JSON was a string, so try both.
	for _, data := range [][]byte{quoted, []byte(step)} {
		if key := reflect.New(t); json.Unmarshal(data, key.Interface()) == nil {
			return key.Elem(), true
		}
	}
	return reflect.Value{}, false
}

// hasInvalidText reports whether a key has a string that is not valid UTF-8.
func hasInvalidText(key reflect.Value) bool {
	for _, part := range parts(anymap.Addressable(key)) {
		if hasInvalidText(part) {
			return true
		}
	}
	return key.Kind() == reflect.String && !utf8.ValidString(key.String())
}

// parseKey is the inverse of keyText.
func parseKey(t reflect.Type, text string) (reflect.Value, bool) {
	if t.Kind() == reflect.String {
		return reflect.ValueOf(text).Convert(t), true
	}
	if n, err := strconv.ParseInt(text, 10, 64); err == nil && !infoOf(t).custom() && reflect.ValueOf(n).CanConvert(t) {
		return reflect.ValueOf(n).Convert(t), true
	}
	return unmarshalKey(t, text)
}

// unmarshalKey lets encoding/json decode text as the key of a Go map with keys of type t.
func unmarshalKey(t reflect.Type, text string) (reflect.Value, bool) {
	m := reflect.New(reflect.MapOf(t, reflect.TypeFor[bool]()))
	data, err := json.Marshal(map[string]bool{text: true})
	if err != nil || json.Unmarshal(data, m.Interface()) != nil {
		return reflect.Value{}, false
	}
	return m.Elem().MapKeys()[0], true
}
