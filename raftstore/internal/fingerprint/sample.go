package fingerprint

import (
	"math"
	"math/rand/v2"
	"reflect"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

// Commands wait while a state is being hashed, so the checksum of a large state may take too long. A sample bounds that
// time. It can miss a difference in a few elements, but is likely to find one that is widespread.

// Sample looks at about limit values of v: all of them if v is small enough, or else the lengths of its large maps and
// slices and a random part of their elements. It returns a function that reports whether another value of the same type
// agrees with v in those. v may change once Sample has returned.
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

// sumProbe returns a probe that checks for this checksum.
func sumProbe(sum uint64) probe {
	return func(other reflect.Value) bool { return (&hasher{budget: math.MaxInt}).value(other) == sum }
}

const (
	// smallPart is the number of values up to which a field or an element is hashed whole.
	smallPart = 256
	// probeCost is the cost of creating a probe, in values.
	probeCost = 16
)

// part is a field, an element or a map value of the sampled value.
type part struct {
	value reflect.Value
	find  func(reflect.Value) reflect.Value // returns the same part of another value; the result is invalid if it is missing
}

// probeOf samples about limit values of v, which is too large to hash whole. It hashes the small parts of v until the
// limit is nearly used up. The large parts that it has met share the rest, and are sampled in turn.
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
		w := hasher{budget: smallPart}
		if sum := w.value(p.value); w.budget >= 0 {
			add(p.find, sumProbe(sum))
		} else {
			large = append(large, p)
		}
		limit -= smallPart - max(w.budget, 0) + probeCost
		return limit > 8*smallPart*len(large) // keep some of the limit for each large part
	})
	for _, p := range large {
		if limit > 0 {
			add(p.find, probeOf(p.value, limit/len(large)))
		}
	}
	return func(other reflect.Value) bool {
		// The probes run in order, so the length of a slice is checked before any of its elements is indexed.
		return other.Type() == t && !slices.ContainsFunc(probes, func(p probe) bool { return !p(other) })
	}
}

// eachPart visits the parts of v until visit returns false. In a map or a slice, it starts at a random place, so that
// repeated samples cover different parts.
func eachPart(v reflect.Value, visit func(part) bool) {
	if infoOf(v.Type()).class != plain {
		return
	}
	visitPart := func(find func(reflect.Value) reflect.Value) bool { return visit(part{find(v), find}) }
	switch anymap.KindOf(v) {
	case reflect.Pointer, reflect.Interface:
		visitPart(reflect.Value.Elem)
	case reflect.Struct:
		for _, f := range infoOf(v.Type()).fields {
			visitPart(func(v reflect.Value) reflect.Value { return v.Field(f.index) })
		}
	case reflect.Slice, reflect.Array:
		first := rand.N(v.Len())
		for i := range v.Len() {
			if !visitPart(func(v reflect.Value) reflect.Value { return v.Index((first + i) % v.Len()) }) {
				return
			}
		}
	case reflect.Map:
		if !anymap.IsOrdered(v.Type()) && infoOf(v.Type().Key()).class != plain { // a restored key may not be found with ==
			return
		}
		for key, value := range anymap.AllFromRandomStart(v) {
			if !visit(part{value, func(v reflect.Value) reflect.Value { return anymap.Get(v, key) }}) {
				return
			}
		}
	}
}
