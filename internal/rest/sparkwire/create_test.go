package sparkwire

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
)

func TestDecodesAsLenientlyAsSpark(t *testing.T) {
	for name, c := range map[string]struct {
		body    string
		want    launch.Submission
		unknown []string
	}{
		"numbers and booleans stand for their text": {
			body: `{"appArgs":[1,true,2.50,"x",1e3],"sparkProperties":{"a":2,"b":false},"clientSparkVersion":3}`,
			want: launch.Submission{Args: []string{"1", "true", "2.50", "x", "1e3"}, Properties: map[string]string{"a": "2", "b": "false"}, ClientSparkVersion: "3"},
		},
		"the last of repeated fields counts": {
			body:    `{"mainClass":"A","mainClass":"B","sparkProperties":{"k":"1"},"sparkProperties":{"k":"2","k":"3"}}`,
			want:    launch.Submission{MainClass: "B", Properties: map[string]string{"k": "3"}},
			unknown: []string{"mainClass", "sparkProperties"},
		},
		"unknown fields are skipped and reported": {
			body:    `{"x":[1,{"y":"]}\""}],"mainClass":"A","z":null,"success":true}`,
			want:    launch.Submission{MainClass: "A"},
			unknown: []string{"x", "z", "success"},
		},
		"escapes, surrogates and raw UTF-8": {
			body: `{"mainClass":"\u00e9\ud83d\ude00\n\/","appResource":"中"}`,
			want: launch.Submission{MainClass: "é😀\n/", AppResource: "中"},
		},
		"bytes that are no UTF-8 become U+FFFD": {
			body: "{\"mainClass\":\"a\xff\",\"sparkProperties\":{\"k\xfe\":\"v\xfd\"}}",
			want: launch.Submission{MainClass: "a\uFFFD", Properties: map[string]string{"k\uFFFD": "v\uFFFD"}},
		},
		"what follows the object is ignored": {
			body: ` {"mainClass":"A"} garbage {`, want: launch.Submission{MainClass: "A"},
		},
		"a null field is a missing one": {
			body: `{"mainClass":null,"appArgs":null,"sparkProperties":null,"message":null}`, unknown: []string{"message"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			m, err := DecodeCreate([]byte(c.body))
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(c.want, m.Submission); diff != "" {
				t.Errorf("submission (-want +got):\n%s", diff)
			}
			if diff := cmp.Diff(c.unknown, m.Unknown); diff != "" {
				t.Errorf("unknown fields (-want +got):\n%s", diff)
			}
		})
	}
}

func TestRefusesMalformedMessagesWithTheCause(t *testing.T) {
	deep := strings.Repeat("[", 100_000)
	for body, want := range map[string]string{
		``:                                   "the body is empty",
		`  `:                                 "the body is empty",
		`{`:                                  "unexpected end",
		`{"a"`:                               "unexpected end",
		`{"a":}`:                             "byte 5: invalid character '}'",
		`{"a":tru}`:                          "in literal true",
		`{"a":01}`:                           "byte 6: invalid character '1'",
		`{"a":1,}`:                           "byte 6: invalid character ','",
		`{"a":1 "b":2}`:                      "expecting ',' or '}'",
		`{"a":"` + "\n" + `"}`:               "expecting non-control character",
		`{"mainClass":"\x"}`:                 "invalid escape",
		`{"mainClass":{}}`:                   "field 'mainClass' must be a string, not an object",
		`{"appArgs":[null]}`:                 "element 0 of 'appArgs' must be a string, not null",
		`{"appArgs":["a",[]]}`:               "element 1 of 'appArgs' must be a string, not an array",
		`{"sparkProperties":{"k":{}}}`:       "value of 'k' in 'sparkProperties' must be a string, not an object",
		`{"environmentVariables":{"E":null}`: "null value for 'E' in 'environmentVariables'",
		`{"x":` + deep:                       "exceeded max depth",
		`{"x":[1,}]}`:                        "byte 7: invalid character ','",
		`{"x":[1,2`:                          "unexpected end",
	} {
		_, err := DecodeCreate([]byte(body))
		var bad *MalformedError
		if !errors.As(err, &bad) || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40q: error %v, want one with %q", body, err, want)
		}
	}
}

// FuzzDecodeCreate compares DecodeCreate with encoding/json. Whatever both accept,
// they must read alike, and invalid JSON must not be accepted.
func FuzzDecodeCreate(f *testing.F) {
	recordings, err := os.ReadFile("../testdata/golden.jsonl")
	if err != nil {
		f.Fatal(err)
	}
	for line := range bytes.Lines(recordings) {
		var r struct{ Body string }
		if err := json.Unmarshal(line, &r); err != nil {
			f.Fatal(err)
		}
		if r.Body != "" {
			f.Add([]byte(r.Body))
		}
	}
	f.Add([]byte(`{"appArgs":["\ud800"],"x":{"y":[1.5e-3,null]},"mainClass":"` + "\xff" + `"}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		m, err := DecodeCreate(body)
		if err != nil {
			if bad, ok := errors.AsType[*MalformedError](err); !ok {
				t.Fatalf("got error of type %T, want %T", err, bad)
			}
			return
		}
		_ = m.Validate()
		dec := json.NewDecoder(bytes.NewReader(body))
		var raw map[string]json.RawMessage
		if err := dec.Decode(&raw); err != nil {
			t.Fatalf("taken, but encoding/json says %v", err)
		}
		for name, got := range map[string]map[string]string{
			"sparkProperties": m.Submission.Properties, "environmentVariables": m.Submission.Environment,
		} {
			var want map[string]any
			if err := json.Unmarshal(raw[name], &want); err != nil || want == nil {
				continue
			}
			for k, v := range want {
				if s, isText := v.(string); isText && got[k] != s {
					t.Fatalf("%s: %q is %q, encoding/json has %q", name, k, got[k], s)
				}
			}
		}
		for _, v := range append([]string{m.Submission.MainClass, m.Submission.AppResource}, m.Submission.Args...) {
			if strings.ToValidUTF8(v, "") != v {
				t.Fatalf("%q is not UTF-8", v)
			}
		}
	})
}
