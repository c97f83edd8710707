package fingerprint

import (
	"cmp"
	"iter"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

// maxVisits limits at how many paths the fields of one struct are listed. Types that refer to each other can have
// countless paths.
const maxVisits = 64

// WalkTypes yields t and the stored types within it, with paths such as Orders[].Total. It does not look inside types
// with their own JSON or text methods. kinds has the types of the arguments that an Encoded may hold, by the name of
// their kind.
func WalkTypes(t reflect.Type, kinds map[string]reflect.Type) iter.Seq2[string, reflect.Type] {
	return func(yield func(string, reflect.Type) bool) {
		w := typeWalker{yield: yield, kinds: kinds, visits: map[reflect.Type]int{}}
		w.visit("", t, nil)
	}
}

// typeWalker holds the state of one WalkTypes.
type typeWalker struct {
	yield   func(string, reflect.Type) bool
	kinds   map[string]reflect.Type
	visits  map[reflect.Type]int // how often each type has been yielded; see maxVisits
	stopped bool                 // yield has returned false
}

// visit yields t and the types within it. outer lists the types that contain t, so that a recursive type is not entered
// again.
func (w *typeWalker) visit(path string, t reflect.Type, outer []reflect.Type) {
	if w.stopped || slices.Contains(outer, t) {
		return
	}
	w.stopped = !w.yield(cmp.Or(strings.TrimPrefix(path, "."), "the whole value"), t)
	w.visits[t]++
	outer = append(outer, t)
	switch info, kind := infoOf(t), anymap.Kind(t); {
	case info.class == encoded:
		for _, name := range slices.Sorted(maps.Keys(w.kinds)) {
			w.visit(path+"("+name+")", w.kinds[name], outer)
		}
	case info.class != plain:
	case kind == reflect.Pointer:
		w.visit(path, t.Elem(), outer)
	case kind == reflect.Map:
		w.visit(path+"[key]", anymap.Key(t), outer)
		w.visit(path+"[]", anymap.Elem(t), outer)
	case kind == reflect.Slice || kind == reflect.Array:
		w.visit(path+"[]", t.Elem(), outer)
	case w.visits[t] <= maxVisits:
		for _, f := range info.fields {
			if declared := t.Field(f.index); isInlined(declared) {
				w.visit(path, declared.Type, outer)
			} else {
				w.visit(path+f.step, declared.Type, outer)
			}
		}
	}
}
