package schema

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// Finding is a place where a reader would refuse or misread some values.
type Finding struct {
	Path    string // from the root, as in .Orders[*].Total
	Problem string // continues a sentence that starts with the path
	Remedy  string // for a later release; empty if the problem includes it
	Always  bool   // even a zero value is affected

	lost      bool // the reader has no such field
	onlyWarns bool
}

// Check returns what would keep a reader from reading a stored type. result selects the rules of ReadResult.
func Check(stored, reader *Type, kind string, result bool) []Finding {
	k := check(newPlan(stored, reader, kind))
	return slices.DeleteFunc(k.findings, func(f Finding) bool { return result && f.lost && len(k.unset) == 0 })
}

type checker struct {
	treatment
	seen     map[*choice]bool
	suspects map[*Member]string
	findings []Finding
	unset    []string // the paths of the fields that were not stored
}

func check(plan *choice) *checker {
	k := &checker{
		treatment: treatment{map[*Type][]*choice{}, map[*choice]string{}, map[*Member]string{}, map[*Member]bool{}},
		seen:      map[*choice]bool{}, suspects: map[*Member]string{},
	}
	k.choice(plan, "")
	return k
}

func (k *checker) add(f Finding) { k.findings = append(k.findings, f) }

func (k *checker) choice(c *choice, path string) {
	if c == nil || k.seen[c] {
		return
	}
	k.seen[c] = !c.stored.isScalar() // each field of such a type needs its own remedy
	n := c.best()
	k.readings[c.stored] = append(k.readings[c.stored], c)
	maps.Copy(k.suspects, n.suspects)
	if n.conversion != nil {
		k.converted[c] = path
	}
	switch {
	case c.doubt != nil:
		k.add(Finding{Path: path, Problem: c.doubt.why, Always: true, onlyWarns: !c.doubt.refuses})
	case n.suspects[nil] != "":
		k.add(Finding{Path: path, Problem: n.suspects[nil], Always: true})
	case n.mayNotFit():
		k.add(Finding{
			Path: path, Problem: fmt.Sprintf("is stored as %s, which may not fit %s", n.stored.withKind(), n.own.withKind()),
			Remedy: "add a raftstore.Convert for that type or for the struct around it",
		})
	default:
		k.pair(n.pair, path, c.inOld || n.conversion != nil)
	}
}

// onlyRemoves reports whether the reader's type has nothing that the stored one lacks.
func (c *choice) onlyRemoves() bool {
	only := c.all[0].conversions == 0
	c.all[0].walk(c, func(_ *choice, p *pair) { only = only && len(p.missing) == 0 && !p.isRetyped() })
	return only
}

func (t *Type) withKind() string {
	switch {
	case t.isBuiltIn():
		return t.label
	case t.Encodes:
		return t.label + " (with its own encoding)"
	}
	return fmt.Sprintf("%s (%s)", t.label, t.Kind)
}

func (p *pair) mayNotFit() bool {
	shortens := p.how == asList && p.own.Kind == kindArray && (p.stored.Kind == kindSlice || p.stored.Length > p.own.Length)
	holdsAll := p.own.label == "json.RawMessage" ||
		(p.own.Kind == kindAny && !p.stored.Encodes && slices.Contains([]kind{"string", "bool", "float64"}, p.stored.Kind))
	return shortens || p.how == asUnrelated || (p.how == asChecked && p.changed && !holdsAll)
}

func (k *checker) pair(p *pair, path string, inOld bool) {
	for _, m := range p.missing {
		k.unset = append(k.unset, path+"."+m.Name)
	}
	if p.how == asPointer {
		k.choice(p.elem, path)
		return
	}
	if p.key != nil {
		k.key(p, path+"[key]")
	}
	k.choice(p.elem, path+"[*]")
	remedy := "keep that name in the field's JSON tag, add a raftstore.Convert from the old struct, or declare the field as raftstore.Dropped"
	if inOld {
		remedy = "add a raftstore.Convert from the struct exactly as that release had it"
	}
	for _, m := range p.lost {
		if !k.isSuspect(p, m, path) {
			k.add(Finding{Path: path + "." + m.Name, Problem: fmt.Sprintf("has no field in %v", p.own), Remedy: remedy, lost: true})
		}
	}
	for _, m := range p.embedded {
		k.choice(m.choice, path)
	}
	for _, m := range slices.Concat(p.members, p.hidden) {
		if m.best().how == asDropped {
			k.dropped[m.stored] = path + "." + m.stored.Name
		} else if !inOld {
			k.kept[m.stored] = true
		}
		if keepsText := m.isRequoted() && m.own.Type.Kind == "string"; !keepsText && !k.isSuspect(p, m.stored, path) {
			k.choice(m.choice, path+"."+m.stored.Name)
		}
	}
}

func (k *checker) key(p *pair, path string) {
	ordered := p.own.Kind == kindOrdered
	if ordered || p.key.best().own.label != "string" || p.key.best().conversion != nil { // any key of a Go map is text
		k.choice(p.key, path)
	}
	if ordered && p.key.best().reordersFields() {
		k.add(Finding{
			Path: path, Problem: "has its fields in another order, which changes the order of the entries and what Prefix matches",
			Remedy: "keep their order, or rename the map's field and add a raftstore.Convert from the old struct around it", Always: true,
		})
	}
}

// reordersFields reports whether any two fields within a type have changed places.
func (p *pair) reordersFields() (reorders bool) {
	p.walk(nil, func(_ *choice, inner *pair) {
		for _, a := range inner.members {
			overtakes := func(b memberPair) bool {
				return b.stored.position > a.stored.position && b.own.position < a.own.position
			}
			reorders = reorders || slices.ContainsFunc(inner.members, overtakes)
		}
	})
	return reorders
}

// isSuspect adds the finding for a member that is.
func (k *checker) isSuspect(p *pair, m *Member, path string) bool {
	suspect := k.suspects[m] != "" && p.alters(m)
	if suspect {
		k.add(Finding{Path: path + "." + m.Name, Problem: k.suspects[m], Always: true})
	}
	return suspect
}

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
