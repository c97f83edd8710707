package fingerprint

import (
	"errors"
	"math"
	"math/big"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
)

type own struct{ N int }

func (own) MarshalJSON() ([]byte, error) { panic("must not be called") }

type inner struct{ At time.Time }

type sample struct {
	*inner
	Name   string `json:"name"`
	Float  float64
	Map    map[string]int
	List   []int
	Bytes  []byte
	Number *int
	Big    *big.Int
	Addr   netip.Addr
	Own    own
	Err    error
	Any    any
	Cache  int `json:"-"`
}

var moment = time.Unix(1_700_000_000, 5)

// Nodes of different releases exchange and store these sums.
func TestSumsNeverChange(t *testing.T) {
	var got []uint64
	for _, v := range []any{
		sample{}, -1, uint8(7), true, 1.5, "a", []byte("b"), []int{0, 1}, [2]int{0, 1}, map[string]int{"a": 1, "b": 0}, new(0),
		moment, big.NewInt(7), netip.IPv6Loopback(), sample{inner: &inner{moment}, Name: "a", Any: "b"},
	} {
		got = append(got, Sum(v))
	}
	want := []uint64{
		0x0, 0xffffffffffffffff, 0x7, 0x1, 0x3ff8000000000000, 0xd24ec4f1a98c6e5b, 0x78452aa11af39f9b,
		0x1e2f33734eaf04d1, 0x86d6fd953217ae03, 0x390d76b6ac589d0e, 0xe220a8397b1dcdaf, 0x7e843600eba62a43,
		0x4cf88da532b5b82, 0x59661e2585f0146f, 0x9ae2fd16f28355d8,
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %#v, want %#v", got, want)
	}
}

func TestWhatMayDifferBetweenCorrectNodesIsIgnored(t *testing.T) {
	third := func(precision uint) *big.Float { return new(big.Float).SetPrec(precision).SetFloat64(1.0 / 3) }
	for name, pair := range map[string][2]sample{
		"empty":         {{}, {Map: map[string]int{}, List: []int{}, Bytes: []byte{}}},
		"time zone":     {{inner: &inner{moment}}, {inner: &inner{moment.In(time.FixedZone("", 3600))}}},
		"cache":         {{}, {Cache: 1}},
		"own methods":   {{}, {Own: own{1}}},
		"error text":    {{Err: errors.New("a")}, {Err: errors.New("b")}},
		"negative zero": {{}, {Float: math.Copysign(0, -1)}},
		"precision":     {{Any: third(53)}, {Any: third(64)}},
	} {
		if a, b, d := Sum(pair[0]), Sum(pair[1]), Diff(OutlineOf(pair[0]), OutlineOf(pair[1])); a != b || d != nil {
			t.Errorf("%s: got the sums %x and %x and the difference %v, want none", name, a, b, d)
		}
	}
}

func TestADifferenceChangesTheSumAndIsNamed(t *testing.T) {
	for want, pair := range map[Difference][2]sample{
		{".Name", `"a"`, `""`}:        {{Name: "a"}, {}},
		{".List[0]", "1", "2"}:        {{List: []int{1, 2}}, {List: []int{2, 1}}},
		{".List[1]", "missing", "0"}:  {{List: []int{0}}, {List: []int{0, 0}}},
		{`.Map["a"]`, "1", "2"}:       {{Map: map[string]int{"a": 1, "b": 2}}, {Map: map[string]int{"a": 2, "b": 1}}},
		{`.Map["a"]`, "missing", "0"}: {{Map: map[string]int{"b": 0}}, {Map: map[string]int{"a": 0, "b": 0}}},
		{`.Map["a"]`, "0", "missing"}: {{Map: map[string]int{"a": 0}}, {}},
		{".Number", "empty", "0"}:     {{}, {Number: new(0)}},
		{".Big", `"1"`, `"2"`}:        {{Big: big.NewInt(1)}, {Big: big.NewInt(2)}},
		{".Any[0]", "1", "2"}:         {{Any: uuid.UUID{1}}, {Any: uuid.UUID{2}}},
		{".Addr", `""`, `"::1"`}:      {{}, {Addr: netip.IPv6Loopback()}},
	} {
		if got := Diff(OutlineOf(pair[0]), OutlineOf(pair[1])); got == nil || *got != want || Sum(pair[0]) == Sum(pair[1]) {
			t.Errorf("got %v and the sums %x and %x, want %v and different sums", got, Sum(pair[0]), Sum(pair[1]), want)
		}
	}
}

func TestAUUIDInAPathIsShownAsText(t *testing.T) {
	d := Diff(OutlineOf(map[uuid.UUID]int{uuid.Max: 1}), Outline{})
	if want := `["` + uuid.Max.String() + `"]`; d == nil || d.Path != want {
		t.Errorf("got %v, want a difference at %s", d, want)
	}
}

func TestSumUpToGivesUpOnCyclesAndLargeValues(t *testing.T) {
	cycle := &sample{}
	cycle.Any = []any{cycle, cycle}
	if _, ok := SumUpTo(cycle, math.MaxInt); ok {
		t.Error("got a sum for a cycle, want none")
	}
	for _, v := range []any{make([]int, 101), make([]byte, 1<<20), strings.Repeat("x", 1<<20)} {
		if _, ok := SumUpTo(v, 100); ok {
			t.Errorf("got a sum for a large %T, want none", v)
		}
	}
}
