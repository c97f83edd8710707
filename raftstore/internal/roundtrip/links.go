package roundtrip

import (
	"cmp"
	"reflect"
	"slices"
	"strconv"
)

// Link says that the pointer, slice or map at one place of a state shares its memory with another
// place. JSON writes shared things once for each reference, so without the link, a change through
// one would no longer show through the other. Instead of To, a link may have the named zone of a
// time, or the exact bytes of a value whose JSON normalizes them.
type Link struct {
	At      path   `json:"at"`
	To      path   `json:"to,omitempty"`
	Address bool   `json:"address,omitempty"` // At points to To, instead of being equal to it
	Offset  int    `json:"offset,omitempty"`  // the slice At begins at this index of To
	Zone    string `json:"zone,omitempty"`
	Bytes   []byte `json:"bytes,omitzero"`
}

func (l Link) failed() error {
	if l.Zone != "" {
		return lossAt(l.At, "is a time in the zone %q, which cannot be restored: store it in UTC", l.Zone)
	}
	if l.Bytes != nil {
		return lossAt(l.At, "has bytes that cannot be restored")
	}
	return lossAt(l.At, "shares memory with %v in a way that cannot be restored: store a key or a copy instead", l.To)
}

// region is the memory that one reference of the original refers to.
type region struct {
	start, end uintptr
	decoded    uintptr // where its counterpart starts in the copy
	typ        reflect.Type
	at         *position
}

func newRegion(a, b reflect.Value, at *position) region {
	size := uintptr(1) // a map
	switch a.Kind() {
	case reflect.Pointer:
		size = a.Type().Elem().Size()
	case reflect.Slice:
		size = a.Type().Elem().Size() * uintptr(a.Len())
	}
	return region{a.Pointer(), a.Pointer() + size, b.Pointer(), a.Type(), at}
}

// missingLinks returns links for the regions that overlap in the original, but not in the copy.
func missingLinks(regions []region) ([]Link, error) {
	type numbered struct {
		*region
		n int // in the order of the walk, which unlike addresses is the same every time
	}
	sorted := make([]numbered, len(regions))
	for i := range regions {
		sorted[i] = numbered{&regions[i], i}
	}
	slices.SortFunc(sorted, func(a, b numbered) int { // outer regions first; a slice of one element contains a pointer's target
		return cmp.Or(cmp.Compare(a.start, b.start), cmp.Compare(b.end, a.end), cmp.Compare(b.typ.Kind(), a.typ.Kind()), a.n-b.n)
	})
	homes := make([]*region, len(regions))
	var outer *region
	for _, r := range sorted {
		if outer == nil || r.start >= outer.end {
			outer = r.region
		} else if r.decoded-outer.decoded != r.start-outer.start {
			homes[r.n] = outer
		}
	}
	var equal, inside []Link // the latter come last, because they need their homes in place
	for i, home := range homes {
		if home == nil {
			continue
		}
		r := &regions[i]
		link := Link{At: r.at.path(), To: home.at.path()}
		switch {
		case r.start == home.start && r.end == home.end && r.typ.ConvertibleTo(home.typ) && r.typ.Kind() == home.typ.Kind() && home.at != nil:
			equal = append(equal, link)
		case r.end <= home.end && link.lookInside(home, r):
			inside = append(inside, link)
		default:
			return nil, Link{At: link.At, To: home.at.path()}.failed()
		}
	}
	return append(equal, inside...), nil
}

// lookInside extends l.To from home to the field or element at which r starts.
func (l *Link) lookInside(home, r *region) bool {
	t, offset := home.typ, r.start-home.start
	if t.Kind() == reflect.Pointer {
		if t = t.Elem(); home.at != nil && isReference(t.Kind()) {
			l.To = append(l.To, dereference)
		}
	}
	for l.Address = r.typ.Kind() == reflect.Pointer; !l.Address || offset > 0 || t != r.typ.Elem(); {
		switch t.Kind() {
		case reflect.Slice, reflect.Array:
			t = t.Elem()
			index := int(offset / t.Size())
			if offset %= t.Size(); !l.Address && offset == 0 && t == r.typ.Elem() {
				l.Offset = index
				return true
			}
			l.To = append(l.To, strconv.Itoa(index))
		case reflect.Struct:
			fields := infoOf(t).fields
			i := slices.IndexFunc(fields, func(f field) bool { return offset-t.Field(f.index).Offset < f.typ.Size() })
			if i < 0 {
				return false
			}
			l.To, offset, t = append(l.To, fields[i].name), offset-t.Field(fields[i].index).Offset, fields[i].typ
		default:
			return false
		}
	}
	return true
}
