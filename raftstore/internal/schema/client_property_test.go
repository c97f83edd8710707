package schema

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
)

// A shape makes types that differ only in their leaves. It takes each leaf from a function, which gets the leaf's path.
type shape func(path string, leaf func(path string) reflect.Type) reflect.Type

// shape returns a random shape. The fields of a struct often have the same shape, so that a struct uses one type twice.
func (d dice) shape(depth int) shape {
	if depth == 0 {
		return func(path string, leaf func(string) reflect.Type) reflect.Type { return leaf(path) }
	}
	inner := d.shape(d.IntN(depth))
	parts := []shape{inner, inner, oneOf(d, inner, d.shape(depth-1))}[d.IntN(2):]
	around := oneOf(d, reflect.Struct, reflect.Struct, reflect.Struct, reflect.Slice, reflect.Map, reflect.Pointer)
	return func(path string, leaf func(string) reflect.Type) reflect.Type {
		switch around {
		case reflect.Pointer:
			return pointerTo(parts[1](path, leaf))
		case reflect.Slice:
			return reflect.SliceOf(parts[1](path+"[*]", leaf))
		case reflect.Map:
			return reflect.MapOf(reflect.TypeFor[string](), parts[1](path+"[*]", leaf))
		}
		var fields []reflect.StructField
		for i, part := range parts {
			name := fmt.Sprintf("F%d%d", depth, i) // with the same names, an inner struct would count as a view of an outer one
			fields = append(fields, reflect.StructField{Name: name, Type: part(path+"."+name, leaf)})
		}
		return reflect.StructOf(fields)
	}
}

// fill returns a type of the shape s whose leaves have the types of random values, and those values by path.
func (d dice) fill(s shape, values ...any) (reflect.Type, map[string]any) {
	leaves := map[string]any{}
	return s("", func(path string) reflect.Type {
		leaves[path] = oneOf(d, values...)
		return reflect.TypeOf(leaves[path])
	}), leaves
}

// The oracle only looks up each pair of leaves in a table, so it shares no code with FindOutdated and remembers no types.
func TestAGeneratedClientIsOutdatedIfOneOfItsLeavesIs(t *testing.T) {
	type (
		dollars    int
		cents      int
		oldInvoice struct{ Paid bool }
		invoice    struct{ Status string }
		oldView    struct{ Paid bool }
		view       struct{ Status string }
	)
	conversions := []Conversion{
		{From: reflect.TypeFor[dollars](), To: reflect.TypeFor[cents]()},
		{From: reflect.TypeFor[oldInvoice](), To: reflect.TypeFor[invoice]()},
	}
	families := [][]any{{dollars(0), cents(0), 0}, {oldView{}, view{}, invoice{}}}
	outdated := map[[2]any]struct { // by the client's leaf and the service's
		member string
		roots  []string
	}{
		{dollars(0), cents(0)}: {"", []string{rootArguments, rootResult}},
		{oldView{}, invoice{}}: {".Paid", []string{rootArguments, rootResult}},
		{oldView{}, view{}}:    {".Paid", []string{rootResult}},
	}
	refused := 0
	for seed := range *cases {
		d := dice{Rand: rand.New(rand.NewPCG(uint64(seed), 0))}
		s, family := d.shape(3), oneOf(d, families...)
		client, theirs := d.fill(s, family[:2]...)
		route, own := d.fill(s, family...)
		for root, got := range map[string]string{
			rootArguments: outdatedPath(client, route, route, conversions),
			rootResult:    outdatedPath(route, client, route, conversions),
		} {
			var want []string
			for path := range own {
				if o := outdated[[2]any{theirs[path], own[path]}]; slices.Contains(o.roots, root) {
					want = append(want, root+path+o.member)
				}
			}
			first := "" // the fields are in alphabetical order
			if len(want) > 0 {
				first = slices.Min(want)
				refused++
			}
			if got != first {
				t.Fatalf("seed %d: the outdated path in the %s is %q, want %q\nclient:  %v\nservice: %v", seed, root, got, first, client, route)
			}
		}
	}
	if refused < *cases/4 || refused > *cases*7/4 {
		t.Errorf("%d of %d clients were refused, want many of both outcomes", refused, 2**cases)
	}
}

// Here the whole type has a conversion, so the leaves are compared within it.
func TestAGeneratedClientIsOutdatedIfItKeepsALeafThatAConversionReplaces(t *testing.T) {
	type (
		dollars int
		cents   int
	)
	for seed := range *cases {
		d := dice{Rand: rand.New(rand.NewPCG(uint64(seed), 0))}
		s := d.shape(3)
		old, before := d.fill(s, dollars(0), cents(0))
		later, after := d.fill(s, dollars(0), cents(0))
		client, theirs := d.fill(s, dollars(0), cents(0))
		want := false
		for path := range theirs {
			want = want || (theirs[path] == before[path] && before[path] != after[path])
		}
		got := outdatedPath(later, client, later, []Conversion{{From: old, To: later}})
		if (got != "") != want {
			t.Fatalf("seed %d: the outdated path is %q, want a refusal: %v\nclient: %v\nold:    %v\nlater:  %v",
				seed, got, want, client, old, later)
		}
	}
}
