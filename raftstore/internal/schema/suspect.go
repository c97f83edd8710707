package schema

import (
	"fmt"
	"slices"
)

// This file finds the places where data would be read without a loss, but with the wrong meaning.

// suspectSkippedConversions keeps a candidate away from the members that another one fits better.
func (c *choice) suspectSkippedConversions() {
	for _, n := range c.candidates {
		for _, other := range c.candidates {
			if other == n || other.mixed {
				continue
			}
			why := fmt.Sprintf("is from a type that is partly like %v and partly like %v: add a conversion from exactly that type",
				n.own, other.own)
			n.suspect(c, why, func(m *Member, retyped bool) bool {
				sameType, kept := other.keeps[m]
				return kept && (!retyped || (sameType && n.conversion == nil))
			})
		}
	}
}

// suspectLaterRelease keeps a type from reading what the writer has converted from that type.
func (c *choice) suspectLaterRelease() {
	n := c.all[0]
	if n.outdatedBy == nil {
		return
	}
	why := fmt.Sprintf("comes from a conversion, and would be misread by the earlier %v", n.own)
	n.suspect(c, why, func(*Member, bool) bool { return true })
	if n.outdatedBy.Nested { // even zero may be a choice, which the next upgrade would replace with a default
		for _, m := range n.behindPointer().lost {
			if !n.outdatedBy.From.target().hasMember(m) {
				n.suspects[m] = why
			}
		}
	}
}

// suspectNewlyEmbedded looks for members that the conversion of an embedded struct expects, but that were not embedded.
func (p *planner) suspectNewlyEmbedded(c *choice) {
	n := c.best()
	for _, e := range n.own.Embedded {
		for _, needed := range p.conversionsTo(e.Type.Type, e.Type.target()) {
			why := fmt.Sprintf("was not in an embedded struct, so the conversion to %v does not apply: add one for the whole %v", e.Type, n.own)
			n.suspect(c, why, func(m *Member, _ bool) bool {
				return needed.Nested && slices.Contains(n.stored.Members, m) && len(m.Via) == 0 && needed.From.target().hasMember(m)
			})
		}
	}
}

// suspect offers the members that the candidate reads as another type, and those that it drops beside a field that stays unset.
func (n *candidate) suspect(c *choice, why string, matters func(m *Member, retyped bool) bool) {
	if n.suspects == nil {
		n.suspects = map[*Member]string{}
	}
	offer := func(m *Member, retyped bool) {
		if matters(m, retyped) {
			n.suspects[m] = why
		}
	}
	if n.innermost().isRetyped() {
		offer(nil, true)
	}
	n.walk(c, func(_ *choice, p *pair) {
		dropped := slices.Clone(p.lost)
		for _, m := range p.members {
			if m.best().how == asDropped {
				dropped = append(dropped, m.stored)
			} else if m.best().innermost().isRetyped() {
				offer(m.stored, true)
			}
		}
		for _, m := range dropped {
			if len(p.missing) > 0 {
				offer(m, false)
			}
		}
	})
}

// doubtAlike looks for a conversion that has lost only because its old type cannot be told from the winner.
func (c *choice) doubtAlike() {
	c.doubt = nil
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
			why := fmt.Sprintf("fits %v and %v alike, so the conversion cannot be chosen: %s", n.own, best.own, remedy)
			c.doubt = &doubt{why: why, refuses: n.conversion.Nested}
		}
	}
}

// cannotOrder reports whether the data is older than two old types, and nothing shows that the first is the earlier one.
func (c *choice) cannotOrder(first, second *candidate) bool {
	return first.absent > 0 && c.compareFit(first, second) == 0 && weigh(first.own, first.own, second.own).gone > 0
}

// doubtOtherUnit looks for a conversion that reads a member as another named scalar, although today's type has the stored one.
func (c *choice) doubtOtherUnit() {
	n := c.best()
	if n.conversion == nil {
		return
	}
	n.walk(c, func(_ *choice, p *pair) {
		for _, m := range p.members {
			read := m.best().innermost()
			if read.isRenamed() && !read.own.isBuiltIn() && !read.own.isNamedAfter(read.stored) && c.all[0].keeps[m.stored] {
				c.doubt = &doubt{refuses: n.conversion.Nested, why: fmt.Sprintf(
					"has %s as %v, but %v has it as %v: add a conversion from exactly the stored type", m.stored.Name, read.stored, n.own, read.own)}
			}
		}
	})
}

// doubtScalar looks for a stored scalar that is neither a named type nor the old type of a conversion to it, but might be either.
func (p *planner) doubtScalar(c *choice) {
	own := c.best()
	if own.conversion != nil || !c.stored.isScalar() || !own.isRetyped() || own.own.isBuiltIn() {
		return
	}
	for _, n := range c.all[1:] {
		if n.own.isScalar() && n.how != asUnrelated && !p.hadConverted(c.stored, n.conversion) {
			c.doubt = &doubt{refuses: n.conversion.Nested, why: fmt.Sprintf(
				"is stored as %v, which may mean %v or %v: add a conversion from exactly that type", c.stored, n.own, own.own)}
		}
	}
}

// doubtOpaque looks for a conversion that is needed within a type that has its own methods.
func (c *choice) doubtOpaque() {
	if c.best().how != asChecked {
		return
	}
	c.best().walk(c, func(inner *choice, _ *pair) {
		if inner == nil || inner.best().conversion == nil || (c.doubt != nil && c.doubt.refuses) {
			return
		}
		needed := inner.best().conversion
		c.doubt = &doubt{refuses: needed.Nested, why: fmt.Sprintf(
			"has its own JSON methods, so the conversion to %v cannot reach inside: add one for the whole %v", inner.all[0].own, c.best().own)}
	})
}
