package roundtrip

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"
)

// coarse overrides a method of the type that it embeds, as does coarseOf.
type coarse struct{ time.Time }

func (c coarse) MarshalJSON() ([]byte, error) { return c.Truncate(time.Second).MarshalJSON() }

type coarseOf[T any] struct{ time.Time }

func (c coarseOf[T]) MarshalJSON() ([]byte, error) { return coarse(c).MarshalJSON() }

type leaseOf[T any] struct {
	coarse
	Owner T
}

type folded struct{ text string }

func (f folded) MarshalText() ([]byte, error)  { return []byte(strings.ToLower(f.text)), nil }
func (f *folded) UnmarshalText(b []byte) error { f.text = string(b); return nil }

// byPointer has a method that encoding/json cannot call for the values of a map.
type byPointer struct{ n int }

func (p *byPointer) MarshalJSON() ([]byte, error) { return json.Marshal(with[int]{p.n}) }

func wantWarning[T any](t *testing.T, v T, field string) {
	t.Helper()
	var got []string
	warn := func(field string) { got = append(got, field) }
	states, messages := codecFor[with[T]](1).WithWarning(warn), codecFor[with[T]](1).WithWarning(warn)
	for range 2 {
		_, _, err := states.EncodeState(&with[T]{v})
		wantError(t, "a state", err, "")
		_, err = messages.EncodeMessage(&with[T]{v})
		wantError(t, "a message", err, "")
	}
	if want := strings.Fields(field + " " + field); !slices.Equal(got, want) {
		t.Errorf("%T: got warnings for %q, want %q", v, got, want)
	}
}

func TestOnlyATypesOwnMethodsAreTrusted(t *testing.T) {
	at := time.Unix(5, 5).UTC()
	wantWarning(t, forgetful{1, 0}, "")
	wantWarning(t, forgetful{1, 2}, "V.forgotten")
	wantWarning(t, coarse{at}, "V.Time")
	wantWarning(t, coarseOf[int]{at}, "V.Time")
	wantWarning(t, leaseOf[int]{coarse{at}, 0}, "V.coarse.Time")
	wantError(t, "a key", try(map[folded]int{{"A"}: 1}).state, "")
	for want, got := range map[string]outcome{
		"V.Owner does not": try(leaseOf[int]{coarse{at}, 1}),
		"V.a.n does not":   try(map[string]byPointer{"a": {1}}),
		"V.Z is not valid": try(struct {
			A coarse
			Z string
		}{coarse{at}, "\xff"}),
	} {
		wantError(t, "a state", got.state, want)
		wantError(t, "a message", got.message, want)
	}
}

// reversing comes back with its Stack in reverse order.
type reversing struct {
	Stack []*wrapped[int]
	A, B  *wrapped[int]
}

func (r *reversing) UnmarshalJSON(b []byte) error {
	type plain reversing
	defer func() { slices.Reverse(r.Stack) }()
	return json.Unmarshal(b, (*plain)(r))
}

func TestOnlyThePartsThatComeBackEqualAreLinked(t *testing.T) {
	one := &wrapped[int]{1}
	r, err := restored(&reversing{[]*wrapped[int]{one, {2}}, one, one})
	if err != nil {
		t.Fatal(err)
	}
	if got, _ := json.Marshal(r); r.A != r.B || r.A.V != 1 || r.Stack[0].V != 2 {
		t.Errorf("got %s (shared: %v), want the stack 2, 1 and a shared 1", got, r.A == r.B)
	}
}

func TestATrustedKeyDoesNotExcuseTheOtherEntries(t *testing.T) {
	got := try(map[folded]string{{"A"}: "", {"b"}: "\xff"})
	wantError(t, "a state", got.state, "V.b is not valid")
	wantError(t, "a message", got.message, "V.b is not valid")
}

type labeled struct {
	Labels map[string]int `json:",omitempty"`
}

// catalog does not store its index.
type catalog struct {
	Items []*labeled `json:"items"`
	index map[string]*labeled
}

func (c *catalog) UnmarshalJSON(b []byte) error {
	type plain catalog
	return json.Unmarshal(b, (*plain)(c))
}

func TestAnEmptyMapSurvivesBesideALazyIndex(t *testing.T) {
	empty, none := &labeled{map[string]int{}}, &labeled{}
	r, err := restored(&catalog{[]*labeled{empty, none}, map[string]*labeled{"a": none, "b": empty}})
	if err != nil || r.Items[0].Labels == nil {
		t.Errorf("got a nil map (%v), want an empty one", err)
	}
}
