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

// encoding/json silently skips whatever does not fit the reader's type. To notice that, the reader encodes the decoded
// value again, and looks for stored values that are missing from the new document. Throughout, stored is a part of the
// original JSON, and again is its counterpart in the new JSON.
//
// Not every difference is a loss. The reader's type may have additional fields, a missing value may have been zero, and
// an UnmarshalJSON method may have moved an old member into a new field.

// search looks for a stored value that was lost in decoding.
type search struct {
	notes    Notes    // tell which values were zero, in data format 1
	zeroTest ZeroTest // tells the same in format 2
	at       path     // the path of the current value
	// decoder is the innermost enclosing type that decodes itself, and input is the JSON it was given.
	decoder   reflect.Type
	input     any
	converted map[member]bool // the findings of isConverted
}

// member identifies a member in the input of a type that decodes itself. name is empty for the values of a map.
type member struct {
	decoder reflect.Type
	name    string
}

// documents is like compare, but takes unparsed JSON, and parses large documents only one part at a time.
func (s *search) documents(t reflect.Type, name string, stored, again document) error {
	t = anymap.JSONType(indirect(t))
	switch info := infoOf(t); {
	case info.dropped || again.extends(stored):
		return nil
	case len(stored) < largeDocumentBytes || info.custom() || stored[0] != again[0] || !stored.isComposite():
	case t.Kind() == reflect.Struct:
		return s.fields(t, stored, again.members())
	case isCollection(t) && s.keepsParts(t.Elem(), stored, again):
		return nil
	}
	return s.compare(t, name, parse(stored), parse(again))
}

// fields is documents for a struct. It checks each stored member against the members in again.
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

// keepsParts reports whether each part of a stored map or slice is still there, in order and without a loss. If not,
// the caller parses both documents to make sure, and to find the path.
func (s *search) keepsParts(element reflect.Type, stored, again document) bool {
	defer s.enter("0")() // the step stands for any part, since errors are discarded
	for storedParts, newParts := stored.parts(), again.parts(); storedParts.next(); {
		if !newParts.seek(storedParts.key) || s.documents(element, "", storedParts.value, newParts.value) != nil {
			return false
		}
	}
	return true
}

// compare compares the parsed JSON that was stored for a value with the value's new JSON. t is the value's type, or nil
// if that is unknown. name is its field name, if it is a struct field.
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
	// A type that decodes itself may write the value in another form, so any non-zero result counts as keeping it.
	if sameTree(stored, again) || s.isZero(name, stored) || (t != nil && t == s.decoder && s.decodesToValue()) {
		return nil
	}
	return lossAt(s.at, "has a value that does not fit the type %v", cmp.Or(t, s.decoder, reflect.TypeFor[any]()))
}

// objects compares two objects. It sorts the members, so that every node reports the same loss.
func (s *search) objects(t reflect.Type, stored, again map[string]any) error {
	for _, key := range slices.Sorted(maps.Keys(stored)) {
		if err := s.member(t, key, stored, again); err != nil {
			return err
		}
	}
	return nil
}

// member checks that the member key of the stored object has been kept. t is the type of the object, or nil.
func (s *search) member(t reflect.Type, key string, stored, again map[string]any) (err error) {
	defer s.enter(key)()
	isMap := t != nil && t.Kind() == reflect.Map
	name := key   // the name of the field; empty in a map
	newKey := key // the member's key in the new JSON
	var inner reflect.Type
	if isMap {
		name, inner = "", t.Elem()
	} else if f, ok := lookup(t, key); ok {
		newKey, inner = f.name, f.typ
	}
	value, found := again[newKey]
	switch {
	case found || (inner != nil && !isMap):
		err = s.compare(inner, name, stored[key], value)
	case isMap:
		err = lossAt(s.at, "has a key that does not fit the type %v", t)
	case !s.isZero(name, stored[key]):
		err = lossAt(s.at, "has a value, but the program has no such field")
	}
	// The member is not lost after all if the new JSON merely omits it, or if an unmarshal method has used it.
	l, lost := errors.AsType[*lossError](err)
	if !lost {
		return nil
	}
	fieldIsAbsent := !found && inner != nil && !isMap
	lostAsAWhole := len(l.at) == len(s.at) // as opposed to a part of the member
	switch {
	case fieldIsAbsent && sameJSON(reflect.New(inner).Interface(), stored[key]): // a zero value, which a tag may have left out
		return nil
	case lostAsAWhole && !isRounded(stored[key], value) && s.isConverted(name, stored, key):
		return nil
	}
	return err
}

// enter adds a step to the current path, and returns the function that removes it.
func (s *search) enter(step string) func() {
	s.at = append(s.at, step)
	return func() { s.at = s.at[:len(s.at)-1] }
}

// isRounded reports whether two values are numbers that differ only in their precision.
func isRounded(stored, again any) bool {
	a, isNumber := stored.(json.Number)
	b, _ := again.(json.Number)
	x, _ := a.Float64()
	y, _ := b.Float64()
	return isNumber && float32(x) == float32(y)
}

// arrays compares two arrays.
func (s *search) arrays(t reflect.Type, stored, again []any) error {
	err := s.elements(t, stored, again)
	if err != nil && s.decoder != nil && s.elements(t, sortedByJSON(stored), sortedByJSON(again)) == nil {
		return nil // a set that encodes itself in any order
	}
	return err
}

// sortedByJSON returns a copy of elements in the order of their JSON.
func sortedByJSON(elements []any) []any {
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

// elements compares two arrays position by position.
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

// lookup finds the field of t for a member of an object as encoding/json does: by its exact name, or else without
// regard to case. t may be any type, or nil.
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

// isZero reports whether the parsed JSON stored was written from a zero value, so that dropping it loses nothing. It
// asks the writer's schema, then the notes for the field name, and otherwise goes by how the JSON looks.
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

// maxProbes limits the work of isConverted. If decoders use this many distinct members that match
// no field, the member names are assumed to be data, such as the keys of a former map.
const maxProbes = 64

// isConverted reports whether an UnmarshalJSON method uses a member that appears to be lost, for example to read an old
// format. The member counts as used if removing it changes the decoded value. object is a part of s.input, and is
// changed only temporarily.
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

// decodesToValue reports whether s.decoder produces a non-zero value from s.input.
func (s *search) decodesToValue() bool {
	v, ok := s.decode()
	return ok && !v.IsZero()
}

// decode decodes s.input into a new value of the type s.decoder.
func (s *search) decode() (_ reflect.Value, ok bool) {
	v := reflect.New(s.decoder)
	data, err := json.Marshal(s.input)
	return v.Elem(), err == nil && json.Unmarshal(data, v.Interface()) == nil
}
