package fingerprint

import (
	"encoding/json"
	"math"
	"math/big"
	"testing"
)

// decimal writes "0" for its zero value, and reads that as another value.
type decimal struct{ n *big.Int }

func (d *decimal) MarshalText() ([]byte, error) {
	if d.n == nil {
		return []byte("0"), nil
	}
	return d.n.MarshalText()
}

// required panics for its zero value.
type required struct{ n *int }

func (r required) MarshalJSON() ([]byte, error) { return json.Marshal(*r.n) }

type grouped map[string][]int

func (g grouped) MarshalJSON() ([]byte, error) { return json.Marshal(map[string][]int(g)) }

func TestMarshaledValuesCountByTheirJSON(t *testing.T) {
	for _, c := range []struct {
		value any
		json  string
	}{
		{decimal{}, ""}, {decimal{new(big.Int)}, ""}, {decimal{big.NewInt(5)}, `"5"`},
		{required{}, ""}, {required{new(1)}, "1"},
		{json.RawMessage("[ ]"), "[]"}, {json.RawMessage("{}"), "{}"}, {json.RawMessage("null"), ""},
		{struct{ json.RawMessage }{[]byte("[{}]")}, "[{}]"},
		{grouped{}, ""}, {grouped{"a": nil}, `{"a":null}`}, {grouped{`"[]\`: {}}, `{"\"[]\\":null}`},
	} {
		if got, _ := (Scope{Marshaled: true}).SumUpTo(c.value, math.MaxInt); got != Sum(c.json) {
			t.Errorf("%#v: got the sum %x, want that of %q", c.value, got, c.json)
		}
		if got := Sum(c.value); got != 0 {
			t.Errorf("%#v: got the default sum %x, want 0", c.value, got)
		}
	}
}
