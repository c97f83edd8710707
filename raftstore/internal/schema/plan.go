package schema

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"strings"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// A plan is a graph of choices and pairs. It depends only on types, so every node makes the same one.

// choice has the ways to read a stored type as one of the reader's.
type choice struct {
	stored     *Type
	all        []*candidate // the reader's type, and then its conversions
	candidates []*candidate // those that may be used, best first
	root       bool
	inOld      bool // it is within the old type of a conversion
	doubt      *doubt
}

func (c *choice) best() *candidate { return c.candidates[0] }

// candidate is the reader's type itself, or the old type of a conversion to it.
type candidate struct {
	*pair
	conversion *conversion // nil for the former
	fit
	// suspects has the members that it must not read, with the reason. The key nil stands for the whole value.
	suspects map[*Member]string
}

// doubt is a conversion that may be meant for a place, but cannot be applied there.
type doubt struct {
	why     string
	refuses bool // see Conversion.Nested
}

// pair reads a stored type as another, without a conversion at the top.
type pair struct {
	stored, own *Type
	how         method
	changed     bool        // the types themselves differ, whatever their parts do
	outdatedBy  *conversion // the writer's, if own is from before it
	codec       func() roundtrip.Codec
	key, elem   *choice
	members     []memberPair
	embedded    []memberPair // only the structs that are converted; their members are not in members
	hidden      []memberPair
	lost        []*Member // stored, but without a field
	missing     []*Member // fields that were not stored

	direct   bool // encoding/json can read all of it, and cannot lose anything
	converts bool // there is a conversion or a doubt within it
}

type memberPair struct {
	stored, own *Member
	*choice
}

// method is how a pair decodes. Those after asChecked follow the plan into the parts.
type method int

const (
	asUnrelated method = iota // only zero can be read
	asDropped
	asIs
	asChecked // see roundtrip.DecodeChecked
	asPointer
	asStruct
	asList
	asMap
)

type planner struct {
	kind    string // of command, or ""
	choices map[place]*choice
	pairs   map[place]*pair
	order   []*choice // inner ones first
}

// place is what a choice or a pair depends on.
type place struct {
	stored, own *Type
	inOld       bool
	chosen      bool // a choice for this very value has been made, so no other conversion applies to it
	root        bool
}

func newPlan(stored, own *Type, kind string) *choice {
	p := &planner{kind: kind, choices: map[place]*choice{}, pairs: map[place]*pair{}}
	root := p.choice(place{stored: stored, own: own, root: true})
	p.chooseAll()
	p.findShortcuts()
	return root
}

// findShortcuts sets direct and converts. They spread outward until nothing changes, because types may be recursive.
func (p *planner) findShortcuts() {
	for _, n := range p.pairs {
		n.direct = n.isPlain()
	}
	for changed := true; changed; {
		changed = false
		for _, n := range p.pairs {
			direct, converts := n.direct, n.converts
			for _, c := range n.parts() {
				if c != nil {
					converts = converts || c.best().converts || c.best().conversion != nil || c.doubt != nil
					direct = direct && !converts && c.best().direct
				}
			}
			changed = changed || direct != n.direct || converts != n.converts
			n.direct, n.converts = direct, converts
		}
	}
}

func (p *pair) isPlain() bool {
	return !p.changed && !p.isRenamed() && len(p.lost)+len(p.embedded) == 0 && p.how != asChecked &&
		!slices.ContainsFunc(p.members, func(m memberPair) bool { return m.stored.Quoted != m.own.Quoted })
}

func (p *pair) isRenamed() bool { return p.stored.isScalar() && p.stored.Name != p.own.Name }

// walk visits a pair, with a nil choice, and then each choice within it, with its best pair. It does not enter except.
func (p *pair) walk(except *choice, visit func(*choice, *pair)) {
	seen := map[*choice]bool{nil: true}
	seen[except] = true
	visit(nil, p)
	for queue := p.parts(); len(queue) > 0; queue = queue[1:] {
		if c := queue[0]; !seen[c] {
			seen[c] = true
			visit(c, c.best().pair)
			queue = append(queue, c.best().parts()...)
		}
	}
}

// parts may include nil.
func (p *pair) parts() []*choice {
	all := []*choice{p.key, p.elem}
	for _, m := range slices.Concat(p.members, p.embedded, p.hidden) {
		all = append(all, m.choice)
	}
	return all
}

func (p *planner) choice(at place) *choice {
	if c := p.choices[at]; c != nil {
		return c
	}
	c := &choice{stored: at.stored, root: at.root, inOld: at.inOld}
	p.choices[at] = c
	at.root = false
	c.all = []*candidate{{pair: p.pair(at)}}
	for _, conversion := range p.conversionsTo(at.own) {
		if !at.chosen {
			old := p.pair(place{stored: at.stored, own: conversion.From.Type, inOld: true, chosen: true})
			c.all = append(c.all, &candidate{pair: old, conversion: conversion})
		}
	}
	c.candidates, p.order = c.all[:1], append(p.order, c)
	return c
}

func (p *planner) pair(at place) *pair {
	if known := p.pairs[at]; known != nil {
		return known
	}
	stored, own := at.stored, at.own
	n := &pair{stored: stored, own: own, how: methodFor(stored, own), changed: differ(stored, own)}
	n.outdatedBy = p.outdatedBy(stored, own)
	n.codec = sync.OnceValue(func() roundtrip.Codec { return roundtrip.NewCodec(own.goType, 0) })
	p.pairs[at] = n
	inside := func(stored, own *Ref) *choice {
		return p.choice(place{stored: stored.Type, own: own.Type, inOld: at.inOld})
	}
	switch {
	case n.how == asPointer:
		n.elem = p.choice(place{stored: stored.target(), own: own.target(), inOld: at.inOld, chosen: at.chosen || own.Kind != kindPointer})
	case stored.Key != nil && stored.Kind == own.Kind:
		n.key, n.elem = inside(stored.Key, own.Key), inside(stored.Elem, own.Elem)
	case stored.isList() && own.isList():
		n.elem = inside(stored.Elem, own.Elem)
	case stored.Kind == kindStruct && own.Kind == kindStruct:
		p.pairFields(n, inside)
	}
	return n
}

func methodFor(stored, own *Type) method {
	isObject := func(t *Type) bool { return t.Kind == kindStruct || t.Kind == kindMap }
	switch {
	case own.Kind == kindDropped, stored.Kind == kindDropped:
		return asDropped
	case stored.Kind == kindPointer, own.Kind == kindPointer:
		return asPointer
	case stored.label == own.label && slices.Contains([]string{"time.Time", "json.RawMessage", "interface {}"}, own.label):
		return asIs
	case (stored.Kind == kindBytes && !stored.Encodes) != (own.Kind == kindBytes && !own.Encodes) && !own.Decodes && !stored.isList():
		return asUnrelated // base64 looks like any other text
	case stored.isOpaque(), own.isOpaque():
		return asChecked
	case stored.isList() && own.isList():
		return asList
	case stored.Kind == own.Kind:
		return cmp.Or(map[kind]method{kindStruct: asStruct, kindMap: asMap, kindOrdered: asMap}[own.Kind], asIs)
	case isObject(stored) && isObject(own):
		return asChecked
	}
	return methodForNumbers(stored.Kind, own.Kind)
}

// precision has the bits in which each kind of number is exact, without the sign.
var precision = map[kind]int{
	"int8": 7, "int16": 15, "int32": 31, "int64": 63, "int": 63, "float32": 24, "float64": 53, kindNumber: math.MaxInt,
	"uint8": 8, "uint16": 16, "uint32": 32, "uint64": 64, "uint": 64, "uintptr": 64,
}

func methodForNumbers(stored, own kind) method {
	reach := func(k kind) int { return strings.IndexByte("uifn", k[0]) } // unsigned, signed, fractions, any
	switch {
	case precision[stored] == 0 || precision[own] == 0:
		return asUnrelated
	case precision[stored] <= precision[own] && reach(stored) <= reach(own):
		return asIs
	}
	return asChecked
}

func differ(stored, own *Type) bool {
	showsMembers := func(t *Type) bool { return len(t.Members) > 0 && (!t.Encodes || bytes.HasPrefix(t.Zero, []byte("{"))) }
	if showsMembers(stored) && showsMembers(own) {
		return false
	}
	return stored.Kind != own.Kind || stored.Length != own.Length || stored.Encodes != own.Encodes ||
		stored.Message != own.Message || !bytes.Equal(stored.Zero, own.Zero)
}

// pairFields pairs the fields of two structs. inside returns the choice for a field.
func (p *planner) pairFields(n *pair, inside func(stored, own *Ref) *choice) {
	isDropped := func(m *Member) bool { return m.Type.Kind == kindDropped }
	n.lost, n.missing = slices.DeleteFunc(slices.Clone(n.stored.Members), isDropped), slices.Clone(n.own.Members)
	for _, own := range n.own.Embedded {
		if stored := p.convertedFrom(own, n); stored != nil {
			n.embedded = append(n.embedded, memberPair{stored, own, inside(stored.Type, own.Type)})
			n.lost = slices.DeleteFunc(n.lost, func(m *Member) bool { return m.isIn(stored.path()) })
			n.missing = slices.DeleteFunc(n.missing, func(m *Member) bool { return m.isIn(own.path()) && named(n.lost, m.Name) == nil })
		}
	}
	for _, same := range []func(a, b string) bool{func(a, b string) bool { return a == b }, strings.EqualFold} {
		var rest []*Member
		for _, stored := range n.lost {
			i := slices.IndexFunc(n.missing, func(own *Member) bool { return same(own.Name, stored.Name) })
			if i < 0 {
				rest = append(rest, stored)
				continue
			}
			n.members = append(n.members, memberPair{stored, n.missing[i], inside(stored.Type, n.missing[i].Type)})
			n.missing = slices.Delete(n.missing, i, i+1)
		}
		n.lost = rest
	}
	n.missing = slices.DeleteFunc(n.missing, isDropped)
	for _, stored := range n.stored.Hidden {
		if own := named(n.own.Hidden, stored.Name); own != nil {
			n.hidden = append(n.hidden, memberPair{stored, own, inside(stored.Type, own.Type)})
		}
	}
}

// convertedFrom returns the stored counterpart of an embedded struct, if a conversion lies between them. It is the one with
// the same name, or else the one that has the most members of the older type.
func (p *planner) convertedFrom(own *Member, n *pair) (best *Member) {
	if slices.ContainsFunc(n.embedded, func(outer memberPair) bool { return own.isIn(outer.own.path()) }) {
		return nil
	}
	most := 0
	for _, stored := range n.stored.Embedded {
		for _, like := range p.typesLike(stored.Type.Type, own.Type.Type) {
			if stored.Name == own.Name {
				return stored
			}
			if shared := countMembers(like.target(), stored, n.lost); shared > most && named(n.own.Embedded, stored.Name) == nil {
				best, most = stored, shared
			}
		}
	}
	return best
}

// typesLike returns the types that a stored one would resemble if a conversion led from it to own, or from own to it.
func (p *planner) typesLike(stored, own *Type) (types []*Type) {
	for _, c := range p.conversionsTo(own, own.target()) {
		if !p.hadConverted(stored, c) {
			types = append(types, c.From.Type)
		}
	}
	if had := p.outdatedBy(stored, own); had != nil && slices.ContainsFunc(own.target().Members, had.From.target().hasMember) {
		types = append(types, stored)
	}
	return types
}

func (t *Type) hasMember(m *Member) bool { return named(t.Members, m.Name) != nil }

// countMembers returns how many members of t are among those that an embedded struct has promoted.
func countMembers(t *Type, embedded *Member, among []*Member) (n int) {
	for _, m := range among {
		if m.isIn(embedded.path()) && t.hasMember(m) {
			n++
		}
	}
	return n
}
