package roundtrip

import (
	"encoding/json"
	"iter"
	"reflect"
	"unicode/utf8"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

// In a path, the step to an entry of either kind of map is the JSON of its key, without the quotes of a string.

func stepTo(m, key reflect.Value) string {
	if m.Kind() == reflect.Map || hasPlainText(key.Type()) {
		return keyText(key)
	}
	data, _ := json.Marshal(addressable(key).Addr().Interface()) // encoding the map reports the error
	return stepOf(data)
}

func hasPlainText(key reflect.Type) bool { return !infoOf(key).custom() && isReadableKey(key) }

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
		return parseKey(t, step)
	}
	quoted, _ := json.Marshal(step) // can't fail: a string
	for _, data := range [][]byte{quoted, []byte(step)} {
		if key := reflect.New(t); json.Unmarshal(data, key.Interface()) == nil {
			return key.Elem(), true
		}
	}
	return reflect.Value{}, false
}

// hasInvalidText reports whether a key has a string that is not valid UTF-8.
func hasInvalidText(key reflect.Value) bool {
	for _, part := range parts(addressable(key)) {
		if hasInvalidText(part) {
			return true
		}
	}
	return key.Kind() == reflect.String && !utf8.ValidString(key.String())
}

// Entry is an entry in the JSON of a map.
type Entry struct {
	Step  string
	Key   []byte // only in an ordered map
	Value []byte
}

// Entries yields the entries in the valid JSON of either kind of map.
func Entries(data []byte) iter.Seq[Entry] {
	return func(yield func(Entry) bool) {
		for step, part := range Children(data) {
			e := Entry{Step: step, Value: part}
			if data[0] == '[' {
				e = orderedEntry(part)
			}
			if !yield(e) {
				return
			}
		}
	}
}

func orderedEntry(data []byte) (e Entry) {
	for name, part := range Children(data) {
		if name == "Key" {
			e.Step, e.Key = stepOf(part), part
		} else {
			e.Value = part
		}
	}
	return e
}
