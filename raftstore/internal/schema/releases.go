package schema

import (
	"cmp"
	"fmt"
	"slices"
)

// This file compares the plans of several releases, to find out whether a node may skip a release, or be rolled back.

// treatment records what a plan does to the stored types, so that it can be compared with the plan of another release.
type treatment struct {
	readings  map[*Type][]*choice // the choices that read each stored type
	converted map[*choice]string  // the choices that apply a conversion, with a path to each
	dropped   map[*Member]string  // the stored members that are read as Dropped, with a path to each
	kept      map[*Member]bool    // the stored members that are read, and not by a conversion
}

// CheckIntermediate returns the places where the release intermediate converts or drops stored data, but reader takes
// that data as it is. A node's state would then depend on whether it has skipped the intermediate release.
func CheckIntermediate(stored, intermediate, reader *Type, kind string) (findings []Finding) {
	byIntermediate, byReader := check(newPlan(stored, intermediate, kind)), check(newPlan(stored, reader, kind))
	for c, path := range byIntermediate.converted {
		if readings := byReader.readings[c.stored]; len(readings) > 0 && !slices.ContainsFunc(readings, c.isRepeatedBy) {
			findings = append(findings, Finding{
				Path: path, Problem: "was converted by a later release, but would now miss that conversion",
				Remedy: fmt.Sprintf("keep a raftstore.Convert to today's type from %v, exactly as that release had it", c.stored),
			})
		}
	}
	for m, path := range byIntermediate.dropped {
		if byReader.kept[m] {
			findings = append(findings, Finding{
				Path: path, Problem: "was dropped by a later release, but its old values would now return",
				Remedy: "give the new field another name",
			})
		}
	}
	return sortedByPath(findings)
}

// isRepeatedBy reports whether the conversion that c applies in an intermediate release still takes effect in later, a
// later release's choice for the same stored type. It does if later drops the value, or still treats the stored type as
// one from before that conversion.
func (c *choice) isRepeatedBy(later *choice) bool {
	n := later.best()
	convertsExactly := n.conversion != nil && n.misplaced+n.retyped+n.absent+n.foreign == 0
	if n.method == asDropped || convertsExactly {
		return true
	}
	if earlier := c.best(); n.conversion != nil && (n.own.Name == "" || n.own.Name != earlier.own.Name) {
		if !n.isLike(earlier) || weighEvidence(n.own, earlier.own, n.own).laterOnly > 0 { // another conversion has taken its place
			return false
		}
	}
	for _, m := range n.members {
		if _, wasRead := c.best().keeps[m.stored]; wasRead && m.best().method == asDropped && n.conversion == nil {
			return false
		}
	}
	seen := map[*pair]*Ref{}
	e := weighEvidence(n.readAs(seen).Type, c.best().readAs(seen).Type, c.unconverted().own)
	return e.oldMatched == e.oldOnly && e.laterMatched == 0
}

// readAs returns the type that p decodes into before any conversion runs: p.own, with the old type in every place where
// a conversion applies. seen ends the recursion for recursive types.
func (p *pair) readAs(seen map[*pair]*Ref) *Ref {
	if !p.converts || seen[p] != nil {
		return cmp.Or(seen[p], &Ref{p.own})
	}
	if p.method == asPointer {
		return p.elem.best().readAs(seen)
	}
	t := &Type{Name: p.own.Name, Kind: p.own.Kind, Length: p.own.Length, Members: slices.Clone(p.ownOnly)}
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

// CheckRollback returns the limits within which the type earlier can read the type later. A finding with Always set
// means that there is no safe rollback.
func CheckRollback(later, earlier *Type, kind string) []Finding {
	rollback := check(newPlan(later, earlier, kind))
	findings := rollback.findings
	for i, f := range findings {
		if !f.Always {
			findings[i].Problem = "must stay unused, because in the previous release it " + f.Problem
		}
	}
	for _, path := range rollback.unset {
		findings = append(findings, Finding{Path: path, Problem: "is no longer stored, so the previous release must work with zero there"})
	}
	upgrade := check(newPlan(earlier, later, kind))
	for c, path := range upgrade.converted {
		if c.onlyRemoves() {
			findings = append(findings, Finding{Path: path, Problem: "is converted again by the next upgrade, which must not change it"})
		} else {
			findings = append(findings, Finding{Path: path, Problem: "is converted, which the previous release cannot undo", Always: true})
		}
	}
	return sortedByPath(findings)
}

// onlyRemoves reports whether the reader's type differs from the stored one only in lacking members.
func (c *choice) onlyRemoves() bool {
	removesOnly := c.unconverted().conversions == 0
	c.unconverted().walk(c, func(_ *choice, p *pair) { removesOnly = removesOnly && len(p.ownOnly) == 0 && !p.isRetyped() })
	return removesOnly
}

func sortedByPath(findings []Finding) []Finding {
	slices.SortStableFunc(findings, func(a, b Finding) int { return cmp.Or(cmp.Compare(a.Path, b.Path), cmp.Compare(a.Problem, b.Problem)) })
	return findings
}
