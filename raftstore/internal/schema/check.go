package schema

import (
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
