package anymap

import (
	"encoding/json"
	"fmt"
	"reflect"
)

// The JSON of an ordered map is an array of its entries, in the order of their keys. The zero map is null. Marshal and
// Unmarshal implement the JSON methods of ordered.Map. Encoders and decoders that work one entry at a time use
// ScanEntries and AddEntry instead.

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

// AddEntry adds an addressable ordered.Entry to the ordered map m, which keeps its address. The caller must not reuse
// the entry. AddEntry fails if m already had that key, and m must then be discarded.
func AddEntry(m, entry reflect.Value) error {
	if treeOf(m).Set(entry.Addr().UnsafePointer()) {
		return fmt.Errorf("two entries of an ordered.Map have the key %+v", entry.Field(keyField))
	}
	return nil
}

// Marshal returns the JSON of the ordered map m.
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

// Unmarshal replaces the ordered map m with the one in data. If it fails, m is unchanged.
func Unmarshal(data []byte, m reflect.Value) error {
	if err := CheckKey(m.Type()); err != nil {
		return err
	}
	entryType := orderedTypeOf(m.Type()).entry
	list := reflect.New(reflect.SliceOf(reflect.PointerTo(entryType))).Elem()
	if err := json.Unmarshal(data, list.Addr().Interface()); err != nil {
		// err is not wrapped, because a json.UnmarshalTypeError would suggest that the rest of the document has been
		// decoded.
		return fmt.Errorf("in an ordered.Map: %s", err.Error())
	}
	decoded := reflect.New(m.Type()).Elem()
	if !list.IsNil() {
		Make(decoded)
	}
	for i := range list.Len() {
		entry := list.Index(i)
		if entry.IsNil() { // null stands for a zero entry
			entry = reflect.New(entryType)
		}
		if err := AddEntry(decoded, entry.Elem()); err != nil {
			return err
		}
	}
	m.Set(decoded)
	return nil
}
