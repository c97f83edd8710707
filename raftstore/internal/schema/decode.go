package schema

import (
	"bytes"
	"iter"
	"reflect"
	"strconv"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// decoder follows a plan through one document. Its methods decode into zero values.
type decoder struct {
	links    *roundtrip.Relinker
	suspects []map[*Member]string // of the candidates around the current value
	lenient  bool                 // see ReadResult
	unset    *Member              // a field that was not stored; only noted if lenient
}

// value is a part of a document.
type value struct {
	data  []byte // nil if the writer has omitted it, because it was zero
	place *roundtrip.Location
	isSet bool // it is behind a pointer, so even zero is a value
}

func (v value) isZero(t *Type) bool { return !v.isSet && t.isZero(v.data) }

func (d *decoder) root(c *choice, n *candidate, data []byte, notes roundtrip.Notes) (any, error) {
	d.links = roundtrip.NewRelinker(notes)
	into := reflect.New(n.own.goType)
	err := d.candidate(c, n, value{data: bytes.TrimSpace(data), place: d.links.Root}, into.Elem())
	if err == nil {
		err = d.links.Finish(into.Interface())
	}
	if err != nil || n.conversion == nil {
		return into.Interface(), err
	}
	return n.conversion.convert(into.Interface()), nil
}

func (d *decoder) choice(c *choice, v value, into reflect.Value) error {
	n := c.best()
	if n.conversion == nil {
		return d.candidate(c, n, v, into)
	}
	wantsNil := n.own.Kind == kindPointer && into.Kind() != reflect.Pointer
	if c.stored.Kind == kindPointer && isNull(v.data) && !wantsNil {
		return nil
	}
	old := reflect.New(n.own.goType)
	if err := d.candidate(c, n, v, old.Elem()); err != nil {
		return err
	}
	if n.own.Kind == kindPointer && c.stored.Kind != kindPointer && old.Elem().IsNil() { // it was omitted
		old.Elem().Set(reflect.New(n.own.goType.Elem()))
	}
	converted, err := d.links.Convert(v.place, old, n.conversion.convert)
	if err == nil {
		into.Set(converted.Elem())
	}
	return err
}

func (d *decoder) candidate(c *choice, n *candidate, v value, into reflect.Value) error {
	if err := c.objection(n, v); err != nil {
		return err
	}
	if len(n.suspects) > 0 {
		d.suspects = append(d.suspects, n.suspects)
		defer func() { d.suspects = d.suspects[:len(d.suspects)-1] }()
	}
	return d.pair(n.pair, v, into)
}

func (c *choice) objection(n *candidate, v value) error {
	switch {
	case c.doubt != nil && c.doubt.refuses && !c.stored.isNothing(v.data):
		return roundtrip.LossErrorf("%s", c.doubt.why)
	case n.suspects[nil] != "" && !c.stored.isNothing(v.data):
		return roundtrip.LossErrorf("%s", n.suspects[nil])
	}
	return nil
}

// isNothing reports whether a value is nil or empty. Other zero values have a meaning, which a conversion may change.
func (t *Type) isNothing(data []byte) bool {
	return string(data) == "null" || (t.isReference() && t.isZero(data))
}

func (d *decoder) pair(p *pair, v value, into reflect.Value) error {
	if v.data == nil && p.changed && p.stored.Kind != kindStruct {
		v.data = p.stored.Zero // such as the name of an enum's first value
	}
	switch {
	case p.how == asDropped, v.data == nil && (p.direct || p.stored.isReference() || p.how <= asChecked):
		return nil
	case p.how == asIs, p.direct && !d.lenient:
		return p.unmarshal(v.data, into)
	case p.how == asPointer:
		return d.pointer(p, v, into)
	case p.how == asStruct:
		return d.object(p, v, into)
	case p.how == asList:
		return d.list(p, v, into)
	case p.how == asMap:
		return d.entries(p, v, into)
	}
	return d.whole(p, v, into)
}

func (p *pair) unmarshal(data []byte, into reflect.Value) error {
	if err := p.codec().DecodeInto(data, into); err != nil {
		return roundtrip.LossErrorf("cannot be decoded: %v", err)
	}
	return nil
}

// whole decodes a value whose parts the plan cannot follow.
func (d *decoder) whole(p *pair, v value, into reflect.Value) (err error) {
	if err := d.checkSuspects(p, v); err != nil {
		return err
	}
	if p.how == asUnrelated {
		err = roundtrip.LossErrorf("has a value of the type %v, which does not fit the type %v", p.stored, p.own)
	} else {
		err = roundtrip.DecodeChecked(v.data, into.Addr(), p.stored.isZeroAt)
	}
	switch {
	case p.changed && v.isZero(p.stored):
		v.place.DropLinks()
		if err != nil {
			into.SetZero()
		}
		return nil
	case d.lenient && p.how == asChecked && err != nil:
		into.SetZero()
		if !p.mayLeaveUnset() || p.codec().CheckRenamed(v.data, nil) == nil {
			return p.unmarshal(v.data, into)
		}
	}
	return err
}

// mayLeaveUnset is false if the types show that the writer had all fields.
func (p *pair) mayLeaveUnset() bool {
	may := len(p.stored.Members) == 0
	p.walk(nil, func(_ *choice, inner *pair) { may = may || len(inner.missing) > 0 })
	return may
}
func (d *decoder) noteUnset(p *pair) {
	if d.lenient && len(p.missing) > 0 {
		d.unset = p.missing[0]
	}
}

func (d *decoder) pointer(p *pair, v value, into reflect.Value) error {
	if isNull(v.data) && (v.data != nil || !p.converts) {
		if p.stored.Kind != p.own.Kind { // otherwise, a link may restore the pointer
			v.place.DropLinks()
		}
		if v.data != nil && p.own.Decodes && p.unmarshal(v.data, into) != nil { // its method may give null a meaning
			into.SetZero()
		}
		return nil
	}
	if p.stored.Kind == kindPointer {
		v.isSet = true
		if p.stored.Elem.isReference() {
			v.place = v.place.Descend(roundtrip.DerefStep)
		}
	}
	if p.own.Kind == kindPointer {
		into.Set(reflect.New(into.Type().Elem()))
		into = into.Elem()
	}
	return d.choice(p.elem, v, into)
}

func (d *decoder) list(p *pair, v value, into reflect.Value) error {
	if string(v.data) == "null" {
		return nil
	}
	if into.Kind() == reflect.Slice {
		into.Set(reflect.MakeSlice(into.Type(), 0, 0))
	}
	i := 0
	for step, data := range elements(p.stored, v.data) {
		if into.Kind() == reflect.Slice {
			into.Grow(1) // as encoding/json does, because apply can observe the capacity
			into.SetLen(i + 1)
		}
		var err error
		if part := (value{data: data, place: v.place.Descend(step)}); i < into.Len() {
			err = d.choice(p.elem, part, into.Index(i))
		} else if !part.isZero(p.stored.Elem.Type) {
			err = roundtrip.LossErrorf("is beyond the end of the type %v", p.own)
		}
		if err != nil {
			return roundtrip.PrependPath(step, err)
		}
		i++
	}
	return nil
}

// elements also yields those of an array that was omitted.
func elements(t *Type, data []byte) iter.Seq2[string, []byte] {
	if data != nil {
		return roundtrip.Children(data)
	}
	return func(yield func(string, []byte) bool) {
		for i := range t.Length {
			if !yield(strconv.Itoa(i), nil) {
				return
			}
		}
	}
}

func (d *decoder) entries(p *pair, v value, into reflect.Value) error {
	if isNull(v.data) {
		return nil
	}
	if err := anymap.CheckKey(into.Type()); err != nil { // the old type of a conversion may have any
		return roundtrip.LossErrorf("cannot be decoded: %v", err)
	}
	anymap.Make(into)
	elem := reflect.New(anymap.Elem(into.Type())).Elem()
	for e := range roundtrip.Entries(v.data) {
		elem.SetZero()
		part := value{data: e.Value, place: v.place.Descend(e.Step)}
		key, err := d.key(p, e)
		if err == nil {
			err = d.choice(p.elem, part, elem)
		}
		if err == nil && anymap.Get(into, key).IsValid() {
			err = roundtrip.LossErrorf("would get the same key as another entry")
		}
		if err != nil {
			return roundtrip.PrependPath(e.Step, err)
		}
		anymap.Set(into, key, elem)
		part.place.MoveTo(into, key)
	}
	return nil
}

func (d *decoder) key(p *pair, e roundtrip.Entry) (reflect.Value, error) {
	if p.own.Kind == kindMap {
		return p.key.decodeKey(e.Step)
	}
	key := reflect.New(p.own.Key.goType).Elem()
	return key, d.choice(p.key, value{data: e.Key, isSet: true}, key)
}

func (c *choice) decodeKey(text string) (reflect.Value, error) {
	n := c.best()
	key, ok := roundtrip.DecodeKey(n.own.goType, text)
	if !ok {
		return key, roundtrip.LossErrorf("has a key that does not fit the type %v", n.own)
	}
	if err := c.objection(n, value{}); err != nil || n.conversion == nil {
		return key, err
	}
	old := reflect.New(key.Type())
	old.Elem().Set(key)
	return reflect.ValueOf(n.conversion.convert(old.Interface())).Elem(), nil
}
