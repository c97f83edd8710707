package schema

import (
	"slices"
	"strings"
)

// A description has the old types of its release's conversions. They show on which side of each conversion another type
// stands, even if all three types have changed in other ways since.

// evidence counts the differences between the two sides of a conversion, and those in which a third type follows each side.
type evidence struct {
	gone, old   int // what only the old side has, and how much of that the type has
	came, later int // likewise for the later side
	discarded   int // how much of the latter the type declares as dropped
	seen        map[[3]*Type]bool
}

func weigh(t, old, later *Type) *evidence {
	e := &evidence{seen: map[[3]*Type]bool{}}
	e.types(t, old, later)
	return e
}

func (e *evidence) isOld() bool {
	return e.old > e.later || (e.gone == 0 && e.came > 0 && e.later+e.discarded == 0)
}

// tally counts one difference.
func tally(all, shared *int, has bool) {
	*all++
	if has {
		*shared++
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
	case old.Kind == kindDropped, later.Kind == kindDropped, t.Kind == kindDropped: // that may have happened at any time
	case differ(old, later):
		tally(&e.gone, &e.old, !differ(t, old))
		tally(&e.came, &e.later, !differ(t, later))
	case old.isScalar() && old.Name != later.Name && old.isNamedAfter(later): // before its copy was renamed, it had the later name
		if t.Name == old.Name {
			tally(&e.gone, &e.old, true)
		}
	case old.isScalar() && old.Name != later.Name:
		tally(&e.gone, &e.old, t.Name == old.Name)
		tally(&e.came, &e.later, t.Name == later.Name)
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
		case before.Type.Kind == kindDropped:
		case after == nil:
			tally(&e.gone, &e.old, m != nil && m.Type.Kind != kindDropped)
		case m != nil:
			e.types(m.Type.Type, before.Type.Type, after.Type.Type)
		}
	}
	for _, after := range later {
		switch m := named(own, after.Name); {
		case named(old, after.Name) != nil:
		case m != nil && m.Type.Kind == kindDropped:
			tally(&e.came, &e.discarded, true)
		default:
			tally(&e.came, &e.later, m != nil)
		}
	}
}

// compareAge orders two old types of conversions to own, the older one first. The other is then on the way from it to own.
func compareAge(a, b, own *Type) int {
	progress := func(t, from *Type) int {
		e := weigh(t, from, own)
		return e.later + e.discarded
	}
	return progress(a, b) - progress(b, a)
}

// isNamedAfter is true for names such as statusV1 and Status.
func (t *Type) isNamedAfter(other *Type) bool {
	return strings.Contains(strings.ToLower(t.Name), strings.ToLower(other.Name))
}

// hadConverted reports whether the writer of a stored type had this conversion, or one from a later type.
func (p *planner) hadConverted(stored *Type, c *conversion) bool {
	return slices.ContainsFunc(p.conversionsTo(stored, stored.target()), func(had *conversion) bool {
		e := weigh(c.From.Type, had.From.Type, stored)
		return e.isOld() || (c.From.label == had.From.label && e.later == 0 && (e.came > 0 || e.gone == 0))
	})
}

// outdatedBy returns the writer's conversion that has left one of the reader's types behind, or nil.
func (p *planner) outdatedBy(stored, own *Type) *conversion {
	for _, had := range p.conversionsTo(stored, stored.target()) {
		e := weigh(own, had.From.Type, stored)
		// A reader with the same conversion is later than it, whatever has changed since. But a name may have been used again.
		hasIt := func(c *conversion) bool {
			return c.From.label == had.From.label && (e.old == 0 || c.From.layout() == had.From.layout())
		}
		if e.isOld() && !slices.ContainsFunc(p.conversionsTo(own, own.target()), hasIt) {
			return had
		}
	}
	return nil
}

func (p *planner) conversionsTo(types ...*Type) (all []*conversion) {
	for _, t := range slices.Compact(types) {
		for _, c := range t.Converts {
			if (Conversion{Kinds: c.Kinds}).AppliesTo(p.kind) {
				all = append(all, c)
			}
		}
	}
	return all
}
