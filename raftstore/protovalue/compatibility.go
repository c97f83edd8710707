package protovalue

import (
	"fmt"
	"math"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Protobuf decodes without an error even if a field's definition has changed since the value was written. It treats a
// value of another wire type as unknown, truncates a number that is too large, and keeps only the last of several
// values. A replicated state must not lose data in this way, so this file checks an encoding before it is decoded.

// checkCompatible returns an error if wire has a value that decoding it as message would silently hide, truncate or
// overwrite. It accepts unknown fields, which are kept. depth is the nesting of wire within the outermost message.
func checkCompatible(message protoreflect.MessageDescriptor, wire []byte, depth int) error {
	if depth > maxDepth {
		return fmt.Errorf("%s is nested more than %d levels deep", message.FullName(), maxDepth)
	}
	var seen []protoreflect.FullName // the singular fields and oneofs that already have a value
	for len(wire) > 0 {
		number, typ, size := protowire.ConsumeField(wire)
		if size < 0 {
			return fmt.Errorf("a value is not a %s; if a field has changed its type, give it a new number", message.FullName())
		}
		_, _, tagSize := protowire.ConsumeTag(wire)
		value := wire[tagSize:size]
		wire = wire[size:]
		f := message.Fields().ByNumber(number)
		if f == nil {
			continue
		}
		if f.Cardinality() != protoreflect.Repeated {
			name := f.FullName()
			if oneof := f.ContainingOneof(); oneof != nil {
				name = oneof.FullName()
			}
			if slices.Contains(seen, name) {
				return incompatibleError(f)
			}
			seen = append(seen, name)
		}
		if err := checkValue(f, typ, value, depth); err != nil {
			return err
		}
	}
	return nil
}

// checkValue checks one value of the field f, of the wire type typ. value has the bytes that follow the tag.
func checkValue(f protoreflect.FieldDescriptor, typ protowire.Type, value []byte, depth int) error {
	if packed := typ == protowire.BytesType && isPackable(f); typ != wireType(f) && !packed {
		return incompatibleError(f)
	}
	switch typ {
	case protowire.BytesType:
		value, _ = protowire.ConsumeBytes(value)
	case protowire.StartGroupType:
		value, _ = protowire.ConsumeGroup(f.Number(), value)
	}
	if f.Message() != nil {
		return checkCompatible(f.Message(), value, depth+1)
	}
	// value holds a single varint, or several if it is packed.
	for wireType(f) == protowire.VarintType && len(value) > 0 {
		n, size := protowire.ConsumeVarint(value)
		if size < 0 || !inRange(f.Kind(), n) {
			return incompatibleError(f)
		}
		value = value[size:]
	}
	return nil
}

// inRange reports whether a field of this kind can hold the varint n without truncating it.
func inRange(kind protoreflect.Kind, n uint64) bool {
	switch kind {
	case protoreflect.BoolKind:
		return n <= 1
	case protoreflect.Int32Kind, protoreflect.EnumKind:
		return uint64(int32(n)) == n // negative numbers are sign-extended to 64 bits
	case protoreflect.Uint32Kind, protoreflect.Sint32Kind:
		return n <= math.MaxUint32
	}
	return true
}

// incompatibleError returns the error for a value that f cannot hold.
func incompatibleError(f protoreflect.FieldDescriptor) error {
	return fmt.Errorf("%s cannot hold what was written as field %d; keep that field's earlier definition, and use a new number",
		f.FullName(), f.Number())
}
