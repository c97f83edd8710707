package roundtrip

import (
	"reflect"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

// Empty tells empty maps and slices from nil ones, in the fields of one name. With omitempty, JSON
// omits both, but a write to a nil map panics.
type Empty struct {
	// Count is the number of such fields without elements. If the reader's types lead it to another
	// number, it cannot tell which were nil, and makes them all empty.
	Count int `json:"count"`
	// Nil has a bit for each of them, in the order of emptyWalk. Trailing zeros are left out.
	Nil []byte `json:"nil,omitempty"`
}

// IsNil reports whether the field with that number was nil.
func (e Empty) IsNil(i int) bool { return i/8 < len(e.Nil) && e.Nil[i/8]&(1<<(i%8)) != 0 }

func isCollection(t reflect.Type) bool { return t.Kind() == reflect.Map || t.Kind() == reflect.Slice }

// findEmpty describes the fields of a state whose names are keys of names.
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

// emptyWalk visits the fields with certain names that hold a map or slice without elements. It takes
// fields and keys in alphabetical order, which is the same on every node and in every release.
type emptyWalk struct {
	cycleGuard
	names  map[string]Empty
	visit  func(name string, v reflect.Value) (changed bool)
	fields map[reflect.Type][]field // those that may lead to such a field
}

func walkEmpty(state reflect.Value, names map[string]Empty, visit func(string, reflect.Value) bool) {
	if len(names) > 0 {
		(&emptyWalk{names: names, visit: visit, fields: map[reflect.Type][]field{}}).walk(state)
	}
}

func (w *emptyWalk) wants(f field) bool {
	_, named := w.names[f.name]
	return named && !f.hidden && isCollection(f.typ)
}

// walk reports whether it has changed v itself, as opposed to something that v refers to.
func (w *emptyWalk) walk(v reflect.Value) (changed bool) {
	if !mayHaveFields(v.Type()) || (refers(v) && (anymap.IsNil(v) || !w.firstVisit(v))) {
		return false
	}
	if infoOf(v.Type()).custom() {
		w.custom++
		defer func() { w.custom-- }()
	}
	switch anymap.KindOf(v) {
	case reflect.Struct:
		return w.walkFields(v)
	case reflect.Pointer:
		w.walk(v.Elem())
	case reflect.Interface:
		if content := addressable(v.Elem()); w.walk(content) {
			v.Set(content)
			return true
		}
	case reflect.Map:
		for _, e := range sortedEntries(v) {
			if value := addressable(e.value); w.walk(value) {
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

// cycleGuard keeps a walk through a value from going in circles.
type cycleGuard struct {
	visited map[reference]bool // only below types with their own encoding, which may have cycles
	custom  int                // the number of such types that enclose the current value
}

func (g *cycleGuard) firstVisit(v reflect.Value) bool {
	if g.custom == 0 || v.Kind() == reflect.Interface {
		return true
	}
	if g.visited == nil {
		g.visited = make(map[reference]bool)
	}
	before := len(g.visited)
	g.visited[referenceOf(v)] = true
	return len(g.visited) > before
}

// IsEmpty reports whether v holds no value. It looks inside no collection, because commands may be waiting for the state.
func (Codec) IsEmpty(v any) bool { return isEmpty(reflect.ValueOf(v).Elem()) }

func isEmpty(v reflect.Value) bool {
	switch info := infoOf(v.Type()); {
	case isCollection(anymap.JSONType(v.Type())):
		return anymap.Len(v) == 0
	case v.Kind() != reflect.Struct || info.encodes || info.time:
		return v.IsZero()
	default:
		return !slices.ContainsFunc(info.fields, func(f field) bool { return !isEmpty(v.Field(f.index)) })
	}
}
