package roundtrip

import (
	"reflect"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

// With omitempty, JSON leaves out an empty map or slice just like a nil one, so both come back as nil. A program can
// tell them apart, for example because a write to a nil map panics. A path for each such field would be large, so the
// notes of a state only have one bit for each, and rely on the writer and the reader visiting the fields in the same
// order.

// Empty records which of the maps and slices without elements were nil, in all struct fields of one name.
type Empty struct {
	// Count is the number of such fields. If a reader with other types arrives at another number, it cannot tell which
	// were nil, and makes them all empty, which is safe to write to.
	Count int `json:"count"`
	// Nil has a bit for each such field, in the order of emptyWalk. Trailing zero bytes are left out.
	Nil []byte `json:"nil,omitempty"`
}

// IsNil reports whether the i-th field was nil.
func (e Empty) IsNil(i int) bool { return i/8 < len(e.Nil) && e.Nil[i/8]&(1<<(i%8)) != 0 }

func isCollection(t reflect.Type) bool { return t.Kind() == reflect.Map || t.Kind() == reflect.Slice }

// findEmpty returns the Notes.Empty for a state. It only looks at the fields whose names are keys of names.
func findEmpty(state reflect.Value, names map[string]Empty) map[string]Empty {
	found := map[string]Empty{}
	walkEmpty(state, names, func(name string, v reflect.Value) bool {
		e := found[name]
		if v.IsNil() {
			e.Nil = append(e.Nil, make([]byte, e.Count/8+1-len(e.Nil))...)
			e.Nil[e.Count/8] |= 1 << (e.Count % 8)
		}
		e.Count++
		found[name] = e
		return false
	})
	return found
}

// restoreEmpty is the inverse of findEmpty. It makes the nil collections in a decoded state empty, unless they were
// stored as nil.
func restoreEmpty(state reflect.Value, stored map[string]Empty) {
	counts := map[string]int{}
	walkEmpty(state, stored, func(name string, v reflect.Value) bool {
		counts[name]++
		return !stored[name].IsNil(counts[name]-1) && makeEmpty(v)
	})
	for name, e := range stored {
		if counts[name] != e.Count {
			walkEmpty(state, map[string]Empty{name: e}, func(_ string, v reflect.Value) bool { return makeEmpty(v) })
		}
	}
}

// makeEmpty replaces a nil map or slice with an empty one, and reports whether v was nil.
func makeEmpty(v reflect.Value) (changed bool) {
	switch {
	case !v.IsNil():
		return false
	case v.Kind() == reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
	default:
		v.Set(reflect.MakeSlice(v.Type(), 0, 0))
	}
	return true
}

// emptyWalk visits the fields with certain names that hold a map or slice without elements. It takes fields in
// alphabetical order, and map entries in the order of their JSON, which is the same on every node and in every release.
type emptyWalk struct {
	cycleGuard
	names  map[string]Empty // only the keys count
	visit  func(name string, v reflect.Value) (changed bool)
	fields map[reflect.Type][]field // a cache of each struct's fields that may be or lead to a wanted one
}

// walkEmpty calls visit for each field that an emptyWalk finds. visit reports whether it has changed the field.
func walkEmpty(state reflect.Value, names map[string]Empty, visit func(string, reflect.Value) bool) {
	if len(names) > 0 {
		(&emptyWalk{names: names, visit: visit, fields: map[reflect.Type][]field{}}).walk(state)
	}
}

// wants reports whether f is a map or slice with one of the names.
func (w *emptyWalk) wants(f field) bool {
	_, isListed := w.names[f.name]
	return isListed && !f.hidden && isCollection(f.typ)
}

// walk visits the wanted fields within v. It reports whether it has changed v itself, as opposed to something that v
// refers to. The content of an interface or a map is not addressable, so it is walked in a copy, which must be stored
// back after such a change.
func (w *emptyWalk) walk(v reflect.Value) (changed bool) {
	if !mayHaveFields(v.Type()) || (holdsReference(v) && (anymap.IsNil(v) || !w.firstVisit(v))) {
		return false
	}
	if infoOf(v.Type()).custom() {
		w.customDepth++
		defer func() { w.customDepth-- }()
	}
	switch anymap.KindOf(v) {
	case reflect.Struct:
		return w.walkFields(v)
	case reflect.Pointer:
		w.walk(v.Elem())
	case reflect.Interface:
		if content := anymap.Addressable(v.Elem()); w.walk(content) {
			v.Set(content)
			return true
		}
	case reflect.Map:
		for _, e := range sortedEntries(v) {
			if value := anymap.Addressable(e.value); w.walk(value) {
				anymap.Set(v, e.key, value)
			}
		}
	default:
		for i := range v.Len() {
			changed = w.walk(v.Index(i)) || changed
		}
	}
	return changed
}

// walkFields is walk for an addressable struct.
func (w *emptyWalk) walkFields(v reflect.Value) (changed bool) {
	fields, known := w.fields[v.Type()]
	if !known {
		fields = slices.DeleteFunc(slices.Clone(infoOf(v.Type()).fields), func(f field) bool {
			return !w.wants(f) && !mayContain(f.typ, w.wants, !f.hidden, map[reflect.Type]bool{})
		})
		slices.SortStableFunc(fields, func(a, b field) int { return strings.Compare(a.name, b.name) })
		w.fields[v.Type()] = fields
	}
	for _, f := range fields {
		if part := fieldOf(v, f); w.wants(f) && part.Len() == 0 {
			changed = w.visit(f.name, part) || changed
		} else {
			changed = w.walk(part) || changed
		}
	}
	return changed
}

// cycleGuard keeps a walk through a value from following a cycle forever. encoding/json rejects cycles, so a storable
// value can only have them within types that encode themselves. Only there are references remembered.
type cycleGuard struct {
	visited     map[reference]bool
	customDepth int // how many types with their own encoding enclose the current value
}

// firstVisit reports whether the walk should follow the reference v.
func (g *cycleGuard) firstVisit(v reflect.Value) bool {
	if g.customDepth == 0 || v.Kind() == reflect.Interface {
		return true
	}
	if g.visited == nil {
		g.visited = make(map[reference]bool)
	}
	return addIfNew(g.visited, referenceOf(v))
}
