package schema

import (
	"slices"
	"strings"
)

// pairFields pairs the fields of two structs. inside returns the choice for a field.
func (p *planner) pairFields(n *pair, inside func(stored, own *Ref) *choice) {
	isDropped := func(m *Member) bool { return m.Type.Kind == kindDropped }
	n.lost, n.missing = slices.DeleteFunc(slices.Clone(n.stored.Members), isDropped), slices.Clone(n.own.Members)
	for _, own := range n.own.Embedded {
		if stored := p.convertedFrom(own, n); stored != nil {
			n.embedded = append(n.embedded, memberPair{stored, own, inside(stored.Type, own.Type)})
			n.lost = slices.DeleteFunc(n.lost, func(m *Member) bool { return m.isIn(stored.path()) })
			n.missing = slices.DeleteFunc(n.missing, func(m *Member) bool { return m.isIn(own.path()) && named(n.lost, m.Name) == nil })
		}
	}
	for _, same := range []func(a, b string) bool{func(a, b string) bool { return a == b }, strings.EqualFold} {
		var rest []*Member
		for _, stored := range n.lost {
			i := slices.IndexFunc(n.missing, func(own *Member) bool { return same(own.Name, stored.Name) })
			if i < 0 {
				rest = append(rest, stored)
				continue
			}
			n.members = append(n.members, memberPair{stored, n.missing[i], inside(stored.Type, n.missing[i].Type)})
			n.missing = slices.Delete(n.missing, i, i+1)
		}
		n.lost = rest
	}
	n.missing = slices.DeleteFunc(n.missing, isDropped)
	for _, stored := range n.stored.Hidden {
		if own := named(n.own.Hidden, stored.Name); own != nil {
			n.hidden = append(n.hidden, memberPair{stored, own, inside(stored.Type, own.Type)})
		}
	}
}

// convertedFrom returns the stored counterpart of an embedded struct, if a conversion may apply to it. It is the one with
// the same name, or else the one that has the most members of the conversion's old type.
func (p *planner) convertedFrom(own *Member, n *pair) (best *Member) {
	if slices.ContainsFunc(n.embedded, func(outer memberPair) bool { return own.isIn(outer.own.path()) }) {
		return nil
	}
	most := 0
	for _, c := range p.conversions {
		if c.To != own.Type.goType && c.To != own.Type.target().goType {
			continue
		}
		for _, stored := range n.stored.Embedded {
			hadIt := slices.ContainsFunc(stored.Type.originsFor(p.kind), func(o origin) bool { return o.is(c.origin, true) })
			shared := countMembers(c.from.target(), stored, n.lost)
			switch {
			case hadIt:
			case stored.Name == own.Name:
				return stored
			case shared > most && named(n.own.Embedded, stored.Name) == nil:
				best, most = stored, shared
			}
		}
	}
	return best
}

// countMembers returns how many members of t are among those that an embedded struct has promoted.
func countMembers(t *Type, embedded *Member, among []*Member) (n int) {
	for _, m := range among {
		if m.isIn(embedded.path()) && named(t.Members, m.Name) != nil {
			n++
		}
	}
	return n
}
