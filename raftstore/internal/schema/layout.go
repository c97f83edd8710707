package schema

import (
	"fmt"
	"slices"
	"strings"
)

// layout returns a hash of the structure of t, which ignores the names of types and the order of members. Two
// types with the same layout cannot be told apart by their data.
func (t *Type) layout() string {
	t.hashOnce.Do(func() { t.hash = t.hashLayout() })
	return t.hash
}

// hashLayout computes the result of layout.
func (t *Type) hashLayout() string {
	// The type is unfolded into a tree of limited depth. So the hash of a recursive type is finite, and it does not
	// matter which parts are the same Go type.
	const maxDepth = 24
	type key struct {
		*Type
		depth int
	}
	known := map[key]string{}
	var hash func(t *Type, depth int) string
	hash = func(t *Type, depth int) string {
		if sum, ok := known[key{t, depth}]; ok || depth == maxDepth {
			return sum
		}
		text := fmt.Appendf(nil, "%s %d %v %s %s", t.Kind, t.Length, t.Encodes, t.Zero, t.Message)
		for _, part := range []*Ref{t.Key, t.Elem} {
			if part != nil {
				text = append(text, hash(part.Type, depth+1)...)
			}
		}
		members := slices.Concat(t.Members, t.Hidden)
		slices.SortStableFunc(members, func(a, b *Member) int { return strings.Compare(a.Name, b.Name) })
		for _, m := range members {
			text = fmt.Appendf(text, ",%q %v %s", m.Name, m.Quoted, hash(m.Type.Type, depth+1))
		}
		known[key{t, depth}] = hashOf(text)
		return known[key{t, depth}]
	}
	return hash(t, 0)
}
