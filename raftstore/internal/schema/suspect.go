package schema

import (
	"fmt"
	"slices"
)

// This file finds the places where data could be read without losing a value, but would get the wrong meaning, such as
// dollars that are read as cents. There are two sorts of them. A suspect is a stored member that one candidate must not
// read. An ambiguity concerns a whole choice, at which a conversion may be needed, but cannot be applied. In both
// cases, a value that is nil or empty is still read, since it has no meaning to get wrong. DESIGN.md has a table with
// examples.

// suspectSkippedConversions keeps each candidate from dropping or retyping a member that another candidate would keep.
// The stored type is then partly like both, so neither is right.
func (c *choice) suspectSkippedConversions() {
	for _, n := range c.candidates {
		for _, other := range c.candidates {
			if other == n || other.mixed {
				continue
			}
			reason := fmt.Sprintf("is from a type that is partly like %v and partly like %v: add a conversion from exactly that type",
				n.own, other.own)
			n.suspect(c, reason, func(m *Member, retyped bool) bool {
				sameType, kept := other.keeps[m]
				return kept && (!retyped || (sameType && n.conversion == nil))
			})
		}
	}
}

// suspectLaterRelease keeps the reader's type from reading data that the writer has converted from that very type, as
// happens after a rollback.
func (c *choice) suspectLaterRelease() {
	n := c.unconverted()
	if n.outdatedBy == nil {
		return
	}
	reason := fmt.Sprintf("comes from a conversion, and would be misread by the earlier %v", n.own)
	n.suspect(c, reason, func(*Member, bool) bool { return true })
	if n.outdatedBy.Nested {
		// A member that the conversion has added is suspect even if it is zero. Zero may be deliberate, and after the
		// member has been dropped, the next upgrade would replace it with a default.
		for _, m := range n.behindPointer().storedOnly {
			if !n.outdatedBy.From.target().hasMember(m) {
				n.suspects[m] = reason
			}
		}
	}
}

// suspectNewlyEmbedded marks the members that the conversion of an embedded struct expects, but that the writer had
// directly in the outer struct. The conversion does not see those.
func (p *planner) suspectNewlyEmbedded(c *choice) {
	n := c.best()
	for _, e := range n.own.Embedded {
		for _, needed := range p.conversionsTo(e.Type.Type, e.Type.target()) {
			reason := fmt.Sprintf("was not in an embedded struct, so the conversion to %v does not apply: add one for the whole %v", e.Type, n.own)
			n.suspect(c, reason, func(m *Member, _ bool) bool {
				return needed.Nested && slices.Contains(n.stored.Members, m) && len(m.Via) == 0 && needed.From.target().hasMember(m)
			})
		}
	}
}

// suspect adds members to n.suspects, with this reason. It considers the stored members that n reads as another type,
// and those that n drops while a field of the same struct stays unset. matters decides for each of them, and is called
// with a nil member if the whole value is retyped.
func (n *candidate) suspect(c *choice, reason string, matters func(m *Member, retyped bool) bool) {
	if n.suspects == nil {
		n.suspects = map[*Member]string{}
	}
	consider := func(m *Member, retyped bool) {
		if matters(m, retyped) {
			n.suspects[m] = reason
		}
	}
	if n.innermost().isRetyped() {
		consider(nil, true)
	}
	n.walk(c, func(_ *choice, p *pair) {
		dropped := slices.Clone(p.storedOnly)
		for _, m := range p.members {
			if m.best().method == asDropped {
				dropped = append(dropped, m.stored)
			} else if m.best().innermost().isRetyped() {
				consider(m.stored, true)
			}
		}
		for _, m := range dropped {
			if len(p.ownOnly) > 0 {
				consider(m, false)
			}
		}
	})
}

// checkIndistinguishable sets c.ambiguity if a conversion has lost only because its old type cannot be told from the
// winner.
func (c *choice) checkIndistinguishable() {
	best := c.best()
	for _, n := range c.candidates[1:] {
		remedy := ""
		switch {
		case n.conversion == nil || n.foreign > 0:
		case best.conversion == nil && n.isLike(best):
			remedy = "give the field whose meaning changes a new name, or a type with a new name while the old type keeps its own"
		case best.conversion != nil && (c.compare(n, best) == 0 || c.cannotOrder(best, n)):
			remedy = "keep one conversion from exactly the stored type"
		}
		if remedy != "" {
			reason := fmt.Sprintf("fits %v and %v alike, so the conversion cannot be chosen: %s", n.own, best.own, remedy)
			c.ambiguity = &ambiguity{reason: reason, rejects: n.conversion.Nested}
		}
	}
}

// cannotOrder reports whether the data is older than the old types of both conversions, and nothing shows that first is
// the earlier one.
func (c *choice) cannotOrder(first, second *candidate) bool {
	return first.absent > 0 && c.compareFit(first, second) == 0 && weighEvidence(first.own, first.own, second.own).oldOnly > 0
}

// checkOtherUnit sets c.ambiguity if the best conversion reads a member as another named scalar, although the reader's
// own type has that member with its stored type.
func (c *choice) checkOtherUnit() {
	n := c.best()
	if n.conversion == nil {
		return
	}
	n.walk(c, func(_ *choice, p *pair) {
		for _, m := range p.members {
			read := m.best().innermost()
			if read.isRenamed() && !read.own.isBuiltIn() && !read.own.isNamedAfter(read.stored) && c.unconverted().keeps[m.stored] {
				c.ambiguity = &ambiguity{
					rejects: n.conversion.Nested,
					reason: fmt.Sprintf(
						"has %s as %v, but %v has it as %v: add a conversion from exactly the stored type", m.stored.Name, read.stored, n.own, read.own),
				}
			}
		}
	})
}

// checkUnknownScalar sets c.ambiguity if a stored scalar is neither the reader's named type nor the old type of a
// conversion to it, but might stand for either.
func (p *planner) checkUnknownScalar(c *choice) {
	chosen := c.best()
	if chosen.conversion != nil || !c.stored.isScalar() || !chosen.isRetyped() || chosen.own.isBuiltIn() {
		return
	}
	for _, n := range c.all[1:] {
		if n.own.isScalar() && n.method != asUnrelated && !p.hadConverted(c.stored, n.conversion) {
			c.ambiguity = &ambiguity{
				rejects: n.conversion.Nested,
				reason: fmt.Sprintf(
					"is stored as %v, which may mean %v or %v: add a conversion from exactly that type", c.stored, n.own, chosen.own),
			}
		}
	}
}

// checkOpaque sets c.ambiguity if a conversion is needed within a value that is decoded in one piece, such as one with
// its own JSON methods. An ambiguity that rejects data is never replaced.
func (c *choice) checkOpaque() {
	if c.best().method != asChecked {
		return
	}
	c.best().walk(c, func(inner *choice, _ *pair) {
		if inner == nil || inner.best().conversion == nil || (c.ambiguity != nil && c.ambiguity.rejects) {
			return
		}
		needed := inner.best().conversion
		c.ambiguity = &ambiguity{
			rejects: needed.Nested,
			reason: fmt.Sprintf(
				"has its own JSON methods, so the conversion to %v cannot reach inside: add one for the whole %v",
				inner.unconverted().own, c.best().own),
		}
	})
}
