package protovalue

import (
	"encoding/json"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/gofeaturespb"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestNilAndEmptyMessagesStayApart(t *testing.T) {
	assert.Equal(t, "a nil interface", string(assert.Must(json.Marshal(Encode[proto.Message](nil)))), "null")
	for want, m := range map[string]*wrapperspb.Int32Value{`null`: nil, `{"protobuf":""}`: {}, `{"protobuf":"CAE="}`: {Value: 1}} {
		data, err := json.Marshal(Encode(m))
		assert.NoError(t, err)
		again := Encode(wrapperspb.Int32(7))
		assert.NoError(t, json.Unmarshal(data, &again))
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

func TestAnAnyKeepsItsBytesWhetherOrNotItsTypeIsLinked(t *testing.T) {
	for _, url := range []string{"x/Unknown", "x/google.protobuf.Int32Value"} {
		for _, content := range [][]byte{{0xff}, {8, 0}, {16, 1, 8, 1}} {
			want := &anypb.Any{TypeUrl: url, Value: content}
			if got := Encode(want).Decode(); !proto.Equal(got, want) {
				t.Errorf("%s: got %x, want %x", url, got.Value, content)
			}
		}
	}
}

func TestALinkedExtensionDoesNotChangeStoredBytes(t *testing.T) {
	for _, content := range [][]byte{{0xff}, {16, 1, 8, 1}} {
		wire := appendDelimited(nil, gofeaturespb.E_Go.TypeDescriptor(), content)
		wire = append(protowire.AppendTag(wire, 9999, protowire.VarintType), 1)
		var m Message[*descriptorpb.FeatureSet]
		assert.NoError(t, m.set(wire))
		if m.wire != string(wire) || proto.Size(m.Decode()) != len(wire) {
			t.Errorf("got %x, which decodes to %v, want %x", m.wire, m, wire)
		}
	}
	want := &descriptorpb.FeatureSet{}
	proto.SetExtension(want, gofeaturespb.E_Go, &gofeaturespb.GoFeatures{LegacyUnmarshalJsonEnum: new(true)})
	if got := Encode(want).Decode(); !proto.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestNilPartsAreStoredAsEmptyMessages(t *testing.T) {
	with := func(v *structpb.Value) Message[*structpb.Struct] {
		list := structpb.NewListValue(&structpb.ListValue{Values: []*structpb.Value{v}})
		return Encode(&structpb.Struct{Fields: map[string]*structpb.Value{"a": v, "b": list}})
	}
	if got, want := with(nil), with(&structpb.Value{}); got != want {
		t.Errorf("got %v, want %v", got, want)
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
