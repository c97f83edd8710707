package schema

import (
	"cmp"
	"fmt"
	"slices"
)

// These checks compare how two releases read the same data.

// treatment is what a plan does to the stored types, beyond reading them.
type treatment struct {
	readings  map[*Type][]*choice
	converted map[*choice]string // with a path to each
	dropped   map[*Member]string // likewise
	kept      map[*Member]bool   // read, and not by a conversion
}

// CheckIntermediate returns the places where an intermediate release converts or drops stored data, but the reader takes it as it is.
// A node's state would then depend on the release that wrote its snapshot.
func CheckIntermediate(stored, intermediate, reader *Type, kind string) (findings []Finding) {
	before, now := check(newPlan(stored, intermediate, kind)), check(newPlan(stored, reader, kind))
	for c, path := range before.converted {
		if readings := now.readings[c.stored]; len(readings) > 0 && !slices.ContainsFunc(readings, c.isRepeatedBy) {
			findings = append(findings, Finding{
				Path: path, Problem: "was converted by a later release, but would now miss that conversion",
				Remedy: fmt.Sprintf("keep a raftstore.Convert to today's type from %v, exactly as that release had it", c.stored),
			})
		}
	}
	for m, path := range before.dropped {
		if now.kept[m] {
			findings = append(findings, Finding{
				Path: path, Problem: "was dropped by a later release, but its old values would now return", Remedy: "give the new field another name",
			})
		}
	}
	return sortedByPath(findings)
}

// isRepeatedBy reports whether another release still takes the stored type for one from before the conversion that c chooses.
func (c *choice) isRepeatedBy(now *choice) bool {
	n := now.best()
	if n.how == asDropped || (n.conversion != nil && n.misplaced+n.retyped+n.absent+n.foreign == 0) {
		return true
	}
	if was := c.best(); n.conversion != nil && (n.own.Name == "" || n.own.Name != was.own.Name) {
		if !n.isLike(was) || weigh(n.own, was.own, n.own).came > 0 { // another conversion has taken its place
			return false
		}
	}
	for _, m := range n.members {
		if _, wasRead := c.best().keeps[m.stored]; wasRead && m.best().how == asDropped && n.conversion == nil {
			return false
		}
	}
	seen := map[*pair]*Ref{}
	e := weigh(n.readAs(seen).Type, c.best().readAs(seen).Type, c.all[0].own)
	return e.old == e.gone && e.later == 0
}

// readAs returns a pair's own type, with old types wherever a conversion applies within it.
func (p *pair) readAs(seen map[*pair]*Ref) *Ref {
	if !p.converts || seen[p] != nil {
		return cmp.Or(seen[p], &Ref{p.own})
	}
	if p.how == asPointer {
		return p.elem.best().readAs(seen)
	}
	t := &Type{Name: p.own.Name, Kind: p.own.Kind, Length: p.own.Length, Members: slices.Clone(p.missing)}
	seen[p] = &Ref{t}
	if p.elem != nil {
		t.Elem = p.elem.best().readAs(seen)
	}
	if p.key != nil {
		t.Key = p.key.best().readAs(seen)
	}
	for _, m := range p.members {
		t.Members = append(t.Members, &Member{Name: m.own.Name, Type: m.best().readAs(seen)})
	}
	for _, m := range p.embedded {
		t.Members = append(t.Members, m.best().readAs(seen).target().Members...)
	}
	return seen[p]
}

// CheckRollback returns the limits within which an earlier type can read a later one.
func CheckRollback(later, earlier *Type, kind string) []Finding {
	back := check(newPlan(later, earlier, kind))
	findings := back.findings
	for i, f := range findings {
		if !f.Always {
			findings[i].Problem = "must stay unused, because in the previous release it " + f.Problem
		}
	}
	for _, path := range back.unset {
		findings = append(findings, Finding{Path: path, Problem: "is no longer stored, so the previous release must work with zero there"})
	}
	forth := check(newPlan(earlier, later, kind))
	for c, path := range forth.converted {
		if c.onlyRemoves() {
			findings = append(findings, Finding{Path: path, Problem: "is converted again by the next upgrade, which must not change it"})
		} else {
			findings = append(findings, Finding{Path: path, Problem: "is converted, which the previous release cannot undo", Always: true})
		}
	}
	return sortedByPath(findings)
}

func sortedByPath(findings []Finding) []Finding {
	slices.SortStableFunc(findings, func(a, b Finding) int { return cmp.Or(cmp.Compare(a.Path, b.Path), cmp.Compare(a.Problem, b.Problem)) })
	return findings
}
