package schema

import (
	"cmp"
	"fmt"
	"slices"
)

// These checks compare how two releases read the same data.

// treatment is what a plan does to the stored types, beyond reading them.
type treatment struct {
	converted map[*Type]string   // with a path to each
	dropped   map[*Member]string // likewise
	kept      map[*Member]bool   // read, and not by a conversion
}

// CheckSince returns the places where an intermediate release converts or drops stored data, but the reader takes it as it is.
// A node's state would then depend on the release that wrote its snapshot.
func CheckSince(stored, intermediate, reader *Type, kind string) (findings []Finding) {
	before, now := check(newPlan(stored, intermediate, kind)), check(newPlan(stored, reader, kind))
	for t, path := range before.converted {
		if !now.touches(t) {
			findings = append(findings, Finding{
				Path: path, Problem: "was converted by a later release, but would now be read as it is",
				Remedy: fmt.Sprintf("keep a raftstore.Convert from that %v to today's type", t),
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

// touches reports whether a stored type is converted or dropped, as a whole or in part.
func (tr treatment) touches(t *Type) bool {
	for other := range tr.converted {
		if other.contains(t, map[*Type]bool{}) || t.contains(other, map[*Type]bool{}) {
			return true
		}
	}
	for m := range tr.dropped {
		if m.Type.contains(t, map[*Type]bool{}) {
			return true
		}
	}
	return false
}

func (t *Type) contains(inner *Type, seen map[*Type]bool) bool {
	if seen[t] {
		return false
	}
	seen[t] = true
	return t == inner || slices.ContainsFunc(t.parts(), func(part *Ref) bool { return part.contains(inner, seen) })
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
	for _, path := range forth.converted {
		if forth.onlyRemoves[path] {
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
