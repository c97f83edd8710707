package fingerprint

import (
	"cmp"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

// A checksum only shows that two values differ. An outline keeps enough of a value to say where, and what the value had
// there, even after the value itself has changed.

// Outline is a printable copy of what Sum sees in a value. It is a tree that mirrors the value's structure.
type Outline struct {
	step      string // the path from its parent, such as .Name or [3]
	text      string // the value of a leaf; empty if it has parts
	parts     []Outline
	marshaled *marshaled   // nil unless text stands for JSON
	float     *approxFloat // nil unless it is a float in a cache
}

// maxText is how many bytes of a string an Outline keeps, and about how many bytes of a value a Difference shows.
const maxText = 80

// OutlineOf returns the outline of v, which must have no cycle. Callers can rule that out with SumUpTo, which gives up
// on cycles.
func OutlineOf(v any) Outline { return Scope{}.OutlineOf(v) }

// OutlineOf is like the function OutlineOf, but covers what s selects.
func (s Scope) OutlineOf(v any) Outline { return s.outline("", reflect.ValueOf(v)) }

// outline returns the outline of v, which its parent reaches by step. The entries of a map are sorted, so equal values
// have equal outlines.
func (s Scope) outline(step string, v reflect.Value) Outline {
	if !v.IsValid() {
		return Outline{step: step}
	}
	o := Outline{step: step}
	switch info, kind := infoOf(v.Type()), anymap.KindOf(v); {
	case s.Marshaled && IsOpaque(v.Type()):
		return marshaledOutline(step, v)
	case info.class == message:
		o.text = quote(fmt.Sprint(v.Interface()))
	case info.class == opaque:
		o.text = "_"
	case info.class == encoded:
		return s.outline(step, decoded(v))
	case info.class == instant:
		t, _ := reflect.TypeAssert[time.Time](v)
		o.text = t.UTC().Format(time.RFC3339Nano)
	case info.class == text:
		o.text = quote(textOf(v))
	case kind == reflect.Pointer || kind == reflect.Interface:
		return s.outline(step, v.Elem())
	case kind == reflect.Struct:
		for _, f := range info.fields {
			o.parts = append(o.parts, s.outline(f.step, v.Field(f.index)))
		}
	case kind == reflect.Map:
		for key, value := range anymap.All(v) {
			o.parts = append(o.parts, s.outline(s.keyStep(key), value))
		}
		slices.SortStableFunc(o.parts, func(a, b Outline) int { return cmp.Compare(a.step, b.step) })
	case kind == reflect.Slice && v.Type().Elem() == reflect.TypeFor[byte]():
		o.text = quote(string(v.Bytes()))
	case kind == reflect.Slice || kind == reflect.Array:
		for i := range v.Len() {
			o.parts = append(o.parts, s.outline(fmt.Sprintf("[%d]", i), v.Index(i)))
		}
	default:
		o.text = scalar(v)
	}
	return o
}

// keyStep returns the step to the entry of a map with this key.
func (s Scope) keyStep(key reflect.Value) string {
	if isUUID(key.Type()) {
		return "[" + quote(textOf(key)) + "]"
	}
	return stepOf(s.outline("", key))
}

// stepOf returns the step for the outline of a key. It includes all parts of the key, because two keys may differ only
// in the last.
func stepOf(key Outline) string { return "[" + key.format(math.MaxInt) + "]" }

// scalar formats a string, boolean or number without calling its methods.
func scalar(v reflect.Value) string {
	switch {
	case v.Kind() == reflect.String:
		return quote(v.String())
	case v.Kind() == reflect.Bool:
		return fmt.Sprint(v.Bool())
	case v.CanInt():
		return fmt.Sprint(v.Int())
	case v.CanUint():
		return fmt.Sprint(v.Uint())
	case v.CanFloat() && v.Float() != 0:
		return fmt.Sprint(v.Float())
	}
	return "0"
}

// quote returns s in quotes. A long string is truncated, and gets a checksum, so that a difference in the rest still
// shows.
func quote(s string) string {
	if len(s) > maxText {
		return fmt.Sprintf("%q... (%d bytes, checksum %x)", s[:maxText], len(s), Sum(s))
	}
	return fmt.Sprintf("%q", s)
}

// Size returns the number of values in the outline.
func (o Outline) Size() int {
	size := 1
	for _, p := range o.parts {
		size += p.Size()
	}
	return size
}

// String formats the value, or the beginning of a large one.
func (o Outline) String() string { return o.format(maxText) }

// format formats the value, and leaves out the remaining parts of a composite once its text exceeds limit bytes.
func (o Outline) format(limit int) string {
	if len(o.parts) == 0 {
		return cmp.Or(o.text, "empty")
	}
	var b strings.Builder
	for _, p := range o.parts {
		if b.Len() > limit {
			b.WriteString(" ...")
			break
		}
		b.WriteString(" " + strings.TrimPrefix(p.step, ".") + ":" + p.format(limit))
	}
	return "{" + b.String()[1:] + "}"
}

// Difference is a path at which two values differ, and what each of them has there.
type Difference struct{ Path, A, B string }

// Diff returns the first difference between two outlines, or nil. Map keys with their own text methods all look alike,
// so for such types, call it only if the sums differ.
func Diff(a, b Outline) *Difference {
	if a.text != b.text && !a.float.isNear(b.float) && !decodeAlike(a.marshaled, b.marshaled) {
		return &Difference{a.step, a.String(), b.String()}
	}
	hasStep := func(o Outline, step string) bool {
		return slices.ContainsFunc(o.parts, func(p Outline) bool { return p.step == step })
	}
	for i := range max(len(a.parts), len(b.parts)) {
		var d *Difference
		switch {
		case i < min(len(a.parts), len(b.parts)) && a.parts[i].step == b.parts[i].step:
			d = Diff(a.parts[i], b.parts[i])
		case i >= len(b.parts) || (i < len(a.parts) && !hasStep(b, a.parts[i].step)):
			d = &Difference{a.parts[i].step, a.parts[i].String(), "missing"}
		default:
			d = &Difference{b.parts[i].step, "missing", b.parts[i].String()}
		}
		if d != nil {
			d.Path = a.step + d.Path
			return d
		}
	}
	return nil
}
