package protovalue

import (
	"fmt"
	"math"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// checkFit returns an error for a value that protobuf would silently hide, truncate or overwrite, because the field with its
// number has changed.
func checkFit(message protoreflect.MessageDescriptor, wire []byte, depth int) error {
	if depth > maxDepth {
		return fmt.Errorf("%s is nested more than %d levels deep", message.FullName(), maxDepth)
	}
	var taken []protoreflect.FullName // the fields and oneofs that have their one value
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
			place := f.FullName()
			if oneof := f.ContainingOneof(); oneof != nil {
				place = oneof.FullName()
			}
			if slices.Contains(taken, place) {
				return misfit(f)
			}
			taken = append(taken, place)
		}
		if err := checkValue(f, typ, value, depth); err != nil {
			return err
		}
	}
	return nil
}

func checkValue(f protoreflect.FieldDescriptor, typ protowire.Type, value []byte, depth int) error {
	if packed := typ == protowire.BytesType && isPackable(f); typ != wireType(f) && !packed {
		return misfit(f)
	}
	switch typ {
	case protowire.BytesType:
		value, _ = protowire.ConsumeBytes(value)
	case protowire.StartGroupType:
		value, _ = protowire.ConsumeGroup(f.Number(), value)
	}
	if f.Message() != nil {
		return checkFit(f.Message(), value, depth+1)
	}
	for wireType(f) == protowire.VarintType && len(value) > 0 {
		n, size := protowire.ConsumeVarint(value)
		if size < 0 || !inRange(f.Kind(), n) {
			return misfit(f)
		}
		value = value[size:]
	}
	return nil
}

func inRange(kind protoreflect.Kind, n uint64) bool {
	switch kind {
	case protoreflect.BoolKind:
		return n <= 1
	case protoreflect.Int32Kind, protoreflect.EnumKind:
		return uint64(int32(n)) == n
	case protoreflect.Uint32Kind, protoreflect.Sint32Kind:
		return n <= math.MaxUint32
	}
	return true
}

func misfit(f protoreflect.FieldDescriptor) error {
	return fmt.Errorf("%s cannot hold what was written as field %d; keep that field's earlier definition, and use a new number",
		f.FullName(), f.Number())
}
