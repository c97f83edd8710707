package schema

import (
	"bytes"
	"encoding/json"
	"reflect"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// object is the JSON of a struct, by the position of each member in its stored type.
type object struct {
	stored *Type
	parts  [][]byte
	place  *roundtrip.Location
}

func objectOf(stored *Type, v value) object {
	o := object{stored: stored, parts: make([][]byte, len(stored.Members)), place: v.place}
	for name, data := range roundtrip.Children(v.data) {
		if m := named(stored.Members, name); m != nil {
			o.parts[m.position] = data
		}
	}
	return o
}

func (o object) member(m *Member) value {
	return value{data: m.unquote(o.parts[m.position]), place: o.place.Descend(m.Via...).Descend(m.Name)}
}

// embedded returns the JSON that the embedded struct with that path would have on its own, or nil if it has no members.
func (o object) embedded(path []string) []byte {
	var members [][]byte
	for i, m := range o.stored.Members {
		if o.parts[i] != nil && m.isIn(path) {
			name, _ := json.Marshal(m.Name) // can't fail: a string
			members = append(members, slices.Concat(name, []byte(":"), o.parts[i]))
		}
	}
	if members == nil {
		return nil
	}
	return slices.Concat([]byte("{"), bytes.Join(members, []byte(",")), []byte("}"))
}

// lacks reports whether a member is absent because an embedded pointer was nil.
func (o object) lacks(m *Member) bool { return m.Optional && o.embedded(m.Via) == nil }

func (d *decoder) object(p *pair, v value, into reflect.Value) error {
	o := objectOf(p.stored, v)
	d.noteUnset(p)
	for _, m := range p.lost {
		part := o.member(m)
		if !d.lenient && !part.isZero(m.Type.Type) {
			return roundtrip.PrependPath(m.Name, roundtrip.LossErrorf("has a value, but the program has no such field"))
		}
		part.place.DropLinks()
	}
	if err := d.checkSuspects(p, v); err != nil {
		return err
	}
	for _, m := range p.embedded {
		if o.lacks(m.stored) {
			continue
		}
		part := value{data: o.embedded(m.stored.path()), place: v.place.Descend(m.stored.path()...)}
		if err := d.choice(m.choice, part, roundtrip.FieldByIndexAlloc(into, m.own.index)); err != nil {
			return err
		}
	}
	for _, m := range p.members {
		if err := d.member(m, o, into); err != nil {
			return roundtrip.PrependPath(m.stored.Name, err)
		}
	}
	return nil
}

func (d *decoder) member(m memberPair, o object, parent reflect.Value) error {
	v, raw := o.member(m.stored), o.parts[m.stored.position]
	if raw == nil && o.lacks(m.stored) {
		return nil
	}
	if raw == nil && m.own.Optional { // it must not create the embedded struct for nothing
		into := reflect.New(m.own.Type.goType).Elem()
		err := d.choice(m.choice, v, into)
		if !into.IsZero() {
			roundtrip.FieldByIndexAlloc(parent, m.own.index).Set(into)
		}
		return err
	}
	into := roundtrip.FieldByIndexAlloc(parent, m.own.index)
	if m.isRequoted() && raw != nil {
		return roundtrip.DecodeChecked(m.own.unquote(raw), into.Addr(), nil)
	}
	return d.choice(m.choice, v, into)
}

// isRequoted reports whether a string has become a number with the tag option "string", or the other way around.
func (m memberPair) isRequoted() bool {
	return m.stored.Quoted != m.own.Quoted && m.best().conversion == nil && m.best().behindPointer().how == asUnrelated
}

func (d *decoder) checkSuspects(p *pair, v value) error {
	for _, suspects := range d.suspects {
		for _, m := range p.stored.Members {
			if why := suspects[m]; why != "" && p.alters(m) && !m.Type.isNothing(objectOf(p.stored, v).member(m).data) {
				return roundtrip.PrependPath(m.Name, roundtrip.LossErrorf("%s", why))
			}
		}
	}
	return nil
}

// alters reports whether a pair drops a stored member, or reads it as another type.
func (p *pair) alters(stored *Member) bool {
	return slices.Contains(p.lost, stored) || slices.ContainsFunc(p.members, func(m memberPair) bool {
		return m.stored == stored && (m.best().how == asDropped || m.best().innermost().isRetyped())
	})
}
