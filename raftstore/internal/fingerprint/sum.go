// Package fingerprint tells whether the states or results of a program are the same on several nodes.
//
// It ignores what may differ between correct nodes: the order of maps, nil versus empty, time zones, fields tagged
// `json:"-"`, and the content of types with their own JSON methods (see Scope). Fields that are zero do not count either, so
// adding one changes nothing. Nodes exchange these sums, so their computation must not change.
package fingerprint

import (
	"encoding"
	"math"
	"reflect"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

// Sum returns a checksum of v. It is 0 for a zero value.
func Sum(v any) uint64 {
	sum, _ := SumUpTo(v, math.MaxInt)
	return sum
}

// SumUpTo is like Sum, but gives up if v consists of more than limit values.
func SumUpTo(v any, limit int) (sum uint64, ok bool) { return Scope{}.SumUpTo(v, limit) }

// SumUpTo is like the function of that name, for this scope.
func (s Scope) SumUpTo(v any, limit int) (sum uint64, ok bool) {
	w := walk{scope: s, left: limit}
	sum = w.value(reflect.ValueOf(v))
	return sum, w.left >= 0
}

// Combine returns the checksum of an ordered pair.
func Combine(a, b uint64) uint64 { return mix(mix(a) + b) }

// mix is the SplitMix64 function.
func mix(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

const (
	// maxDepth is more than JSON can decode, so a value that reaches it has a cycle and cannot be stored.
	maxDepth = 30_000
	// bytesPerValue is how much text takes as long to hash as one other value.
	bytesPerValue = 256
	// marshalCost is how many values take as long as a call of json.Marshal, and how many bytes it writes in the time of one more.
	marshalCost = 8
)

type walk struct {
	scope       Scope
	left, depth int
}

func (w *walk) value(v reflect.Value) (sum uint64) {
	if w.left--; w.depth > maxDepth {
		w.left = -1
	}
	if w.left < 0 || !v.IsValid() {
		return 0
	}
	w.depth++
	switch info := infoOf(v.Type()); info.class {
	case plain:
		sum = w.plain(v, info)
	case instant:
		if t, _ := reflect.TypeAssert[time.Time](v); !t.IsZero() {
			sum = Combine(uint64(t.Unix()), uint64(t.Nanosecond()))
		}
	case text:
		if s := textOf(v); s != textOf(reflect.Zero(v.Type())) {
			sum = w.text(s)
		}
	case encoded:
		sum = w.value(decoded(v))
	case message:
		sum = w.marshaled(v)
	case opaque:
		if w.scope.Marshaled && IsOpaque(v.Type()) {
			sum = w.marshaled(v)
		}
	}
	if w.depth--; w.left < 0 {
		return 0
	}
	return sum
}

func (w *walk) plain(v reflect.Value, info *typeInfo) (sum uint64) {
	switch kind := anymap.KindOf(v); {
	case kind == reflect.String:
		return w.text(v.String())
	case v.CanInt():
		return uint64(v.Int())
	case v.CanUint():
		return v.Uint()
	case v.CanFloat() && v.Float() != 0: // omitempty turns -0 into 0
		return math.Float64bits(v.Float())
	case kind == reflect.Bool && v.Bool():
		return 1
	case (kind == reflect.Pointer || kind == reflect.Interface) && !v.IsNil():
		return mix(w.value(v.Elem()))
	case kind == reflect.Map:
		return w.entries(v)
	case kind == reflect.Slice || kind == reflect.Array:
		return w.elements(v)
	}
	for _, f := range info.fields {
		if f.promotes && w.scope.Flat {
			sum += w.value(reflect.Indirect(v.Field(f.index)))
		} else if s := w.value(v.Field(f.index)); s != 0 {
			sum += Combine(f.hash, s)
		}
	}
	return sum
}

func (w *walk) text(s string) uint64 {
	if w.left -= len(s) / bytesPerValue; s == "" || w.left < 0 {
		return 0
	}
	return xxhash.Sum64String(s)
}

func (w *walk) marshaled(v reflect.Value) uint64 {
	text := jsonOf(v)
	w.left -= marshalCost + len(text)/marshalCost
	return w.text(text)
}

// fits gives up early if n values would exceed the limit.
func (w *walk) fits(n int) bool {
	if n > w.left {
		w.left = -1
	}
	return w.left >= 0
}

func (w *walk) entries(v reflect.Value) (sum uint64) {
	if n := anymap.Len(v); n == 0 || !w.fits(2*n) {
		return 0
	}
	anymap.Scan(v, func(key, value reflect.Value) bool {
		sum += Combine(w.value(key), w.value(value))
		return w.left >= 0
	})
	return sum
}

func (w *walk) elements(v reflect.Value) (sum uint64) {
	if v.Kind() == reflect.Slice && v.Len() > 0 {
		if v.Type().Elem() == reflect.TypeFor[byte]() {
			w.left -= v.Len() / bytesPerValue
			return xxhash.Sum64(v.Bytes())
		}
		sum = mix(uint64(v.Len()))
	}
	for i := 0; i < v.Len() && w.fits(v.Len()-i); i++ {
		if s := w.value(v.Index(i)); s != 0 {
			sum += Combine(uint64(i), s)
		}
	}
	return sum
}

// textOf returns the text of a value whose class is text.
func textOf(v reflect.Value) string {
	p := reflect.New(v.Type())
	p.Elem().Set(v)
	text, _ := p.Interface().(encoding.TextMarshaler).MarshalText() // a snapshot reports the error
	return string(text)
}
