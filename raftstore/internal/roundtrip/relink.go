package roundtrip

import (
	"errors"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

var (
	errNoSuchPlace = errors.New("no such place")
	errDropped     = errors.New("dropped")
)

// relink applies the links to the state that root points to.
func relink(root reflect.Value, links []Link) error {
	zones, moved := map[string]*time.Location{}, newHomes(root.Elem(), links)
	for _, l := range links {
		err := visit(root.Elem(), moved.rewrite(l.At), func(place reflect.Value) error {
			switch {
			case l.Empty && isCollection(place.Type()):
				makeEmpty(place)
			case l.New && place.Kind() == reflect.Pointer:
				place.Set(reflect.New(place.Type().Elem()))
			case l.Zone != "":
				return setZone(place, l.Zone, zones)
			case l.Bytes != nil && isBytes(place.Type()):
				place.SetBytes(append([]byte(nil), l.Bytes...))
			case l.Bytes != nil, l.Empty, l.New: // the field has another type now
			case l.Resize:
				return setCapacity(place, l.Capacity)
			case visit(root.Elem(), moved.rewrite(l.To), func(home reflect.Value) error { return l.share(place, home) }) != nil:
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

// homes maps the path of a shared value in a dropped field to another path that still refers to the value.
// Its keys are NUL-joined paths.
type homes map[string]path

func newHomes(state reflect.Value, links []Link) homes {
	dropped := func(p path) bool {
		return errors.Is(visit(state, p, func(reflect.Value) error { return nil }), errDropped)
	}
	h := homes{}
	for _, l := range links {
		if l.To != nil && !l.Address && l.Offset == 0 && dropped(l.To) && !dropped(l.At) {
			h[strings.Join(l.To, "\x00")] = l.At
		}
	}
	return h
}

func (h homes) rewrite(p path) path {
	for n := 1; n <= len(p) && len(h) > 0; n++ {
		if home, ok := h[strings.Join(p[:n], "\x00")]; ok {
			return slices.Concat(home, p[n:])
		}
	}
	return p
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

func setCapacity(place reflect.Value, capacity int) error {
	old := concrete(place)
	if old.Kind() != reflect.Slice || capacity < old.Len() {
		return errNoSuchPlace
	}
	resized := reflect.MakeSlice(old.Type(), old.Len(), capacity)
	reflect.Copy(resized, old)
	place.Set(resized)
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
		if home.Kind() != reflect.Slice && home.Kind() != reflect.Array || home.Type().Elem() != old.Type().Elem() || l.Offset < 0 || end > home.Cap() {
			return errNoSuchPlace
		}
		beyond := min(max(home.Len()-l.Offset, 0), old.Len()) // these elements are in the home's spare capacity
		home = addressable(home).Slice3(l.Offset, end, max(end, min(l.Offset+l.Capacity, home.Cap())))
		reflect.Copy(home.Slice(beyond, home.Len()), old.Slice(beyond, old.Len()))
	case home.Kind() == reflect.Map && home.IsNil():
		home.Set(reflect.MakeMap(home.Type()))
	default:
		home = concrete(home)
	}
	if home.Kind() != old.Kind() || !refers(home) || !home.CanConvert(old.Type()) {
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
	case refers(v) && anymap.IsNil(v):
		return errNoSuchPlace
	}
	switch anymap.KindOf(v) {
	case reflect.Pointer:
		if isReference(v.Type().Elem()) {
			to = to[1:]
		}
		return visit(v.Elem(), to, change)
	case reflect.Interface:
		content := addressable(v.Elem())
		defer v.Set(content)
		return visit(content, to, change)
	case reflect.Map:
		if key, ok := keyAt(v, to[0]); ok && anymap.Get(v, key).IsValid() {
			value := addressable(anymap.Get(v, key))
			defer anymap.Set(v, key, value)
			return visit(value, to[1:], change)
		}
	case reflect.Slice, reflect.Array:
		if i, err := strconv.Atoi(to[0]); err == nil && i >= 0 && i < v.Len() {
			return visit(v.Index(i), to[1:], change)
		}
	case reflect.Struct:
		return visitField(v, to, change)
	}
	return errNoSuchPlace
}

// visitField also finds fields that have moved into or out of an embedded struct, as JSON does.
func visitField(v reflect.Value, to path, change func(reflect.Value) error) error {
	fields := infoOf(v.Type()).fields
	if i := slices.IndexFunc(fields, func(f field) bool { return f.name == to[0] }); i >= 0 {
		return visit(fieldOf(v, fields[i]), to[1:], change)
	}
	for _, f := range fields {
		if _, has := lookup(indirect(f.typ), to[0]); has && f.inline {
			return visit(fieldOf(v, f), to, change)
		}
	}
	if len(to) > 1 {
		return visitField(v, to[1:], change)
	}
	return errNoSuchPlace
}
