package specpb

import (
	"bytes"

	"google.golang.org/protobuf/encoding/protowire"
)

// This file reads parts of a stored submission, which is an encoded Spec, directly from the protobuf wire
// format. That is much cheaper than decoding the whole submission, which matters to callers that visit many drivers.

// Field numbers of Spec in spec.proto.
const (
	nameField        = 1
	resourceField    = 2
	mainClassField   = 3
	argsField        = 4
	environmentField = 5
	propertiesField  = 6
	commandField     = 8
)

// Field numbers of KeyValue.
const keyField, valueField = 1, 2

// MasterProperty is the name of the property with Spark's master URL. It is spelled out here, because package fsm uses it
// through ForOutcome, and must not depend on package sparkconf.
const MasterProperty = "spark.master"

// LabelsProperty is the name of the property with the labels of a driver's task.
const LabelsProperty = "spark.mesos.driver.labels"

// ForOutcome returns the minimal spec that is kept in a driver's outcome. It records only whether the master began with
// spark://, because such a client expects other names of states; otherwise, it is nil. The result is part of the
// replicated state, so its encoding must never change.
func ForOutcome(spec []byte) []byte {
	const standalone = "spark://"
	if master, _ := Property(spec, MasterProperty); !bytes.HasPrefix(master, []byte(standalone)) {
		return nil
	}
	pair := protowire.AppendString(protowire.AppendTag(nil, keyField, protowire.BytesType), MasterProperty)
	pair = protowire.AppendString(protowire.AppendTag(pair, valueField, protowire.BytesType), standalone)
	return protowire.AppendBytes(protowire.AppendTag(nil, propertiesField, protowire.BytesType), pair)
}

// Property returns the value of the property key in spec, which is empty if the property is not set. The value aliases
// spec. ok is false if spec is malformed before the property.
func Property(spec []byte, key string) (value []byte, ok bool) {
	for len(spec) > 0 {
		number, content, size := nextField(spec)
		if size < 0 {
			return nil, false
		}
		if number == propertiesField && string(firstField(content, keyField)) == key {
			return firstField(content, valueField), true
		}
		spec = spec[size:]
	}
	return nil, true
}

// NameHasArguments reports whether the name in spec is a command line, as it is by default for a driver that runs one.
// Package fsm stores what follows from the result, so it must never change.
func NameHasArguments(spec []byte) bool {
	name, command := bytes.Fields(firstField(spec, nameField)), bytes.Fields(firstField(spec, commandField))
	return len(name) > 1 && len(command) > 0 && bytes.Equal(name[0], command[0])
}

// MainClass returns the main class in spec, or nil. The result aliases spec.
func MainClass(spec []byte) []byte { return firstField(spec, mainClassField) }

// AppendSettings appends the fields of spec to the buffer to, except for the name, the application resource, the main
// class, the arguments, the environment and the property omit. Submissions that differ only in those yield the same
// bytes. It returns nil if spec is malformed.
func AppendSettings(to, spec []byte, omit string) []byte {
	for len(spec) > 0 {
		number, content, size := nextField(spec)
		if size < 0 {
			return nil
		}
		// The fields to leave out are exactly those with lower numbers than the properties.
		if number > propertiesField || (number == propertiesField && string(firstField(content, keyField)) != omit) {
			to = append(to, spec[:size]...)
		}
		spec = spec[size:]
	}
	return to
}

// Filter returns a smaller spec with only the fields for which matches returns true. The resource, each environment
// variable and each property are tested separately, the latter two as encoded key-value pairs. All arguments are kept
// if any of them matches. The command is always kept, and all other fields are dropped. Filter returns spec itself if
// it is malformed.
func Filter(spec []byte, matches func(text []byte) bool) (kept []byte) {
	keepArgs := false
	for rest := spec; len(rest) > 0; {
		number, content, size := nextField(rest)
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
	// The first pass has shown that spec is well-formed, so size is positive.
	for keepArgs && len(spec) > 0 {
		number, _, size := nextField(spec)
		if number == argsField {
			kept = append(kept, spec[:size]...)
		}
		spec = spec[size:]
	}
	return kept
}

// firstField returns the content of the first field of message that has the wanted number, or nil.
func firstField(message []byte, wanted protowire.Number) []byte {
	for len(message) > 0 {
		number, content, size := nextField(message)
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

// nextField parses the field at the start of message. content is nil unless the field is length-delimited: a string, a
// message or a packed list. size is the length of the whole field with its tag, or negative if the field is malformed.
func nextField(message []byte) (number protowire.Number, content []byte, size int) {
	number, wireType, tagSize := protowire.ConsumeTag(message)
	switch {
	case tagSize < 0:
		return 0, nil, tagSize
	case wireType == protowire.BytesType:
		content, size = protowire.ConsumeBytes(message[tagSize:])
	default:
		size = protowire.ConsumeFieldValue(number, wireType, message[tagSize:])
	}
	if size < 0 {
		return 0, nil, size
	}
	return number, content, tagSize + size
}
