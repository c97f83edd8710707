package schema

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// edition is a record's type in one release. A field keeps its position when it is renamed.
type edition struct {
	fields    []reflect.StructField
	converted int // the field whose value changes on the way to this release, or -1
}

func (e edition) typ() reflect.Type { return reflect.StructOf(e.fields) }

// history is the releases of a program that follows the manual.
type history []edition

func (d dice) history(releases int) history {
	number := reflect.TypeFor[int]()
	h := history{{fields: []reflect.StructField{d.field("Unused", number), d.field("A", number), d.field("B", number)}}}
	for len(h) < releases {
		e := edition{fields: slices.Clone(h[len(h)-1].fields), converted: -1}
		i, name := 1+d.IntN(len(e.fields)-1), fmt.Sprint("F", len(h))
		switch change := d.IntN(5); {
		case change == 0:
			e.fields[i].Name, e.converted = name, i
		case change == 1 && e.fields[i].Type == number:
			e.fields[i].Type, e.converted = oneOf(d, reflect.TypeFor[int64](), reflect.TypeFor[cents]()), i
		case change == 2: // with a default
			e.fields, e.converted = append(e.fields, d.field(name, number)), len(e.fields)
		case change == 3:
			e.fields[0].Type = reflect.TypeFor[roundtrip.Dropped]()
		default:
			e.fields = append(e.fields, d.field(name, number))
		}
		h = append(h, e)
	}
	return h
}

// advance takes a record through the releases of h, one at a time.
func (h history) advance(v reflect.Value) reflect.Value {
	for _, e := range h {
		next := reflect.New(e.typ()).Elem()
		for i := 1; i < v.NumField(); i++ {
			next.Field(i).SetInt(v.Field(i).Int())
		}
		if e.converted > 0 {
			next.Field(e.converted).SetInt(2*next.Field(e.converted).Int() + 1)
		}
		v = next
	}
	return v
}

// conversions returns those of the last release, the latest first.
func (h history) conversions() (all []Conversion) {
	for i := len(h) - 1; i > 0; i-- {
		if h[i].converted > 0 {
			advance := func(old any) any { return h[i:].advance(reflect.ValueOf(old).Elem()).Addr().Interface() }
			all = append(all, Conversion{From: h[i-1].typ(), To: h[len(h)-1].typ(), Convert: advance, Nested: true})
		}
	}
	return all
}

// hidesItsOrder reports whether a field that the first release lacks is converted twice. The types may not show which came first.
func (h history) hidesItsOrder() bool {
	times := map[int]int{}
	return slices.ContainsFunc(h[1:], func(e edition) bool {
		times[e.converted]++
		return e.converted >= len(h[0].fields) && times[e.converted] > 1
	})
}

// listOf makes a record a nested type.
func listOf(v reflect.Value) any {
	return reflect.Append(reflect.Zero(reflect.SliceOf(v.Type())), v).Interface()
}

func TestSkippingReleasesGivesTheSameDataOrIsNoticed(t *testing.T) {
	for seed := range *cases / testutil.Sample(15, 5) {
		h := dice{Rand: rand.New(rand.NewPCG(uint64(seed), 4))}.history(6)
		all := h.conversions()
		for i, e := range h {
			v := reflect.New(e.typ()).Elem()
			s, want := store(listOf(v), h[:i+1].conversions()...), listOf(h[i+1:].advance(v))
			today := reflect.TypeOf(want)
			got, findings, err := s.readAs(today, all...)
			if refused := err != nil && len(findings) > 0; refused && h[i:].hidesItsOrder() {
				continue
			}
			if !reflect.DeepEqual(got, want) || len(findings) > 0 {
				t.Fatalf("seed %d: release %d is read as %+v, %v, with the findings %v; want %+v", seed, i, got, err, findings, want)
			}
			for deleted := range all {
				rest := slices.Delete(slices.Clone(all), deleted, deleted+1)
				got, findings, _ := s.readAs(today, rest...)
				findings = append(findings, CheckIntermediate(s.typ, store(want, all...).typ, store(want, rest...).typ, "")...)
				if !reflect.DeepEqual(got, want) && len(findings) == 0 {
					t.Fatalf("seed %d: without conversion %d, release %d is read as %+v, and not %+v", seed, deleted, i, got, want)
				}
			}
		}
	}
}
