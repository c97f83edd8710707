package schema

import (
	"cmp"
	"slices"
	"strings"
)

// fit counts the differences between a stored type and a candidate, with all their parts.
type fit struct {
	misplaced   int  // stored members without a field, or with one of an unrelated type
	retyped     int  // related types that differ
	absent      int  // fields that were not stored
	renamed     int  // scalars with another name
	conversions int  // that it needs inside
	foreign     bool // the name of a scalar is not even derived from the stored one, as statusV1 is from Status
	mixed       bool // a struct has both a member without a field and a field without a member
	// keeps has the stored members that it has a field for, and whether that has the same type.
	keeps map[*Member]bool
}

func (f fit) isExact() bool { return f.misplaced+f.retyped+f.absent+f.renamed == 0 }

// rounds lets the choices of recursive types settle, which depend on each other.
const rounds = 3

func (p *planner) chooseAll() {
	for range rounds {
		for _, c := range p.order {
			if len(c.all) > 1 {
				p.choose(c)
			}
		}
	}
	for _, c := range p.order {
		c.suspectSkippedConversions()
		p.suspectLaterRelease(c)
		c.doubtOpaque()
	}
}

func (p *planner) choose(c *choice) {
	for _, n := range c.all {
		n.measure(c)
	}
	own := c.all[0]
	others := slices.DeleteFunc(slices.Clone(c.all[1:]), func(n *candidate) bool { return !p.mayUse(c, n) })
	slices.SortStableFunc(others, func(a, b *candidate) int {
		return cmp.Or(a.misplaced-b.misplaced, a.retyped-b.retyped, a.absent-b.absent, a.conversions-b.conversions, a.renamed-b.renamed)
	})
	ahead := 0
	for ahead < len(others) && others[ahead].beats(own) {
		ahead++
	}
	c.candidates = slices.Insert(others, ahead, own)
	c.doubtAlike()
}

func (n *candidate) measure(c *choice) {
	n.fit = fit{keeps: map[*Member]bool{}}
	counted := map[[2]*Type]bool{}
	n.walk(c, func(inner *choice, p *pair) {
		if inner != nil && inner.best().conversion != nil {
			n.conversions++
		}
		if types := [2]*Type{p.stored, p.own}; !counted[types] {
			counted[types] = true
			n.add(p)
		}
	})
}

func (f *fit) add(p *pair) {
	f.misplaced += len(p.lost)
	f.absent += len(p.missing)
	f.mixed = f.mixed || (len(p.lost) > 0 && len(p.missing) > 0)
	switch {
	case p.how == asUnrelated:
		f.misplaced++
	case p.changed:
		f.retyped++
	case p.isRenamed():
		f.renamed++
		f.foreign = f.foreign || !strings.Contains(strings.ToLower(p.own.Name), strings.ToLower(p.stored.Name))
	}
	for _, m := range p.members {
		if m.best().how != asDropped {
			f.keeps[m.stored] = f.keeps[m.stored] || !m.best().innermost().isRetyped()
		}
	}
}

// behindPointer returns the pair for what a pointer refers to, or else p.
func (p *pair) behindPointer() *pair {
	if p.how == asPointer {
		return p.elem.best().pair
	}
	return p
}

// innermost returns the pair for what is left without pointers and collections.
func (p *pair) innermost() *pair {
	for seen := map[*pair]bool{}; p.elem != nil && !seen[p]; p = p.elem.best().pair {
		seen[p] = true
	}
	return p
}

func (p *pair) isRetyped() bool { return p.how != asDropped && (p.changed || p.isRenamed()) }

// mayUse reports whether the conversion of n can be meant for the stored type.
func (p *planner) mayUse(c *choice, n *candidate) bool {
	top, own := n.behindPointer(), c.all[0]
	switch {
	case top.how == asUnrelated, top.changed && !c.root:
		return false
	case c.inOld && !n.conversion.Nested && own.misplaced+own.retyped == 0: // in a program for 0.6.0, the outer one does its work
		return false
	}
	return !slices.ContainsFunc(c.stored.originsFor(p.kind), func(o origin) bool { return o.is(n.conversion.origin, n.isExact()) })
}

// beats reports whether a conversion comes before the reader's own type.
func (n *candidate) beats(own *candidate) bool {
	switch order := cmp.Or(n.misplaced-own.misplaced, n.retyped-own.retyped); {
	case own.behindPointer().changed && !n.behindPointer().changed, own.behindPointer().how == asUnrelated:
		return true
	case order != 0:
		return order < 0
	case n.renamed < own.renamed:
		return true
	case (n.absent == 0) != (own.absent == 0):
		return n.absent == 0
	case n.conversions < own.conversions:
		return true
	}
	return !n.isLike(own) && (own.absent > 0 || n.keepsMoreThan(own))
}

func (n *candidate) isLike(other *candidate) bool { return n.own.layout() == other.own.layout() }

func (n *candidate) keepsMoreThan(other *candidate) bool {
	for m := range n.keeps {
		if _, kept := other.keeps[m]; !kept {
			return true
		}
	}
	return false
}
