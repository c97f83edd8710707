package roundtrip

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// awkwardKey returns a key that shares a long prefix with others, may be the prefix of another, and may have zero bytes.
func awkwardKey(r *rand.Rand) string {
	key := []string{"", "order-00", "order-000000000-", "order-00\x00", strings.Repeat("long", 20)}[r.IntN(5)]
	for range r.IntN(12) {
		key += []string{"\x00", "a", "b", "é"}[r.IntN(4)]
	}
	return key
}

func TestLargeMapsAreWrittenInTheOrderOfMarshal(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	state := struct {
		Names, Same, More map[string]int
		Numbers           map[int64]int
	}{Names: map[string]int{}, More: map[string]int{}, Numbers: map[int64]int{}}
	state.Same = state.Names
	for i := 0; len(state.Names) < manyEntries; i++ {
		state.Names[awkwardKey(r)] = i
	}
	for i := range 3 * manyEntries {
		state.More[fmt.Sprint("order-", i)] = i
		state.Numbers[r.Int64()>>r.IntN(60)-1000] = i
	}
	var written bytes.Buffer
	notes, err := codecOfValue(&state).WriteState(&written, &state)
	assert.NoError(t, err)
	assert.Equal(t, "the document is that of json.Marshal", bytes.Equal(written.Bytes(), assert.Must(json.Marshal(state))), true)
	assert.Equal(t, "links", len(notes.Links), 1)
}

func TestTheScanOfALargeMapMissesNothing(t *testing.T) {
	for name, damage := range map[string]func(map[string]string){
		"key":   func(m map[string]string) { m["\xff"] = "" },
		"value": func(m map[string]string) { m["5000"] = "\xff" },
	} {
		m := map[string]string{}
		for i := range manyEntries {
			m[fmt.Sprint(i)] = "text"
		}
		_, _, ok := scanState(reflect.ValueOf(&m), io.Discard)
		assert.Equal(t, "a sound map survives", ok, true)
		damage(m)
		_, _, ok = scanState(reflect.ValueOf(&m), io.Discard)
		assert.Equal(t, "a map with an invalid "+name+" survives", ok, false)
	}
}

// The decoder sees only a part of the stream at a time, which may end within a number.
func TestStreamedMapsEqualThoseOfUnmarshal(t *testing.T) {
	type name string
	type state struct {
		Numbers     map[string]int64
		Floats      map[name]float64
		Lists       map[string][]string
		Empty, None map[string]int
		Nested      *struct{ Anything map[string]any }
	}
	want := state{Numbers: map[string]int64{}, Floats: map[name]float64{}, Lists: map[string][]string{}, Empty: map[string]int{}}
	want.Nested = &struct{ Anything map[string]any }{map[string]any{"nothing": nil, "list": []any{1.5, "<"}}}
	for i := range manyEntries {
		want.Numbers[fmt.Sprint("<", i)] = int64(i) * 1_000_003
	}
	for i := range 100 {
		want.Floats[name(fmt.Sprint(i))] = float64(i) * 1.25e20
		want.Lists[fmt.Sprint(i)] = strings.Fields(strings.Repeat("word ", i))
	}
	data := assert.Must(json.Marshal(want))
	for _, stream := range []io.Reader{bytes.NewReader(data), iotest.OneByteReader(bytes.NewReader(data))} {
		got, _, err := codecOfValue(&want).DecodeStream(stream)
		assert.NoError(t, err)
		assert.Equal(t, "the decoded state is the original", reflect.DeepEqual(got, &want), true)
	}
	for _, cut := range []int{len(`{"Numbers":{`), len(data) / 2} {
		_, _, err := codecOfValue(&want).DecodeStream(bytes.NewReader(data[:cut]))
		assert.ErrorIs(t, "the error for a truncated stream", err, io.ErrUnexpectedEOF)
	}
}

func TestSmallMapsAreStreamedWithLittleMemory(t *testing.T) {
	type node struct {
		Tags map[string]string
		Next *node
	}
	var list *node
	for range 200 {
		list = &node{map[string]string{"a": "b"}, list}
	}
	codec, data := codecOfValue(list), assert.Must(json.Marshal(list))
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	got, _, err := codec.DecodeStream(bytes.NewReader(data))
	runtime.ReadMemStats(&after)
	assert.NoError(t, err)
	assert.Equal(t, "the decoded state is the original", reflect.DeepEqual(got, list), true)
	if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 4<<20 {
		t.Errorf("200 maps of one entry took %d bytes, want at most 4 MiB", allocated)
	}
}

func TestAStructThatIsEmbeddedUnderANameIsNotStreamed(t *testing.T) {
	type inner struct{ N int }
	type state struct {
		inner `json:"inner"`
	}
	assert.Equal(t, "CanStream", codecOfValue(new(state)).CanStream(), false)
}
