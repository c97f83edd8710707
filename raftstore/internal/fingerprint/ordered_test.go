package fingerprint

import (
	"maps"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/ordered"
)

func series(n int, value func(int) int) (m ordered.Map[time.Time, int]) {
	for i := range n {
		m.Set(time.Unix(int64(i), 0), value(i))
	}
	return m
}

func TestAnOrderedMapCountsLikeAGoMap(t *testing.T) {
	a, b := series(2, func(int) int { return 0 }), series(2, func(i int) int { return i })
	if Sum(a) == Sum(b) || Sum(b) != Sum(maps.Collect(b.All())) {
		t.Error("the sum is not that of the entries")
	}
	if d := Diff(OutlineOf(a), OutlineOf(b)); d == nil || d.Path != "[1970-01-01T00:00:01Z]" {
		t.Errorf("the difference is %v", d)
	}
	places := maps.Collect(Places(reflect.TypeOf(a), nil))
	if IsOpaque(reflect.TypeOf(a)) || places["[key]"] == nil || places["[]"] == nil {
		t.Errorf("the map is opaque; its places are %v", places)
	}
}

func TestSamplesReachTheEndOfAnOrderedMap(t *testing.T) {
	zeros := func(int) int { return 0 }
	a, same := series(2000, zeros), series(2000, zeros)
	other := series(2000, func(i int) int { return i / 1000 })
	noticed := false
	for range 64 {
		agrees := Sample(a, 500)
		noticed = noticed || !agrees(other)
		if !agrees(same) {
			t.Fatal("an equal map disagrees")
		}
	}
	if !noticed {
		t.Error("no sample has noticed that the second half differs")
	}
}

func TestCachesInAndOfOrderedMapsAreCompared(t *testing.T) {
	type key struct {
		name   string
		number int
	}
	type record struct {
		Index ordered.Map[key, struct{}] `json:"-"`
	}
	build := func(numbers ...int) *ordered.Map[string, record] {
		var r record
		for _, n := range numbers {
			r.Index.Set(key{strings.Repeat("x", maxText), n}, struct{}{})
		}
		state := new(ordered.Map[string, record])
		state.Set("a", r)
		return state
	}
	if d := DiffCaches(build(1, 2), build(2, 1), nil); d != nil {
		t.Errorf("equal indexes differ: %v", d)
	}
	if d := DiffCaches(build(1, 2), build(1, 3), nil); d == nil || !strings.HasSuffix(d.Path, "number:2}]") {
		t.Errorf("the difference is %v", d)
	}
}
