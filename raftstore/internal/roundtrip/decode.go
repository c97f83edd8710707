package roundtrip

import (
	"bytes"
	"encoding"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"reflect"
	"slices"
	"time"

	jsonv2 "github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
	jsonv1 "github.com/go-json-experiment/json/v1"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

// sameRules are the rules of encoding/json, except that the input is not validated in a pass of its own.
// Within a document that needs delegated, they turn that off.
var sameRules = jsonv2.JoinOptions(jsonv1.DefaultOptionsV1(), jsonv1.ReportErrorsWithLegacySemantics(false), jsonv2.WithUnmarshalers(nil))

// delegated returns rules that are like sameRules, but leave the subtle parts of a value to encoding/json.
func delegated() jsonv2.Options {
	return jsonv2.JoinOptions(sameRules, jsonv2.WithUnmarshalers(jsonv2.JoinUnmarshalers(
		jsonv2.UnmarshalFromFunc(decodeBytes),
		jsonv2.UnmarshalFromFunc(delegate[*any]),
		jsonv2.UnmarshalFromFunc(delegate[*json.Number]),
		jsonv2.UnmarshalFromFunc(delegate[json.Unmarshaler]),
		jsonv2.UnmarshalFromFunc(delegate[encoding.TextUnmarshaler]),
	)))
}

func delegate[T any](d *jsontext.Decoder, into T) error {
	if _, isTime := any(into).(*time.Time); isTime {
		return errors.ErrUnsupported // which selects the default
	}
	if v := reflect.ValueOf(into).Elem(); anymap.IsOrdered(v.Type()) {
		return decodeOrdered(d, v)
	}
	data, err := d.ReadValue()
	if err != nil {
		return err
	}
	return json.Unmarshal(data, into)
}

func decodeBytes(d *jsontext.Decoder, into *[]byte) error {
	data, err := d.ReadValue()
	if err != nil {
		return err
	}
	if data.Kind() != '"' || bytes.IndexByte(data, '\\') >= 0 {
		return json.Unmarshal(data, into)
	}
	*into, err = fromBase64(data[1 : len(data)-1])
	return err
}

// fromBase64 gives its result the capacity that encoding/json would.
func fromBase64(text []byte) ([]byte, error) {
	decoded := make([]byte, base64.StdEncoding.DecodedLen(len(text)))
	n, err := base64.StdEncoding.Decode(decoded, text)
	return decoded[:n], err
}

// DecodeMessage decodes what EncodeMessage of a codec with the same shape has returned. The value is the one that
// encoding/json would return. If ok is false, only Decode can tell whether the document is usable.
func (c Codec) DecodeMessage(data []byte) (v any, ok bool) {
	if c.simple != nil {
		if v = c.New(); c.DecodeSimple(data, v) {
			return v, true
		}
	}
	if c.rules == nil {
		return c.DecodeMember(data)
	}
	v = c.New()
	return v, jsonv2.Unmarshal(data, v, c.rules) == nil
}

// DecodeSimple is a shortcut for json.Unmarshal into a zero value. If it returns false, the value is still zero.
func (c Codec) DecodeSimple(data []byte, into any) bool {
	if c.simple == nil {
		return false
	}
	v := reflect.ValueOf(into).Elem()
	if rest, ok := c.simple.decode(data, v); ok && len(rest) == 0 {
		return true
	}
	v.SetZero()
	return false
}

// DecodeMember is like DecodeMessage, but always uses encoding/json. It treats the message as a member of a larger
// document, as earlier releases do.
func (c Codec) DecodeMember(data []byte) (v any, ok bool) {
	if c.typ.Name() == "" && c.typ.Kind() == reflect.Struct { // only on its own would it use the methods that it embeds
		list := reflect.New(reflect.ArrayOf(1, c.typ))
		err := json.Unmarshal(slices.Concat([]byte("["), data, []byte("]")), list.Interface())
		return list.Elem().Index(0).Addr().Interface(), err == nil
	}
	v = c.New()
	return v, json.Unmarshal(data, v) == nil
}

// unmarshal returns what encoding/json would for a document that was written with this shape.
func (c Codec) unmarshal(data []byte, shape string) (any, error) {
	if c.rules != nil && shape == c.shape {
		if v, ok := c.DecodeMessage(data); ok {
			return v, nil
		}
	}
	v := c.New()
	return v, json.Unmarshal(data, v)
}

// Decode decodes a document. It fails if a value that is not zero would be lost.
func (c Codec) Decode(data []byte, notes Notes) (any, error) {
	v, _, err := c.DecodeExact(data, notes)
	return v, err
}

// Restore gives a decoded value what JSON could not express.
func (n Notes) Restore(v any) error {
	if err := relink(reflect.ValueOf(v), n.Links); err != nil {
		return err
	}
	restoreEmpty(reflect.ValueOf(v), n.Empty)
	return nil
}

// CanStream reports whether DecodeStream can be used. It cannot for a type whose own methods decode a part of it: they
// need that part in one piece, and if they fail, a conversion needs the whole document.
func (c Codec) CanStream() bool { return c.streams }

// DecodeStream decodes a document of the codec's own shape without holding it in memory. It also returns what follows
// the document. The value is complete only after Notes.Restore.
func (c Codec) DecodeStream(from io.Reader) (v any, rest io.Reader, err error) {
	v = c.New()
	d := jsontext.NewDecoder(from, c.rules)
	err = jsonv2.UnmarshalDecode(d, v)
	return v, io.MultiReader(bytes.NewReader(d.UnreadBuffer()), from), err
}

// CutValue splits data after the JSON value that it starts with, and does not copy it.
func CutValue(data []byte) (value, rest []byte, err error) {
	d := jsontext.NewDecoder(bytes.NewBuffer(data), sameRules)
	_, err = d.ReadValue()
	return data[:d.InputOffset()], data[d.InputOffset():], err
}
