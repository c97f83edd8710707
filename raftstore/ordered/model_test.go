package ordered_test

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/ordered"
)

type (
	name string
	key  struct {
		Name   name
		Number int8
		At     time.Time
	}
	entry = ordered.Entry[key, int]
)

func compare(a, b key) int {
	return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Number, b.Number), a.At.Compare(b.At))
}

// model does the same to an ordered map and to a Go map.
type model struct {
	*rand.Rand
	t    *testing.T
	got  ordered.Map[key, int]
	want map[key]int
}

func (m *model) key() key {
	return key{name("abc"[:m.IntN(4)]), int8(m.IntN(9) - 4), time.Unix(m.Int64N(10), 0).UTC()}
}

func (m *model) change(k key) {
	want, had := m.want[k]
	zoned := key{k.Name, k.Number, k.At.In(time.FixedZone("", m.IntN(7200)))}
	if got, ok := m.got.Get(zoned); got != want || ok != had || m.got.Len() != len(m.want) {
		m.t.Fatalf("%v has %v, %v among %d, want %v, %v among %d", k, got, ok, m.got.Len(), want, had, len(m.want))
	}
	if m.IntN(3) > 0 {
		m.want[k] = m.Int()
		m.got.Set(zoned, m.want[k])
		return
	}
	delete(m.want, k)
	if m.got.Delete(zoned) != had {
		m.t.Fatalf("Delete(%v) is not %v", k, had)
	}
}

// query is a range, and what it is meant to have.
type query struct {
	ordered.Range[key, int]
	excludes  []func(key) bool
	direction int
}

func (q *query) narrow(to ordered.Range[key, int], excludes func(key) bool) {
	q.Range, q.excludes = to, append(q.excludes, excludes)
}

func (m *model) query() query {
	q := query{Range: m.got.Range(), direction: 1}
	switch p := m.key(); m.IntN(5) {
	case 0:
		q.narrow(m.got.Prefix(string(p.Name)), func(k key) bool { return k.Name != p.Name })
	case 1:
		q.narrow(m.got.Prefix(p.Name, int(p.Number)), func(k key) bool { return k.Name != p.Name || k.Number != p.Number })
	case 2:
		q.narrow(m.got.Prefix(p.Name, p.Number, p.At), func(k key) bool { return k != p })
	}
	for range m.IntN(4) {
		switch bound := m.key(); m.IntN(6) {
		case 0:
			q.narrow(q.AtLeast(bound), func(k key) bool { return compare(k, bound) < 0 })
		case 1:
			q.narrow(q.Above(bound), func(k key) bool { return compare(k, bound) <= 0 })
		case 2:
			q.narrow(q.AtMost(bound), func(k key) bool { return compare(k, bound) > 0 })
		case 3:
			q.narrow(q.Below(bound), func(k key) bool { return compare(k, bound) >= 0 })
		default:
			q.Range, q.direction = q.Backward(), -1
		}
	}
	return q
}

// next returns the entry that must follow a key, or nil.
func (m *model) next(q query, after *key) (first *entry) {
	for k := range maps.Keys(m.want) {
		switch {
		case after != nil && q.direction*compare(k, *after) <= 0:
		case first != nil && q.direction*compare(k, first.Key) > 0:
		case !slices.ContainsFunc(q.excludes, func(excludes func(key) bool) bool { return excludes(k) }):
			first = &entry{Key: k, Value: m.want[k]}
		}
	}
	return first
}

func (m *model) expectNext(q query, after *key, got entry) *key {
	if want := m.next(q, after); want == nil || got != *want {
		m.t.Fatalf("%v follows %v, want %v", got, after, want)
	}
	return &got.Key
}

func (m *model) iterateAndChange(q query) {
	var last *key
	for k, v := range q.All() {
		last = m.expectNext(q, last, entry{Key: k, Value: v})
		switch m.IntN(3) {
		case 0:
			m.change(k)
		case 1:
			m.change(m.key())
		}
	}
	if missing := m.next(q, last); missing != nil {
		m.t.Fatalf("the loop has ended before %v", missing)
	}
}

func (m *model) page(q query, after *key) {
	limit := m.IntN(9) - 1
	entries, next := q.Page(after, limit)
	for _, e := range entries {
		after = m.expectNext(q, after, e)
	}
	more, full := m.next(q, after) != nil, max(limit, 1)
	if more != (next != nil) {
		m.t.Fatalf("a page of %v with %v: got the cursor %v, want a cursor: %v", limit, entries, next, more)
	}
	if len(entries) > full {
		m.t.Fatalf("a page of %v: got %v, want at most %v entries", limit, entries, full)
	}
	if more && *next != *after {
		m.t.Fatalf("the cursor after a page of %d with %v: got %v, want %v", limit, entries, *next, *after)
	}
	if more && len(entries) < full {
		m.t.Fatalf("a page of %d that is not the last: got %v, want %d entries", limit, entries, full)
	}
}

func TestMapAgreesWithAModel(t *testing.T) {
	for seed := range uint64(3) {
		t.Log("seed", seed)
		m := model{Rand: rand.New(rand.NewPCG(seed, 0)), t: t, want: map[key]int{}}
		for range 200 {
			m.page(m.query(), nil)
			m.page(m.query(), new(m.key()))
			m.iterateAndChange(m.query())
			m.change(m.key())
		}
	}
}
