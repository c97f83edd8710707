package protovalue

import (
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
//   - A map's entries have both their key and their value, and are ordered by key. That is also what Deterministic does today,
//     so a client's map keeps its order in a release that lacks the field.
//   - Lists of numbers are packed, and there is only one NaN.
//   - The content of an Any is bytes like any others. Protobuf's registry is never asked, because it depends on what is linked.

const (
	// maxDepth limits the nesting of messages. The encoder copies the inner messages at each level, so its cost grows
	// with the square of the depth.
	maxDepth = 1000

	// The bits of the one NaN that is stored, as a float and as a double.
	nan32 = 0x7fc00000
	nan64 = 0x7ff8000000000000
)

// unmarshalOptions has an empty registry, so extensions are unknown fields regardless of what the program links.
var unmarshalOptions = proto.UnmarshalOptions{AllowPartial: true, Resolver: new(protoregistry.Types)}

// canonicalize turns any encoding of a message of type t into the one that is stored. It fails if the encoding is not
// compatible with t.
func canonicalize(t protoreflect.MessageType, wire []byte) ([]byte, error) {
	if err := checkCompatible(t.Descriptor(), wire, 0); err != nil {
		return nil, err
	}
	m := t.New()
	if err := unmarshalOptions.Unmarshal(wire, m.Interface()); err != nil {
		return nil, err
	}
	return encodeMessage(m), nil
}

// encodeMessage returns the canonical encoding of m, including its unknown fields.
func encodeMessage(m protoreflect.Message) (wire []byte) {
	type field struct {
		number protowire.Number
		wire   []byte
	}
	var fields []field
	for f, v := range m.Range {
		fields = append(fields, field{f.Number(), encodeField(f, v)})
	}
	for rest := m.GetUnknown(); len(rest) > 0; {
		number, _, size := protowire.ConsumeField(rest)
		if size < 0 { // malformed, which is possible within an extension, where checkCompatible does not look
			size = len(rest)
		}
		fields = append(fields, field{number, rest[:size]})
		rest = rest[size:]
	}
	// The sort is stable, so that the values of an unknown repeated field keep their order.
	slices.SortStableFunc(fields, func(a, b field) int { return cmp.Compare(a.number, b.number) })
	for _, f := range fields {
		wire = append(wire, f.wire...)
	}
	return wire
}

// encodeField returns the canonical encoding of one field with its tags.
func encodeField(f protoreflect.FieldDescriptor, v protoreflect.Value) (wire []byte) {
	switch {
	case f.IsMap():
		var keys []protoreflect.MapKey
		for key := range v.Map().Range {
			keys = append(keys, key)
		}
		slices.SortFunc(keys, compareKeys)
		for _, key := range keys {
			entry := appendTagged(nil, f.MapKey(), key.Value())
			wire = appendDelimited(wire, f, appendTagged(entry, f.MapValue(), v.Map().Get(key)))
		}
	case isPackable(f):
		for i := range v.List().Len() {
			wire = appendValue(wire, f, v.List().Get(i))
		}
		wire = appendDelimited(nil, f, wire)
	case f.IsList():
		for i := range v.List().Len() {
			wire = appendTagged(wire, f, v.List().Get(i))
		}
	default:
		wire = appendTagged(nil, f, v)
	}
	return wire
}

// compareKeys orders the keys of a map, which are integers, strings or bools.
func compareKeys(a, b protoreflect.MapKey) int {
	switch a.Interface().(type) {
	case int32, int64:
		return cmp.Compare(a.Int(), b.Int())
	case uint32, uint64:
		return cmp.Compare(a.Uint(), b.Uint())
	}
	return cmp.Compare(a.String(), b.String()) // also puts false before true
}

// appendDelimited appends content as a length-delimited value with the number of f.
func appendDelimited(b []byte, f protoreflect.FieldDescriptor, content []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(b, f.Number(), protowire.BytesType), content)
}

// appendTagged appends the tag of f and one value.
func appendTagged(b []byte, f protoreflect.FieldDescriptor, v protoreflect.Value) []byte {
	return appendValue(protowire.AppendTag(b, f.Number(), wireType(f)), f, v)
}

// appendValue appends one value of f without its tag.
func appendValue(b []byte, f protoreflect.FieldDescriptor, v protoreflect.Value) []byte {
	switch f.Kind() {
	case protoreflect.StringKind:
		return protowire.AppendString(b, v.String())
	case protoreflect.BytesKind:
		return protowire.AppendBytes(b, v.Bytes())
	case protoreflect.MessageKind:
		return protowire.AppendBytes(b, encodeMessage(v.Message()))
	case protoreflect.GroupKind:
		return protowire.AppendGroup(b, f.Number(), encodeMessage(v.Message()))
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

// bitsOf returns the integer that represents a scalar value on the wire, as a varint or with a fixed width.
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

// wireType returns the wire type of a single value of f. For a repeated field, that is the type of an element.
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

// isPackable reports whether f is a repeated field of numbers, bools or enums, whose elements can share one tag.
func isPackable(f protoreflect.FieldDescriptor) bool {
	return f.IsList() && wireType(f) != protowire.BytesType && wireType(f) != protowire.StartGroupType
}
