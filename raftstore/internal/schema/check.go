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

// Check returns what would keep the reader from reading a stored type. result selects the rules of ReadResult.
func (r *Reader) Check(stored *Type, result bool) []Finding {
	return check(newPlan(stored, r.own, r.kind, r.conversions)).of(result)
}

// Check is Reader.Check for a reader that is known only by its description.
func Check(stored, reader *Type, kind string) []Finding {
	return check(newPlan(stored, reader, kind, nil)).findings
}

type checker struct {
	seen     map[*choice]bool
	suspects map[*Member]string
	findings []Finding
	unset    bool // a field was not stored
}

func check(plan *choice) *checker {
	k := &checker{seen: map[*choice]bool{}, suspects: map[*Member]string{}}
	k.choice(plan, "")
	return k
}

func (k *checker) of(result bool) []Finding {
	return slices.DeleteFunc(k.findings, func(f Finding) bool { return result && f.lost && !k.unset })
}

func (k *checker) add(f Finding) { k.findings = append(k.findings, f) }

func (k *checker) choice(c *choice, path string) {
	if c == nil || k.seen[c] {
		return
	}
	k.seen[c] = !c.stored.isScalar() // each field of such a type needs its own remedy
	n := c.best()
	maps.Copy(k.suspects, n.suspects)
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
		k.pair(n.pair, path)
	}
}

func (t *Type) withKind() string {
	if t.Name == "" || t.Name == string(t.Kind) {
		return t.label
	}
	return fmt.Sprintf("%s (%s)", t.label, t.Kind)
}

func (p *pair) mayNotFit() bool {
	shortens := p.how == asList && p.own.Kind == kindArray && (p.stored.Kind == kindSlice || p.stored.Length > p.own.Length)
	return shortens || p.how == asUnrelated || (p.how == asChecked && p.changed && p.own.label != "json.RawMessage")
}

func (k *checker) pair(p *pair, path string) {
	k.unset = k.unset || len(p.missing) > 0
	if p.how == asPointer {
		k.choice(p.elem, path)
		return
	}
	if p.key != nil && p.key.best().own.label != "string" { // any key is text
		k.choice(p.key, path+"[key]")
	}
	k.choice(p.elem, path+"[*]")
	for _, m := range p.lost {
		if !k.isSuspect(p, m, path) {
			k.add(Finding{
				Path: path + "." + m.Name, Problem: fmt.Sprintf("has no field in %v", p.own), lost: true,
				Remedy: "keep that name in the field's JSON tag, add a raftstore.Convert from the old struct, " +
					"or declare the field as raftstore.Dropped",
			})
		}
	}
	for _, m := range p.embedded {
		k.choice(m.choice, path)
	}
	for _, m := range slices.Concat(p.members, p.hidden) {
		if !k.isSuspect(p, m.stored, path) {
			k.choice(m.choice, path+"."+m.stored.Name)
		}
	}
}

// isSuspect adds the finding for a member that is.
func (k *checker) isSuspect(p *pair, m *Member, path string) bool {
	suspect := k.suspects[m] != "" && p.alters(m)
	if suspect {
		k.add(Finding{Path: path + "." + m.Name, Problem: k.suspects[m], Always: true})
	}
	return suspect
}
