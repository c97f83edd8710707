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

// Hints say what a document cannot show about the type that it was written from. Each is a mark, the name of a field's
// parent field, a dot, and the field's own name. nil means that the type is unknown.
type Hints []string

// The marks.
const (
	mayBeAbsent = "?" // JSON leaves the field out if it is empty
	mayLookZero = "*" // it is a pointer or an interface, so that 0 or "" is a value
)

func (h Hints) has(mark, parent, name string) bool {
	return slices.ContainsFunc(h, func(hint string) bool { return strings.EqualFold(hint, mark+parent+"."+name) })
}

// Hints returns those of the codec's type, sorted. They are not nil.
func (c Codec) Hints() Hints {
	hints := Hints{}
	hints.collect(nesting{"", c.typ}, map[nesting]bool{})
	slices.Sort(hints)
	return slices.Compact(hints)
}

// nesting is a type within a field.
type nesting struct {
	field string
	typ   reflect.Type
}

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
			*h = append(*h, mayBeAbsent+n.field+"."+f.name)
		}
		if f.mayLookZero() {
			*h = append(*h, mayLookZero+n.field+"."+f.name)
		}
		h.collect(nesting{f.name, f.typ}, seen)
	}
}

// mayBeLeftOut reports whether a member of the struct t may be absent from its JSON.
func mayBeLeftOut(t reflect.Type, f field) bool {
	inEmbeddedPointer := func(p placedField) bool { return p.key == f.name && p.optional }
	return f.omitEmpty || f.omitZero || slices.ContainsFunc(infoOf(t).layout, inEmbeddedPointer)
}

// CheckRenamed returns an error if a document has a value that the codec's type has no field for, and also lacks
// one of its fields. The value may then belong in that field. Either alone only shows that a field was added or removed.
func (c Codec) CheckRenamed(data []byte, writer Hints) error {
	s := renameSearch{writer: writer}
	s.value(nesting{"", c.typ}, parse(data))
	if s.unknown == nil || s.missing == nil {
		return nil
	}
	return fmt.Errorf("it has a value for %v, which %v lacks, and none for %v", s.unknown, c.typ, s.missing)
}

type renameSearch struct {
	writer               Hints
	at, unknown, missing path
}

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

func (s *renameSearch) part(step string, n nesting, stored any) {
	s.at = append(s.at, step)
	s.value(n, stored)
	s.at = s.at[:len(s.at)-1]
}

func (s *renameSearch) fields(n nesting, stored map[string]any) {
	own := ownMethodsOf(n.typ, stored)
	present := map[string]bool{}
	hasUnknown := false
	for _, key := range slices.Sorted(maps.Keys(stored)) {
		if f, ok := lookup(n.typ, key); ok {
			present[f.name] = true
			s.part(key, nesting{f.name, f.typ}, stored[key])
		} else if s.holdsValue(n.field, key, stored[key]) && !own.know(key) {
			hasUnknown = true
			s.unknown = slices.Concat(s.at, path{key})
		}
	}
	for _, f := range members(n.typ) {
		if !present[f.name] && !infoOf(f.typ).dropped && !s.wasLeftOut(n, f, hasUnknown) && !own.provide(n.typ, f) {
			s.missing = slices.Concat(s.at, path{f.name})
		}
	}
	for name, value := range own.written { // the methods may use other names than the fields
		_, isField := lookup(n.typ, name)
		if _, isStored := stored[name]; !isField && !isStored && looksZero(value) {
			s.missing = slices.Concat(s.at, path{name})
		}
	}
}

// holdsValue reports whether a member may have been written from a field that was not zero.
func (s *renameSearch) holdsValue(parent, name string, stored any) bool {
	return !looksZero(stored) || stored != nil && s.writer.has(mayLookZero, parent, name)
}

// looksZero is false for an object with members, because that may be a map.
func looksZero(stored any) bool { return new(search).isZero("", stored) }

// wasLeftOut reports whether the writer had an absent field, and omitted it because it was empty. If the writer
// is unknown, that is assumed of an optional field, unless an unknown value stands beside it.
func (s *renameSearch) wasLeftOut(n nesting, f field, besideUnknown bool) bool {
	if s.writer == nil {
		return mayBeLeftOut(n.typ, f) && !besideUnknown
	}
	return s.writer.has(mayBeAbsent, n.field, f.name)
}

// ownMethods show what the JSON methods of a struct make of a stored object. They may compute members, read those
// of an earlier release, and leave fields out. The zero value is for a struct without such methods.
type ownMethods struct {
	typ             reflect.Type
	stored, written map[string]any
}

func ownMethodsOf(t reflect.Type, stored map[string]any) ownMethods {
	if !infoOf(t).custom() {
		return ownMethods{}
	}
	return ownMethods{t, stored, writeAgain(t, stored)}
}

func writeAgain(t reflect.Type, stored map[string]any) map[string]any {
	v := reflect.New(t).Interface()
	data, _ := json.Marshal(stored) // it was parsed from JSON
	_ = json.Unmarshal(data, v)     // the caller's own attempt reports the error
	data, _ = json.Marshal(v)
	written, _ := parse(data).(map[string]any)
	return written
}

// know reports whether the methods write a member, or read it.
func (m ownMethods) know(name string) bool {
	if _, written := m.written[name]; written || m.typ == nil {
		return written
	}
	without := maps.Clone(m.stored)
	delete(without, name)
	return !sameTree(m.written, writeAgain(m.typ, without))
}

// provide reports whether the methods fill a field that is not stored, or never store it.
func (m ownMethods) provide(t reflect.Type, f field) bool {
	if m.typ == nil {
		return false
	}
	if value, written := m.written[f.name]; written {
		return !looksZero(value) && !sameTree(value, zeroOf(f.typ))
	}
	return !mayBeLeftOut(t, f)
}

func zeroOf(t reflect.Type) any {
	data, _ := json.Marshal(reflect.New(t).Interface()) // a failure matches no value
	return parse(data)
}
