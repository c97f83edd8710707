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

// AppliesTo reports whether the conversion applies to a kind of command, or with "", to other data.
func (c Conversion) AppliesTo(kind string) bool {
	return c.Kinds == nil || slices.Contains(c.Kinds, kind)
}

// conversion is a Conversion in the description of the type that it returns.
type conversion struct {
	From   *Ref     `json:"from"`
	Kinds  []string `json:"kinds,omitempty"`
	Nested bool     `json:"nested,omitempty"`

	convert func(old any) any // nil if it was parsed
}

// layout returns a hash of a type's whole structure, without the names of types.
func (t *Type) layout() string {
	t.hashing.Do(func() { t.hash = t.hashLayout() })
	return t.hash
}

func (t *Type) hashLayout() string {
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
		text := fmt.Appendf(nil, "%s %d %v %s %s", t.Kind, t.Length, t.Encodes, t.Zero, t.Message)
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
