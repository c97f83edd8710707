package roundtrip

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

// A result from another release may lose a value, because no replicated state depends on it. But if a field has been
// renamed, the caller would silently get zero instead of the value. This file detects that case where no schema tells
// which fields the writer had: in data format 1, and within types that have their own JSON methods.

// Hints say what a document cannot show about the type that it was written from. Each hint consists of a prefix, the
// name of a field's parent field, a dot, and the field's own name, as in "?Order.Note". nil means that the writer's
// type is unknown.
type Hints []string

// The prefixes of hints.
const (
	hintMayBeAbsent = "?" // JSON leaves the field out if it is empty
	hintMayLookZero = "*" // the field is a pointer or an interface, so 0 or "" is a value
)

// has reports whether there is a hint with this prefix for a field. Like encoding/json, it ignores case.
func (h Hints) has(prefix, parent, name string) bool {
	return slices.ContainsFunc(h, func(hint string) bool { return strings.EqualFold(hint, prefix+parent+"."+name) })
}

// Hints returns the sorted hints for the codec's type. The result is never nil.
func (c Codec) Hints() Hints {
	hints := Hints{}
	hints.collect(nesting{"", c.typ}, map[nesting]bool{})
	slices.Sort(hints)
	return slices.Compact(hints)
}

// nesting is a type together with the name of the innermost field that contains it, which is "" at the top.
type nesting struct {
	field string
	typ   reflect.Type
}

// collect appends the hints for all fields within n.typ.
func (h *Hints) collect(n nesting, seen map[nesting]bool) {
	n.typ = anymap.JSONType(n.typ)
	if seen[n] || !mayHaveFields(n.typ) || n.typ.Kind() == reflect.Interface {
		return
	}
	seen[n] = true
	if n.typ.Kind() != reflect.Struct {
		h.collect(nesting{n.field, n.typ.Elem()}, seen)
		return
	}
	for _, f := range members(n.typ) {
		if mayBeLeftOut(n.typ, f) {
			*h = append(*h, hintMayBeAbsent+n.field+"."+f.name)
		}
		if f.mayLookZero() {
			*h = append(*h, hintMayLookZero+n.field+"."+f.name)
		}
		h.collect(nesting{f.name, f.typ}, seen)
	}
}

// mayBeLeftOut reports whether a member of the struct t may be absent from its JSON.
func mayBeLeftOut(t reflect.Type, f field) bool {
	inEmbeddedPointer := func(p placedField) bool { return p.key == f.name && p.optional }
	return f.omitEmpty || f.omitZero || slices.ContainsFunc(infoOf(t).layout, inEmbeddedPointer)
}

// CheckRenamed returns an error if data has a value that the codec's type has no field for, and also lacks one of that
// type's fields. The value may then belong in that field. Either alone only shows that a field was removed or added.
// writer has the hints of the type that wrote data.
func (c Codec) CheckRenamed(data []byte, writer Hints) error {
	s := renameSearch{writer: writer}
	s.value(nesting{"", c.typ}, parse(data))
	if s.unknown == nil || s.missing == nil {
		return nil
	}
	return fmt.Errorf("it has a value for %v, which %v lacks, and none for %v", s.unknown, c.typ, s.missing)
}

// renameSearch walks through a parsed document together with the reader's type.
type renameSearch struct {
	writer Hints
	// at is the current path. unknown is that of a stored value without a field, and missing is that of a field without
	// a stored value. The last two are nil until one is found.
	at, unknown, missing path
}

// value searches the parsed JSON stored, which is read as n.typ.
func (s *renameSearch) value(n nesting, stored any) {
	for n.typ.Kind() == reflect.Pointer {
		n.typ = n.typ.Elem()
	}
	n.typ = anymap.JSONType(n.typ)
	object, isObject := stored.(map[string]any)
	list, isList := stored.([]any)
	switch kind := n.typ.Kind(); {
	case infoOf(n.typ).dropped:
	case isObject && kind == reflect.Struct:
		s.fields(n, object)
	case isObject && kind == reflect.Map:
		for _, key := range slices.Sorted(maps.Keys(object)) {
			s.part(key, nesting{n.field, n.typ.Elem()}, object[key])
		}
	case isList && (kind == reflect.Slice || kind == reflect.Array):
		for i, element := range list {
			s.part(strconv.Itoa(i), nesting{n.field, n.typ.Elem()}, element)
		}
	}
}

// part calls value for a part of the current value.
func (s *renameSearch) part(step string, n nesting, stored any) {
	s.at = append(s.at, step)
	s.value(n, stored)
	s.at = s.at[:len(s.at)-1]
}

// fields matches the members of a stored object with the fields of the struct n.typ.
func (s *renameSearch) fields(n nesting, stored map[string]any) {
	methods := ownMethodsOf(n.typ, stored)
	present := map[string]bool{}
	hasUnknown := false
	for _, key := range slices.Sorted(maps.Keys(stored)) {
		if f, ok := lookup(n.typ, key); ok {
			present[f.name] = true
			s.part(key, nesting{f.name, f.typ}, stored[key])
		} else if s.holdsValue(n.field, key, stored[key]) && !methods.usesMember(key) {
			hasUnknown = true
			s.unknown = slices.Concat(s.at, path{key})
		}
	}
	for _, f := range members(n.typ) {
		if !present[f.name] && !infoOf(f.typ).dropped && !s.wasLeftOut(n, f, hasUnknown) && !methods.providesField(n.typ, f) {
			s.missing = slices.Concat(s.at, path{f.name})
		}
	}
	for name, value := range methods.written { // the methods may use other names than the fields
		_, isField := lookup(n.typ, name)
		if _, isStored := stored[name]; !isField && !isStored && looksZero(value) {
			s.missing = slices.Concat(s.at, path{name})
		}
	}
}

// holdsValue reports whether a member may have been written from a field that was not zero.
func (s *renameSearch) holdsValue(parent, name string, stored any) bool {
	return !looksZero(stored) || (stored != nil && s.writer.has(hintMayLookZero, parent, name))
}

// looksZero reports whether parsed JSON looks like a zero value. An object with members never does, because it may be a
// map.
func looksZero(stored any) bool { return new(search).isZero("", stored) }

// wasLeftOut reports whether the writer had the absent field f, and omitted it because it was empty. If the writer's
// type is unknown, that is assumed of an optional field, unless the same object also has an unknown value.
func (s *renameSearch) wasLeftOut(n nesting, f field, besideUnknown bool) bool {
	if s.writer == nil {
		return mayBeLeftOut(n.typ, f) && !besideUnknown
	}
	return s.writer.has(hintMayBeAbsent, n.field, f.name)
}

// ownMethods shows what the JSON methods of a struct make of a stored object. They may compute members, read those of
// an earlier release, and leave fields out. The zero value is for a struct without such methods.
type ownMethods struct {
	typ             reflect.Type
	stored, written map[string]any // the object, and what writeAgain makes of it
}

func ownMethodsOf(t reflect.Type, stored map[string]any) ownMethods {
	if !infoOf(t).custom() {
		return ownMethods{}
	}
	return ownMethods{t, stored, writeAgain(t, stored)}
}

// writeAgain decodes stored as the type t, encodes the result, and returns that as a parsed object.
func writeAgain(t reflect.Type, stored map[string]any) map[string]any {
	v := reflect.New(t).Interface()
	data, _ := json.Marshal(stored) // it was parsed from JSON
	_ = json.Unmarshal(data, v)     // the caller reports the error when it decodes the result
	data, _ = json.Marshal(v)
	written, _ := parse(data).(map[string]any)
	return written
}

// usesMember reports whether the methods write the member name, or read it. They read it if removing it changes what
// they write.
func (m ownMethods) usesMember(name string) bool {
	if _, written := m.written[name]; written || m.typ == nil {
		return written
	}
	without := maps.Clone(m.stored)
	delete(without, name)
	return !sameTree(m.written, writeAgain(m.typ, without))
}

// providesField reports whether the methods fill in the field f of t, which is not stored, or never store it.
func (m ownMethods) providesField(t reflect.Type, f field) bool {
	if m.typ == nil {
		return false
	}
	if value, written := m.written[f.name]; written {
		return !looksZero(value) && !sameTree(value, zeroOf(f.typ))
	}
	return !mayBeLeftOut(t, f)
}

// zeroOf returns the parsed JSON of the zero value of t.
func zeroOf(t reflect.Type) any {
	data, _ := json.Marshal(reflect.New(t).Interface()) // a failure matches no value
	return parse(data)
}
