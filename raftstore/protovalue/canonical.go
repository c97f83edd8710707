package protovalue

import (
	"bytes"
	"cmp"
	"math"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// Protobuf promises no stable output, even with its option Deterministic. So this file writes the wire format itself.
// Stored idempotency keys depend on these rules, which must never change:
//
//   - Fields are ordered by number. That includes unknown ones, so a release that lacks a field writes the same bytes.
//   - A map's entries have both their key and their value, and are ordered by their bytes.
//   - Lists of numbers are packed, and there is only one NaN.
//   - The content of an Any follows the same rules, if this program can decode it.

const (
	// maxDepth limits the nesting of messages, because each level copies those within it.
	maxDepth = 1000
	// anyDepth is how many levels an Any counts for, because its content is also decoded separately.
	anyDepth = 50

	nan32 = 0x7fc00000
	nan64 = 0x7ff8000000000000
)

var decoding = proto.UnmarshalOptions{AllowPartial: true}

// canonical turns any encoding of a message into the one that is stored.
func canonical(t protoreflect.MessageType, wire []byte, depth int) ([]byte, error) {
	if err := checkFit(t.Descriptor(), wire, depth); err != nil {
		return nil, err
	}
	m := t.New()
	if err := decoding.Unmarshal(wire, m.Interface()); err != nil {
		return nil, err
	}
	return encodeMessage(m, depth), nil
}

// encodeMessage takes a message that has just been decoded, and may change it.
func encodeMessage(m protoreflect.Message, depth int) (wire []byte) {
	if m.Descriptor().FullName() == "google.protobuf.Any" {
		normalizeAny(m, depth)
	}
	type field struct {
		number protowire.Number
		wire   []byte
	}
	var fields []field
	for f, v := range m.Range {
		fields = append(fields, field{f.Number(), encodeField(f, v, depth)})
	}
	for rest := m.GetUnknown(); len(rest) > 0; {
		number, _, size := protowire.ConsumeField(rest)
		fields = append(fields, field{number, rest[:size]})
		rest = rest[size:]
	}
	slices.SortStableFunc(fields, func(a, b field) int { return cmp.Compare(a.number, b.number) })
	for _, f := range fields {
		wire = append(wire, f.wire...)
	}
	return wire
}

// normalizeAny is needed because anypb.New writes maps in a random order.
func normalizeAny(m protoreflect.Message, depth int) {
	fields := m.Descriptor().Fields()
	url, value := fields.ByName("type_url"), fields.ByName("value")
	t, err := protoregistry.GlobalTypes.FindMessageByURL(m.Get(url).String())
	if err != nil {
		return
	}
	if wire, err := canonical(t, m.Get(value).Bytes(), depth+anyDepth); err == nil {
		m.Set(value, protoreflect.ValueOfBytes(wire))
	}
}

func encodeField(f protoreflect.FieldDescriptor, v protoreflect.Value, depth int) (wire []byte) {
	switch {
	case f.IsMap():
		var entries [][]byte
		for key, value := range v.Map().Range {
			entry := appendTagged(nil, f.MapKey(), key.Value(), depth+1)
			entries = append(entries, appendTagged(entry, f.MapValue(), value, depth+1))
		}
		slices.SortFunc(entries, bytes.Compare)
		for _, entry := range entries {
			wire = appendDelimited(wire, f, entry)
		}
	case isPackable(f):
		for i := range v.List().Len() {
			wire = appendValue(wire, f, v.List().Get(i), depth)
		}
		wire = appendDelimited(nil, f, wire)
	case f.IsList():
		for i := range v.List().Len() {
			wire = appendTagged(wire, f, v.List().Get(i), depth)
		}
	default:
		wire = appendTagged(nil, f, v, depth)
	}
	return wire
}

func appendDelimited(b []byte, f protoreflect.FieldDescriptor, content []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(b, f.Number(), protowire.BytesType), content)
}

func appendTagged(b []byte, f protoreflect.FieldDescriptor, v protoreflect.Value, depth int) []byte {
	return appendValue(protowire.AppendTag(b, f.Number(), wireType(f)), f, v, depth)
}

func appendValue(b []byte, f protoreflect.FieldDescriptor, v protoreflect.Value, depth int) []byte {
	switch f.Kind() {
	case protoreflect.StringKind:
		return protowire.AppendString(b, v.String())
	case protoreflect.BytesKind:
		return protowire.AppendBytes(b, v.Bytes())
	case protoreflect.MessageKind:
		return protowire.AppendBytes(b, encodeMessage(v.Message(), depth+1))
	case protoreflect.GroupKind:
		return protowire.AppendGroup(b, f.Number(), encodeMessage(v.Message(), depth+1))
	}
	switch bits := bitsOf(f.Kind(), v); wireType(f) {
	case protowire.Fixed32Type:
		return protowire.AppendFixed32(b, uint32(bits))
	case protowire.Fixed64Type:
		return protowire.AppendFixed64(b, bits)
	default:
		return protowire.AppendVarint(b, bits)
	}
}

func bitsOf(kind protoreflect.Kind, v protoreflect.Value) uint64 {
	switch kind {
	case protoreflect.BoolKind:
		return protowire.EncodeBool(v.Bool())
	case protoreflect.EnumKind:
		return uint64(v.Enum())
	case protoreflect.Sint32Kind, protoreflect.Sint64Kind:
		return protowire.EncodeZigZag(v.Int())
	case protoreflect.Int32Kind, protoreflect.Int64Kind, protoreflect.Sfixed32Kind, protoreflect.Sfixed64Kind:
		return uint64(v.Int())
	case protoreflect.FloatKind:
		if math.IsNaN(v.Float()) {
			return nan32
		}
		return uint64(math.Float32bits(float32(v.Float())))
	case protoreflect.DoubleKind:
		if math.IsNaN(v.Float()) {
			return nan64
		}
		return math.Float64bits(v.Float())
	}
	return v.Uint()
}

// wireType returns the type of a single value of the field.
func wireType(f protoreflect.FieldDescriptor) protowire.Type {
	switch f.Kind() {
	case protoreflect.StringKind, protoreflect.BytesKind, protoreflect.MessageKind:
		return protowire.BytesType
	case protoreflect.GroupKind:
		return protowire.StartGroupType
	case protoreflect.Fixed32Kind, protoreflect.Sfixed32Kind, protoreflect.FloatKind:
		return protowire.Fixed32Type
	case protoreflect.Fixed64Kind, protoreflect.Sfixed64Kind, protoreflect.DoubleKind:
		return protowire.Fixed64Type
	}
	return protowire.VarintType
}

func isPackable(f protoreflect.FieldDescriptor) bool {
	return f.IsList() && wireType(f) != protowire.BytesType && wireType(f) != protowire.StartGroupType
}
