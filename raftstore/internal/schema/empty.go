package schema

import (
	"maps"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// locateEmpty replaces notes.Empty with a link for each empty collection that omitempty has left out. The bits in
// notes.Empty go by the order of the writer's fields, which conversions may change, whereas links have paths. If it
// cannot reproduce the writer's counts, it returns notes unchanged.
func locateEmpty(stored *Type, data []byte, notes roundtrip.Notes) roundtrip.Notes {
	hasNil := func(e roundtrip.Empty) bool { return len(e.Nil) > 0 }
	if !slices.ContainsFunc(slices.Collect(maps.Values(notes.Empty)), hasNil) { // all are empty, so the order doesn't matter
		return notes
	}
	s := emptySearch{bits: notes.Empty, counts: map[string]int{}, sorted: map[*Type][]*Member{}}
	s.value(stored, data, make([]string, 0, 32))
	for name, e := range notes.Empty {
		if s.counts[name] != e.Count {
			return notes
		}
	}
	notes.Links, notes.Empty = append(s.links, notes.Links...), nil
	return notes
}

// mayReorder reports whether the reader may meet values in another order than the writer did. That can happen after a
// conversion, and in an ordered map, which sorts by the reader's key type.
func (p *pair) mayReorder() bool {
	reorders := p.converts
	p.walk(nil, func(_ *choice, inner *pair) { reorders = reorders || inner.own.Kind == kindOrdered })
	return reorders
}

// emptySearch walks through a stored document in the order in which the writer walked through its state to set the bits
// of roundtrip.Empty.
type emptySearch struct {
	bits   map[string]roundtrip.Empty // by field name
	counts map[string]int             // the number of collections without elements so far, by field name
	sorted map[*Type][]*Member        // a cache of each struct's members in alphabetical order
	links  []roundtrip.Link
}

// value searches data, which is the JSON of a value of type t at path.
func (s *emptySearch) value(t *Type, data []byte, path []string) {
	switch {
	case t.isReference() && isNull(data), t.isScalar():
	case t.Kind == kindPointer && t.Elem.isReference():
		s.value(t.Elem.Type, data, append(path, roundtrip.DerefStep))
	case t.Kind == kindPointer:
		s.value(t.Elem.Type, data, path)
	case t.Key != nil:
		for e := range roundtrip.Entries(data) {
			s.value(t.Elem.Type, e.Value, append(path, e.Step))
		}
	case t.Elem != nil:
		for step, part := range elements(t, data) {
			s.value(t.Elem.Type, part, append(path, step))
		}
	default:
		s.members(objectOf(t, value{data: data}), path)
	}
}

// members searches a struct, and adds a link for each of its collections that was empty, but would be decoded as nil.
func (s *emptySearch) members(o object, path []string) {
	if s.sorted[o.stored] == nil {
		s.sorted[o.stored] = slices.SortedFunc(slices.Values(o.stored.Members), func(a, b *Member) int {
			return slices.Compare(a.path(), b.path())
		})
	}
	for _, m := range s.sorted[o.stored] {
		data, at := o.parts[m.position], append(append(path, m.Via...), m.Name)
		bits, noted := s.bits[m.Name]
		switch k := m.Type.Kind; {
		case data == nil && o.lacks(m):
		case noted && (k == kindMap || k == kindSlice || k == kindBytes) && m.Type.isZero(data):
			if !bits.IsNil(s.counts[m.Name]) && isNull(data) {
				s.links = append(s.links, roundtrip.Link{At: slices.Clone(at), Empty: true})
			}
			s.counts[m.Name]++
		default:
			s.value(m.Type.Type, data, at)
		}
	}
}
