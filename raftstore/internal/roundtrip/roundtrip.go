// Package roundtrip stores Go values with encoding/json, and detects what JSON would lose.
//
// Where a value might not survive, a writer decodes what it has encoded and compares the two. A reader whose types
// are those of another release goes by their description; see package schema. Where that cannot tell, it encodes what it has decoded
// and compares the two documents. The files format1*.go are for data without a description, and are frozen.
// What a document alone cannot tell the reader is in its Notes. The document itself is exactly what
// encoding/json writes, so a reader that ignores the notes can still use it.
//
// Types fall into overlapping classes, each of which allows a shortcut:
//
//	plain        a message needs no check, except for invalid UTF-8 (isPlain)
//	transparent  a state is checked by walking through it, without a copy (survey.go)
//	ordinary     go-json-experiment decodes it as encoding/json would (ordinary.go)
//	simple       a message is encoded and decoded without either library (simple.go)
package roundtrip

import (
	"bytes"
	"encoding/json"
	"errors"
	"reflect"
	"sync"

	jsonv2 "github.com/go-json-experiment/json"
)

// Notes accompany a document.
type Notes struct {
	// TypeHash is a hash of the writer's type and version. A reader with the same shape can skip
	// the check for lost data.
	TypeHash string `json:"shape,omitempty"`
	// Zero and Set name the fields whose JSON does not show whether they hold a value: a zero
	// struct has members, and a pointer to false looks like false.
	Zero []string `json:"zero,omitempty"`
	Set  []string `json:"set,omitempty"`
	// Binary names the fields that hold bytes, whose base64 looks like any other string.
	Binary []string `json:"binary,omitempty"`
	// Links restore what JSON cannot express.
	Links []Link `json:"links,omitempty"`
	// Empty restores the empty maps and slices that omitempty leaves out. Its keys are field names.
	Empty map[string]Empty `json:"empty,omitempty"`
}

// Codec encodes and decodes values of one type. Its methods take and return pointers to them.
type Codec struct {
	typ     reflect.Type
	shape   string
	version uint32
	plain   bool           // see isPlain
	rules   jsonv2.Options // nil unless the type is ordinary
	streams bool
	simple  *simple // nil unless the type is
	noNotes bool    // no value has any, apart from the shape
	warn    func(difference error)
}

// NewCodec returns the codec for a type in one version of a program.
func NewCodec(t reflect.Type, version uint32) Codec {
	c := Codec{typ: t, shape: shapeOf(t, version), version: version, warn: func(error) {}}
	c.plain = isPlain(t, map[reflect.Type]bool{})
	c.simple = simpleOf(t)
	c.noNotes = !mayHaveNotes(t, map[reflect.Type]bool{})
	if o := (ordinariness{seen: map[reflect.Type]bool{}}); !infoOf(t).decodes && o.accepts(t) {
		c.rules, c.streams = sameRules, !o.callsProgram
		if o.delegates {
			c.rules = delegated()
		}
	}
	return c
}

// New returns a pointer to a zero value.
func (c Codec) New() any { return reflect.New(c.typ).Interface() }

// WithWarning returns a codec that calls warn for the first value that a type's own JSON or text
// methods bring back different. Such a value is not an error.
func (c Codec) WithWarning(warn func(field string)) Codec {
	var once sync.Once
	c.warn = func(difference error) {
		if l, ok := errors.AsType[*loss](difference); ok {
			once.Do(func() { warn(l.at.String()) })
		}
	}
	return c
}

// TypeHash returns what the codec writes to Notes.Shape.
func (c Codec) TypeHash() string { return c.shape }

// WithSchemaID returns a codec whose shape is the id of a description. Its notes leave out what that tells the reader.
func (c Codec) WithSchemaID(id string) Codec {
	c.shape, c.noNotes = id, true
	return c
}

// Notes returns the notes for a message.
func (c Codec) Notes(v any) Notes {
	if c.noNotes {
		return Notes{TypeHash: c.shape}
	}
	notes := usageOf(reflect.ValueOf(v).Elem()).notes()
	notes.TypeHash = c.shape
	return notes
}

// EncodeMessage encodes a value that is only ever used in its decoded form, so it is enough that
// no information is lost: an int in an any may become a float64 of the same value, and shared
// pointers may become copies. If information is lost, it returns an error, and also the document
// if there is one.
func (c Codec) EncodeMessage(v any) ([]byte, error) {
	value := reflect.ValueOf(v).Elem()
	if c.simple != nil {
		if data, ok := c.simple.encode(value); ok {
			return data, nil
		}
	}
	if !c.plain { // a pointer would make encoding/json call other methods
		v = value.Interface()
	}
	data, err := json.Marshal(v)
	if err == nil && c.plain && !bytes.Contains(data, []byte(`\ufffd`)) && !bytes.Contains(data, []byte("\ufffd")) { // U+FFFD may stand for invalid UTF-8
		return data, nil
	}
	own := reflect.New(c.typ).Elem() // the checks call methods, which may change their receiver
	own.Set(value)
	return encodeMessage(own, data, err, c.warn)
}

func encodeMessage(v reflect.Value, data []byte, err error, warn func(error)) ([]byte, error) {
	if err != nil {
		return nil, locate(v, err)
	}
	c := &comparison{message: true, byValue: true}
	if err = c.check(v, data); err == nil && c.warning == nil {
		return data, nil
	}
	// Methods such as MarshalJSON of big.Int are only called through a pointer.
	if other, failed := json.Marshal(v.Addr().Interface()); failed == nil {
		if second := (&comparison{message: true}); second.check(v, other) == nil && (err != nil || second.warning == nil) {
			c, data, err = second, other, nil
		}
	}
	if err == nil {
		warn(c.warning)
	}
	return data, err
}

// check compares a message with what its JSON decodes to.
func (c *comparison) check(v reflect.Value, data []byte) error {
	decoded := reflect.New(v.Type())
	if err := json.Unmarshal(data, decoded.Interface()); err != nil {
		return locate(v, err)
	}
	return c.values(v, decoded.Elem())
}

var sharedCodecs sync.Map // by type

// CodecFor returns a codec for messages that are not stored, and so need no version.
func CodecFor(t reflect.Type) *Codec {
	c, ok := sharedCodecs.Load(t)
	if !ok {
		c, _ = sharedCodecs.LoadOrStore(t, new(NewCodec(t, 0)))
	}
	return c.(*Codec)
}

// Copy returns what a message would be after it was sent.
func (c Codec) Copy(v any) (any, error) {
	data, err := c.EncodeMessage(v)
	if err != nil {
		return nil, err
	}
	if copied, ok := c.DecodeMessage(data); ok {
		return copied, nil
	}
	return c.Decode(data, c.Notes(v))
}

// Dropped is a field that accepts any value and discards it. Types that embed it behave the same way.
type Dropped struct{}

// MarshalJSON returns null, which a field of any type reads as zero.
func (Dropped) MarshalJSON() ([]byte, error) { return []byte("null"), nil }

// UnmarshalJSON ignores the value.
func (*Dropped) UnmarshalJSON([]byte) error { return nil }

func (Dropped) dropped() {}

// dropper is implemented by the types that embed Dropped.
type dropper interface{ dropped() }

var (
	_ dropper          = Dropped{}
	_ json.Marshaler   = Dropped{}
	_ json.Unmarshaler = (*Dropped)(nil)
)
