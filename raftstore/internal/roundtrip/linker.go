package roundtrip

import (
	"cmp"
	"encoding/json"
	"reflect"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

// linker finds the links of a state while an encoder writes it. A scan has already proved that the state survives with
// them, and has found the addresses that are shared, so that only those need a path.
//
// The links need no trial on a copy. Each reference that gets one lies wholly within its home, and the linker does not
// look inside it. So the path of each home leads only through other homes, which no link replaces.
type linker struct {
	pathStack
	shared map[uintptr]*overlap
	parts  map[*typeInfo]bool // the types that are not walkable, and whose values may need a link

	repairs []Link   // the links for zones and bytes
	regions []region // the references that need a link
	warning error    // see comparison.warning
}

// enter records what v itself needs, and reports whether its parts may need links.
func (l *linker) enter(v reflect.Value, info *typeInfo) bool {
	switch {
	case info.time && v.Type() == timeType && needsZone(timeOf(v)):
		l.repairs = append(l.repairs, Link{At: l.here(), Zone: zoneName(timeOf(v).Location())})
	case !info.walkable:
	case info.kind == reflect.Pointer || info.kind == reflect.Slice || info.kind == reflect.Map:
		return l.refer(v, info)
	default:
		return true
	}
	return false
}

// refer records the reference v if it is shared, and reports whether it is the home of its memory.
func (l *linker) refer(v reflect.Value, info *typeInfo) bool {
	group := l.shared[anymap.Pointer(v)]
	return group == nil || l.add(group, newRegion(v, info, l.here()))
}

// add is refer for a region of this group.
func (l *linker) add(group *overlap, r region) bool {
	if group.home == nil && r.reference == group.outer {
		group.home = new(r)
		return true
	}
	if r.end > r.start {
		l.regions = append(l.regions, r)
	}
	return false
}

// part finds the links within v, whose type is not walkable, by comparing it with what its JSON decodes to.
func (l *linker) part(v reflect.Value, data []byte) error {
	decoded := reflect.New(v.Type())
	if err := json.Unmarshal(data, decoded.Interface()); err != nil {
		return err
	}
	FixZones(decoded.Interface())
	c := &comparison{pathStack: l.pathStack, shared: l.shared, empty: map[string]Empty{}}
	if err := c.values(v, decoded.Elem()); err != nil {
		return err
	}
	for _, r := range c.regions {
		if visit(decoded.Elem(), r.at[len(l.steps):], func(reflect.Value) error { return nil }) != nil {
			return lossAt(r.at, "shares memory, but lies behind a key that cannot be stored: store a copy instead")
		}
		l.add(l.shared[r.start], r)
	}
	l.repairs, l.warning = append(l.repairs, c.links...), cmp.Or(l.warning, c.warning)
	return nil
}

// finish returns the links, in the order in which a reader must apply them.
func (l *linker) finish() ([]Link, error) {
	homes := make([]*region, len(l.regions))
	for i, r := range l.regions {
		if homes[i] = l.shared[r.start].home; homes[i] == nil {
			return nil, Link{At: r.at}.restoreError()
		}
	}
	return linksTo(l.repairs, homes, l.regions)
}
