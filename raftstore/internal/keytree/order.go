package keytree

import (
	"bytes"
	"cmp"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"time"
	"unsafe"
)

// Keys are ordered lexicographically by their parts, which are the scalars within them in the order of their
// declaration. The parts are found by reflection once for each type. After that, a comparison only follows offsets.

// Order compares the keys of one type. It is immutable, and shared by all trees with such keys.
type Order struct {
	typ    reflect.Type
	parts  []part
	times  []uintptr // the offsets of the parts that are times
	fields []field   // the fields of a key that is a struct, for Prefix
	err    error     // why typ cannot be a key, or nil
}

// part is a string, an integer, a boolean, a time or an array of bytes within a key.
type part struct {
	offset  uintptr // in bytes, from the start of the key
	compare comparison
}

// comparison compares the two parts that a and b point to, like cmp.Compare.
type comparison func(a, b unsafe.Pointer) int

// field is a top-level field of a key.
type field struct {
	reflect.StructField
	parts int // the number of parts in this field and those before it
}

var orders sync.Map // reflect.Type → *Order

// orderOf returns the cached order for a type, which has err set if the type cannot be a key.
func orderOf(key reflect.Type) *Order {
	if o, ok := orders.Load(key); ok {
		return o.(*Order)
	}
	o := &Order{typ: key}
	if err := o.add(key, 0); err != nil {
		o.err = fmt.Errorf("%v cannot be the key of an ordered.Map: %w", key, err)
	}
	orders.Store(key, o)
	return o
}

// CheckKey returns an error unless the type key can be the key of a tree.
func CheckKey(key reflect.Type) error { return orderOf(key).err }

// OrderOf returns the order for the type key. It panics unless CheckKey accepts that type.
func OrderOf(key reflect.Type) *Order {
	o := orderOf(key)
	if o.err != nil {
		panic(o.err)
	}
	return o
}

// scalars holds the comparisons for the kinds that are a single part. A bool is compared as its byte, so false comes
// first.
var scalars = map[reflect.Kind]comparison{
	reflect.String: compareStrings,
	reflect.Bool:   compareAs[uint8],
	reflect.Int:    compareAs[int],
	reflect.Int8:   compareAs[int8],
	reflect.Int16:  compareAs[int16],
	reflect.Int32:  compareAs[int32],
	reflect.Int64:  compareAs[int64],
	reflect.Uint:   compareAs[uint],
	reflect.Uint8:  compareAs[uint8],
	reflect.Uint16: compareAs[uint16],
	reflect.Uint32: compareAs[uint32],
	reflect.Uint64: compareAs[uint64],
}

func compareAs[T cmp.Ordered](a, b unsafe.Pointer) int { return cmp.Compare(*(*T)(a), *(*T)(b)) }

func compareStrings(a, b unsafe.Pointer) int { return strings.Compare(*(*string)(a), *(*string)(b)) }

func compareTimes(a, b unsafe.Pointer) int { return (*time.Time)(a).Compare(*(*time.Time)(b)) }

func compareBytes(n int) comparison {
	return func(a, b unsafe.Pointer) int {
		return bytes.Compare(unsafe.Slice((*byte)(a), n), unsafe.Slice((*byte)(b), n))
	}
}

func isTime(t reflect.Type) bool { return t.ConvertibleTo(reflect.TypeFor[time.Time]()) }

// value returns the key that a pointer refers to, for messages.
func (o *Order) value(key unsafe.Pointer) reflect.Value { return reflect.NewAt(o.typ, key).Elem() }

// add appends the parts of a value of type t that lies at offset within the key.
func (o *Order) add(t reflect.Type, offset uintptr) error {
	switch kind := t.Kind(); {
	case scalars[kind] != nil:
		o.parts = append(o.parts, part{offset, scalars[kind]})
	case isTime(t):
		o.parts = append(o.parts, part{offset, compareTimes})
		o.times = append(o.times, offset)
	case kind == reflect.Struct:
		return o.addFields(t, offset)
	case kind == reflect.Array && t.Elem().Kind() == reflect.Uint8:
		o.parts = append(o.parts, part{offset, compareBytes(t.Len())})
	case kind == reflect.Array:
		for i := range uintptr(t.Len()) {
			if err := o.add(t.Elem(), offset+i*t.Elem().Size()); err != nil {
				return err
			}
		}
	default:
		return fmt.Errorf("%v is not a string, an integer, a bool, a time.Time, or an array or struct of those", t)
	}
	return nil
}

// addFields is add for a struct. It rejects a field that JSON skips by its tag, because the order would change with a
// restart.
func (o *Order) addFields(t reflect.Type, offset uintptr) error {
	for f := range t.Fields() {
		if f.Name == "_" {
			continue
		}
		if f.Tag.Get("json") == "-" {
			return fmt.Errorf("field %s is tagged `json:\"-\"`, so it would not be stored", f.Name)
		}
		if err := o.add(f.Type, offset+f.Offset); err != nil {
			return fmt.Errorf("field %s: %w", f.Name, err)
		}
		if t == o.typ {
			o.fields = append(o.fields, field{f, len(o.parts)})
		}
	}
	return nil
}

// position is a key, or the gap on one side of all the keys that start with the same parts. A position with no parts is
// the gap before or after all keys.
type position struct {
	key   unsafe.Pointer
	parts int32 // how many of the key's parts count
	side  Side
}

// Side selects the gap before or after a key.
type Side int8

// The two sides of a key. The zero Side stands for the key itself.
const (
	Before Side = -1
	After  Side = 1
)

// at returns the position of key, or of the gap on one side of it. It makes the times within key canonical, so that
// equal keys are identical, both before and after a snapshot.
func (o *Order) at(key unsafe.Pointer, side Side) position {
	for _, offset := range o.times {
		t := (*time.Time)(unsafe.Add(key, offset))
		if c := canonical(*t); *t != c { // a stored key is canonical already, so readers never write to it
			*t = c
		}
	}
	return position{key, int32(len(o.parts)), side}
}

// less reports whether a comes before b.
func (o *Order) less(a, b position) bool {
	for _, p := range o.parts[:min(a.parts, b.parts)] {
		if order := p.compare(unsafe.Add(a.key, p.offset), unsafe.Add(b.key, p.offset)); order != 0 {
			return order < 0
		}
	}
	// The common parts are equal. The position with fewer parts is a gap around the other one.
	switch {
	case a.parts < b.parts:
		return a.side == Before
	case a.parts > b.parts:
		return b.side == After
	}
	return a.side < b.side
}

// maxZoneOffset is the largest offset from UTC that JSON can write, in seconds: one minute less than a day.
const maxZoneOffset = 24*60*60 - 60

// JSON can only write the years 0 to 9999. The extreme zones bring an instant that is just outside this range in UTC
// back into it.
var (
	firstSecond = time.Date(0, time.January, 1, 0, 0, 0, 0, time.UTC).Unix()
	lastSecond  = time.Date(9999, time.December, 31, 23, 59, 59, 0, time.UTC).Unix()
	easternmost = time.FixedZone("", maxZoneOffset)
	westernmost = time.FixedZone("", -maxZoneOffset)
)

// canonical returns the one form of the instant t that a key may hold, without a monotonic reading. That form is in
// UTC, unless JSON cannot write it so: a client may send 9999-12-31T23:00:00-05:00, which must not make all snapshots
// fail.
func canonical(t time.Time) time.Time {
	switch second := t.Unix(); {
	case second < firstSecond:
		return t.In(easternmost)
	case second > lastSecond:
		return t.In(westernmost)
	}
	return t.UTC()
}
