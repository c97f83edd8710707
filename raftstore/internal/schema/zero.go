package schema

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

func isNull(data []byte) bool { return len(data) == 0 || string(data) == "null" }

// isZero reports whether JSON was written from a zero value of the type, or from an empty collection. An omitted value is nil.
func (t *Type) isZero(data []byte) bool {
	switch text := string(data); {
	case isNull(data), t.Encodes && roundtrip.SameDocument(data, t.Zero):
		return true
	case t.Kind == kindMap, t.Kind == kindOrdered, t.Kind == kindSlice:
		return text == "{}" || text == "[]"
	case t.Encodes, t.Kind == kindPointer, t.Kind == kindAny:
		return false
	case t.Kind != kindStruct && t.Kind != kindArray:
		return text == `""` || text == "0" || text == "false"
	}
	for step, part := range roundtrip.Children(data) {
		if zero, _ := t.isZeroAt([]string{step}, part); !zero {
			return false
		}
	}
	return true
}

// isZeroAt is a roundtrip.ZeroTest.
func (t *Type) isZeroAt(path []string, data []byte) (zero, known bool) {
	if len(path) == 0 {
		return t.isZero(data), true
	}
	if m := named(t.Members, path[0]); m != nil {
		if t.Encodes && len(path) == 1 && isPartOf(t.Zero, m.Name, data) { // the method may write the member in another way
			return true, true
		}
		return m.Type.isZeroAt(path[1:], m.unquote(data))
	}
	switch {
	case t.Kind == kindPointer:
		return t.Elem.isZeroAt(path, data)
	case t.Kind == kindOrdered && len(path) == 1: // an entry
		return false, true
	case t.Kind == kindOrdered && path[1] == "Key":
		return t.Key.isZeroAt(path[2:], data)
	case t.Kind == kindOrdered:
		return t.Elem.isZeroAt(path[2:], data)
	case t.Elem != nil:
		return t.Elem.isZeroAt(path[1:], data)
	}
	zero = len(path) == 1 && isPartOf(t.Zero, path[0], data)
	return zero, zero
}

func isPartOf(object []byte, name string, data []byte) bool {
	for step, part := range roundtrip.Children(object) {
		if step == name {
			return roundtrip.SameDocument(data, part)
		}
	}
	return false
}

// unquote returns the JSON that the member would have without the tag option "string".
func (m *Member) unquote(data []byte) []byte {
	if !m.Quoted {
		return data
	}
	return unquoted(data)
}

// unquoted returns the JSON within a string, or else data.
func unquoted(data []byte) []byte {
	var text string
	if json.Unmarshal(data, &text) != nil || !json.Valid([]byte(text)) {
		return data
	}
	return bytes.TrimSpace([]byte(text))
}

// locateEmpty returns notes that have a link for each empty collection that omitempty has left out. Their bits go by the
// order of the writer's fields, which conversions change. It returns the notes as they are if it cannot follow that order.
func locateEmpty(stored *Type, data []byte, notes roundtrip.Notes) roundtrip.Notes {
	hasNil := func(e roundtrip.Empty) bool { return len(e.Nil) > 0 }
	if !slices.ContainsFunc(slices.Collect(maps.Values(notes.Empty)), hasNil) { // then the order doesn't matter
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

// mayReorder reports whether the reader may meet values in another order than the writer. An ordered map sorts by today's key.
func (p *pair) mayReorder() bool {
	may := p.converts
	p.walk(nil, func(_ *choice, inner *pair) { may = may || inner.own.Kind == kindOrdered })
	return may
}

type emptySearch struct {
	bits   map[string]roundtrip.Empty
	counts map[string]int
	sorted map[*Type][]*Member
	links  []roundtrip.Link
}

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
