package ordered_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/ordered"
)

// note is left out of the indexes if it is hidden.
type note struct {
	Place  key
	Hidden bool
}

var (
	byPlace        = ordered.NewIndex(func(_ int, n note) (key, bool) { return n.Place, !n.Hidden })
	pointedByPlace = ordered.NewIndex(func(_ int, n *note) (key, bool) { return n.Place, !n.Hidden })
	byName         = ordered.NewIndex(func(_ int, n *note) (name, bool) { return n.Place.Name, true })
)

func keysOf[I, K, V any](r ordered.IndexRange[I, K, V]) (keys []K) {
	for key := range r.All() {
		keys = append(keys, key)
	}
	return keys
}

func panicOf(f func()) (text string) {
	defer func() { text = fmt.Sprint(recover()) }()
	f()
	return ""
}

type place = ordered.Cursor[key, int]

// indexModel does the same to an ordered map with an index and to a Go map.
type indexModel[V any] struct {
	model
	index *ordered.Index[key, int, V]
	notes ordered.Map[int, V]
	plain map[int]note
	store func(id int, n note)
}

func (m *indexModel[V]) change() {
	id := m.IntN(150)
	if m.IntN(4) == 0 {
		m.notes.Delete(id)
		delete(m.plain, id)
		return
	}
	n := note{m.key(), m.IntN(4) == 0}
	m.plain[id] = n
	n.Place.At = n.Place.At.In(time.FixedZone("", 60*m.IntN(120)))
	m.store(id, n)
}

// query returns a random range, and a function that lists what it should have beyond a place.
func (m *indexModel[V]) query() (ordered.IndexRange[key, int, V], func(after *place) []place) {
	r, direction := m.index.Of(m.notes), 1
	var excludes []func(key) bool
	for range m.IntN(4) {
		switch bound := m.key(); m.IntN(6) {
		case 0:
			r, excludes = r.AtLeast(bound), append(excludes, func(k key) bool { return compare(k, bound) < 0 })
		case 1:
			r, excludes = r.Above(bound), append(excludes, func(k key) bool { return compare(k, bound) <= 0 })
		case 2:
			r, excludes = r.AtMost(bound), append(excludes, func(k key) bool { return compare(k, bound) > 0 })
		case 3:
			r, excludes = r.Below(bound), append(excludes, func(k key) bool { return compare(k, bound) >= 0 })
		case 4:
			r, excludes = r.Prefix(bound.Name), append(excludes, func(k key) bool { return k.Name != bound.Name })
		default:
			r, direction = r.Backward(), -1
		}
	}
	order := func(a, b place) int { return direction * cmp.Or(compare(a.Index, b.Index), cmp.Compare(a.Key, b.Key)) }
	return r, func(after *place) (want []place) {
		for id, n := range m.plain {
			excluded := n.Hidden || slices.ContainsFunc(excludes, func(f func(key) bool) bool { return f(n.Place) })
			if p := (place{n.Place, id}); !excluded && (after == nil || order(*after, p) < 0) {
				want = append(want, p)
			}
		}
		slices.SortFunc(want, order)
		return want
	}
}

func (m *indexModel[V]) checkPages() {
	r, beyond := m.query()
	var after *place
	if m.IntN(2) == 0 {
		after = &place{m.key(), m.IntN(150)}
	}
	var got, want []int
	for _, p := range beyond(after) {
		want = append(want, p.Key)
	}
	for more := true; more; more = after != nil {
		entries, next := r.Page(after, m.IntN(20))
		for _, e := range entries {
			got = append(got, e.Key)
		}
		after = nil
		assert.NoError(m.t, json.Unmarshal(assert.Must(json.Marshal(next)), &after))
	}
	assert.Elements(m.t, "the keys on the pages", got, want)
}

func (m *indexModel[V]) checkLoopWithChanges() {
	r, beyond := m.query()
	var at *place
	for id := range r.All() {
		rest := beyond(at)
		if len(rest) == 0 || rest[0].Key != id {
			m.t.Fatalf("after %v, the loop went to %d, want the first of %v", at, id, rest)
		}
		at = &rest[0]
		m.change()
	}
	assert.Elements(m.t, "what the loop has left out", beyond(at), nil)
}

func (m *indexModel[V]) run(t *testing.T, seed uint64) {
	m.model, m.plain = model{Rand: rand.New(rand.NewPCG(seed, 0)), t: t}, map[int]note{}
	for range 400 {
		m.change()
		m.checkPages()
		switch m.IntN(20) {
		case 0:
			assert.NoError(t, json.Unmarshal(assert.Must(json.Marshal(m.notes)), &m.notes))
		case 1, 2:
			m.checkLoopWithChanges()
		}
	}
}

func TestAnIndexAgreesWithAModel(t *testing.T) {
	for seed := range uint64(5) {
		flat := &indexModel[note]{index: byPlace}
		flat.store = flat.notes.Set
		flat.run(t, seed)

		pointed := &indexModel[*note]{index: pointedByPlace}
		pointed.store = func(id int, n note) {
			p, ok := pointed.notes.Get(id)
			if !ok {
				p = new(note)
			}
			*p = n
			pointed.notes.Set(id, p)
		}
		pointed.run(t, seed)
	}
}

func namedNotes(names ...name) (m ordered.Map[int, *note]) {
	for id, n := range names {
		m.Set(id, &note{Place: key{Name: n}})
	}
	return m
}

// Otherwise, apply would get other results on a node that has served a query.
func TestOnlyASetMovesAnEntry(t *testing.T) {
	m := namedNotes("a", "b", "c")
	n, _ := m.Get(0)
	n.Place.Name = "c"
	keysOf(byName.Of(m))
	assert.Elements(t, "the keys after a query", keysOf(byName.Of(m).Prefix("c")), []int{2})
	m.Set(0, n)
	assert.Elements(t, "the keys after the Set", keysOf(byName.Of(m).Prefix("c")), []int{0, 2})
}

func TestAnIndexCannotBeDeclaredTwice(t *testing.T) {
	type unique int
	declare := func() { ordered.NewIndex(func(_ unique, n int) (int, bool) { return n, true }) }
	panicOf(declare)
	assert.Contains(t, panicOf(declare), "declared twice")
}

func TestAQueryYieldsNoEntryThatHasLeftItsRange(t *testing.T) {
	m, kept := namedNotes("a"), &note{Place: key{Name: "a"}}
	m.Set(1, kept)
	kept.Place.Name = "b"
	assert.Elements(t, "the keys", keysOf(byName.Of(m).Prefix("a")), []int{0})
}

func TestReadersBuildAnIndexConcurrently(t *testing.T) {
	var m ordered.Map[int, *note]
	assert.NoError(t, json.Unmarshal(assert.Must(json.Marshal(namedNotes(slices.Repeat([]name{"a"}, 3000)...))), &m))
	var readers sync.WaitGroup
	var counts [4]int
	for i := 0; i < len(counts); i += 2 {
		readers.Go(func() { counts[i] = len(keysOf(byName.Of(m).Prefix("a"))) })
		readers.Go(func() { counts[i+1] = len(keysOf(pointedByPlace.Of(m).Prefix("a"))) })
	}
	readers.Wait()
	assert.Equal(t, "the entries that each reader has seen", counts, [4]int{3000, 3000, 3000, 3000})
}

func TestAPanicOfAnIndexAffectsOnlyItsQueries(t *testing.T) {
	m := namedNotes("a")
	m.Set(7, nil)
	assert.Contains(t, panicOf(func() { byName.Of(m).First() }), "index_test.go", "for the key 7", "nil pointer")
	m.Delete(7)
	assert.Elements(t, "the keys without that entry", keysOf(byName.Of(m)), []int{0})
}

func TestAnIndexRefusesUnusableKeys(t *testing.T) {
	assert.Contains(t, panicOf(func() { ordered.NewIndex(func(int, note) (float64, bool) { return 0, true }) }), "float64 cannot be the key")
	type secret struct{ rank int }
	assert.Contains(t, panicOf(func() { ordered.NewIndex(func(int, note) (secret, bool) { return secret{1}, true }) }), "rank", "export")
	assert.Contains(t, panicOf(func() { byName.Of(namedNotes()).Prefix(1) }), "Prefix got a value of type int")
}
