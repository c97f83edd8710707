package roundtrip

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

// Relinker restores the notes of a state while parts of it are converted to other types.
type Relinker struct {
	// Root is the place of the whole state.
	Root *Location

	links []*pendingLink
	empty emptyWalk // makes all noted collections empty
}

type pendingLink struct {
	Link
	done      bool
	converted bool // one of its ends was, as a whole
}

// Location is a part of a state to which links lead. nil stands for any other.
type Location struct {
	depth    int
	children map[string]*Location
	ends     []linkEnd // here or further inside
}

// linkEnd is the At or the To of a link.
type linkEnd struct {
	link *pendingLink
	path *path
}

// NewRelinker does not change the notes.
func NewRelinker(n Notes) *Relinker {
	r := &Relinker{Root: new(Location), empty: emptyWalk{names: n.Empty, fields: map[reflect.Type][]field{}}}
	r.empty.visit = func(_ string, v reflect.Value) bool { return makeEmpty(v) }
	for _, l := range n.Links {
		pending := &pendingLink{Link: l}
		r.links = append(r.links, pending)
		r.Root.add(linkEnd{pending, &pending.At})
		r.Root.add(linkEnd{pending, &pending.To})
	}
	return r
}

func (p *Location) add(end linkEnd) {
	for _, step := range *end.path {
		if p.children == nil {
			p.children = map[string]*Location{}
		}
		if p.children[step] == nil {
			p.children[step] = &Location{depth: p.depth + 1}
		}
		p = p.children[step]
		p.ends = append(p.ends, end)
	}
}

// Descend returns the place that these fields, keys or indexes lead to. Embedded structs count as fields.
func (p *Location) Descend(steps ...string) *Location {
	for _, step := range steps {
		if p != nil {
			p = p.children[step]
		}
	}
	return p
}

func (p *Location) pendingEnds() []linkEnd {
	if p == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(p.ends), func(e linkEnd) bool { return e.link.done })
}

// DropLinks drops the links of a zero value that the reader has no place for.
func (p *Location) DropLinks() {
	for _, e := range p.pendingEnds() {
		e.link.done = e.link.done || e.path == &e.link.At
	}
}

// MoveTo is for the entry of a map whose key has been converted.
func (p *Location) MoveTo(m, key reflect.Value) {
	for _, e := range p.pendingEnds() {
		*e.path = slices.Clone(*e.path)
		(*e.path)[p.depth-1] = stepTo(m, key)
	}
}

func (l Link) completesValue() bool { return l.Zone != "" || l.Bytes != nil || l.Empty || l.New }

// split returns the links within a place, with paths that start there, and the ends of those that cross its border.
// Sharing the value as a whole is neither.
func (p *Location) split() (within []Link, crossing []linkEnd) {
	if p == nil {
		return nil, nil
	}
	inner := map[*pendingLink]int{}
	ends := p.pendingEnds()
	for _, e := range ends {
		if len(*e.path) > p.depth || e.link.completesValue() {
			inner[e.link]++
		} else {
			e.link.converted = true
		}
	}
	for _, e := range ends { // they are in the order of the links
		l := e.link
		switch {
		case l.done, inner[l] == 0:
		case l.Resize || l.completesValue():
			l.At = l.At[p.depth:]
			within, l.done = append(within, l.Link), true
		case inner[l] == 2:
			l.At, l.To = l.At[p.depth:], l.To[p.depth:]
			within, l.done = append(within, l.Link), true
		case len(*e.path) > p.depth:
			crossing = append(crossing, e)
		}
	}
	return within, crossing
}

// Convert completes the part of the state at a place, and converts it. It takes and returns pointers.
func (r *Relinker) Convert(p *Location, old reflect.Value, convert func(any) any) (reflect.Value, error) {
	within, crossing := p.split()
	if err := relink(old, withoutLostZeros(old, within)); err != nil {
		return old, err
	}
	if len(r.empty.names) > 0 {
		r.empty.cycleGuard = cycleGuard{}
		r.empty.walk(old)
	}
	converted := reflect.ValueOf(convert(old.Interface()))
	if len(crossing) == 0 {
		return converted, nil
	}
	places := map[reference]path{}
	findReferences(converted.Elem(), nil, places)
	for _, e := range crossing {
		moved, ok := follow(old.Elem(), (*e.path)[p.depth:], places)
		if !ok {
			return old, lossAt((*e.path)[p.depth:], "is part of what %v shares with %v, which the conversion to %v does not keep: "+
				"convert a type that contains both instead", e.link.At, e.link.To, converted.Type().Elem())
		}
		*e.path = slices.Concat((*e.path)[:p.depth], moved)
	}
	return converted, nil
}

// findReferences notes the first path to each pointer, map and slice in a value.
func findReferences(v reflect.Value, at path, places map[reference]path) {
	if v = concrete(v); refers(v) {
		if _, seen := places[referenceOf(v)]; seen || anymap.IsNil(v) {
			return
		}
		places[referenceOf(v)] = slices.Clone(at)
	}
	switch {
	case !v.IsValid():
	case v.Kind() == reflect.Pointer && isReference(v.Type().Elem()):
		findReferences(v.Elem(), append(at, DerefStep), places)
	default:
		for step, part := range parts(addressable(reflect.Indirect(v))) {
			findReferences(part, append(at, step), places)
		}
	}
}

// follow translates a path in an old value, by the last reference on it that the conversion has kept.
func follow(old reflect.Value, to path, places map[reference]path) (moved path, ok bool) {
	for n := len(to); n >= 0 && !ok; n-- {
		_ = visit(old, to[:n], func(v reflect.Value) error { // a place that is gone is not kept either
			if v = concrete(v); refers(v) {
				moved, ok = places[referenceOf(v)]
				moved = slices.Concat(moved, to[n:])
			}
			return nil
		})
	}
	return moved, ok
}

// Finish restores the rest, in the state that a pointer refers to.
func (r *Relinker) Finish(state any) error {
	rest := Notes{Empty: r.empty.names}
	for _, l := range r.links {
		if !l.done && l.converted && !l.fits(reflect.ValueOf(state).Elem()) {
			return lossAt(l.At, "shares memory with %v, which the conversion does not keep: convert a type that contains both instead", l.To)
		}
		if !l.done {
			rest.Links = append(rest.Links, l.Link)
		}
	}
	rest.Links = withoutLostZeros(reflect.ValueOf(state), rest.Links)
	err := rest.Restore(state)
	if err != nil && slices.ContainsFunc(r.links, func(l *pendingLink) bool { return l.converted }) {
		return fmt.Errorf("%w; if a conversion has changed a shared value, convert a type that contains all its places instead", err)
	}
	return err
}

// fits reports whether the ends of a link still have the same type of reference. Restore reports ends that are gone.
func (l Link) fits(state reflect.Value) bool {
	var types []reflect.Type
	for _, end := range []path{l.At, l.To} {
		_ = visit(state, end, func(v reflect.Value) error {
			types = append(types, v.Type())
			return nil
		})
	}
	return l.Resize || len(types) < 2 || (isReference(types[0]) && indirect(types[0]) == indirect(types[1]))
}

// withoutLostZeros drops the links that only empty a field which the reader lacks. Forget cannot reach inside a type's own methods.
func withoutLostZeros(root reflect.Value, links []Link) []Link {
	return slices.DeleteFunc(links, func(l Link) bool {
		empties := l.Empty || (l.Bytes != nil && len(l.Bytes) == 0)
		return empties && visit(root.Elem(), l.At, func(reflect.Value) error { return nil }) != nil
	})
}
