package schema

import (
	"slices"
	"strings"
)

// A description has the old types of its release's conversions. They show on which side of each conversion another type
// stands, even if all three types have changed in other ways since.

// evidence is what a type has in common with only one side of a conversion.
type evidence struct {
	old, later int
	adds       bool // the new side has members that the old one lacks
	alters     bool // they differ in another way
	seen       map[[3]*Type]bool
}

func weigh(t, old, later *Type) *evidence {
	e := &evidence{seen: map[[3]*Type]bool{}}
	e.types(t, old, later)
	return e
}

func (e *evidence) isOld() bool { return e.old > e.later || (e.later == 0 && e.adds && !e.alters) }

func (e *evidence) count(likeOld, likeLater bool) {
	if likeOld {
		e.old++
	}
	if likeLater {
		e.later++
	}
}

func (e *evidence) types(t, old, later *Type) {
	t = t.target()
	old, later = old.target(), later.target()
	if old == later || e.seen[[3]*Type{t, old, later}] {
		return
	}
	e.seen[[3]*Type{t, old, later}] = true
	switch {
	case differ(old, later):
		e.alters = true
		e.count(!differ(t, old), !differ(t, later))
	case old.isScalar() && old.Name != later.Name:
		e.alters = e.alters || !old.isNamedAfter(later)
		e.count(t.Name == old.Name, t.Name == later.Name && !old.isNamedAfter(later))
	case t.Kind == later.Kind && t.Elem != nil:
		e.types(t.Elem.Type, old.Elem.Type, later.Elem.Type)
		if t.Key != nil {
			e.types(t.Key.Type, old.Key.Type, later.Key.Type)
		}
	case t.Kind == kindStruct:
		e.members(t.Members, old.Members, later.Members)
		e.members(t.Hidden, old.Hidden, later.Hidden)
	}
}

func (e *evidence) members(own, old, later []*Member) {
	for _, before := range old {
		switch m, after := named(own, before.Name), named(later, before.Name); {
		case after == nil:
			e.alters = true
			e.count(m != nil && m.Type.Kind != kindDropped, false)
		case m != nil:
			e.types(m.Type.Type, before.Type.Type, after.Type.Type)
		}
	}
	for _, after := range later {
		if named(old, after.Name) == nil {
			e.adds = true
			e.count(false, named(own, after.Name) != nil)
		}
	}
}

// isNamedAfter is true for names such as statusV1 and Status.
func (t *Type) isNamedAfter(other *Type) bool {
	return strings.Contains(strings.ToLower(t.Name), strings.ToLower(other.Name))
}

// hadConverted reports whether the writer of a stored type had this conversion, or one from a later type.
func (p *planner) hadConverted(stored *Type, c *conversion) bool {
	return slices.ContainsFunc(p.conversionsTo(stored, stored.target()), func(had *conversion) bool {
		e := weigh(c.From.Type, had.From.Type, stored)
		return e.isOld() || (!e.adds && !e.alters && c.From.label == had.From.label)
	})
}

// outdatedBy returns the writer's conversion that has left one of the reader's types behind, or nil.
func (p *planner) outdatedBy(stored, own *Type) *conversion {
	for _, had := range p.conversionsTo(stored, stored.target()) {
		e := weigh(own, had.From.Type, stored)
		// A reader with the same conversion lacks the added members because it has removed them since.
		hasIt := func(c *conversion) bool { return e.old == 0 && c.From.label == had.From.label }
		if e.isOld() && !slices.ContainsFunc(p.conversionsTo(own, own.target()), hasIt) {
			return had
		}
	}
	return nil
}

func (p *planner) conversionsTo(types ...*Type) (all []*conversion) {
	for _, t := range slices.Compact(types) {
		for _, c := range t.Converts {
			if (Conversion{Kinds: c.Kinds}).IsFor(p.kind) {
				all = append(all, c)
			}
		}
	}
	return all
}
