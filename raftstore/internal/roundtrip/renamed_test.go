package roundtrip

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
)

func TestCheckRenamed(t *testing.T) {
	type account struct {
		Cents int
		Note  string `json:",omitempty"`
	}
	type result struct {
		Accounts map[string][]account
		Hold     *account `json:",omitempty"`
		Old      Dropped
	}
	known := NewCodec(reflect.TypeFor[result](), 0).Hints()
	declined := NewCodec(reflect.TypeFor[struct{ Declined *account }](), 0).Hints()
	for _, c := range []struct {
		name, data string
		writer     Hints
		renamed    bool
	}{
		{"a field was removed", `{"Accounts":{"a":[{"Cents":1,"Fee":2}]}}`, known, false},
		{"a field was added", `{"Accounts":{"a":[{}]}}`, known, false},
		{"a field was renamed", `{"Accounts":{"a":[{"Balance":1}]}}`, known, true},
		{"it has no value", `{"Accounts":{"a":[{"Balance":0,"Limits":{}}]}}`, known, false},
		{"it is a set", `{"Accounts":{"a":[{"Seen":{"x":{}}}]}}`, known, true},
		{"it points to zero", `{"Accounts":{"a":[{"Limit":0}]}}`, append(Hints{"*Accounts.Limit"}, known...), true},
		{"it points to an empty struct", `{"Accounts":{"a":[{}]},"Declined":{}}`, declined, true},
		{"the new name was optional elsewhere", `{"Accounts":{"a":[{"Balance":1}]}}`, append(Hints{"?Hold.Cents"}, known...), true},
		{"only its case has changed", `{"accounts":{"a":[{"cents":1}]}}`, known, false},
		{"it has moved", `{"Accounts":{"a":[{}]},"Cents":1}`, known, true},
		{"the dropped field has a value", `{"Old":5}`, known, false},
		{"an optional field was renamed", `{"Accounts":{"a":[{"Cents":1,"Memo":"x"}]}}`, Hints{"?.Hold", "?Accounts.Memo"}, true},
		{"the same, by an unknown writer", `{"Accounts":{"a":[{"Cents":1,"Memo":"x"}]}}`, nil, true},
		{"an unknown writer has left out a field elsewhere", `{"Accounts":{"a":[{"Cents":1,"Note":"x","Fee":2}]}}`, nil, false},
	} {
		if err := NewCodec(reflect.TypeFor[result](), 0).CheckRenamed([]byte(c.data), c.writer); (err != nil) != c.renamed {
			t.Errorf("%s: got the error %v, want one: %v", c.name, err, c.renamed)
		}
	}
}

func TestAStateThatIsNestedTooDeeplyIsRefusedByName(t *testing.T) {
	type state struct{ Docs map[string]json.RawMessage }
	for levels, want := range map[int]string{maxStateDepth - 2: "", maxStateDepth - 1: "Docs.deep is nested too deeply"} {
		doc := strings.Repeat("[", levels) + `"[{\"["` + strings.Repeat("]", levels)
		_, _, err := NewCodec(reflect.TypeFor[state](), 0).EncodeState(&state{map[string]json.RawMessage{"a": []byte("1"), "deep": []byte(doc)}})
		if (err == nil) != (want == "") || err != nil && !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%d levels: got the error %v, want %q", levels, err, want)
		}
	}
}

type invoice struct {
	Net  int
	Memo string `json:",omitempty"`
}

func (i invoice) MarshalJSON() ([]byte, error) {
	type plain invoice
	return json.Marshal(struct {
		plain
		Gross int
	}{plain(i), 2 * i.Net})
}

func TestAComputedMemberIsNotARenamedField(t *testing.T) {
	for data, renamed := range map[string]bool{`{"Net":5,"Gross":10}`: false, `{"Gross":10}`: false, `{"Amount":5,"Gross":10}`: true} {
		if err := NewCodec(reflect.TypeFor[invoice](), 0).CheckRenamed([]byte(data), nil); (err != nil) != renamed {
			t.Errorf("%s: got the error %v, want one: %v", data, err, renamed)
		}
	}
}

// decoded reads the member Euros of an earlier release.
type decoded struct{ Cents int }

func (d *decoded) UnmarshalJSON(data []byte) error {
	var stored struct{ Cents, Euros int }
	err := json.Unmarshal(data, &stored)
	d.Cents = stored.Cents + 100*stored.Euros
	return err
}

func TestARenameIsFoundInATypeThatDecodesItself(t *testing.T) {
	for data, renamed := range map[string]bool{`{"Cents":5,"Fee":1}`: false, `{"Euros":5}`: false, `{"Balance":5}`: true} {
		if err := NewCodec(reflect.TypeFor[decoded](), 0).CheckRenamed([]byte(data), Hints{}); (err != nil) != renamed {
			t.Errorf("%s: got the error %v, want one: %v", data, err, renamed)
		}
	}
}

// passedThrough has a method that changes nothing.
type passedThrough struct{ Total struct{ Cents int } }

func (p *passedThrough) UnmarshalJSON(data []byte) error {
	type plain passedThrough
	return json.Unmarshal(data, (*plain)(p))
}

func TestAZeroStructIsNotTakenForADecodedValue(t *testing.T) {
	if NewCodec(reflect.TypeFor[passedThrough](), 0).CheckRenamed([]byte(`{"Balance":{"Cents":7}}`), Hints{}) == nil {
		t.Error("the rename was not found")
	}
}
