package roundtrip

import (
	"bytes"
	"encoding/json"
	"maps"
	"math/big"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// findLoss compares a stored document with the JSON of what was decoded from it, to which v points.
func findLoss(v reflect.Value, stored []byte, notes Notes) error {
	again, err := json.Marshal(v.Interface())
	if err != nil {
		return locate(v.Elem(), err)
	}
	if bytes.Equal(again, stored) {
		return nil
	}
	s := search{notes: notes, converted: map[member]bool{}}
	return s.compare(v.Type(), "", parse(stored), parse(again))
}

// parse returns valid JSON as maps, slices and scalars. Numbers keep all their digits.
func parse(data []byte) (tree any) {
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	_ = d.Decode(&tree) // it is valid
	return tree
}

// sameJSON reports whether two values have the same JSON, apart from its notation.
func sameJSON(a, b any) bool {
	x, errX := json.Marshal(a)
	y, errY := json.Marshal(b)
	return errX == nil && errY == nil && (bytes.Equal(x, y) || sameTree(parse(x), parse(y)))
}

func sameTree(a, b any) bool {
	switch a := a.(type) {
	case map[string]any:
		b, ok := b.(map[string]any)
		return ok && maps.EqualFunc(a, b, sameTree)
	case []any:
		b, ok := b.([]any)
		return ok && slices.EqualFunc(a, b, sameTree)
	case json.Number:
		b, ok := b.(json.Number)
		return ok && sameNumber(a, b)
	}
	return a == b
}

func sameNumber(a, b json.Number) bool {
	if a == b {
		return true
	}
	precision := uint(64 + 4*(len(a)+len(b))) // more bits than the digits need
	x, _, errX := big.ParseFloat(string(a), 10, precision, big.ToNearestEven)
	y, _, errY := big.ParseFloat(string(b), 10, precision, big.ToNearestEven)
	return errX == nil && errY == nil && x.Cmp(y) == 0
}

// search looks for a stored value that did not arrive.
type search struct {
	notes Notes
	at    path
	// decoder is the innermost enclosing type that decodes itself, and input what it was given.
	decoder   reflect.Type
	input     any
	converted map[member]bool
}

// member is a place in the input of a decoder. The name is empty for elements and map values.
type member struct {
	decoder reflect.Type
	name    string
}

// compare compares the stored JSON of a value with its new JSON. t is its type, or nil if that is
// unknown. name is that of its field, if it is one.
func (s *search) compare(t reflect.Type, name string, stored, again any) error {
	for t != nil && t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if t != nil && infoOf(t).decodes {
		if infoOf(t).dropped {
			return nil
		}
		defer func(t reflect.Type, input any) { s.decoder, s.input = t, input }(s.decoder, s.input)
		s.decoder, s.input = t, stored
	}
	switch stored := stored.(type) {
	case map[string]any:
		if again, ok := again.(map[string]any); ok {
			return s.objects(t, stored, again)
		}
	case []any:
		if again, ok := again.([]any); ok {
			return s.arrays(t, stored, again)
		}
	}
	if sameTree(stored, again) || s.isZero(name, stored) || t != nil && t == s.decoder && s.decodesToValue() {
		return nil
	}
	return lossAt(s.at, "has a value that does not fit the type %v", t)
}

func (s *search) objects(t reflect.Type, stored, again map[string]any) error {
	for _, key := range slices.Sorted(maps.Keys(stored)) {
		s.at = append(s.at, key)
		name, newKey, isMap := key, key, t != nil && t.Kind() == reflect.Map
		var inner reflect.Type
		if isMap {
			name, inner = "", t.Elem()
		} else if f, ok := lookup(t, key); ok {
			newKey, inner = f.name, f.typ
		}
		var err error
		switch value, found := again[newKey]; {
		case found || inner != nil && !isMap:
			err = s.compare(inner, name, stored[key], value)
			if err != nil && !found && s.omitted(inner, stored[key]) {
				err = nil
			}
		case isMap:
			err = lossAt(s.at, "has a key that does not fit the type %v", t)
		case !s.isZero(name, stored[key]):
			err = lossAt(s.at, "has a value, but the program has no such field")
		}
		if err != nil && !s.isConverted(name, stored, key, err) {
			return err
		}
		s.at = s.at[:len(s.at)-1]
	}
	return nil
}

func (s *search) arrays(t reflect.Type, stored, again []any) error {
	var inner reflect.Type
	if t != nil && (t.Kind() == reflect.Slice || t.Kind() == reflect.Array) {
		inner = t.Elem()
	}
	for i, value := range stored {
		s.at = append(s.at, strconv.Itoa(i))
		switch {
		case i < len(again):
			if err := s.compare(inner, "", value, again[i]); err != nil {
				return err
			}
		case !s.isZero("", value):
			return lossAt(s.at, "is beyond the end of the type %v", t)
		}
		s.at = s.at[:len(s.at)-1]
	}
	return nil
}

// lookup finds the field for a member of an object as encoding/json does. t may be any type, or nil.
func lookup(t reflect.Type, key string) (field, bool) {
	if t == nil {
		return field{}, false
	}
	all := members(t)
	i := slices.IndexFunc(all, func(f field) bool { return f.name == key })
	if i < 0 {
		i = slices.IndexFunc(all, func(f field) bool { return strings.EqualFold(f.name, key) })
	}
	if i < 0 {
		return field{}, false
	}
	return all[i], true
}

func (s *search) isZero(name string, stored any) bool {
	switch {
	case stored == nil || slices.Contains(s.notes.Zero, name):
		return true
	case slices.Contains(s.notes.Set, name):
		return false
	}
	switch v := stored.(type) {
	case map[string]any:
		return len(v) == 0
	case []any:
		return len(v) == 0
	case json.Number:
		return sameNumber(v, "0")
	}
	return stored == "" || stored == false || stored == "0001-01-01T00:00:00Z"
}

// omitted reports whether a field is missing from the new JSON only because its tag omits zero.
func (s *search) omitted(t reflect.Type, stored any) bool {
	return sameJSON(reflect.New(t).Interface(), stored)
}

// isConverted reports whether an UnmarshalJSON method uses a member that seems lost, as one that
// reads old formats does. It does if its result changes without the member.
func (s *search) isConverted(name string, object map[string]any, key string, lost error) bool {
	if l, ok := lost.(*loss); s.decoder == nil || !ok || len(l.at) != len(s.at) { //nolint:errorlint // never wrapped
		return false
	}
	m := member{s.decoder, name}
	if !s.converted[m] {
		with, ok := s.decode()
		value := object[key]
		delete(object, key)
		without, _ := s.decode()
		object[key] = value
		s.converted[m] = ok && (&comparison{message: true}).values(with, without) != nil
	}
	return s.converted[m]
}

// decodesToValue reports whether the decoder makes something other than zero of its input.
func (s *search) decodesToValue() bool {
	v, ok := s.decode()
	return ok && !v.IsZero()
}

func (s *search) decode() (_ reflect.Value, ok bool) {
	v := reflect.New(s.decoder)
	data, err := json.Marshal(s.input)
	return v.Elem(), err == nil && json.Unmarshal(data, v.Interface()) == nil
}
