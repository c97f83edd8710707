package schema

import (
	"cmp"
	"slices"
)

// fit counts the differences between a stored type and a candidate, with all their parts.
type fit struct {
	misplaced   int  // stored members without a field, or with one of an unrelated type
	outdated    int  // parts from before a conversion that the writer had
	retyped     int  // related types that differ
	absent      int  // fields that were not stored
	renamed     int  // scalars with another name, and pointers that were added or removed
	dropped     int  // fields that it declares as dropped
	conversions int  // that it needs inside
	foreign     int  // those whose name is not even derived from the stored one, as statusV1 is from Status
	mixed       bool // a struct has both a member without a field and a field without a member
	// keeps has the stored members that it has a field for, and whether that has the same type.
	keeps map[*Member]bool
}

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
		c.suspectLaterRelease()
		p.suspectNewlyEmbedded(c)
		c.doubtOpaque()
	}
}

func (p *planner) choose(c *choice) {
	for _, n := range c.all {
		n.measure(c)
	}
	own := c.all[0]
	others := slices.DeleteFunc(slices.Clone(c.all[1:]), func(n *candidate) bool { return !p.mayUse(c, n) })
	slices.SortStableFunc(others, c.compare)
	ahead := 0
	for ahead < len(others) && others[ahead].beats(own) {
		ahead++
	}
	c.candidates = slices.Insert(others, ahead, own)
	c.doubtAlike()
	c.doubtOtherUnit()
	p.doubtScalar(c)
}

// compare orders two conversions, the better one first.
func (c *choice) compare(a, b *candidate) int {
	return cmp.Or(c.compareFit(a, b), a.absent-b.absent, a.conversions-b.conversions, a.renamed-b.renamed, a.dropped-b.dropped)
}

// compareFit is the part of compare that is more than a preference.
func (c *choice) compareFit(a, b *candidate) int {
	age := 0
	if a.absent > 0 && b.absent > 0 { // the data is older than both, so it needs the earlier conversion
		age = compareAge(a.own, b.own, c.all[0].own)
	}
	return cmp.Or(a.misplaced-b.misplaced, a.outdated-b.outdated, a.retyped-b.retyped, a.foreign-b.foreign, age)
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
	case p.changed && p.how != asPointer:
		f.retyped++
	case p.changed:
		f.renamed++
	case p.isRenamed():
		f.renamed++
		if !p.own.isNamedAfter(p.stored) {
			f.foreign++
		}
	}
	if p.outdatedBy != nil {
		f.outdated++
	}
	for _, m := range p.own.Members {
		if m.Type.Kind == kindDropped {
			f.dropped++
		}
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
	case c.inOld && !n.conversion.Nested && own.misplaced+own.retyped == 0 && own.foreign <= n.foreign:
		return false // in a program for 0.6.0, the outer one does its work
	}
	return !p.hadConverted(c.stored, n.conversion)
}

// beats reports whether a conversion comes before the reader's own type.
func (n *candidate) beats(own *candidate) bool {
	switch order := cmp.Or(n.misplaced-own.misplaced, n.outdated-own.outdated); {
	case own.behindPointer().changed && !n.behindPointer().changed, own.behindPointer().how == asUnrelated:
		return true
	case order != 0:
		return order < 0
	case n.retyped < own.retyped, n.absent == 0 && own.absent > 0:
		return true
	case n.retyped > own.retyped:
		return false
	case n.renamed < own.renamed:
		return true
	case n.absent > 0 && own.absent == 0:
		return false
	case n.conversions < own.conversions:
		return true
	}
	differs := !n.isLike(own) || (n.renamed == own.renamed && weigh(own.own, n.own, own.own).came > 0)
	return differs && (own.absent > 0 || n.keepsMoreThan(own))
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
