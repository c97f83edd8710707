// Package protovalue stores generated protobuf messages in the states, commands and results of raftstore.Replicate.
// Declare a Message[*pb.Order] where you would have a *pb.Order:
//
//	order := s.Orders[id].Decode()
//	order.Paid = true
//	s.Orders[id] = protovalue.Encode(order)
//
// Equal messages get the same encoding in every build, so idempotency keys and raftstore.Store.Verify can rely on it.
// Fields are stored by number, so they can be renamed. Those that a release doesn't know are kept.
// Those fields and the content of an Any keep their bytes, so they are only equal if their writers encoded them alike.
package protovalue

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"reflect"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Message is an immutable copy of a message. M is a pointer to a type that protoc-gen-go has generated.
// The zero value holds nil, which is not the same as an empty message. Use == to compare two values.
type Message[M proto.Message] struct {
	wire    string          // the canonical encoding; a string, so that Message is comparable
	present bool            // tells an empty message from nil
	invalid *invalidMessage `json:"-"` // set instead of the other fields if Encode has failed
}

// invalidMessage holds a message that cannot be encoded. Encode returns no error, so the error is deferred to
// MarshalJSON. A state keeps the message until the program corrects it.
type invalidMessage struct {
	message proto.Message
	err     error
}

// Encode returns a copy of a message. If that cannot be stored, for example because a string is not valid UTF-8, raftstore
// reports ErrDataLoss for the command or the snapshot that contains it.
func Encode[M proto.Message](message M) Message[M] {
	if any(message) == nil || !message.ProtoReflect().IsValid() {
		return Message[M]{}
	}
	var m Message[M]
	wire, err := proto.MarshalOptions{AllowPartial: true}.Marshal(message)
	if err == nil {
		err = checkCompatible(message.ProtoReflect().Descriptor(), wire, 0)
	}
	if err == nil {
		err = m.set(encodeMessage(message.ProtoReflect())) // only the message itself has the types of its extensions
	}
	if err != nil {
		m.invalid = &invalidMessage{proto.Clone(message), err}
	}
	return m
}

// Decode returns a new copy of the message, or nil for the zero value. To keep a change to that copy, Encode it again.
func (m Message[M]) Decode() M {
	var message M
	switch {
	case m.invalid != nil:
		message = proto.Clone(m.invalid.message).(M)
	case m.present:
		message = message.ProtoReflect().Type().New().Interface().(M)
		withExtensions := proto.UnmarshalOptions{AllowPartial: true}
		// set has only checked the encoding with extensions as unknown fields. If one does not decode, keep it unknown.
		if withExtensions.Unmarshal([]byte(m.wire), message) != nil {
			_ = unmarshalOptions.Unmarshal([]byte(m.wire), message) // can't fail: set has done the same
		}
	}
	return message
}

// String formats the message for people. The text may vary between builds, so don't use it in apply.
func (m Message[M]) String() string { return fmt.Sprint(m.Decode()) }

// MarshalJSON returns null, or an object whose member "protobuf" has the message's wire format in base64.
func (m Message[M]) MarshalJSON() ([]byte, error) {
	switch {
	case m.invalid != nil:
		return nil, m.invalid.err
	case !m.present:
		return []byte("null"), nil
	}
	return append(base64.StdEncoding.AppendEncode([]byte(`{"protobuf":"`), []byte(m.wire)), `"}`...), nil
}

// UnmarshalJSON reads what MarshalJSON has written. It fails if a field of M cannot hold the value with its number.
func (m *Message[M]) UnmarshalJSON(data []byte) error {
	if string(data) == "null" {
		*m = Message[M]{}
		return nil
	}
	var stored struct{ Protobuf []byte }
	if json.Unmarshal(data, &stored) != nil || stored.Protobuf == nil {
		return fmt.Errorf("protovalue: the value for a %v was not written by a protovalue.Message", reflect.TypeFor[M]())
	}
	return m.set(stored.Protobuf)
}

// set checks wire, and stores its canonical encoding. It does so even for a stored message, because its writer could
// not sort the contents of the fields that it didn't know.
func (m *Message[M]) set(wire []byte) error {
	t, err := generatedType(reflect.TypeFor[M]())
	if err == nil {
		wire, err = canonicalize(t, wire)
	}
	if err != nil {
		return fmt.Errorf("protovalue: %w", err)
	}
	*m = Message[M]{wire: string(wire), present: true}
	return nil
}

// generatedType returns the message type for t, which must be a pointer to a generated message.
func generatedType(t reflect.Type) (protoreflect.MessageType, error) {
	if t.Kind() != reflect.Pointer || t.Elem().PkgPath() == "google.golang.org/protobuf/types/dynamicpb" {
		return nil, fmt.Errorf("%v is not a generated message type; for messages of several types, use a oneof or *anypb.Any", t)
	}
	return reflect.Zero(t).Interface().(proto.Message).ProtoReflect().Type(), nil
}
