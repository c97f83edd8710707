package anymap

import (
	"encoding/json"
	"fmt"
	"reflect"
)

// ScanEntries is like Scan, but visits each ordered.Entry of an ordered map.
func ScanEntries(m reflect.Value, visit func(entry reflect.Value) bool) bool {
	t := orderedTypeOf(m.Type()).entry
	for entry := range treeOf(m).Range().Entries {
		if !visit(reflect.NewAt(t, entry).Elem()) {
			return false
		}
	}
	return true
}

// AddEntry hands an addressable ordered.Entry over to an ordered map. It fails if the map already had that key.
func AddEntry(m, entry reflect.Value) error {
	if treeOf(m).Set(entry.Addr().UnsafePointer()) {
		return fmt.Errorf("two entries of an ordered.Map have the key %+v", entry.Field(keyField))
	}
	return nil
}

// Marshal returns the JSON of an ordered map.
func Marshal(m reflect.Value) ([]byte, error) {
	if IsNil(m) {
		return []byte("null"), nil
	}
	if containsItself(m) {
		return nil, &json.UnsupportedValueError{Value: m, Str: "encountered a cycle via an ordered.Map"}
	}
	entries := make([]any, 0, Len(m))
	ScanEntries(m, func(entry reflect.Value) bool {
		entries = append(entries, entry.Addr().Interface())
		return true
	})
	return json.Marshal(entries)
}

// Unmarshal replaces an ordered map, unless it fails.
func Unmarshal(data []byte, m reflect.Value) error {
	if err := CheckKey(m.Type()); err != nil {
		return err
	}
	entryType := orderedTypeOf(m.Type()).entry
	list := reflect.New(reflect.SliceOf(reflect.PointerTo(entryType))).Elem()
	if err := json.Unmarshal(data, list.Addr().Interface()); err != nil {
		// It is not wrapped, because a json.UnmarshalTypeError would suggest that the rest of the document has been decoded.
		return fmt.Errorf("in an ordered.Map: %s", err.Error())
	}
	decoded := reflect.New(m.Type()).Elem()
	if !list.IsNil() {
		Make(decoded)
	}
	for i := range list.Len() {
		entry := list.Index(i)
		if entry.IsNil() {
			entry = reflect.New(entryType)
		}
		if err := AddEntry(decoded, entry.Elem()); err != nil {
			return err
		}
	}
	m.Set(decoded)
	return nil
}
