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
	known := Writer{Known: true, Optional: []string{"Hold", "Note"}}
	for _, c := range []struct {
		name, data string
		writer     Writer
		renamed    bool
	}{
		{"a field was removed", `{"Accounts":{"a":[{"Cents":1,"Fee":2}]}}`, known, false},
		{"a field was added", `{"Accounts":{"a":[{}]}}`, known, false},
		{"a field was renamed", `{"Accounts":{"a":[{"Balance":1}]}}`, known, true},
		{"it has no value", `{"Accounts":{"a":[{"Balance":0,"Limits":{"Daily":0}}]}}`, known, false},
		{"only its case has changed", `{"accounts":{"a":[{"cents":1}]}}`, known, false},
		{"it has moved", `{"Accounts":{"a":[{}]},"Cents":1}`, known, true},
		{"the dropped field has a value", `{"Old":5}`, known, false},
		{"an optional field was renamed", `{"Accounts":{"a":[{"Cents":1,"Memo":"x"}]}}`, Writer{true, []string{"Hold", "Memo"}}, true},
		{"the same, by an unknown writer", `{"Accounts":{"a":[{"Cents":1,"Memo":"x"}]}}`, Writer{}, true},
		{"an unknown writer has left out a field elsewhere", `{"Accounts":{"a":[{"Cents":1,"Note":"x","Fee":2}]}}`, Writer{}, false},
	} {
		if err := NewCodec(reflect.TypeFor[result](), 0).CheckRenamed([]byte(c.data), c.writer); (err != nil) != c.renamed {
			t.Errorf("%s: got the error %v, want one: %v", c.name, err, c.renamed)
		}
	}
}

func TestAStateThatIsNestedTooDeeplyIsRefusedByName(t *testing.T) {
	type state struct{ Docs map[string]json.RawMessage }
	for levels, want := range map[int]string{deepestState - 2: "", deepestState - 1: "Docs.deep is nested too deeply"} {
		doc := strings.Repeat("[", levels) + `"[{\"["` + strings.Repeat("]", levels)
		_, _, err := NewCodec(reflect.TypeFor[state](), 0).EncodeState(&state{map[string]json.RawMessage{"a": []byte("1"), "deep": []byte(doc)}})
		if (err == nil) != (want == "") || err != nil && !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%d levels: got the error %v, want %q", levels, err, want)
		}
	}
}
