package roundtrip

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"math/big"
	"math/rand/v2"
	"net"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"
	"uuid"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/ordered"
)

// These tests hold the fast paths against encoding/json and the full comparison, with random values of random types.

type (
	ring struct {
		N    int
		Next *ring `json:",omitempty"`
	}
	booking struct {
		At    time.Time
		Seats []int
		Notes map[string]int `json:",omitempty"`
	}
	embedsValue struct {
		booking
		Other []int
	}
	embedsPointer struct {
		*Optional
		booking `json:",omitempty"`
		Count   *int
	}
	// labelSet has JSON methods, and its own notion of equality.
	labelSet map[string]int
	// level has text methods, and is small enough for encoding/json to take a slice of it for bytes.
	level uint8
	// quantity has no text if N is 0, so it loses its Unit, unless the receiver has that already.
	quantity struct{ N, Unit int }
)

func (s labelSet) Equal(other labelSet) bool { return maps.Equal(s, other) }

func (s *labelSet) UnmarshalJSON(data []byte) error {
	return json.Unmarshal(data, (*map[string]int)(s))
}

func (l level) MarshalText() ([]byte, error) { return fmt.Appendf(nil, "level %d", uint8(l)), nil }

func (l *level) UnmarshalText(text []byte) error {
	_, err := fmt.Sscanf(string(text), "level %d", (*uint8)(l))
	return err
}

func (q quantity) MarshalText() ([]byte, error) {
	if q.N == 0 {
		return nil, nil
	}
	return fmt.Append(nil, q.N, q.Unit), nil
}

func (q *quantity) UnmarshalText(text []byte) (err error) {
	q.N = 0
	if len(text) > 0 {
		_, err = fmt.Sscan(string(text), &q.N, &q.Unit)
	}
	return err
}

func typesOf(values ...any) (types []reflect.Type) {
	for _, v := range values {
		types = append(types, reflect.TypeOf(v))
	}
	return types
}

var (
	usualTypes = append(typesOf(0, "", 0.0, false, time.Time{}, []byte{}, booking{}, uuid.UUID{}, []int{}, map[string]int{}), anyType)
	oddTypes   = typesOf(
		int8(0), uint64(0), float32(0), uintptr(0), time.Second, struct{}{}, [0]int{}, [2]byte{}, json.Number(""), json.RawMessage{},
		netip.Addr{}, net.IP{}, big.Int{}, level(0), quantity{}, appended(0), inDollars(0), prefixed(""), marked(""), folded{}, byPointer{},
		oddZero{}, ring{}, embedsValue{}, embedsPointer{}, heap{}, job{}, day{}, struct{ level }{}, struct{ time.Time }{}, blob{},
		labelSet{}, wrapped[booking]{}, wrapped[*booking]{}, wrapped[[]int]{}, complex64(0), func() {},
		ordered.Map[string, booking]{}, ordered.Map[level, *booking]{}, ordered.Map[uuid.UUID, []int]{}, ordered.Map[[2]int, any]{},
	)
	keyTypes = typesOf(
		"", "", "", 0, uint64(0), level(0), uuid.UUID{}, time.Time{}, netip.Addr{}, appended(0), inDollars(0), prefixed(""), marked(""),
		json.Number(""), folded{}, quantity{},
	)
	fieldTags = []string{"", "", "", "", ",omitempty", ",omitempty", ",omitzero", ",omitzero,omitempty", ",string", "a", "A", "-,", "é<"}
)

// generator makes random types, and values whose parts often share memory.
type generator struct {
	*rand.Rand
	types []reflect.Type
	made  map[reflect.Type][]reflect.Value // addressable
}

func oneOf[T any](g *generator, choices ...T) T { return choices[g.IntN(len(choices))] }

// rarely returns one of odd now and then, and otherwise usual.
func rarely[T any](g *generator, usual T, odd ...T) T {
	if g.IntN(12) == 0 {
		return oneOf(g, odd...)
	}
	return usual
}

func (g *generator) newType(depth int) (t reflect.Type) {
	defer func() { g.types = append(g.types, t) }()
	switch n := g.IntN(10); {
	case n < 3 && len(g.types) > 0:
		t = oneOf(g, g.types...)
		return oneOf(g, t, t, reflect.PointerTo(t), reflect.SliceOf(t))
	case depth == 0 || n < 5:
		return oneOf(g, oneOf(g, usualTypes, usualTypes, oddTypes)...)
	case n < 7:
		t = g.newType(depth - 1)
		return oneOf(g, reflect.PointerTo(t), reflect.SliceOf(t), reflect.ArrayOf(1+g.IntN(2), t))
	case n < 8:
		return reflect.MapOf(oneOf(g, keyTypes...), g.newType(depth-1))
	}
	return g.newStruct(depth)
}

func (g *generator) newStruct(depth int) reflect.Type {
	fields := make([]reflect.StructField, 1+g.IntN(4))
	for i := range fields {
		tag := rarely(g, oneOf(g, fieldTags[:8]...), fieldTags...)
		if i > 0 && tag != "" && tag[0] != ',' { // encoding/json drops fields with the same name
			tag = oneOf(g, "", strings.ToLower(fields[i-1].Name))
		}
		fields[i] = reflect.StructField{Name: fmt.Sprint("F", i), Type: g.newType(depth - 1), Tag: reflect.StructTag(`json:"` + tag + `"`)}
	}
	return reflect.StructOf(fields)
}

// newValue returns an addressable value.
func (g *generator) newValue(t reflect.Type, depth int) reflect.Value {
	v := reflect.New(t).Elem()
	g.fill(v, depth)
	return v
}

// special returns a value of a type whose content cannot be chosen freely, or else nil.
func (g *generator) special(t reflect.Type) any {
	switch t {
	case timeType:
		zone := oneOf(g, time.UTC, time.UTC, time.Local, time.FixedZone("", 3600), assert.Must(LoadLocation("Europe/Berlin")))
		at := rarely(g, time.Unix(1e9+g.Int64N(3), 5), time.Time{}, time.Unix(1e12, 0), time.Unix(-4e9, 0))
		return at.In(rarely(g, zone, time.FixedZone("", 61), time.FixedZone("", 25*3600)))
	case numberType:
		return json.Number(rarely(g, "1", "1.0", "x", "1e400"))
	case rawType:
		return json.RawMessage(oneOf(g, `1`, `{ "a": "<" }`, `null`))
	case reflect.TypeFor[netip.Addr]():
		return netip.MustParseAddr(oneOf(g, "1.2.3.4", "::1", "fe80::1%eth0"))
	case reflect.TypeFor[net.IP]():
		return oneOf(g, net.IP{1, 2, 3, 4}, net.ParseIP("::1"))
	case reflect.TypeFor[big.Int]():
		return *big.NewInt(1 + g.Int64N(9))
	}
	return nil
}

func (g *generator) fill(v reflect.Value, depth int) {
	t := v.Type()
	earlier := g.made[t]
	defer func() { g.made[t] = append(g.made[t], v) }()
	switch special := g.special(t); {
	case g.IntN(10) == 0 || (depth > 7 && isReference(t)):
	case len(earlier) > 0 && g.IntN(3) == 0:
		v.Set(oneOf(g, earlier...))
		if t.Kind() == reflect.Slice && g.IntN(2) == 0 {
			from := g.IntN(v.Len() + 1)
			to := from + g.IntN(v.Len()-from+1)
			v.Set(v.Slice3(from, to, oneOf(g, to, v.Cap())))
		}
	case special != nil:
		v.Set(reflect.ValueOf(special))
	case v.CanInt():
		v.SetInt(rarely(g, g.Int64N(3), -1, math.MinInt64, 1<<53+1, 999_999_999_999_999))
	case v.CanUint():
		v.SetUint(rarely(g, g.Uint64N(3), 10, math.MaxUint64))
	case v.CanFloat():
		v.SetFloat(rarely(g, oneOf(g, 0.1, 2, 1e-7, 1e21, 1e19, 1.0/3), math.NaN(), math.Inf(1), math.Copysign(0, -1)))
	case t.Kind() == reflect.String:
		v.SetString(rarely(g, oneOf(g, "a", "b", "*", "0", "<\u2028\"\n", "\uffff", "𝄞"), "\xff", "\ufffd", "A", "\x7f"))
	case t.Kind() == reflect.Bool:
		v.SetBool(true)
	case isComposite(t.Kind()):
		g.fillParts(v, depth+1)
	}
}

func (g *generator) fillParts(v reflect.Value, depth int) {
	switch t := v.Type(); anymap.Kind(t) {
	case reflect.Struct:
		for _, f := range infoOf(t).fields {
			g.fill(fieldOf(v, f), depth)
		}
	case reflect.Interface:
		v.Set(g.newValue(rarely(g, oneOf(g, decodedTypes[:]...), g.types...), depth))
	case reflect.Pointer:
		if targets := g.made[t.Elem()]; len(targets) > 0 && g.IntN(3) > 0 {
			v.Set(oneOf(g, targets...).Addr())
		} else {
			v.Set(g.newValue(t.Elem(), depth).Addr())
		}
	case reflect.Map:
		anymap.Make(v)
		if g.IntN(200) == 0 { // which may make a cycle
			g.made[t] = append(g.made[t], v)
		}
		for range g.IntN(3) {
			anymap.Set(v, g.newValue(anymap.Key(t), depth), g.newValue(anymap.Elem(t), depth))
		}
	case reflect.Slice:
		if arrays := g.made[reflect.ArrayOf(2, t.Elem())]; len(arrays) > 0 {
			v.Set(oneOf(g, arrays...).Slice(g.IntN(2), 2))
			return
		}
		v.Set(reflect.MakeSlice(t, g.IntN(4), 3+g.IntN(2)))
		fallthrough
	default:
		for i := range v.Len() {
			g.fill(v.Index(i), depth)
		}
	}
}

// portrait describes what a program can observe of a value, without the help of a comparison.
type portrait struct {
	strings.Builder
	capacities bool
	copies     []reflect.Value // kept, so that their addresses are not used again
	places     map[string]int  // numbers the variables and maps, in the order in which they are met
}

func portraitOf(pointer any, capacities bool) string {
	p := &portrait{capacities: capacities, places: map[string]int{}}
	p.add(reflect.ValueOf(pointer).Elem())
	return p.String()
}

func (p *portrait) place(t reflect.Type, address uintptr) {
	key := fmt.Sprint(address, t)
	if p.places[key] == 0 {
		p.places[key] = len(p.places) + 1
	}
	fmt.Fprintf(p, " @%d", p.places[key])
}

func (p *portrait) add(v reflect.Value) {
	t := v.Type()
	if v.CanAddr() && t.Size() > 0 {
		p.place(t, v.UnsafeAddr())
	}
	switch kind := anymap.Kind(t); {
	case t == timeType:
		fmt.Fprint(p, " ", timeOf(v).Format(time.RFC3339Nano), timeOf(v).AddDate(0, 3, 0).Format(time.RFC3339))
	case t == numberType:
		fmt.Fprint(p, " ", cmp.Or(v.String(), "0"))
	case t == rawType || t == reflect.TypeFor[net.IP](): // these count as values, so their bytes need not stay shared
		fmt.Fprintf(p, " %q", v.Bytes())
	case t == reflect.TypeFor[big.Int]() || t == reflect.TypeFor[netip.Addr]():
		fmt.Fprint(p, " ", anymap.Addressable(v).Addr().Interface())
	case isReference(t) && anymap.IsNil(v):
		p.WriteString(" nil")
	case kind == reflect.Struct:
		v = anymap.Addressable(v)
		p.copies = append(p.copies, v)
		for _, f := range infoOf(t).fields {
			p.add(fieldOf(v, f))
		}
	case kind == reflect.Pointer || kind == reflect.Interface:
		fmt.Fprint(p, " ", v.Elem().Kind())
		p.add(v.Elem())
	case kind == reflect.Map:
		p.place(t, anymap.Pointer(v))
		for _, e := range sortedEntries(v) {
			p.add(e.key)
			p.add(e.value)
		}
	case kind == reflect.Slice || kind == reflect.Array:
		fmt.Fprint(p, " len ", v.Len())
		if p.capacities && t.Elem().Kind() != reflect.Uint8 { // see fromBase64
			fmt.Fprint(p, " cap ", v.Cap())
		}
		for i := range v.Len() {
			p.add(v.Index(i))
		}
	case v.CanFloat() && v.Float() == 0: // omitempty drops the sign
		p.WriteString(" 0")
	default:
		fmt.Fprintf(p, " %#v", v)
	}
}

// forRandomValues calls check with pointers to values, and wants it to return true for at least a tenth of them.
func forRandomValues(t *testing.T, check func(c Codec, v any, warned *bool) (fast bool, err error)) {
	seeds, fastOnes := testutil.Sample(500, 4000), 0
	for seed := range seeds {
		g := &generator{Rand: rand.New(rand.NewPCG(uint64(seed), 0)), made: map[reflect.Type][]reflect.Value{}}
		v := g.newValue(g.newStruct(3), 0)
		warned := false
		fast, err := check(NewCodec(v.Type(), 1).WithWarning(func(string) { warned = true }), v.Addr().Interface(), &warned)
		if err != nil {
			t.Errorf("seed %d, with a %v: %v", seed, v.Type(), err)
		}
		if fast {
			fastOnes++
		}
	}
	if fastOnes < seeds/10 {
		t.Errorf("%d of %d values took the fast path, want at least a tenth", fastOnes, seeds)
	}
}

func TestStatesOfRandomTypesComeBackAsTheyWere(t *testing.T) {
	forRandomValues(t, func(c Codec, state any, warned *bool) (fast bool, _ error) {
		_, _, fast = scanState(reflect.ValueOf(state), io.Discard)
		data, notes, err := c.EncodeState(state)
		warnedAtFirst := *warned
		if fast {
			if _, slowErr := c.writeAndCompare(io.Discard, reflect.ValueOf(state)); (err == nil) != (slowErr == nil) || *warned != warnedAtFirst {
				return fast, fmt.Errorf("the scan leads to %v, and the comparison to %v (warning: %v)", err, slowErr, *warned)
			}
		}
		if err != nil {
			return false, nil
		}
		if want, err := json.Marshal(state); !bytes.Equal(data, want) && fast {
			return fast, fmt.Errorf("got %s, want %s (%v)", data, want, err)
		}
		copied, err := c.Decode(data, notes)
		if err != nil || *warned {
			return fast, err
		}
		if got, want := portraitOf(copied, false), portraitOf(state, false); got != want {
			return fast, fmt.Errorf("%s with the notes %s is\n%s, want\n%s", data, assert.Must(json.Marshal(notes)), got, want)
		}
		return fast, nil
	})
}

func TestMessagesOfRandomTypesAreThoseOfEncodingJSON(t *testing.T) {
	forRandomValues(t, func(c Codec, message any, _ *bool) (fast bool, _ error) {
		v := reflect.ValueOf(message).Elem()
		want, wantErr := json.Marshal(v.Interface())
		if c.fast == nil {
			return false, nil
		}
		if data, ok := encodeSimple(v, c.info); ok {
			var warning error
			if _, err := encodeMessage(v, want, wantErr, func(w error) { warning = w }); err != nil || warning != nil || !bytes.Equal(data, want) {
				return true, fmt.Errorf("got %s, want %s (error: %v, warning: %v)", data, want, err, warning)
			}
		}
		decoded, reference := c.New(), c.New()
		if !c.DecodeSimple(want, decoded) {
			return false, nil
		}
		err := json.Unmarshal(want, reference)
		if got, same := portraitOf(decoded, true), portraitOf(reference, true); err != nil || got != same {
			return true, fmt.Errorf("%s is decoded as\n%s, want\n%s (%v)", want, got, same, err)
		}
		return true, nil
	})
}
