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

// suspectLaterRelease keeps a type from reading what the writer has converted from that very type.
func (p *planner) suspectLaterRelease(c *choice) {
	n := c.all[0]
	for _, o := range c.stored.originsFor(p.kind) {
		isOld := o.Layout == n.own.layout() || (o.Outline == n.own.outline() && o.Outline != c.stored.outline())
		same := func(other origin) bool { return o.is(other, false) }
		hasIt := slices.ContainsFunc(n.own.Converts, same) ||
			slices.ContainsFunc(p.conversions, func(other *conversion) bool { return same(other.origin) })
		if isOld && !hasIt {
			n.suspect(c, fmt.Sprintf("comes from a conversion, and would be misread by the earlier %v", n.own),
				func(*Member, bool) bool { return true })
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
	for _, n := range c.candidates[1:] {
		if n.conversion != nil && !n.foreign && n.isLike(c.best()) && (c.best().conversion == nil || n.renamed == c.best().renamed) {
			c.doubt = &doubt{refuses: n.conversion.Nested, why: fmt.Sprintf("fits %v and %v alike, so the conversion cannot be chosen: "+
				"give the field whose meaning changes a new name, or a type with a new name while the old type keeps its own",
				n.own, c.best().own)}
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
			"has its own JSON methods, so the conversion to %v cannot reach inside: add one for the whole %v", needed.To, c.best().own)}
	})
}
