// Package specwire reads a property of a stored submission, an encoded specpb.Spec, without decoding the rest and
// without allocating. It is pure.
package specwire

import "google.golang.org/protobuf/encoding/protowire"

// Field numbers in spec.proto.
const (
	mainClassField       = 3 // of Spec
	propertiesField      = 6 // of Spec
	keyField, valueField = 1, 2
)

// Property returns the value of a property, which is empty if it is not set. The value is a part of spec.
// If spec is malformed before the property, ok is false.
func Property(spec []byte, key string) (value []byte, ok bool) {
	for len(spec) > 0 {
		number, content, size := next(spec)
		if size < 0 {
			return nil, false
		}
		if number == propertiesField && string(first(content, keyField)) == key {
			return first(content, valueField), true
		}
		spec = spec[size:]
	}
	return nil, true
}

// MainClass returns the main class, or nil. It is a part of spec.
func MainClass(spec []byte) []byte { return first(spec, mainClassField) }

// first returns the content of the first field with this number, or nil.
func first(message []byte, wanted protowire.Number) []byte {
	for len(message) > 0 {
		number, content, size := next(message)
		if size < 0 {
			break
		}
		if number == wanted {
			return content
		}
		message = message[size:]
	}
	return nil
}

// next reads the field at the start of a message. Only strings, messages and packed lists have a content. The
// size is that of the whole field, or negative if it is malformed.
func next(message []byte) (number protowire.Number, content []byte, size int) {
	number, kind, tag := protowire.ConsumeTag(message)
	switch {
	case tag < 0:
		return 0, nil, tag
	case kind == protowire.BytesType:
		content, size = protowire.ConsumeBytes(message[tag:])
	default:
		size = protowire.ConsumeFieldValue(number, kind, message[tag:])
	}
	if size < 0 {
		return 0, nil, size
	}
	return number, content, tag + size
}
