package roundtrip

import (
	"cmp"
	"encoding/json"
	"errors"
	"reflect"
	"slices"
	"strconv"
	"time"
)

// Link says that the pointer, slice or map at one place of a state shares its memory with another
// place, or that a time is in a named zone. JSON writes shared things once for each reference, so
// without the link, a change through one would no longer show through the other.
type Link struct {
	At      path   `json:"at"`
	To      path   `json:"to,omitempty"`
	Address bool   `json:"address,omitempty"` // At points to To, instead of being equal to it
	Offset  int    `json:"offset,omitempty"`  // the slice At begins at this index of To
	Zone    string `json:"zone,omitempty"`
}

func (l Link) failed() error {
	if l.Zone != "" {
		return lossAt(l.At, "is a time in the zone %q, which cannot be restored: store it in UTC", l.Zone)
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

var (
	errNoSuchPlace = errors.New("no such place")
	errDropped     = errors.New("dropped")
)

// relink establishes the links in the state that root points to.
func relink(root reflect.Value, links []Link) error {
	zones := map[string]*time.Location{}
	for _, l := range links {
		err := visit(root.Elem(), l.At, func(place reflect.Value) error {
			if l.Zone != "" {
				return setZone(place, l.Zone, zones)
			}
			if visit(root.Elem(), l.To, func(home reflect.Value) error { return l.share(place, home) }) != nil {
				return errNoSuchPlace
			}
			return nil
		})
		if err != nil && !errors.Is(err, errDropped) {
			return l.failed()
		}
	}
	return nil
}

func setZone(place reflect.Value, name string, zones map[string]*time.Location) (err error) {
	if zones[name] == nil {
		if zones[name], err = time.LoadLocation(name); err != nil {
			return err
		}
	}
	if place = reflect.Indirect(place); !place.IsValid() || !infoOf(place.Type()).time {
		return errNoSuchPlace
	}
	t := place.Convert(timeType).Interface().(time.Time)
	place.Set(reflect.ValueOf(t.In(zones[name])).Convert(place.Type()))
	return nil
}

func (l Link) share(place, home reflect.Value) error {
	old := concrete(place)
	switch {
	case !old.IsValid():
		return errNoSuchPlace
	case l.Address:
		home = home.Addr()
	case old.Kind() == reflect.Slice:
		home = reflect.Indirect(concrete(home))
		end := l.Offset + old.Len()
		if home.Kind() != reflect.Slice && home.Kind() != reflect.Array || l.Offset < 0 || end > home.Len() {
			return errNoSuchPlace
		}
		home = addressable(home).Slice3(l.Offset, end, end) // an append must not overwrite the other's elements
	default:
		home = concrete(home)
	}
	if home.Kind() != old.Kind() || !isReference(home.Kind()) || !home.CanConvert(old.Type()) {
		return errNoSuchPlace
	}
	place.Set(home.Convert(old.Type()))
	return nil
}

func concrete(v reflect.Value) reflect.Value {
	if v.Kind() == reflect.Interface {
		return v.Elem()
	}
	return v
}

// visit calls change with the part of v that the path leads to. v must be addressable.
func visit(v reflect.Value, to path, change func(reflect.Value) error) error {
	switch {
	case infoOf(v.Type()).dropped:
		return errDropped
	case len(to) == 0:
		return change(v)
	case isReference(v.Kind()) && v.IsNil():
		return errNoSuchPlace
	}
	switch v.Kind() {
	case reflect.Pointer:
		if isReference(v.Elem().Kind()) {
			to = to[1:]
		}
		return visit(v.Elem(), to, change)
	case reflect.Interface:
		content := addressable(v.Elem())
		defer v.Set(content)
		return visit(content, to, change)
	case reflect.Map:
		if key, ok := parseKey(v.Type().Key(), to[0]); ok && v.MapIndex(key).IsValid() {
			value := addressable(v.MapIndex(key))
			defer v.SetMapIndex(key, value)
			return visit(value, to[1:], change)
		}
	case reflect.Slice, reflect.Array:
		if i, err := strconv.Atoi(to[0]); err == nil && i >= 0 && i < v.Len() {
			return visit(v.Index(i), to[1:], change)
		}
	case reflect.Struct:
		for _, f := range infoOf(v.Type()).fields {
			if f.name == to[0] {
				return visit(fieldOf(v, f), to[1:], change)
			}
		}
	}
	return errNoSuchPlace
}

// parseKey is the inverse of keyText.
func parseKey(t reflect.Type, text string) (reflect.Value, bool) {
	if t.Kind() == reflect.String {
		return reflect.ValueOf(text).Convert(t), true
	}
	m := reflect.New(reflect.MapOf(t, reflect.TypeFor[bool]()))
	data, err := json.Marshal(map[string]bool{text: true})
	if err != nil || json.Unmarshal(data, m.Interface()) != nil {
		return reflect.Value{}, false
	}
	return m.Elem().MapKeys()[0], true
}
