package schema

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"math/big"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"
)

var cases = flag.Int("cases", 500, "how many pairs of types each property is tried with")

// samples has some values of each of the simplest types.
var samples = [][]any{
	{true}, {int8(-3)}, {uint16(300)}, {1, -1, 1<<53 + 1}, {float32(0.5)}, {2.0, 1.0 / 3}, {"12", "text"}, {[]byte("12")},
	{time.Unix(9, 0).UTC()}, {decimal{big.NewInt(12)}, decimal{new(big.Int)}},
}

// dice makes random types and values.
type dice struct {
	*rand.Rand
	samples [][]any
}

func oneOf[T any](d dice, all ...T) T { return all[d.IntN(len(all))] }

func (d dice) typ(depth int) reflect.Type {
	if depth == 0 || d.IntN(4) == 0 {
		return reflect.TypeOf(oneOf(d, d.samples...)[0])
	}
	if d.IntN(2) == 0 {
		return d.around(d.typ(depth - 1))
	}
	var fields []reflect.StructField
	for i := range 1 + d.IntN(3) {
		fields = append(fields, d.field(fmt.Sprint("F", i), d.typ(depth-1)))
	}
	return reflect.StructOf(fields)
}

func (d dice) field(name string, t reflect.Type) reflect.StructField {
	return reflect.StructField{Name: name, Type: t, Tag: oneOf[reflect.StructTag](d, "", `json:",omitempty"`, `json:",omitzero"`)}
}

func (d dice) around(t reflect.Type) reflect.Type {
	key := oneOf(d, reflect.TypeFor[string](), reflect.TypeFor[int]())
	return oneOf(d, pointerTo(t), reflect.SliceOf(t), reflect.ArrayOf(1+d.IntN(2), t), reflect.MapOf(key, t))
}

// pointerTo avoids pointers to nil, and those to a time, which omitzero may drop. A writer refuses both.
func pointerTo(t reflect.Type) reflect.Type {
	if k := t.Kind(); k == reflect.Pointer || k == reflect.Map || k == reflect.Slice || t == reflect.TypeFor[time.Time]() {
		return t
	}
	return reflect.PointerTo(t)
}

func isLeaf(t reflect.Type) bool { return t.Name() != "" || t == reflect.TypeFor[[]byte]() }

// evolve adds fields, and replaces productV1 with product. If wild, it also removes fields and changes types.
func (d dice) evolve(t reflect.Type, wild bool) reflect.Type {
	switch changes := wild && d.IntN(5) == 0; {
	case t == reflect.TypeFor[productV1]():
		return reflect.TypeFor[product]()
	case changes && (isLeaf(t) || t.Kind() == reflect.Struct):
		return d.typ(d.IntN(2))
	case changes:
		return d.around(t.Elem())
	case isLeaf(t):
		return t
	case t.Kind() == reflect.Pointer:
		return pointerTo(d.evolve(t.Elem(), wild))
	case t.Kind() == reflect.Slice:
		return reflect.SliceOf(d.evolve(t.Elem(), wild))
	case t.Kind() == reflect.Array:
		return reflect.ArrayOf(t.Len(), d.evolve(t.Elem(), wild))
	case t.Kind() == reflect.Map:
		return reflect.MapOf(t.Key(), d.evolve(t.Elem(), wild))
	}
	var fields []reflect.StructField
	if d.IntN(3) == 0 {
		fields = append(fields, d.field("Added", dice{d.Rand, samples}.typ(2)))
	}
	for f := range t.Fields() {
		if !wild || d.IntN(6) > 0 {
			fields = append(fields, d.field(f.Name, d.evolve(f.Type, wild)))
		}
	}
	return reflect.StructOf(fields)
}

func (d dice) value(t reflect.Type) reflect.Value {
	v := reflect.New(t).Elem()
	switch {
	case d.IntN(4) == 0:
	case isLeaf(t):
		i := slices.IndexFunc(d.samples, func(values []any) bool { return reflect.TypeOf(values[0]) == t })
		data, _ := json.Marshal(oneOf(d, d.samples[i]...))
		_ = json.Unmarshal(data, v.Addr().Interface()) // a copy
	case t.Kind() == reflect.Pointer:
		v.Set(d.value(t.Elem()).Addr())
	case t.Kind() == reflect.Map:
		v.Set(reflect.MakeMap(t))
		v.SetMapIndex(d.value(t.Key()), d.value(t.Elem()))
	case t.Kind() == reflect.Struct:
		for f, part := range v.Fields() {
			part.Set(d.value(f.Type))
		}
	default:
		if n := d.IntN(3); t.Kind() == reflect.Slice {
			v.Set(reflect.MakeSlice(t, n, n))
		}
		for i := range v.Len() {
			v.Index(i).Set(d.value(t.Elem()))
		}
	}
	return v
}

// facts returns the meaning of each value that is not zero, with its path. It doesn't use JSON.
func facts(v reflect.Value, path string) (all []string) {
	var text string
	switch x := v.Interface().(type) {
	case productV1:
		text = fmt.Sprint(x.SKU, !x.Hidden)
	case product:
		text = fmt.Sprint(x.SKU, x.Listed)
	case decimal:
		text = cmp.Or(x.n, new(big.Int)).String()
	case time.Time:
		text = x.Format(time.RFC3339)
	default:
		text = fmt.Sprint(x)
	}
	switch {
	case isLeaf(v.Type()):
		if !slices.Contains([]string{"", "0", "false", "[]", "0001-01-01T00:00:00Z"}, text) {
			all = []string{path + "=" + text}
		}
	case v.Kind() == reflect.Pointer && !v.IsNil():
		all = facts(v.Elem(), path)
	case v.Kind() == reflect.Struct:
		for f, part := range v.Fields() {
			all = append(all, facts(part, path+"."+f.Name)...)
		}
	case v.Kind() != reflect.Pointer:
		for key, part := range v.Seq2() {
			all = append(all, facts(part, fmt.Sprintf("%s.%v", path, key))...)
		}
	}
	return slices.Sorted(slices.Values(all))
}

// carry stores a value and reads it as another type. It must keep its meaning, or be refused as Check predicts.
func carry(t *testing.T, seed int, v reflect.Value, to reflect.Type, conversions ...Conversion) (reflect.Value, error) {
	t.Helper()
	s := store(v.Interface())
	got, findings, err := s.readAs(to, conversions...)
	if err != nil && len(findings) == 0 {
		t.Fatalf("seed %d: from %v\nto %v\n%s is refused without a finding: %v", seed, v.Type(), to, s.data, err)
	}
	if err == nil && !slices.Equal(facts(reflect.ValueOf(got), ""), facts(v, "")) {
		t.Fatalf("seed %d: from %v\nto %v\n%v becomes %v", seed, v.Type(), to, facts(v, ""), facts(reflect.ValueOf(got), ""))
	}
	return reflect.ValueOf(got), err
}

func TestAnUpgradeAndARollbackKeepEveryValueOrRefuse(t *testing.T) {
	refused := 0
	for seed := range *cases {
		d := dice{rand.New(rand.NewPCG(uint64(seed), 1)), samples}
		earlier := d.typ(3)
		later := d.evolve(earlier, true)
		for _, types := range [][2]reflect.Type{{earlier, later}, {later, earlier}} {
			if _, err := carry(t, seed, d.value(types[0]), types[1]); err != nil {
				refused++
			}
		}
	}
	if refused < *cases/10 || refused > *cases {
		t.Errorf("refusals: got %v of %v, want %v to %v, or this tests too little", refused, 2**cases, *cases/10, *cases)
	}
}

func TestAnUnsetFieldNeverPreventsARollback(t *testing.T) {
	for seed := range *cases {
		d := dice{rand.New(rand.NewPCG(uint64(seed), 2)), samples}
		earlier := d.typ(3)
		later, v := d.evolve(earlier, false), d.value(earlier)
		for _, to := range []reflect.Type{later, later, earlier} {
			var err error
			if v, err = carry(t, seed, v, to); err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
		}
	}
}

func TestEachOccurrenceOfATypeIsConvertedOnce(t *testing.T) {
	products := slices.Concat(samples, slices.Repeat([][]any{{productV1{"tea", true}, productV1{"tea", false}}}, len(samples)))
	for seed := range *cases {
		d := dice{rand.New(rand.NewPCG(uint64(seed), 3)), products}
		earlier := d.typ(3)
		later, v := d.evolve(earlier, false), d.value(earlier)
		for range 2 {
			var err error
			if v, err = carry(t, seed, v, later, listing); err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
		}
	}
}
