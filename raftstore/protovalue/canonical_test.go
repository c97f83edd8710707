package protovalue

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// declare returns a message type M with the given fields, in the text format of descriptors.
func declare(t *testing.T, fields string) protoreflect.MessageType {
	t.Helper()
	var source descriptorpb.FileDescriptorProto
	assert.NoError(t, prototext.Unmarshal([]byte(`name:"m.proto" message_type{name:"M" `+fields+`}`), &source))
	file, err := protodesc.NewFile(&source, nil)
	assert.NoError(t, err)
	return dynamicpb.NewMessageType(file.Messages().Get(0))
}

func field(name string, number int, typ string) string {
	return fmt.Sprintf("field{name:%q number:%d type:TYPE_%s} ", name, number, typ)
}

// store returns the stored form of a message, and checks that protobuf reads the same message from it.
func store(t *testing.T, typ protoreflect.MessageType, text string) []byte {
	t.Helper()
	m, again := typ.New().Interface(), typ.New().Interface()
	assert.NoError(t, prototext.Unmarshal([]byte(text), m))
	wire, err := proto.Marshal(m)
	assert.NoError(t, err)
	wire, err = canonicalize(typ, wire)
	assert.NoError(t, err)
	assert.NoError(t, proto.Unmarshal(wire, again))
	if !proto.Equal(m, again) {
		t.Errorf("%v came back as %v", m, again)
	}
	return wire
}

const repeated = " label:LABEL_REPEATED"

// Stored idempotency keys depend on these bytes.
func TestTheEncodingNeverChanges(t *testing.T) {
	nested := `nested_type{name:"A"} nested_type{name:"AEntry" options{map_entry:true} ` +
		field("key", 1, "STRING") + field("value", 2, "INT32") + `} enum_type{name:"E" value{name:"X" number:3}}`
	for _, c := range []struct{ typ, text, want string }{
		{"BOOL", "a:true", "0801"},
		{"INT32", "a:-1", "08ffffffffffffffffff01"},
		{"INT64", "a:300", "08ac02"},
		{"UINT32", "a:0", "0800"},
		{"UINT64", "a:1", "0801"},
		{"SINT32", "a:-2147483648", "08ffffffff0f"},
		{"SINT64", "a:-2", "0803"},
		{"FIXED32", "a:1", "0d01000000"},
		{"SFIXED32", "a:-1", "0dffffffff"},
		{"FIXED64", "a:1", "090100000000000000"},
		{"SFIXED64", "a:-1", "09ffffffffffffffff"},
		{"FLOAT" + repeated, "a:[1,nan]", "0a080000803f0000c07f"},
		{"DOUBLE" + repeated, "a:[1,nan]", "0a10000000000000f03f000000000000f87f"},
		{"STRING" + repeated, `a:["b",""]`, "0a01620a00"},
		{"BYTES", `a:"\xff"`, "0a01ff"},
		{`ENUM type_name:"E"`, "a:X", "0803"},
		{`MESSAGE type_name:"M"`, "a{a{}}", "0a020a00"},
		{`GROUP type_name:"A"`, "A{}", "0b0c"},
		{`MESSAGE type_name:"AEntry"` + repeated, `a{key:"b"} a{key:"a" value:1} a{}`, "0a040a0010000a050a016110010a050a01621000"},
	} {
		if got := hex.EncodeToString(store(t, declare(t, field("a", 1, c.typ)+nested), c.text)); got != c.want {
			t.Errorf("%s %s: got %s, want %s", c.typ, c.text, got, c.want)
		}
	}
}

func TestAnotherReleaseWritesTheSameBytes(t *testing.T) {
	writer := declare(t, field("a", 1, "INT32 oneof_index:0")+field("b", 2, "STRING"+repeated)+field("c", 3, "INT32")+`oneof_decl{name:"o"}`)
	want := store(t, writer, `a:0 b:["y","x"] c:-5`)
	for _, fields := range []string{"", field("renamed", 3, "INT32"), field("c", 3, "INT64") + field("added", 4, "BOOL")} {
		if got, err := canonicalize(declare(t, fields), want); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s: got %x and %v, want %x", fields, got, err, want)
		}
	}
}

func TestAValueThatNoLongerFitsIsRefused(t *testing.T) {
	inner := field("inner", 9, `MESSAGE type_name:"M"`)
	writer := declare(t, inner+field("a", 1, "INT64")+field("b", 2, "INT64"+repeated)+field("c", 3, "STRING"+repeated)+field("d", 4, "BOOL"))
	wire := store(t, writer, `inner{a:5000000000 b:[1,5000000000] c:["x","y"] d:true}`)
	for _, fields := range []string{
		field("x", 1, "STRING"), field("x", 1, "INT32"), field("x", 1, "BOOL"), field("x", 2, "UINT32"+repeated), field("x", 3, "STRING"),
		field("a", 1, "INT64 oneof_index:0") + field("x", 4, "BOOL oneof_index:0") + `oneof_decl{name:"o"}`,
	} {
		if _, err := canonicalize(declare(t, inner+fields), wire); err == nil || !strings.Contains(err.Error(), "M.x cannot hold") {
			t.Errorf("%s: got %v, want an error that names the field", fields, err)
		}
	}
}

func TestAMapKeepsItsOrderInAReleaseThatLacksIt(t *testing.T) {
	for key, text := range map[string]string{
		"STRING": `a{key:"zz"} a{key:"app"}`, "SINT32": "a{key:1} a{key:-1} a{key:-2}",
		"UINT64": "a{key:1024} a{key:255}", "BOOL": "a{key:true} a{key:false}",
	} {
		entry := `nested_type{name:"AEntry" options{map_entry:true} ` + field("key", 1, key) + field("value", 2, "INT32") + "}"
		typ := declare(t, field("a", 1, `MESSAGE type_name:"AEntry"`+repeated)+entry)
		m := typ.New().Interface()
		assert.NoError(t, prototext.Unmarshal([]byte(text), m))
		sent, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
		assert.NoError(t, err)
		want := store(t, typ, text)
		if got, err := canonicalize(declare(t, ""), sent); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s: got %x and %v, want %x", key, got, err, want)
		}
	}
}
