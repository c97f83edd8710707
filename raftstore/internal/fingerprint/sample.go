package fingerprint

import (
	"math"
	"math/rand/v2"
	"reflect"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

// Sample looks at about limit values of v: all of them if v is small enough, or else the lengths of its large maps and
// slices and a random part of their elements. It returns a function that reports whether another value of the same
// type agrees in those. v may change afterward.
func Sample(v any, limit int) (agrees func(other any) bool) {
	sum, whole := SumUpTo(v, limit)
	p := sumProbe(sum)
	if !whole {
		p = probeOf(reflect.ValueOf(v), limit)
	}
	return func(other any) bool { return p(reflect.ValueOf(other)) }
}

// probe reports whether a value agrees with a sample.
type probe func(reflect.Value) bool

func sumProbe(sum uint64) probe {
	return func(other reflect.Value) bool { return (&walk{left: math.MaxInt}).value(other) == sum }
}

const (
	// smallPart is the size up to which a field or an element is taken whole.
	smallPart = 256
	// probeCost is how many values take as long as creating a probe.
	probeCost = 16
)

// part is a field or an element, and the way to find it in another value.
type part struct {
	value reflect.Value
	find  func(reflect.Value) reflect.Value
}

// probeOf takes the small parts of v until the limit is used up. The large ones share what is left.
func probeOf(v reflect.Value, limit int) probe {
	var probes []probe
	add := func(find func(reflect.Value) reflect.Value, p probe) {
		probes = append(probes, func(other reflect.Value) bool { other = find(other); return other.IsValid() && p(other) })
	}
	t := v.Type()
	if k := anymap.KindOf(v); k == reflect.Map || k == reflect.Slice {
		n := anymap.Len(v)
		probes = append(probes, func(other reflect.Value) bool { return anymap.Len(other) == n })
	}
	var large []part
	eachPart(v, func(p part) bool {
		w := walk{left: smallPart}
		if sum := w.value(p.value); w.left >= 0 {
			add(p.find, sumProbe(sum))
		} else {
			large = append(large, p)
		}
		limit -= smallPart - max(w.left, 0) + probeCost
		return limit > 8*smallPart*len(large)
	})
	for _, p := range large {
		if limit > 0 {
			add(p.find, probeOf(p.value, limit/len(large)))
		}
	}
	return func(other reflect.Value) bool {
		return other.Type() == t && !slices.ContainsFunc(probes, func(p probe) bool { return !p(other) })
	}
}

// eachPart visits the parts of v until visit returns false. In a map or a slice, it starts at a random place.
func eachPart(v reflect.Value, visit func(part) bool) {
	if infoOf(v.Type()).class != plain {
		return
	}
	by := func(find func(reflect.Value) reflect.Value) bool { return visit(part{find(v), find}) }
	switch anymap.KindOf(v) {
	case reflect.Pointer, reflect.Interface:
		by(reflect.Value.Elem)
	case reflect.Struct:
		for _, f := range infoOf(v.Type()).fields {
			by(func(v reflect.Value) reflect.Value { return v.Field(f.index) })
		}
	case reflect.Slice, reflect.Array:
		first := rand.N(v.Len())
		for i := range v.Len() {
			if !by(func(v reflect.Value) reflect.Value { return v.Index((first + i) % v.Len()) }) {
				return
			}
		}
	case reflect.Map:
		if !anymap.IsOrdered(v.Type()) && infoOf(v.Type().Key()).class != plain { // a restored key need not be identical
			return
		}
		for key, value := range anymap.AllFromRandomStart(v) {
			if !visit(part{value, func(v reflect.Value) reflect.Value { return anymap.Get(v, key) }}) {
				return
			}
		}
	}
}
