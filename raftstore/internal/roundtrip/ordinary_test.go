package roundtrip

import (
	"encoding/json"
	"reflect"
	"testing"
	"time"

	"pgregory.net/rapid"
)

type Promoted struct {
	Inner string `json:"in-ner.1,omitempty"`
}

type Optional struct{ Extra int }

type everyKind struct {
	Promoted
	*Optional
	Text     string
	Lower    string `json:"text"`
	Number   int64  `json:"n,omitzero"`
	Unsigned uint64
	Small    float32
	Large    float64
	Flag     *bool
	Wait     time.Duration
	Numbers  []int16
	Array    [3]byte
	Lists    [][]string
	ByNumber map[int]*Optional
	ByName   map[string][]int `json:",omitempty"`
	Cache    int              `json:"-"`
}

func TestDecodeMessageAgreesWithEncodingJSON(t *testing.T) {
	type message struct {
		All everyKind
		At  time.Time
	}
	c := codecFor[message](1)
	if !c.ordinary {
		t.Fatal("the type is not ordinary, so this would compare encoding/json with itself")
	}
	rapid.Check(t, func(t *rapid.T) {
		zone := rapid.SampledFrom([]*time.Location{time.UTC, time.Local, time.FixedZone("", 5400)}).Draw(t, "zone")
		at := time.Unix(0, rapid.Int64().Draw(t, "time")).In(zone)
		data, err := json.Marshal(message{rapid.Make[everyKind]().Draw(t, "value"), at})
		if err != nil {
			t.Fatal(err)
		}
		want := new(message)
		if err := json.Unmarshal(data, want); err != nil {
			t.Fatal(err)
		}
		got, ok := c.DecodeMessage(data)
		if !ok || !reflect.DeepEqual(got, want) {
			t.Fatalf("%s is decoded as %+v (%v), want %+v", data, got, ok, want)
		}
		if all := got.(*message).All; cap(all.Numbers) != cap(want.All.Numbers) || cap(all.Lists) != cap(want.All.Lists) {
			t.Fatalf("the slices of %s have other capacities", data)
		}
	})
}

// Touchy is changed by its own methods.
type Touchy struct {
	Calls  int
	hidden bool
}

func (t *Touchy) UnmarshalJSON([]byte) error { t.Calls++; return nil }

func (t *Touchy) MarshalJSON() ([]byte, error) {
	t.Calls++
	return []byte("{}"), nil
}

func TestAMessageOfAnUnnamedTypeIsDecodedLikeAMember(t *testing.T) {
	type message = struct{ Touchy }
	var want with[message]
	if err := json.Unmarshal([]byte(`{"V":{"Calls":7}}`), &want); err != nil {
		t.Fatal(err)
	}
	if got, ok := codecFor[message](1).DecodeMessage([]byte(`{"Calls":7}`)); !ok || *got.(*message) != want.V {
		t.Errorf("got %+v (%v), want %+v", got, ok, want.V)
	}
}

func TestEncodingLeavesAMessageAlone(t *testing.T) {
	message := Touchy{hidden: true}
	if _, err := codecFor[Touchy](1).EncodeMessage(&message); err != nil || message.Calls != 0 {
		t.Errorf("the message is %+v afterward; error %v", message, err)
	}
}

func TestTypesWithSubtleRulesAreNotOrdinary(t *testing.T) {
	for _, v := range []any{
		with[any]{}, with[[]byte]{}, with[json.Number]{}, with[json.RawMessage]{}, with[[]Dropped]{}, with[map[time.Time]int]{},
		struct{ hidden int }{1},
		struct {
			N int `json:",string"`
		}{},
		struct {
			Rest map[string]int `json:",embed"`
		}{},
		struct {
			Optional
			Extra string
		}{},
	} {
		if NewCodec(reflect.TypeOf(v), 1).ordinary {
			t.Errorf("%T is ordinary", v)
		}
	}
}

func TestNotesAreSkippedOnlyIfThereCanBeNone(t *testing.T) {
	type withTime struct {
		Promoted
		At time.Time `json:",omitzero"`
	}
	for _, v := range []any{0, Optional{}, withTime{}, with[[]string]{}} {
		if !NewCodec(reflect.TypeOf(v), 1).noNotes {
			t.Errorf("values of %T are examined", v)
		}
	}
	for _, v := range []any{with[*int]{}, with[[]byte]{}, with[time.Time]{}, with[Optional]{}, with[[]any]{}, []with[[2]int]{}} {
		if NewCodec(reflect.TypeOf(v), 1).noNotes {
			t.Errorf("values of %T are not examined", v)
		}
	}
}
