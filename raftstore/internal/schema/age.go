package schema

import (
	"slices"
	"strings"
)

// A schema does not say which of two releases is the later one, but it includes the old types of its release's
// conversions. Each conversion marks a change between its old side and its later side. This file works out on which
// side of that change a third type stands, even if all three types have changed in other ways since. That keeps data
// from being converted twice, and shows when a rolled-back release would misread converted data.

// evidence counts the differences between the two sides of a conversion, and in how many of them a third type matches
// each side.
type evidence struct {
	oldOnly, oldMatched     int               // what only the old side has, and how much of that the type has too
	laterOnly, laterMatched int               // what only the later side has, and how much of that the type has too
	laterDropped            int               // how much of laterOnly the type declares as dropped
	seen                    map[[3]*Type]bool // ends the recursion for recursive types
	// ofClient is set if the type is a client's. Its names then match regardless of case. A member that the later side has
	// dropped, or has turned into a pointer, is a difference too, because the client would read a zero.
	ofClient bool
}

// weighEvidence compares t with the two sides of a conversion from old to later.
func weighEvidence(t, old, later *Type) *evidence {
	e := &evidence{seen: map[[3]*Type]bool{}}
	e.types(t, old, later)
	return e
}

// isOld reports whether the type stands on the old side. It does if it matches that side more often, or if the
// conversion has only added things, of which the type shows no trace.
func (e *evidence) isOld() bool {
	return e.oldMatched > e.laterMatched || (e.oldOnly == 0 && e.laterOnly > 0 && e.laterMatched+e.laterDropped == 0)
}

// countOld counts something that only the old side has. matched says whether the type has it too.
func (e *evidence) countOld(matched bool) {
	e.oldOnly++
	if matched {
		e.oldMatched++
	}
}

// countLater is like countOld, for the later side.
func (e *evidence) countLater(matched bool) {
	e.laterOnly++
	if matched {
		e.laterMatched++
	}
}

// types counts the differences within three types that stand at the same place. Pointers are ignored.
func (e *evidence) types(t, old, later *Type) {
	t = t.target()
	old, later = old.target(), later.target()
	if old == later || e.seen[[3]*Type{t, old, later}] {
		return
	}
	e.seen[[3]*Type{t, old, later}] = true
	switch {
	case old.Kind == kindDropped, later.Kind == kindDropped, t.Kind == kindDropped: // a field may have been dropped at any time
	case differ(old, later):
		e.countOld(!differ(t, old))
		e.countLater(!differ(t, later))
	case old.isScalar() && old.Name != later.Name && old.isNamedAfter(later):
		// The old type is a renamed copy, such as statusV1. It had the later name too, so that name proves nothing.
		if t.Name == old.Name {
			e.countOld(true)
		}
	case old.isScalar() && old.Name != later.Name:
		e.countOld(t.Name == old.Name)
		e.countLater(t.Name == later.Name)
	case t.Kind == later.Kind && t.Elem != nil && later.Elem != nil:
		e.types(t.Elem.Type, old.Elem.Type, later.Elem.Type)
		if t.Key != nil && later.Key != nil {
			e.types(t.Key.Type, old.Key.Type, later.Key.Type)
		}
	case t.Kind == kindStruct:
		e.members(t.Members, old.Members, later.Members)
		e.members(t.Hidden, old.Hidden, later.Hidden)
	}
}

// members counts the members that only one side has, and descends into those that all three have. own holds the members
// of the third type.
func (e *evidence) members(own, old, later []*Member) {
	find := func(in []*Member, m *Member, _ []*Member) *Member { return findMember(in, m.Name) }
	if e.ofClient {
		find = findPartner
		later = slices.DeleteFunc(slices.Clone(later), func(m *Member) bool { return m.Type.Kind == kindDropped })
	}
	for _, before := range old {
		switch m, after := find(own, before, old), find(later, before, old); {
		case before.Type.Kind == kindDropped:
		case after == nil:
			e.countOld(m != nil && m.Type.Kind != kindDropped)
		case m != nil:
			if e.ofClient && before.Type.Kind != kindPointer && after.Type.Kind == kindPointer && !m.Type.holdsNull() {
				e.countOld(m.Type.Kind != kindPointer)
				e.countLater(m.Type.Kind == kindPointer)
			}
			e.types(m.Type.Type, before.Type.Type, after.Type.Type)
		}
	}
	for _, after := range later {
		switch m := find(own, after, later); {
		case find(old, after, later) != nil:
		case m != nil && m.Type.Kind == kindDropped:
			e.laterOnly++
			e.laterDropped++
		default:
			e.countLater(m != nil)
		}
	}
}

// compareAge orders a and b, the old types of two conversions to own, with the older one first. The newer one has made
// more of the changes that lead from the older one to own.
func compareAge(a, b, own *Type) int {
	progress := func(t, from *Type) int {
		e := weighEvidence(t, from, own)
		return e.laterMatched + e.laterDropped
	}
	return progress(a, b) - progress(b, a)
}

// isNamedAfter reports whether the name of t contains that of other, as statusV1 contains Status.
func (t *Type) isNamedAfter(other *Type) bool {
	return strings.Contains(strings.ToLower(t.Name), strings.ToLower(other.Name))
}

// hadConverted reports whether the writer of stored already had the conversion c, or one from a type that is later than
// c's old type. The data is then too new for c.
func (p *planner) hadConverted(stored *Type, c *conversion) bool {
	return slices.ContainsFunc(p.conversionsTo(stored, stored.target()), func(writerConv *conversion) bool {
		e := weighEvidence(c.From.Type, writerConv.From.Type, stored)
		sameLabel := c.From.label == writerConv.From.label
		onlyRemoved := e.laterOnly == 0 && e.oldOnly > 0 // the writer's conversion has added nothing
		return e.isOld() || (sameLabel && e.laterMatched == 0 && !onlyRemoved)
	})
}

// outdatedBy returns a conversion that the writer had, and on whose old side the reader's type own stands, or nil. If
// there is one, the data is newer than the reader, as after a rollback.
func (p *planner) outdatedBy(stored, own *Type) *conversion {
	for _, writerConv := range p.conversionsTo(stored, stored.target()) {
		e := weighEvidence(own, writerConv.From.Type, stored)
		// A reader that has the same conversion stands on its later side, whatever has changed since. But the name of
		// an old type may have been used again for another, so the label alone does not always prove that.
		isSameConversion := func(c *conversion) bool {
			return c.From.label == writerConv.From.label && (e.oldMatched == 0 || c.From.layout() == writerConv.From.layout())
		}
		if e.isOld() && !slices.ContainsFunc(p.conversionsTo(own, own.target()), isSameConversion) {
			return writerConv
		}
	}
	return nil
}

// conversionsTo returns the conversions to any of the types that apply to the planner's kind of command.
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
