package fingerprint

import (
	"container/list"
	"log/slog"
	"math/big"
	"testing"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

type cached struct {
	Parts map[string][]*cached
	cache any `json:"-"`
}

type tree struct {
	key         int
	left, right *tree
}

func diffCache(pair [2]any, ignored ...string) *CacheDifference {
	state := func(cache any) *cached { return &cached{Parts: map[string][]*cached{"a": {nil, {cache: cache}}}} }
	return DiffCaches(state(pair[0]), state(pair[1]), ignored)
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
		{``, [2]any{0.5, 0.0}},
		{``, [2]any{big.NewInt(1), big.NewInt(2)}},
		{``, [2]any{listOf(1), listOf()}},
		{``, [2]any{&tree{key: 1}, nil}},
	} {
		if d, want := diffCache(c.pair), `.Parts["a"][1].cache`+c.path; d == nil || d.Path != want || diffCache(c.pair, d.Field) != nil {
			t.Errorf("%v: got %v, want a difference at %s that can be ignored", c.pair, d, want)
		}
	}
}
