package fingerprint

import (
	"container/list"
	"log/slog"
	"math"
	"math/big"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

type cached struct {
	Parts  map[string][]*cached
	Record bagged
	cache  any `json:"-"`
}

type tree struct {
	key         int
	left, right *tree
}

func diffCache(pair [2]any, ignored ...string) *CacheDifference {
	state := func(cache any) *cached { return &cached{Parts: map[string][]*cached{"a": {nil, {cache: cache}}}} }
	return DiffCaches(state(pair[0]), state(pair[1]), ignored)
}

type indexes struct {
	by []int `json:"-"`
}

func syncSet(keys ...int) *sync.Map {
	var m sync.Map
	for _, key := range keys {
		m.Store(key, nil)
	}
	return &m
}

func atomicOf(n int) *atomic.Pointer[int] {
	var p atomic.Pointer[int]
	p.Store(&n)
	return &p
}

func listOf(values ...int) *list.List {
	l := list.New()
	for _, v := range values {
		l.PushBack(v)
	}
	return l
}

func TestCorrectCachesMayBeBuiltInOtherWays(t *testing.T) {
	cycle := func() any {
		m := map[string]any{"n": 1}
		m["self"] = m
		return m
	}
	measured := wrapperspb.Int32(1)
	proto.Size(measured)
	outside := &struct{ Unsafe panicsOnLen }{panicsOnLen{&panicsOnLen{}}}
	for name, pair := range map[string][2]any{
		"order":         {[]*sample{{Name: "a"}, {Name: "b"}}, []*sample{{Name: "b"}, {Name: "a"}}},
		"empty entries": {map[string][]int{"a": {1}, "b": {}}, map[string][]int{"a": {1}}},
		"zero counts":   {map[string]int{"a": 0}, nil},
		"invalidated":   {nil, []int{1}},
		"rounding":      {[]float64{0.30000000000000004, 1e-17}, []float64{0.3, 0}},
		"near ties":     {[]struct{ x, y float64 }{{1 + 1e-9, 2}, {1, 3}}, []struct{ x, y float64 }{{1, 2}, {1 + 1e-9, 3}}},
		"float32":       {float32(100000.01), float32(100000.03)},
		"NaN":           {math.NaN(), math.NaN()},
		"sync.Map":      {syncSet(1, 2), syncSet(2, 1)},
		"record":        {bagged{1, 0}, bagged{1, 2}},
		"tree":          {&tree{key: 1, right: &tree{key: 2}}, &tree{key: 2, left: &tree{key: 1}}},
		"container":     {listOf(1, 2), listOf(2, 1)},
		"pointer keys":  {map[*int]bool{new(1): true}, map[*int]bool{new(1): true}},
		"logger":        {slog.With("a", 1), slog.With("a", 2)},
		"cycle":         {cycle(), cycle()},
		"protobuf":      {measured, wrapperspb.Int32(1)},
		"shared":        {outside, outside},
	} {
		if d := diffCache(pair); d != nil {
			t.Errorf("%s: got the difference %v, want none", name, d)
		}
	}
}

type panicsOnLen struct{ Next *panicsOnLen }

func (panicsOnLen) Len() int { panic("must not be called") }

func TestALostCacheIsNamed(t *testing.T) {
	for _, c := range []struct {
		path string
		pair [2]any
	}{
		{`["x"]`, [2]any{map[string][]int{"x": {1}}, map[string][]int{}}},
		{`["x"][]`, [2]any{map[string][]int{"x": {1, 2}}, map[string][]int{"x": {1}}}},
		{`[1]`, [2]any{map[int]struct{}{1: {}}, nil}},
		{`["ffffffff-ffff-ffff-ffff-ffffffffffff"]`, [2]any{map[uuid.UUID]int{uuid.Max: 1}, nil}},
		{`.Value`, [2]any{wrapperspb.Int32(1), nil}},
		{``, [2]any{2, 1}},
		{``, [2]any{uint(2), uint(1)}},
		{`[]`, [2]any{[2]int{1, 2}, [2]int{1}}},
		{``, [2]any{time.Unix(2, 0), time.Unix(1, 0)}},
		{`.sizeCache`, [2]any{struct{ sizeCache int }{1}, struct{ sizeCache int }{2}}},
		{``, [2]any{0.5, 0.0}},
		{``, [2]any{1000000.01, 1000000.02}},
		{``, [2]any{math.Inf(1), 1.0}},
		{``, [2]any{atomicOf(1), atomicOf(2)}},
		{`[2]`, [2]any{syncSet(1, 2), syncSet(1)}},
		{`.by`, [2]any{indexes{[]int{1}}, indexes{}}},
		{``, [2]any{big.NewInt(1), big.NewInt(2)}},
		{``, [2]any{listOf(1), listOf()}},
		{``, [2]any{&tree{key: 1}, nil}},
	} {
		if d, want := diffCache(c.pair), `.Parts["a"][1].cache`+c.path; d == nil || d.Path != want || diffCache(c.pair, d.Field) != nil {
			t.Errorf("%v: got %v, want a difference at %s that can be ignored", c.pair, d, want)
		}
	}
}

// bag stores its records in any order.
type bag struct {
	self    *bag
	records []bagged
}

type bagged struct {
	N      int
	double int `json:"-"`
}

func (*bag) UnmarshalJSON([]byte) error { return nil }

func TestCachesWithinATypeWithItsOwnMethods(t *testing.T) {
	of := func(records ...bagged) *bag {
		b := &bag{records: records}
		b.self = b
		return b
	}
	if d := DiffCaches(of(bagged{1, 2}, bagged{2, 4}), of(bagged{2, 4}, bagged{1, 2}), nil); d != nil {
		t.Errorf("got %v for another order", d)
	}
	if d := DiffCaches(of(bagged{1, 2}), of(bagged{1, 0}), nil); d == nil || d.Field != "double" {
		t.Errorf("got %v, want the lost cache", d)
	}
}

func TestAnIgnoredCacheIsAlsoIgnoredWithinAnother(t *testing.T) {
	if d := diffCache([2]any{indexes{[]int{1}}, indexes{}}, "by"); d != nil {
		t.Errorf("got the difference %v, want none", d)
	}
}

func TestStoredPartsThatDifferHaveNoCachesToCompare(t *testing.T) {
	for name, restarted := range map[string]map[string]any{"missing": {}, "another type": {"a": indexes{}}} {
		if d := DiffCaches(&map[string]any{"a": bagged{1, 2}}, &restarted, nil); d != nil {
			t.Errorf("%s: got the difference %v, want none", name, d)
		}
	}
}
