package roundtrip

import (
	"bytes"
	"encoding"
	"encoding/base64"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"io"
	"reflect"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

// encoding/json defines what a document means. This file decodes with faster means where they are known to produce the
// identical value, and otherwise falls back to encoding/json. Identical includes the capacity of slices, which apply
// can observe through append; fromBase64 is the exception. Nodes may take different paths for the same document, and
// must not diverge.

// compatibleOptions make encoding/json/v2 follow the rules of encoding/json, except that the input is not validated
// in a pass of its own. When they are used within a document that has delegatingOptions, they turn the delegation off.
var compatibleOptions = jsonv2.JoinOptions(
	json.DefaultOptionsV1(), json.ReportErrorsWithLegacySemantics(false), jsonv2.WithUnmarshalers(nil),
)

// delegatingOptions returns options that are like compatibleOptions, but hand the types with subtle rules over to
// encoding/json.
func delegatingOptions() jsonv2.Options {
	return jsonv2.JoinOptions(compatibleOptions, jsonv2.WithUnmarshalers(jsonv2.JoinUnmarshalers(
		jsonv2.UnmarshalFromFunc(decodeBytes),
		jsonv2.UnmarshalFromFunc(delegate[*any]),
		jsonv2.UnmarshalFromFunc(delegate[*json.Number]),
		jsonv2.UnmarshalFromFunc(delegate[json.Unmarshaler]),
		jsonv2.UnmarshalFromFunc(delegate[encoding.TextUnmarshaler]),
	)))
}

// delegate decodes the next value of d with encoding/json. Times and ordered maps have methods too, but are known to be
// safe, and stay with d.
func delegate[T any](d *jsontext.Decoder, into T) error {
	if _, isTime := any(into).(*time.Time); isTime {
		return errors.ErrUnsupported // makes encoding/json/v2 use its default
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

// decodeBytes decodes a []byte as encoding/json does. It handles plain base64 itself, and delegates anything else.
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

// fromBase64 decodes text into a slice with the capacity that encoding/json gave it in Go 1.26, so that earlier entries
// replay as they did. Since Go 1.27, encoding/json rounds that capacity up.
func fromBase64(text []byte) ([]byte, error) {
	decoded := make([]byte, base64.StdEncoding.DecodedLen(len(text)))
	n, err := base64.StdEncoding.Decode(decoded, text)
	return decoded[:n], err
}

// DecodeMessage decodes what EncodeMessage of a codec with the same type hash has returned. The value is the one that
// encoding/json would return. If ok is false, only Decode can tell whether the document is usable.
func (c Codec) DecodeMessage(data []byte) (v any, ok bool) {
	if c.fast != nil {
		if v = c.New(); c.DecodeSimple(data, v) {
			return v, true
		}
	}
	if c.options == nil {
		return c.DecodeMember(data)
	}
	v = c.New()
	return v, jsonv2.Unmarshal(data, v, c.options) == nil
}

// DecodeSimple is a fast path for json.Unmarshal into a zero value, for simple types. If it returns false, the value is
// still zero, and the caller must use another decoder.
func (c Codec) DecodeSimple(data []byte, into any) bool {
	if c.fast == nil || (!c.plain && ExceedsDepth(data, maxScanDepth)) { // only the input limits the depth within an any
		return false
	}
	v := reflect.ValueOf(into).Elem()
	if rest, ok := c.fast.decode(data, v); ok && len(rest) == 0 {
		return true
	}
	v.SetZero()
	return false
}

// DecodeWithoutV2Methods decodes a message whose type would be simple but for the methods that are new in Go 1.27.
// Release 0.9.0 has written and read such messages without them.
func (c Codec) DecodeWithoutV2Methods(data []byte) (v any, ok bool) {
	if c.fast != nil || c.fastV1 == nil {
		return nil, false
	}
	c.fast, v = c.fastV1, c.New()
	return v, c.DecodeSimple(data, v)
}

// DecodeMember is like DecodeMessage, but always uses encoding/json. It treats the message as a member of a larger
// document, as earlier releases do.
func (c Codec) DecodeMember(data []byte) (v any, ok bool) {
	if c.typ.Name() == "" && c.typ.Kind() == reflect.Struct {
		// encoding/json calls the methods that an unnamed struct embeds only at the top level, so put it in an array.
		list := reflect.New(reflect.ArrayOf(1, c.typ))
		err := json.Unmarshal(slices.Concat([]byte("["), data, []byte("]")), list.Interface())
		return list.Elem().Index(0).Addr().Interface(), err == nil
	}
	v = c.New()
	return v, json.Unmarshal(data, v) == nil
}

// unmarshal returns what encoding/json would for a document that was written with this type hash. The faster decoders
// are only used for the codec's own hash.
func (c Codec) unmarshal(data []byte, typeHash string) (any, error) {
	if c.options != nil && typeHash == c.typeHash {
		if v, ok := c.DecodeMessage(data); ok {
			return v, nil
		}
	}
	v := c.New()
	return v, json.Unmarshal(data, v)
}

// Decode decodes a document that any type may have written, and applies its notes. It fails if a non-zero value would
// be lost.
func (c Codec) Decode(data []byte, notes Notes) (any, error) {
	v, _, err := c.DecodeExact(data, notes)
	return v, err
}

// Restore gives the decoded value that v points to what JSON could not express: its zones, links and empty collections.
func (n Notes) Restore(v any) error {
	if n.Offsets {
		FixZones(v)
	}
	if err := relink(reflect.ValueOf(v), slices.Concat(n.Links, n.KeyZones)); err != nil {
		return err
	}
	restoreEmpty(reflect.ValueOf(v), n.Empty)
	return nil
}

// CanStream reports whether DecodeStream can be used. It cannot for a type that is not ordinary, or that is partly
// decoded by the program's own methods. Those need their part in one piece, and if they fail, a conversion needs the
// whole document.
func (c Codec) CanStream() bool { return c.canStream }

// DecodeStream decodes a document with the codec's own type hash without holding its JSON in memory. It also returns a
// reader for what follows the document, even after an error. The value is complete only after Notes.Restore.
func (c Codec) DecodeStream(from io.Reader) (v any, rest io.Reader, err error) {
	v = c.New()
	d := jsontext.NewDecoder(from, c.options)
	err = jsonv2.UnmarshalDecode(d, v, jsonv2.WithUnmarshalers(jsonv2.UnmarshalFromFunc(c.decodeOuter)))
	return v, io.MultiReader(bytes.NewReader(d.UnreadBuffer()), from), err
}

// decodeOuter decodes a value that lies in no collection of the state. That is where the large maps usually are.
// It could not be given an unexported struct that is embedded under a JSON name, but a type with one cannot be streamed.
func (c Codec) decodeOuter(d *jsontext.Decoder, into any) error {
	v := reflect.ValueOf(into).Elem()
	switch info := infoOf(v.Type()); {
	case info.custom():
	case info.kind == reflect.Struct || info.kind == reflect.Pointer:
		return errors.ErrUnsupported // makes encoding/json/v2 go on with what it contains
	case v.Kind() == reflect.Map && v.IsNil() && info.key().kind == reflect.String && !info.key().custom() && d.PeekKind() == '{':
		return c.decodeMap(d, v)
	}
	return jsonv2.UnmarshalDecode(d, into, c.options)
}

// decodeMap decodes an object into the Go map m, whose keys are plain strings. It makes the map only once it knows the size, because
// a map that grows reads all of its keys again and again, in random order.
func (c Codec) decodeMap(d *jsontext.Decoder, m reflect.Value) error {
	if _, err := d.ReadToken(); err != nil {
		return err
	}
	var keys []string
	var blocks []reflect.Value // slices of values; see pieceSize
	t := m.Type().Elem()
	fast, maxBlock := infoOf(t).fastDecoder(), int(pieceSize/(t.Size()+1))
	for free := 0; d.PeekKind() != '}'; free-- {
		key, err := d.ReadToken()
		if err != nil {
			return err
		}
		if free == 0 {
			free = min(len(keys), maxBlock) + 1
			blocks = append(blocks, reflect.MakeSlice(reflect.SliceOf(t), free, free))
		}
		keys = append(keys, key.String())
		block := blocks[len(blocks)-1]
		if err := decodeEntry(d, ":", block.Index(block.Len()-free), fast, c.options); err != nil {
			return err
		}
	}
	m.Set(reflect.MakeMapWithSize(m.Type(), len(keys)))
	key := reflect.New(m.Type().Key()).Elem()
	for i, block := range blocks {
		blocks[i] = reflect.Value{} // lets the garbage collector free the block
		for j := 0; j < block.Len() && len(keys) > 0; j++ {
			key.SetString(keys[0])
			m.SetMapIndex(key, block.Index(j))
			keys = keys[1:]
		}
	}
	_, err := d.ReadToken()
	return err
}

// CutValue splits data after the JSON value that it starts with. It validates the value, but does not copy it.
func CutValue(data []byte) (value, rest []byte, err error) {
	d := jsontext.NewDecoder(bytes.NewBuffer(data), compatibleOptions)
	_, err = d.ReadValue()
	return data[:d.InputOffset()], data[d.InputOffset():], err
}
