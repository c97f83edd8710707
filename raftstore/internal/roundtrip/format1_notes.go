package roundtrip

import (
	"reflect"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

// In data format 1, a reader has no schema that tells which JSON stands for a zero value, or for bytes. This file
// computes the notes that say so instead: Notes.Zero, Notes.Set and Notes.Binary.

// usage records, for each field name, whether the field holds a value anywhere in a document. Names are
// enough: if two fields share a name, a reader errs on the side of reporting a loss.
type usage struct {
	fields []fieldUsage
	cycleGuard
}

// fieldUsage sums up all fields with one name in a document.
type fieldUsage struct {
	name                string
	set, binary         bool // one of them holds a value; one of them holds bytes
	looksSet, looksZero bool // see field.mayLookSet and field.mayLookZero
}

// usageOf returns the usage of all fields within v.
func usageOf(v reflect.Value) *usage {
	u := &usage{fields: make([]fieldUsage, 0, 16)}
	u.walk(v)
	return u
}

// notes lists the fields whose JSON would mislead a reader, and those that hold bytes. The lists are sorted, so they
// don't depend on the order of a map.
func (u *usage) notes() (n Notes) {
	for _, f := range u.fields {
		switch {
		case f.set && f.looksZero:
			n.Set = append(n.Set, f.name)
		case !f.set && f.looksSet:
			n.Zero = append(n.Zero, f.name)
		}
		if f.binary {
			n.Binary = append(n.Binary, f.name)
		}
	}
	slices.Sort(n.Zero)
	slices.Sort(n.Set)
	slices.Sort(n.Binary)
	return n
}

// checkBinaryFields returns an error if text was read as base64, or base64 as text. u is the usage of the decoded
// value, and written holds the writer's notes.
func (u *usage) checkBinaryFields(written Notes) error {
	for _, f := range u.fields {
		wasBinary := slices.ContainsFunc(written.Binary, func(name string) bool { return strings.EqualFold(name, f.name) })
		if f.set && f.binary != wasBinary {
			return lossAt(path{f.name}, "has changed between []byte and another type")
		}
	}
	return nil
}

// walk records in u which fields within v hold a value, and reports whether v itself holds one.
func (u *usage) walk(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.Struct:
		if anymap.IsOrdered(v.Type()) {
			return u.walkOrderedMap(v)
		}
		return u.walkStruct(v)
	case reflect.Pointer, reflect.Interface:
		if !v.IsNil() && u.firstVisit(v) {
			u.walk(v.Elem())
		}
		return !v.IsNil()
	case reflect.Map:
		if mayHaveFields(v.Type().Elem()) && u.firstVisit(v) {
			for _, value := range v.Seq2() {
				u.walk(value)
			}
		}
		return v.Len() > 0
	case reflect.Slice, reflect.Array:
		if mayHaveFields(v.Type().Elem()) {
			for i := range v.Len() {
				u.walk(v.Index(i))
			}
		}
		return v.Len() > 0 && !v.IsZero()
	}
	return !v.IsZero()
}

// walkOrderedMap treats the entries of an ordered map as the structs that a reader sees, so the fields of their keys count too.
func (u *usage) walkOrderedMap(m reflect.Value) bool {
	if u.firstVisit(m) {
		anymap.ScanEntries(m, func(entry reflect.Value) bool {
			u.walkStruct(entry)
			return true
		})
	}
	return anymap.Len(m) > 0
}

// walkStruct is walk for a struct. Unexported fields count toward the result, but are not recorded.
func (u *usage) walkStruct(v reflect.Value) (holdsValue bool) {
	info := infoOf(v.Type())
	if info.time {
		return !v.IsZero()
	}
	if info.encodes {
		holdsValue = !v.IsZero() // its method may write any field
		u.customDepth++
		defer func() { u.customDepth-- }()
	}
	for _, f := range info.fields {
		if f.hidden {
			holdsValue = holdsValue || !v.Field(f.index).IsZero()
			continue
		}
		set := u.walk(v.Field(f.index))
		if holdsValue = holdsValue || set; !f.inline {
			u.record(f, set)
		}
	}
	return holdsValue
}

// record merges one occurrence of f into the entry for its name. set reports whether that occurrence holds a value.
func (u *usage) record(f field, set bool) {
	i := slices.IndexFunc(u.fields, func(known fieldUsage) bool { return known.name == f.name })
	if i < 0 {
		i, u.fields = len(u.fields), append(u.fields, fieldUsage{name: f.name})
	}
	known := &u.fields[i]
	known.set, known.binary = known.set || set, known.binary || set && f.binary
	known.looksZero = known.looksZero || set && f.mayLookZero()
	known.looksSet = known.looksSet || f.mayLookSet()
}

// mayLookZero reports whether the field's JSON may look zero when it is set.
func (f field) mayLookZero() bool {
	return f.typ.Kind() == reflect.Pointer || f.typ.Kind() == reflect.Interface
}

// mayLookSet reports whether the field's JSON may look set when it is zero.
func (f field) mayLookSet() bool {
	switch anymap.Kind(f.typ) {
	case reflect.Pointer, reflect.Interface:
		return false
	case reflect.Struct, reflect.Array:
		return !f.omitZero
	}
	return f.quoted || f.typ.PkgPath() != "" && infoOf(f.typ).encodes
}

// mayBeNoted reports whether Notes may name the field.
func (f field) mayBeNoted() bool {
	return !f.hidden && !f.inline && (f.binary || f.mayLookZero() || f.mayLookSet())
}

// mayHaveNotes reports whether Notes may name a field within a value of this type.
func mayHaveNotes(t reflect.Type, seen map[reflect.Type]bool) bool {
	t = anymap.JSONType(t)
	if t.Kind() == reflect.Interface {
		return true
	}
	if seen[t] || !mayHaveFields(t) {
		return false
	}
	seen[t] = true
	if t.Kind() != reflect.Struct {
		return mayHaveNotes(t.Elem(), seen)
	}
	return slices.ContainsFunc(infoOf(t).fields, func(f field) bool { return f.mayBeNoted() || !f.hidden && mayHaveNotes(f.typ, seen) })
}
