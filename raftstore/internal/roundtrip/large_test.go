package roundtrip

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"net/netip"
	"reflect"
	"strconv"
	"sync"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func many[T any](value func(i int) T) map[string]T {
	m := map[string]T{}
	for i := range 2 * largeValueParts {
		m[`<"},\`+strconv.Itoa(i)] = value(i)
	}
	return m
}

func TestLargeValuesAreWrittenExactlyAsByMarshal(t *testing.T) {
	type inner struct {
		List  []byPointer `json:"list,omitempty"`
		Alone byPointer
	}
	type clash struct {
		inner
		Alone int
	}
	type state struct {
		None map[int]int              `json:",omitempty"`
		Zero [2 * largeValueParts]int `json:",omitzero"`
		inner
		*job
		Mutex   sync.Mutex
		Quoted  int `json:"q,string"`
		Skipped int `json:"-"`
		Any     []any
	}
	in := inner{List: make([]byPointer, 50*largeValueParts)}
	addresses, numbers, floats := map[netip.Addr]int{}, map[int]*job{}, map[float64]int{}
	for i := range 2 * largeValueParts {
		addresses[netip.AddrFrom4([4]byte{byte(i), byte(i >> 8)})], numbers[i-5], floats[float64(i)] = i, nil, i
	}
	for i, v := range []any{floats, &state{inner: in, Any: []any{nil, in, &clash{inner: in}, addresses, numbers,
		make([]byte, 2*pieceSize), many(func(i int) byPointer { return byPointer{i} }), heap{make([]*job, 2*largeValueParts)}}}} {
		var b Buffer
		err := (&encoder{to: &b}).encode(reflect.ValueOf(&v))
		want, wantErr := json.Marshal(v)
		if got := b.Take(); !bytes.Equal(got, want) || (err == nil) != (wantErr == nil) {
			t.Errorf("value %d: got %d bytes (%v), want the %d bytes of Marshal (%v)", i, len(got), err, len(want), wantErr)
		}
	}
}

func TestAWriterThatFailsIsNotALoss(t *testing.T) {
	r, w := io.Pipe()
	go func() {
		_, _ = r.Read(make([]byte, 100)) // the whole document
		r.Close()
	}()
	if _, err := codecFor[job](1).WriteState(w, &job{}); !errors.Is(err, io.ErrClosedPipe) || IsLoss(err) {
		t.Errorf("got %v, want the writer's error", err)
	}
}

func wantReading[New, Old any](t *testing.T, old *Old, wantExact bool, want string) {
	t.Helper()
	data, notes, err := codecFor[Old](1).EncodeState(old)
	wantError(t, "encoding", err, "")
	c := codecFor[with[map[string]New]](2)
	_, exact, err := c.DecodeExact(data, notes)
	wantError(t, "decoding", err, want)
	if quick := c.MayBeExact(data, notes); exact != wantExact || quick != wantExact {
		t.Errorf("exact: %v, and by the quick test: %v; want %v", exact, quick, wantExact)
	}
}

func TestALargeDocumentIsCheckedToItsEnd(t *testing.T) {
	type record struct{ A, B, Unused int }
	old := &with[map[string]record]{many(func(i int) record { return record{A: i} })}
	old.V["z"] = record{B: 1}
	wantReading[record](t, old, true, "")
	wantReading[struct{ Unused, B, A int }](t, old, true, "")
	wantReading[struct{ A, New, B, Unused int }](t, old, false, "")
	wantReading[struct{ A, B int }](t, old, false, "")
	wantReading[struct{ A, New, Unused int }](t, old, false, "V.z.B has a value")
}

func TestEmptyAndNilStayApartAtABitEach(t *testing.T) {
	type record struct {
		Map  map[int]int `json:",omitempty"`
		List []int       `json:",omitempty"`
	}
	s := &with[map[string]record]{many(func(i int) record {
		return []record{{}, {Map: map[int]int{}}, {map[int]int{1: 1}, []int{}}}[i%3]
	})}
	r, err := restored(s)
	assert.ErrorIs(t, "restoring the state", err, nil)
	if !reflect.DeepEqual(r, s) {
		t.Error("the restored state differs from the original, want them equal")
	}
	data, notes, _ := codecFor[with[map[string]record]](1).EncodeState(s)
	if text, _ := json.Marshal(notes); len(text) > len(s.V)/2 {
		t.Errorf("the notes take %d bytes for %d records, want less than half a byte each", len(text), len(s.V))
	}
	later, err := decodeAs[struct {
		Added record
		V     map[string]record
	}](2, data, notes)
	for key, r := range s.V {
		assert.ErrorIs(t, "decoding after a field was added", err, nil)
		if r.Map != nil && later.V[key].Map == nil {
			t.Fatalf("the map of %v after a field was added: got nil, want a map", key)
		}
	}
}
