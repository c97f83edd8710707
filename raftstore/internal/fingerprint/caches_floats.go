package fingerprint

import (
	"cmp"
	"fmt"
	"math"
	"reflect"
)

// rounded is a float in a cache. It may be a sum, which depends on the order of its terms.
type rounded struct{ value, tolerance float64 }

func floatOutline(v reflect.Value) Outline {
	// residue is what may be left of a sum after its terms have been subtracted again. No usual amount is close to it.
	residue, relative := 0x1p-20, 1e-11
	if v.Kind() == reflect.Float32 {
		residue, relative = 0x1p-10, 1e-4
	}
	x := v.Float()
	if math.Abs(x) <= residue {
		return Outline{}
	}
	o := Outline{text: fmt.Sprintf("%.13g", x), float: &rounded{value: x}}
	if !math.IsInf(x, 0) {
		o.float.tolerance = max(residue, relative*math.Abs(x))
	}
	return o
}

func (a *rounded) compare(b *rounded) int {
	if a.isNear(b) {
		return 0
	}
	return cmp.Compare(a.value, b.value)
}

func (a *rounded) isNear(b *rounded) bool {
	return a != nil && b != nil && math.Abs(a.value-b.value) <= max(a.tolerance, b.tolerance)
}
