package roundtrip

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

// search looks for a stored value that was lost in decoding.
type search struct {
	notes    Notes    // in format 1
	zeroTest ZeroTest // in format 2
	at       path
	// decoder is the innermost enclosing type that decodes itself, and input is the JSON it was given.
	decoder   reflect.Type
	input     any
	converted map[member]bool
}

// member is a place in the input of a decoder. The name is empty for elements and map values.
type member struct {
	decoder reflect.Type
	name    string
}

// documents is like compare, but parses large documents one part at a time.
func (s *search) documents(t reflect.Type, name string, stored, again document) error {
	t = anymap.JSONType(indirect(t))
	switch info := infoOf(t); {
	case info.dropped || again.extends(stored):
		return nil
	case len(stored) < largeDocument || info.custom() || stored[0] != again[0] || !stored.isComposite():
	case t.Kind() == reflect.Struct:
		return s.fields(t, stored, again.members())
	case isCollection(t) && s.keepsParts(t.Elem(), stored, again):
		return nil
	}
	return s.compare(t, name, parse(stored), parse(again))
}

func (s *search) fields(t reflect.Type, stored document, again map[string]document) (err error) {
	for c := stored.parts(); err == nil && c.next(); {
		key := c.name()
		if f, ok := lookup(t, key); ok && again[f.name] != nil {
			leave := s.enter(key)
			err = s.documents(f.typ, key, c.value, again[f.name])
			leave()
		} else if !bytes.Equal(c.value, again[key]) {
			err = s.member(t, key, map[string]any{key: parse(c.value)}, nil)
		}
	}
	return err
}

// keepsParts reports whether each part of a stored map or slice is still there, in order and without a loss.
func (s *search) keepsParts(element reflect.Type, stored, again document) bool {
	defer s.enter("0")() // any part
	for before, now := stored.parts(), again.parts(); before.next(); {
		if !now.seek(before.key) || s.documents(element, "", before.value, now.value) != nil {
			return false
		}
	}
	return true
}

// compare compares the stored JSON of a value with its new JSON. t is its type, or nil if that is
// unknown. name is its field name, if it is a struct field.
func (s *search) compare(t reflect.Type, name string, stored, again any) error {
	for t != nil && t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if t != nil {
		t = anymap.JSONType(t)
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
	return lossAt(s.at, "has a value that does not fit the type %v", cmp.Or(t, s.decoder, reflect.TypeFor[any]()))
}

func (s *search) objects(t reflect.Type, stored, again map[string]any) error {
	for _, key := range slices.Sorted(maps.Keys(stored)) {
		if err := s.member(t, key, stored, again); err != nil {
			return err
		}
	}
	return nil
}

func (s *search) member(t reflect.Type, key string, stored, again map[string]any) (err error) {
	defer s.enter(key)()
	name, newKey, isMap := key, key, t != nil && t.Kind() == reflect.Map
	var inner reflect.Type
	if isMap {
		name, inner = "", t.Elem()
	} else if f, ok := lookup(t, key); ok {
		newKey, inner = f.name, f.typ
	}
	value, found := again[newKey]
	switch {
	case found || inner != nil && !isMap:
		err = s.compare(inner, name, stored[key], value)
	case isMap:
		err = lossAt(s.at, "has a key that does not fit the type %v", t)
	case !s.isZero(name, stored[key]):
		err = lossAt(s.at, "has a value, but the program has no such field")
	}
	l, lost := errors.AsType[*loss](err)
	switch {
	case !lost, !found && inner != nil && !isMap && s.omitted(inner, stored[key]):
		return nil
	case len(l.at) == len(s.at) && !rounded(stored[key], value) && s.isConverted(name, stored, key):
		return nil
	}
	return err
}

// enter extends the path, and returns the function that undoes this.
func (s *search) enter(step string) func() {
	s.at = append(s.at, step)
	return func() { s.at = s.at[:len(s.at)-1] }
}

// rounded reports whether two values are numbers that differ only in their precision.
func rounded(stored, again any) bool {
	a, isNumber := stored.(json.Number)
	b, _ := again.(json.Number)
	x, _ := a.Float64()
	y, _ := b.Float64()
	return isNumber && float32(x) == float32(y)
}

func (s *search) arrays(t reflect.Type, stored, again []any) error {
	err := s.elements(t, stored, again)
	if err != nil && s.decoder != nil && s.elements(t, sorted(stored), sorted(again)) == nil {
		return nil // a set that encodes itself in any order
	}
	return err
}

func sorted(elements []any) []any {
	type keyed struct {
		text  []byte
		value any
	}
	all := make([]keyed, len(elements))
	for i, e := range elements {
		all[i].value = e
		all[i].text, _ = json.Marshal(e) // it was parsed from JSON
	}
	slices.SortFunc(all, func(a, b keyed) int { return bytes.Compare(a.text, b.text) })
	result := make([]any, len(all))
	for i, e := range all {
		result[i] = e.value
	}
	return result
}

func (s *search) elements(t reflect.Type, stored, again []any) (err error) {
	var inner reflect.Type
	if t != nil && (t.Kind() == reflect.Slice || t.Kind() == reflect.Array) {
		inner = t.Elem()
	}
	for i := 0; i < len(stored) && err == nil; i++ {
		leave := s.enter(strconv.Itoa(i))
		switch {
		case i < len(again):
			err = s.compare(inner, "", stored[i], again[i])
		case !s.isZero("", stored[i]):
			err = lossAt(s.at, "is beyond the end of the type %v", cmp.Or(t, s.decoder))
		}
		leave()
	}
	return err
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
	if s.zeroTest != nil {
		data, _ := json.Marshal(stored) // it was parsed from JSON
		if zero, known := s.zeroTest(s.at, data); known {
			return zero
		}
	}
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

// maxProbes limits the work of isConverted. If decoders use this many distinct members that match
// no field, the member names are assumed to be data, such as the keys of a former map.
const maxProbes = 64

// isConverted reports whether an UnmarshalJSON method uses a member that appears to be lost, for example
// to read an old format. The member counts as used if removing it changes the decoded value.
func (s *search) isConverted(name string, object map[string]any, key string) bool {
	if s.decoder == nil {
		return false
	}
	m := member{s.decoder, name}
	if !s.converted[m] && len(s.converted) < maxProbes {
		with, ok := s.decode()
		value := object[key]
		delete(object, key)
		without, _ := s.decode()
		object[key] = value
		s.converted[m] = ok && (&comparison{message: true, strict: true}).values(with, without) != nil
	}
	used, probed := s.converted[m]
	return used || !probed
}

// decodesToValue reports whether the decoder produces a nonzero value from its input.
func (s *search) decodesToValue() bool {
	v, ok := s.decode()
	return ok && !v.IsZero()
}

func (s *search) decode() (_ reflect.Value, ok bool) {
	v := reflect.New(s.decoder)
	data, err := json.Marshal(s.input)
	return v.Elem(), err == nil && json.Unmarshal(data, v.Interface()) == nil
}
