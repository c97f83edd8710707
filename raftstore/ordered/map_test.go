package ordered_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/ordered"
)

func checkOrder[K comparable](t *testing.T, want ...K) {
	t.Helper()
	var m ordered.Map[K, struct{}]
	for _, k := range slices.Backward(want) {
		m.Set(k, struct{}{})
	}
	var got []K
	for k := range m.All() {
		got = append(got, k)
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestOrderOfKeys(t *testing.T) {
	checkOrder(t, false, true)
	checkOrder(t, "", "B", "a", "a\x00", "é")
	checkOrder[int64](t, math.MinInt64, -1, 9, 10)
	checkOrder[uint64](t, 0, 256, math.MaxUint64)
	checkOrder(t, [2]byte{0, 255}, [2]byte{1, 0})
	checkOrder(t, [2]key{1: {Number: -1}}, [2]key{}, [2]key{{Name: "a"}})
	checkOrder(t, time.Time{}, time.Unix(0, 0).UTC(), time.Unix(0, 1).UTC(), time.Unix(1e11, 0).UTC())
}

type partlyStored struct {
	Name  string
	Cache int `json:"-"`
}

func TestMisusePanicsEvenIfTheMapIsEmpty(t *testing.T) {
	var m ordered.Map[key, int]
	for want, misuse := range map[string]func(){
		"type int for ordered_test.key.Name": func() { m.Prefix(65) },
		"type <nil> for":                     func() { m.Prefix(nil) },
		"type time.Duration for":             func() { m.Prefix("a", time.Nanosecond) },
		"has only 3 fields":                  func() { m.Prefix("a", 1, time.Time{}, 1) },
		"needs a key with fields":            func() { new(ordered.Map[string, int]).Prefix("a") },
		"type bool for":                      func() { m.Prefix(true) },
		"would not be stored":                func() { new(ordered.Map[partlyStored, int]).Set(partlyStored{}, 1) },
		"float64 cannot be the key":          func() { new(ordered.Map[float64, int]).Set(1, 1) },
	} {
		t.Run(want, func(t *testing.T) {
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
					t.Errorf("the panic is %s", got)
				}
			}()
			misuse()
		})
	}
}

func TestANumberThatDoesNotFitMatchesNoPrefix(t *testing.T) {
	var m ordered.Map[key, int]
	m.Set(key{Number: -1}, 1)
	for _, number := range []any{255, -257, uint64(math.MaxUint64)} {
		if k, _, found := m.Prefix("", number).First(); found {
			t.Errorf("%v matches %v", number, k)
		}
	}
}

func TestBadJSONChangesNothing(t *testing.T) {
	var m ordered.Map[int, int]
	m.Set(7, 7)
	for _, data := range []string{`{}`, `[{"Key":"a"}]`, `[{"Key":1},{"Key":1}]`, `[{"Key":0},null]`} {
		err := json.Unmarshal([]byte(data), &m)
		if err == nil {
			t.Errorf("decoding %v: got no error, want one", data)
		}
		if !maps.Equal(maps.Collect(m.All()), map[int]int{7: 7}) {
			t.Errorf("the map after decoding %v: got %v, want map[7:7]", data, maps.Collect(m.All()))
		}
	}
}

func TestReadersShareAMapAndACursor(t *testing.T) {
	var m ordered.Map[key, int]
	for i := range 200 {
		m.Set(key{At: time.Unix(int64(i), 0)}, i)
	}
	after := &key{At: time.Unix(99, 0)}
	var readers sync.WaitGroup
	for range 4 {
		readers.Go(func() {
			entries, _ := m.Prefix("").Page(after, math.MaxInt)
			value, _ := m.Get(*after)
			if value != 99 {
				t.Errorf("the value at the cursor: got %v, want 99", value)
			}
			if len(entries) != 100 {
				t.Errorf("the number of entries after the cursor: got %v, want 100", len(entries))
			}
			if after.At.Location() != time.Local {
				t.Errorf("the time zone of the cursor: got %v, want time.Local", after.At.Location())
			}
		})
	}
	readers.Wait()
}

// opaque has an encoding that leaves out its map.
type opaque struct{ Map *ordered.Map[int, any] }

func (opaque) MarshalText() ([]byte, error) { return nil, nil }

func TestOnlyAMapThatJSONWouldFindInItselfIsRefused(t *testing.T) {
	type embedded struct{ Map *ordered.Map[int, any] }
	type skipped struct {
		Map *ordered.Map[int, any] `json:"-"`
	}
	var m ordered.Map[int, any]
	loop := []any{nil}
	loop[0] = loop
	for name, c := range map[string]struct {
		value   any
		refused bool
	}{
		"in a slice":            {[]any{&m}, true},
		"in an embedded struct": {struct{ embedded }{embedded{&m}}, true},
		"a slice in itself":     {loop, true},
		"in a skipped field":    {skipped{&m}, false},
		"behind a method":       {opaque{&m}, false},
	} {
		m.Set(0, c.value)
		_, err := json.Marshal(&m)
		assert.Equal(t, name, err != nil, c.refused)
	}
}
