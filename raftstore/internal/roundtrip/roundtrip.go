// Package roundtrip stores Go values with encoding/json, and detects what JSON would lose.
//
// A writer decodes what it has encoded and compares the two values. A reader, whose types may be
// those of another release, encodes what it has decoded and compares the two documents. What a
// document alone cannot tell the reader is in its Notes. The document itself is exactly what
// encoding/json writes, so a reader that ignores the notes can still use it.
package roundtrip

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"reflect"
	"slices"
	"sync"
)

// Notes accompany a document.
type Notes struct {
	// Shape is a hash of the writer's type and version. A reader with the same shape can skip
	// the check for lost data.
	Shape string `json:"shape,omitempty"`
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
	typ      reflect.Type
	shape    string
	plain    bool // see isPlain
	ordinary bool // see isOrdinary
	noNotes  bool // no value has any, apart from the shape
	warn     func(difference error)
}

// NewCodec returns the codec for a type in one version of a program.
func NewCodec(t reflect.Type, version uint32) Codec {
	c := Codec{typ: t, shape: shapeOf(t, version), warn: func(error) {}}
	c.plain = isPlain(t, map[reflect.Type]bool{})
	c.ordinary = isOrdinary(t, map[reflect.Type]bool{})
	c.noNotes = c.ordinary && !mayContain(t, field.mayBeNoted, true, map[reflect.Type]bool{})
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

// Shape returns what the codec writes to Notes.Shape.
func (c Codec) Shape() string { return c.shape }

// Notes returns the notes for a message.
func (c Codec) Notes(v any) Notes {
	if c.noNotes {
		return Notes{Shape: c.shape}
	}
	notes := usageOf(reflect.ValueOf(v).Elem()).notes()
	notes.Shape = c.shape
	return notes
}

// EncodeMessage encodes a value that is only ever used in its decoded form, so it is enough that
// no information is lost: an int in an any may become a float64 of the same value, and shared
// pointers may become copies. If information is lost, it returns an error, and also the document
// if there is one.
func (c Codec) EncodeMessage(v any) ([]byte, error) {
	value := reflect.ValueOf(v).Elem()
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

// EncodeState is like WriteState, but returns the document.
func (c Codec) EncodeState(v any) ([]byte, Notes, error) {
	var b Buffer
	notes, err := c.WriteState(&b, v)
	return b.Take(), notes, err
}

// IsLoss reports whether an error is about a value, as opposed to the writer that it was sent to.
func IsLoss(err error) bool { return errors.As(err, new(*loss)) }

// stateWriter keeps a copy of what it writes.
type stateWriter struct {
	to         io.Writer
	kept       Buffer
	references int // an estimate
	err        error
}

func (w *stateWriter) Write(p []byte) (int, error) {
	if _, w.err = w.to.Write(p); w.err != nil {
		return 0, w.err
	}
	w.references += min(bytes.Count(p, []byte("{"))+bytes.Count(p, []byte("[")), len(p)/16)
	return w.kept.Write(p)
}

// WriteState writes a value whose decoded form must behave exactly like the original. If it fails,
// the caller must discard the output. Between the steps of the check, an empty write gives the writer
// a chance to stop it.
func (c Codec) WriteState(to io.Writer, v any) (Notes, error) {
	original, decoded := reflect.ValueOf(v), reflect.New(c.typ)
	w := &stateWriter{to: to}
	err := encode(w, original)
	if w.err != nil {
		return Notes{}, w.err
	}
	if err == nil {
		err = json.Unmarshal(w.kept.Take(), decoded.Interface())
	}
	if err != nil {
		return Notes{}, locate(original.Elem(), err)
	}
	if _, err := to.Write(nil); err != nil {
		return Notes{}, err
	}
	found, err := compareStates(original, decoded, w.references)
	if err == nil {
		_, err = to.Write(nil)
	}
	if err == nil {
		err = tryLinks(original, decoded, found)
	}
	if err != nil {
		return Notes{}, err
	}
	c.warn(found.warning)
	notes := c.Notes(v)
	notes.Links, notes.Empty = found.restore, findEmpty(original, found.empty)
	if found.warning != nil && len(notes.Empty) > 0 {
		tryEmpty(original, decoded, found, notes.Empty)
	}
	return notes, nil
}

// tryLinks checks that the links that a comparison has found make the copy complete.
func tryLinks(original, decoded reflect.Value, found *comparison) error {
	if err := relink(decoded, found.restore); err != nil || !slices.ContainsFunc(found.restore, Link.intricate) {
		return err
	}
	again := &comparison{shared: found.shared}
	err := again.states(original, decoded)
	if err == nil && len(again.restore) > 0 {
		return again.restore[0].failed()
	}
	return err
}

// tryEmpty is for a copy that differs from the original, so that a walk may meet its fields in another order.
// If that leaves an empty field nil, all fields of that name are restored as empty, which is safe to write to.
func tryEmpty(original, decoded reflect.Value, found *comparison, empty map[string]Empty) {
	restoreEmpty(decoded, empty)
	again := &comparison{shared: found.shared}
	_ = again.states(original, decoded) // losses have been ruled out
	for name := range again.empty {
		empty[name] = Empty{Count: empty[name].Count}
	}
}

// Decode decodes a document. It fails if a value that is not zero would be lost.
func (c Codec) Decode(data []byte, notes Notes) (any, error) {
	v, _, err := c.DecodeExact(data, notes)
	return v, err
}

// DecodeExact is like Decode. It also reports whether the document appears to have been written from
// exactly this type: it has no extra or missing members.
func (c Codec) DecodeExact(data []byte, notes Notes) (v any, exact bool, err error) {
	v, data = c.New(), bytes.TrimSpace(data)
	err = json.Unmarshal(data, v)
	switch mismatch := errors.As(err, new(*json.UnmarshalTypeError)); {
	case mismatch && notes.Shape == "": // readers that predate notes also reject this document
		_, lost := findLoss(reflect.ValueOf(v), data, notes)
		err = cmp.Or(lost, err)
	case mismatch, err == nil && notes.Shape != c.shape: // Unmarshal skips a value of the wrong type, which may have been zero
		exact, err = findLoss(reflect.ValueOf(v), data, notes)
	}
	if err == nil {
		err = relink(reflect.ValueOf(v), notes.Links)
	}
	if err != nil {
		return v, false, err
	}
	restoreEmpty(reflect.ValueOf(v), notes.Empty)
	return v, exact || notes.Shape == c.shape, nil
}

// MayBeExact is a quick test that returns false only if DecodeExact would. data must be valid JSON, or empty.
func (c Codec) MayBeExact(data []byte, notes Notes) bool {
	data = bytes.TrimSpace(data)
	return notes.Shape == c.shape || len(data) > 0 && mayWrite(c.typ, data)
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
