// Package specwire reads parts of a stored submission, an encoded specpb.Spec, without decoding the rest. It is pure.
package specwire

import (
	"bytes"

	"google.golang.org/protobuf/encoding/protowire"
)

// Field numbers of Spec in spec.proto.
const (
	resourceField    = 2
	mainClassField   = 3
	argsField        = 4
	environmentField = 5
	propertiesField  = 6
	commandField     = 8
)

// Field numbers of KeyValue.
const keyField, valueField = 1, 2

// MasterProperty is spelled out, because Apply uses it and must not depend on the table of properties.
const MasterProperty = "spark.master"

// ForOutcome returns the little that a driver's outcome needs of its submission: whether its master began with spark://,
// because such a client expects other names of states. Apply stores the result, so it must never change.
func ForOutcome(spec []byte) []byte {
	const standalone = "spark://"
	if master, _ := Property(spec, MasterProperty); !bytes.HasPrefix(master, []byte(standalone)) {
		return nil
	}
	pair := protowire.AppendString(protowire.AppendTag(nil, keyField, protowire.BytesType), MasterProperty)
	pair = protowire.AppendString(protowire.AppendTag(pair, valueField, protowire.BytesType), standalone)
	return protowire.AppendBytes(protowire.AppendTag(nil, propertiesField, protowire.BytesType), pair)
}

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

// AppendSettings appends spec without its name, program, arguments and environment, and without the property
// omit. It returns nil if spec is malformed.
func AppendSettings(to, spec []byte, omit string) []byte {
	for len(spec) > 0 {
		number, content, size := next(spec)
		if size < 0 {
			return nil
		}
		if number > propertiesField || number == propertiesField && string(first(content, keyField)) != omit {
			to = append(to, spec[:size]...)
		}
		spec = spec[size:]
	}
	return to
}

// Filter returns a spec with only the texts that match: the resource, environment variables and properties one by
// one, and the arguments together. The command is always kept. It returns spec itself if that is malformed.
func Filter(spec []byte, matches func(text []byte) bool) (kept []byte) {
	keepArgs := false
	for rest := spec; len(rest) > 0; {
		number, content, size := next(rest)
		if size < 0 {
			return spec
		}
		switch number {
		case argsField:
			keepArgs = keepArgs || matches(content)
		case commandField:
			kept = append(kept, rest[:size]...)
		case resourceField, environmentField, propertiesField:
			if matches(content) {
				kept = append(kept, rest[:size]...)
			}
		}
		rest = rest[size:]
	}
	for keepArgs && len(spec) > 0 {
		number, _, size := next(spec)
		if number == argsField {
			kept = append(kept, spec[:size]...)
		}
		spec = spec[size:]
	}
	return kept
}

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
