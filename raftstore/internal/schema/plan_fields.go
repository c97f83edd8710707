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

// convertedFrom returns the stored counterpart of an embedded struct, if a conversion lies between them. It is the one with
// the same name, or else the one that has the most members of the older type.
func (p *planner) convertedFrom(own *Member, n *pair) (best *Member) {
	if slices.ContainsFunc(n.embedded, func(outer memberPair) bool { return own.isIn(outer.own.path()) }) {
		return nil
	}
	most := 0
	for _, stored := range n.stored.Embedded {
		for _, like := range p.typesLike(stored.Type.Type, own.Type.Type) {
			if stored.Name == own.Name {
				return stored
			}
			if shared := countMembers(like.target(), stored, n.lost); shared > most && named(n.own.Embedded, stored.Name) == nil {
				best, most = stored, shared
			}
		}
	}
	return best
}

// typesLike returns the types that a stored one would resemble if a conversion led from it to own, or from own to it.
func (p *planner) typesLike(stored, own *Type) (types []*Type) {
	for _, c := range p.conversionsTo(own, own.target()) {
		if !p.hadConverted(stored, c) {
			types = append(types, c.From.Type)
		}
	}
	if had := p.outdatedBy(stored, own); had != nil && slices.ContainsFunc(own.target().Members, had.From.target().hasMember) {
		types = append(types, stored)
	}
	return types
}

func (t *Type) hasMember(m *Member) bool { return named(t.Members, m.Name) != nil }

// countMembers returns how many members of t are among those that an embedded struct has promoted.
func countMembers(t *Type, embedded *Member, among []*Member) (n int) {
	for _, m := range among {
		if m.isIn(embedded.path()) && t.hasMember(m) {
			n++
		}
	}
	return n
}
