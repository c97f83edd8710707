package schema

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"iter"
	"reflect"
	"slices"
	"strconv"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// Reader reads the data of other releases as one of the program's types. It is safe for concurrent use.
type Reader struct {
	own   *Type
	kind  string
	warn  func(Finding)
	plans sync.Map // *Type → *choice
}

// NewReader returns the reader for a type, which may belong to a kind of command. warn gets the conversions that it skips.
func NewReader(t reflect.Type, kind string, conversions []Conversion, warn func(Finding)) *Reader {
	return &Reader{own: newDescriber(conversions).describe(t).Type, kind: kind, warn: warn}
}

func (r *Reader) planFor(stored *Type) *choice {
	plan, known := r.plans.Load(stored)
	if !known {
		plan, known = r.plans.LoadOrStore(stored, newPlan(stored, r.own, r.kind))
	}
	if !known {
		for _, f := range check(plan.(*choice)).findings {
			if f.onlyWarns {
				r.warn(f)
			}
		}
	}
	return plan.(*choice)
}

// Read returns a pointer to the value that valid JSON of the stored type stands for. It fails if a value would be lost.
func (r *Reader) Read(stored *Type, data []byte, notes roundtrip.Notes) (value any, first error) {
	plan := r.planFor(stored)
	if len(notes.Empty) > 0 && plan.best().mayReorder() {
		notes = locateEmpty(stored, bytes.TrimSpace(data), notes)
	}
	for _, n := range plan.candidates {
		value, err := new(decoder).root(plan, n, data, notes)
		if err == nil {
			return value, nil
		}
		first = cmp.Or(first, err)
	}
	return nil, first
}

// ReadResult is like Read, but lets a value go unless a field is also left unset. The value may then belong in that field.
func (r *Reader) ReadResult(stored *Type, data []byte) (any, error) {
	value, loss := r.Read(stored, data, roundtrip.Notes{})
	if loss == nil {
		return value, nil
	}
	plan, d := r.planFor(stored), decoder{lenient: true}
	value, err := d.root(plan, plan.best(), data, roundtrip.Notes{})
	if err == nil && d.unset != nil {
		err = fmt.Errorf("%w, and it has none for %s", loss, d.unset.Name)
	}
	return value, err
}

// HasSameLayout reports whether a stored type has the structure of the reader's.
func (r *Reader) HasSameLayout(stored *Type) bool { return stored.layout() == r.own.layout() }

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
