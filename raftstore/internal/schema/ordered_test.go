package schema

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/ordered"
)

type (
	keyAB struct{ A, B int }
	keyBA struct{ B, A int }
)

func sorted[K comparable, V any](entries map[K]V) (m ordered.Map[K, V]) {
	for key, value := range entries {
		m.Set(key, value)
	}
	return m
}

func TestOrderedMapsAreConverted(t *testing.T) {
	for name, c := range map[string]struct{ old, want any }{
		"values":        {sorted(map[int]productV1{1: {}}), sorted(map[int]product{1: onSale})},
		"keys":          {sorted(map[dollars]int{1: 1}), sorted(map[cents]int{100: 1})},
		"parts of keys": {sorted(map[holder[dollars]]int{{1}: 1}), sorted(map[holder[cents]]int{{100}: 1})},
		"struct keys":   {sorted(map[productV1]int{{}: 1, {Hidden: true}: 2}), sorted(map[product]int{onSale: 1, {}: 2})},
		"from a Go map": {in(map[string]dollars{"a": 1}), in(sorted(map[string]cents{"a": 100}))},
		"nested": {
			map[int]ordered.Map[int, dollars]{1: sorted(map[int]dollars{1: 1}), 2: {}},
			map[int]ordered.Map[int, cents]{1: sorted(map[int]cents{1: 100}), 2: {}},
		},
	} {
		value, findings, err := store(c.old).readAs(reflect.TypeOf(c.want), listing, pricing, convert(sorted[string, cents]))
		got, _ := json.Marshal(value)
		if want, _ := json.Marshal(c.want); err != nil || len(findings) > 0 || string(got) != string(want) {
			t.Errorf("%s: got %s, %v, %v, want %s", name, got, findings, err, want)
		}
	}
}

func TestHarmfulChangesOfOrderedMapsAreRefused(t *testing.T) {
	type onlyA struct{ A int }
	halving := convert(func(d dollars) cents { return cents(d / 2) })
	for _, c := range []struct {
		old, reader  any
		err, finding string
	}{
		{sorted(map[dollars]int{2: 0, 3: 0}), ordered.Map[cents, int]{}, "[3] would get the same key", "[]"},
		{sorted(map[keyAB]int{{1, 2}: 0}), ordered.Map[onlyA, int]{}, `[{"A":1,"B":2}].B has a value`, "[key].B"},
		{sorted(map[int]keyAB{7: {1, 2}}), ordered.Map[int, onlyA]{}, "[7].B has a value", "[*].B"},
		{sorted(map[int]int{0: 0}), ordered.Map[string, int]{}, "does not fit", "[key]"},
		{sorted(map[int]int{300: 0}), ordered.Map[int8, int]{}, "does not fit", "[key]"},
		{in(map[int]int{1: 1}), in(ordered.Map[int, int]{}), "V has a value", ".V"},
	} {
		_, findings, err := store(c.old).readAs(reflect.TypeOf(c.reader), halving)
		if !strings.Contains(fmt.Sprint(err), c.err) || !strings.Contains(fmt.Sprint(findings), c.finding) {
			t.Errorf("%T: got %v and %v, want %s and %s", c.reader, err, findings, c.err, c.finding)
		}
	}
}

type (
	notedRecord struct {
		Shared *int
		Tags   map[int]int `json:",omitempty"`
	}
	notedState[K any] struct {
		Shared        *int
		Records, Same ordered.Map[K, notedRecord]
		New           *ordered.Map[K, notedRecord]
	}
)

func TestNotesFollowTheEntriesOfAnOrderedMap(t *testing.T) {
	type renamed struct{ X, Y int }
	old := notedState[keyAB]{Shared: new(1), New: new(ordered.Map[keyAB, notedRecord])}
	old.Records = sorted(map[keyAB]notedRecord{{1, 2}: {old.Shared, map[int]int{}}, {2, 1}: {}})
	old.Same = old.Records
	checkReversed[keyBA](t, store(old))
	checkReversed[renamed](t, store(old), convert(func(k keyAB) renamed { return renamed{k.B, k.A} }))
}

func checkReversed[K any](t *testing.T, old stored, conversions ...Conversion) {
	t.Helper()
	value, _, err := old.readAs(reflect.TypeFor[notedState[K]](), conversions...)
	if err != nil {
		t.Fatal(err)
	}
	s := value.(notedState[K])
	key, first, _ := s.Records.Range().First()
	_, last, _ := s.Records.Range().Backward().First()
	s.Records.Delete(key)
	if first.Tags != nil {
		t.Errorf("the tags of the first record: got %#v, want nil", first.Tags)
	}
	if last.Tags == nil {
		t.Error("the tags of the last record: got nil, want them set")
	}
	if last.Shared != s.Shared {
		t.Errorf("the shared pointer of the last record: got %p, want that of the state, %p", last.Shared, s.Shared)
	}
	assert.Equal(t, "the length of Same after a record was deleted", s.Same.Len(), 1)
	if s.New == nil {
		t.Error("the field New: got nil, want it set")
	}
}

func TestReorderedKeyFieldsAreReported(t *testing.T) {
	type resorted struct{ ByB ordered.Map[keyBA, int] }
	resorting := convert(func(holder[ordered.Map[keyAB, int]]) resorted { return resorted{} })
	old := sorted(map[keyAB]int{{1, 2}: 1})
	for _, c := range []struct {
		old, reader any
		want        int
	}{
		{old, ordered.Map[keyBA, int]{}, 1},
		{ordered.Map[holder[[1]keyAB], int]{}, ordered.Map[holder[[1]keyBA], int]{}, 1},
		{old, ordered.Map[struct{ New, A, B int }, int]{}, 0},
		{ordered.Map[int, keyAB]{}, ordered.Map[int, keyBA]{}, 0},
		{in(old), resorted{}, 0},
	} {
		_, findings, err := store(c.old).readAs(reflect.TypeOf(c.reader), resorting)
		assert.ErrorIs(t, fmt.Sprintf("reading as %T", c.reader), err, nil)
		if len(findings) != c.want {
			t.Fatalf("the findings for %T: got %v, want %v", c.reader, findings, c.want)
		}
		if strings.Count(fmt.Sprint(findings), "another order") != c.want {
			t.Errorf("the findings for %T: got %v, want %v about another order", c.reader, findings, c.want)
		}
	}
}
