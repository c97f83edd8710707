package schema

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// Conversion turns a type of an earlier release into one of this release.
type Conversion struct {
	From, To reflect.Type
	Convert  func(old any) any // takes and returns a pointer
	Kinds    []string          // it is only for these kinds of command, unless that is nil
	// Nested means that release 0.6.0 would have refused it. So no program relies on its being skipped.
	Nested bool
}

// IsFor reports whether the conversion applies to a kind of command, or with "", to other data.
func (c Conversion) IsFor(kind string) bool { return c.Kinds == nil || slices.Contains(c.Kinds, kind) }

// conversion is a Conversion with the description of its old type.
type conversion struct {
	Conversion
	from   *Type
	origin origin
}

// origin identifies the old type of a conversion. No part is enough by itself: programs rename such types, use their
// names again, and change the types within them.
type origin struct {
	Name    string   `json:"from"`
	Outline string   `json:"outline"`
	Layout  string   `json:"layout"`
	Kinds   []string `json:"kinds,omitempty"`
}

func originOf(t *Type, kinds []string) origin { return origin{t.Name, t.outline(), t.layout(), kinds} }

// is reports whether two releases have the same conversion. If the data has exactly its old type, that needs full proof.
func (o origin) is(other origin, exact bool) bool {
	sameName, sameLayout := o.Name == other.Name, o.Layout == other.Layout
	if exact {
		return o.Outline == other.Outline && sameName && sameLayout
	}
	return o.Outline == other.Outline && (sameName || sameLayout)
}

// originsFor returns the conversions that the writer had for a value of this type.
func (t *Type) originsFor(kind string) []origin {
	others := func(o origin) bool { return o.Kinds != nil && !slices.Contains(o.Kinds, kind) }
	return slices.DeleteFunc(slices.Concat(t.Converts, t.target().Converts), others)
}

// outline returns a hash of a type's own members, with their kinds and the names of scalars.
func (t *Type) outline() string {
	brief := func(t *Type) string {
		if t = t.target(); t.isScalar() {
			return string(t.Kind) + " " + t.Name
		}
		return string(t.Kind)
	}
	text := []byte(brief(t))
	for _, m := range sortedByName(t.target().Members) {
		text = fmt.Appendf(text, ",%q %s", m.Name, brief(m.Type.Type))
	}
	return hashOf(text)
}

// layout returns a hash of a type's whole structure, without the names of types.
func (t *Type) layout() string {
	// Each round looks one level deeper. So recursion ends, and it doesn't matter which parts are the same Go type.
	const levels = 24
	type key struct {
		*Type
		depth int
	}
	known := map[key]string{}
	var hash func(t *Type, depth int) string
	hash = func(t *Type, depth int) string {
		if sum, ok := known[key{t, depth}]; ok || depth == levels {
			return sum
		}
		text := fmt.Appendf(nil, "%s %d %v %s", t.Kind, t.Length, t.Encodes, t.Zero)
		for _, part := range []*Ref{t.Key, t.Elem} {
			if part != nil {
				text = append(text, hash(part.Type, depth+1)...)
			}
		}
		for _, m := range sortedByName(slices.Concat(t.Members, t.Hidden)) {
			text = fmt.Appendf(text, ",%q %v %s", m.Name, m.Quoted, hash(m.Type.Type, depth+1))
		}
		known[key{t, depth}] = hashOf(text)
		return known[key{t, depth}]
	}
	return hash(t, 0)
}

func sortedByName(members []*Member) []*Member {
	return slices.SortedStableFunc(slices.Values(members), func(a, b *Member) int { return strings.Compare(a.Name, b.Name) })
}
