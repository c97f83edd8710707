package protovalue

import (
	"encoding/json"
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

func TestNilAndEmptyMessagesStayApart(t *testing.T) {
	for want, m := range map[string]*wrapperspb.Int32Value{`null`: nil, `{"protobuf":""}`: {}, `{"protobuf":"CAE="}`: {Value: 1}} {
		data, err := json.Marshal(Encode(m))
		check(t, err)
		again := Encode(wrapperspb.Int32(7))
		check(t, json.Unmarshal(data, &again))
		if string(data) != want || again != Encode(m) || !proto.Equal(again.Decode(), m) {
			t.Errorf("got %s, which decodes to %v, want %s", data, again, want)
		}
	}
}

func TestAMessageSharesNoMemory(t *testing.T) {
	original := wrapperspb.Bytes([]byte("a"))
	m := Encode(original)
	original.Value[0] = 'b'
	m.Decode().Value[0] = 'c'
	if got := string(m.Decode().Value); got != "a" {
		t.Errorf("got %q, want a", got)
	}
}

func TestAMapInAnAnyHasOneEncoding(t *testing.T) {
	content := &structpb.Struct{Fields: map[string]*structpb.Value{}}
	for i := range 50 {
		content.Fields[fmt.Sprint(i)] = structpb.NewNumberValue(float64(i))
	}
	seen := map[Message[*anypb.Any]]bool{}
	for range 10 {
		packed, err := anypb.New(content)
		check(t, err)
		seen[Encode(packed)] = true
		if got, err := Encode(packed).Decode().UnmarshalNew(); !proto.Equal(got, content) {
			t.Fatalf("got %v and %v, want %v", got, err, content)
		}
	}
	if len(seen) != 1 {
		t.Errorf("got %d encodings, want 1", len(seen))
	}
	for _, url := range []string{"x/Unknown", "x/google.protobuf.Struct"} {
		if unreadable := (&anypb.Any{TypeUrl: url, Value: []byte{0xff}}); !proto.Equal(Encode(unreadable).Decode(), unreadable) {
			t.Errorf("%v has changed", unreadable)
		}
	}
}

func TestWhatCannotBeStoredIsAnError(t *testing.T) {
	deep := structpb.NewNullValue()
	for range maxDepth {
		deep = structpb.NewListValue(&structpb.ListValue{Values: []*structpb.Value{deep}})
	}
	binary := Encode(wrapperspb.String("\xff"))
	for _, m := range []any{binary, Encode(deep), Encode[proto.Message](wrapperspb.Bool(true))} {
		if _, err := json.Marshal(m); err == nil {
			t.Errorf("the %T was stored", m)
		}
	}
	if got := binary.Decode().GetValue(); got != "\xff" {
		t.Errorf("got %q, want the invalid string", got)
	}
	for _, data := range []string{`"CAE="`, `{"Value":"a"}`, `{"protobuf":"/w=="}`, `{"protobuf":"CAE="}`} {
		if json.Unmarshal([]byte(data), &binary) == nil {
			t.Errorf("%s was read as %v", data, binary)
		}
	}
}
