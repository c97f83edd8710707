package roundtrip

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// Optional returns the sorted names of the fields, anywhere in the codec's type, that JSON may leave out.
func (c Codec) Optional() []string {
	names := map[string]bool{}
	collectOptional(c.typ, names, map[reflect.Type]bool{})
	return slices.Sorted(maps.Keys(names))
}

func collectOptional(t reflect.Type, names map[string]bool, seen map[reflect.Type]bool) {
	if seen[t] || !mayHaveFields(t) || t.Kind() == reflect.Interface {
		return
	}
	seen[t] = true
	if t.Kind() != reflect.Struct {
		collectOptional(t.Elem(), names, seen)
		return
	}
	for _, f := range members(t) {
		if mayBeLeftOut(t, f) {
			names[f.name] = true
		}
		collectOptional(f.typ, names, seen)
	}
}

// mayBeLeftOut reports whether a member of the struct t may be absent from its JSON.
func mayBeLeftOut(t reflect.Type, f field) bool {
	inEmbeddedPointer := func(p placedField) bool { return p.key == f.name && p.optional }
	return f.omitEmpty || f.omitZero || slices.ContainsFunc(infoOf(t).layout, inEmbeddedPointer)
}

// Writer is what is known about the type that a document was written from.
type Writer struct {
	Known    bool
	Optional []string // see Codec.Optional
}

// CheckRenamed returns an error if a document has a value that the codec's type has no field for, and also lacks
// one of its fields. The value may then belong in that field. Either alone only shows that a field was added or removed.
func (c Codec) CheckRenamed(data []byte, w Writer) error {
	s := renameSearch{writer: w}
	s.value(c.typ, parse(data))
	if s.unknown == nil || s.missing == nil {
		return nil
	}
	return fmt.Errorf("it has a value for %v, which %v lacks, and none for %v", s.unknown, c.typ, s.missing)
}

type renameSearch struct {
	writer               Writer
	at, unknown, missing path
}

func (s *renameSearch) value(t reflect.Type, stored any) {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if infoOf(t).decodes {
		return
	}
	switch stored := stored.(type) {
	case map[string]any:
		switch t.Kind() {
		case reflect.Struct:
			s.fields(t, stored)
		case reflect.Map:
			for _, key := range slices.Sorted(maps.Keys(stored)) {
				s.part(key, t.Elem(), stored[key])
			}
		}
	case []any:
		if t.Kind() == reflect.Slice || t.Kind() == reflect.Array {
			for i, element := range stored {
				s.part(strconv.Itoa(i), t.Elem(), element)
			}
		}
	}
}

func (s *renameSearch) part(step string, t reflect.Type, stored any) {
	s.at = append(s.at, step)
	s.value(t, stored)
	s.at = s.at[:len(s.at)-1]
}

func (s *renameSearch) fields(t reflect.Type, stored map[string]any) {
	present := map[string]bool{}
	hasUnknown := false
	for _, key := range slices.Sorted(maps.Keys(stored)) {
		if f, ok := lookup(t, key); ok {
			present[f.name] = true
			s.part(key, f.typ, stored[key])
		} else if !looksZero(stored[key]) {
			hasUnknown = true
			s.unknown = slices.Concat(s.at, path{key})
		}
	}
	for _, f := range members(t) {
		if !present[f.name] && !infoOf(f.typ).dropped && !s.wasLeftOut(t, f, hasUnknown) {
			s.missing = slices.Concat(s.at, path{f.name})
		}
	}
}

// wasLeftOut reports whether the writer had an absent field, and omitted it because it was empty. If the writer
// is unknown, that is assumed of an optional field, unless an unknown value stands beside it.
func (s *renameSearch) wasLeftOut(t reflect.Type, f field, besideUnknown bool) bool {
	if !s.writer.Known {
		return mayBeLeftOut(t, f) && !besideUnknown
	}
	return slices.ContainsFunc(s.writer.Optional, func(name string) bool { return strings.EqualFold(name, f.name) })
}

// looksZero reports whether parsed JSON may have been written from a zero value.
func looksZero(stored any) bool {
	if object, ok := stored.(map[string]any); ok {
		return !slices.ContainsFunc(slices.Collect(maps.Values(object)), func(v any) bool { return !looksZero(v) })
	}
	return new(search).isZero("", stored)
}
