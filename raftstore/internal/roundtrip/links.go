package roundtrip

import (
	"cmp"
	"reflect"
	"slices"
	"strconv"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

// Link records that the pointer, slice or map at one path in a state shares memory with another.
// JSON writes a shared value once per reference, so without the link, a change made through one
// reference would no longer be visible through the other. Instead of To, a link may hold a time's
// named zone, or the exact bytes of a value that JSON normalizes.
type Link struct {
	At      path `json:"at"`
	To      path `json:"to,omitempty"`
	Address bool `json:"address,omitempty"` // At points to To, instead of being equal to it
	Offset  int  `json:"offset,omitempty"`  // the slice At begins at this index of To
	// Capacity is the capacity of the slice At. It determines when an append reallocates and stops sharing.
	Capacity int    `json:"capacity,omitempty"`
	Resize   bool   `json:"resize,omitempty"` // the link only sets the capacity
	Zone     string `json:"zone,omitempty"`
	Bytes    []byte `json:"bytes,omitzero"`
	New      bool   `json:"new,omitempty"` // At points to a zero value, which JSON writes as null
	Empty    bool   `json:"-"`             // the collection is not nil; a reader makes such links from Notes.Empty
}

// intricate reports whether a link does more than make two pointers or maps equal. Such links
// may undo each other, or be inexact.
func (l Link) intricate() bool { return l.To == nil || l.Address || l.Capacity > 0 }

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
	span
	decoded  uintptr // where its counterpart starts in the copy
	capacity int     // of a slice
	typ      reflect.Type
	at       *position
}

func newRegion(a, b reflect.Value, at *position) region {
	r := region{span: spanOf(a), decoded: anymap.Pointer(b), typ: a.Type(), at: at}
	if a.Kind() == reflect.Slice {
		r.capacity = a.Cap()
	}
	return r
}

func (r *region) reference() reference { return reference{r.span, infoOf(r.typ)} }

// span is a range of addresses.
type span struct{ start, end uintptr }

func spanOf(v reflect.Value) span {
	size := uintptr(1) // a map
	switch v.Kind() {
	case reflect.Pointer:
		size = v.Type().Elem().Size()
	case reflect.Slice:
		size = v.Type().Elem().Size() * uintptr(v.Len())
	}
	start := anymap.Pointer(v)
	return span{start, start + size}
}

// overlapping returns the start of each span that overlaps another.
func overlapping(spans []span) map[uintptr]bool {
	slices.SortFunc(spans, func(a, b span) int { return cmp.Compare(a.start, b.start) })
	starts := map[uintptr]bool{}
	var outer span
	for _, s := range spans {
		if s.start >= outer.end {
			outer = s
			continue
		}
		starts[outer.start], starts[s.start], outer.end = true, true, max(outer.end, s.end)
	}
	return starts
}

// limit returns the region's end address, including a slice's spare capacity.
func (r *region) limit() uintptr {
	if r.capacity == 0 {
		return r.end
	}
	return r.start + uintptr(r.capacity)*r.typ.Elem().Size()
}

// missingLinks returns links for the regions that overlap in the original, but not in the copy.
func missingLinks(regions []region) ([]Link, error) {
	type numbered struct {
		*region
		n int // position in the walk; unlike addresses, it is deterministic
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
	var end uintptr // highest end of the regions that overlap outer, directly or transitively
	for _, r := range sorted {
		if outer == nil || r.start >= end {
			outer = r.region
		} else if r.decoded == 0 || r.decoded-outer.decoded != r.start-outer.start { // an empty map may have become nil
			homes[r.n] = outer
		}
		end = max(end, r.end)
	}
	return linksTo(homes, regions)
}

// linksTo returns a link for each region that has a home, the region whose memory it shares. The links
// are ordered so that none moves the home of an earlier one.
func linksTo(homes []*region, regions []region) ([]Link, error) {
	var equal, sized, inside []Link
	hasSize := map[*region]bool{}
	for i, home := range homes {
		if home == nil {
			continue
		}
		if home.capacity > 0 && !hasSize[home] {
			hasSize[home], sized = true, append(sized, Link{At: home.at.path(), Capacity: home.capacity, Resize: true})
		}
		r := &regions[i]
		link := Link{At: r.at.path(), To: home.at.path(), Capacity: r.capacity}
		switch {
		case r.start == home.start && r.end == home.end && r.typ.ConvertibleTo(home.typ) && r.typ.Kind() == home.typ.Kind() && home.at != nil:
			equal = append(equal, link)
		case r.end <= home.limit() && link.lookInside(home, r):
			inside = append(inside, link)
		default:
			return nil, Link{At: link.At, To: home.at.path()}.failed()
		}
	}
	return slices.Concat(sized, equal, inside), nil
}

// lookInside extends l.To from home to the field or element at which r starts.
func (l *Link) lookInside(home, r *region) bool {
	t, offset := home.typ, r.start-home.start
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
		if home.at != nil && isReference(t) {
			l.To = append(l.To, DerefStep)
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
