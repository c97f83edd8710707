package roundtrip

import (
	"bytes"
	"encoding"
	"encoding/base64"
	"encoding/json"
	"math"
	"reflect"
	"slices"
	"strconv"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

// simple describes a type that consists of booleans, numbers, strings, bytes and times, in structs and slices or behind
// pointers. Most commands and results have such a type, and a JSON library spends more time on setting up a small value
// than on the value itself. So simple_encode.go and simple_decode.go handle their common forms, exactly as
// encoding/json would. They give up at anything else, and the libraries remain the definition of the format.
type simple struct {
	kind   reflect.Kind
	time   bool
	bytes  bool
	text   bool
	bits   int     // of a number
	elem   *simple // of a pointer, slice or Go map, or the entry of an ordered map
	fields []simpleField
}

type simpleField struct {
	*simple
	key                 string // with quotes and colon
	index               []int
	omitEmpty, omitZero bool
}

// purpose is what a description is used for. One that only has to work in one direction covers more types.
type purpose int

const (
	forRoundTrips purpose = iota
	forWriting            // also ordered maps
	forReading            // also ordered maps, Go maps with string keys, and types with UnmarshalText, whose values need not survive
)

// simpleOf returns nil unless the type is simple.
func simpleOf(t reflect.Type) *simple { return simpleFor(forRoundTrips, t) }

// simpleFor is like simpleOf. outer lists the types that contain t.
func simpleFor(use purpose, t reflect.Type, outer ...reflect.Type) *simple {
	s := &simple{kind: anymap.Kind(t), time: t == timeType, bytes: isBytes(t)}
	s.text = use == forReading && readsText(t)
	if s.time || s.text {
		return s
	}
	if !infoOf(t).transparent || slices.Contains(outer, t) {
		return nil
	}
	zero := reflect.Zero(t)
	switch {
	case zero.CanInt() || zero.CanUint() || zero.CanFloat():
		s.bits = t.Bits()
	case s.kind == reflect.Bool || s.kind == reflect.String || s.bytes:
	case s.kind == reflect.Struct:
		return s.withFields(use, infoOf(t).layout, append(outer, t))
	case use.coversElements(t):
		s.elem = simpleFor(use, anymap.JSONType(t).Elem(), append(outer, t)...)
		if s.elem == nil {
			return nil
		}
	default:
		return nil
	}
	return s
}

func (p purpose) coversElements(t reflect.Type) bool {
	if t.Kind() == reflect.Slice {
		return t.Elem().Kind() != reflect.Uint8
	}
	if t.Kind() == reflect.Map {
		return p == forReading && t.Key() == reflect.TypeFor[string]()
	}
	return t.Kind() == reflect.Pointer || (p != forRoundTrips && anymap.IsOrdered(t))
}

// readsText reports whether encoding/json hands a string to the type's UnmarshalText.
func readsText(t reflect.Type) bool {
	p := reflect.PointerTo(t)
	return t.Name() != "" && p.Implements(reflect.TypeFor[encoding.TextUnmarshaler]()) && !implements[json.Unmarshaler](t)
}

func (s *simple) withFields(use purpose, layout []placedField, outer []reflect.Type) *simple {
	for _, f := range layout {
		part := simpleFor(use, f.Type, outer...)
		if part == nil {
			return nil
		}
		s.fields = append(s.fields, simpleField{part, `"` + f.key + `":`, f.Index, f.omitEmpty, f.omitZero})
	}
	return s
}

// verbatim has the bytes that stand for themselves in the strings that encoding/json writes.
var verbatim = func() (is [256]bool) {
	for c := ' '; c <= '~'; c++ {
		is[c] = c != '"' && c != '\\' && c != '<' && c != '>' && c != '&'
	}
	return is
}()

// verbatimPrefix returns the number of such bytes at the start of a text.
func verbatimPrefix[T string | []byte](text T) int {
	for i := range len(text) {
		if !verbatim[text[i]] {
			return i
		}
	}
	return len(text)
}

// scratch has buffers in which values are encoded, so that the result can be allocated with its exact size.
var scratch = sync.Pool{New: func() any { return new([4 << 10]byte) }}

// encode returns the JSON of a value that is sure to survive it. Otherwise, ok is false.
func (s *simple) encode(v reflect.Value) (data []byte, ok bool) {
	buffer := scratch.Get().(*[4 << 10]byte)
	defer scratch.Put(buffer)
	data, ok = s.append(buffer[:0], v)
	if cap(data) > len(buffer) { // it has moved to memory of its own
		return data, ok
	}
	return bytes.Clone(data), ok
}

func (s *simple) append(b []byte, v reflect.Value) (_ []byte, ok bool) {
	switch {
	case s.time:
		return appendTime(b, timeOf(v))
	case s.kind == reflect.Struct:
		return s.appendFields(b, v)
	case s.kind == reflect.String:
		return appendString(b, v.String())
	case s.kind == reflect.Bool:
		return strconv.AppendBool(b, v.Bool()), true
	case v.CanInt():
		return strconv.AppendInt(b, v.Int(), 10), true
	case v.CanUint():
		return strconv.AppendUint(b, v.Uint(), 10), true
	case v.CanFloat():
		size := math.Abs(v.Float())
		return strconv.AppendFloat(b, v.Float(), 'f', -1, s.bits), size == 0 || 1e-5 < size && size < 1e20 // others may get an exponent
	case anymap.IsNil(v):
		return append(b, "null"...), true
	case s.bytes:
		b = base64.StdEncoding.AppendEncode(append(b, '"'), v.Bytes())
		return append(b, '"'), true
	case s.kind == reflect.Map:
		return s.appendEntries(b, v)
	case s.kind == reflect.Pointer:
		return s.elem.append(b, v.Elem())
	}
	return s.appendElements(b, v)
}

func appendTime(b []byte, t time.Time) ([]byte, bool) {
	b, err := t.AppendText(append(b, '"'))
	_, offset := t.Zone()
	return append(b, '"'), err == nil && offset%60 == 0 // the text has only whole minutes
}

func appendString(b []byte, text string) ([]byte, bool) {
	if verbatimPrefix(text) == len(text) {
		b = append(append(b, '"'), text...)
		return append(b, '"'), true
	}
	quoted, _ := json.Marshal(text) // can't fail
	return append(b, quoted...), utf8.ValidString(text)
}

func (s *simple) appendFields(b []byte, v reflect.Value) (_ []byte, ok bool) {
	b = append(b, '{')
	start := len(b)
	for i := range s.fields {
		f := &s.fields[i]
		part := v.FieldByIndex(f.index)
		if f.omits(part) {
			continue
		}
		if len(b) > start {
			b = append(b, ',')
		}
		if b, ok = f.append(append(b, f.key...), part); !ok {
			return nil, false
		}
	}
	return append(b, '}'), true
}

func (f *simpleField) omits(v reflect.Value) bool {
	switch {
	case f.omitZero && f.time:
		return timeOf(v).IsZero()
	case f.omitEmpty && f.kind == reflect.Slice:
		return v.Len() == 0
	}
	return (f.omitZero || (f.omitEmpty && v.Kind() != reflect.Struct)) && v.IsZero()
}

func (s *simple) appendEntries(b []byte, m reflect.Value) ([]byte, bool) {
	b = append(b, '[')
	start := len(b)
	complete := anymap.ScanEntries(m, func(entry reflect.Value) (ok bool) {
		if len(b) > start {
			b = append(b, ',')
		}
		b, ok = s.elem.append(b, entry)
		return ok
	})
	return append(b, ']'), complete
}

func (s *simple) appendElements(b []byte, v reflect.Value) (_ []byte, ok bool) {
	b = append(b, '[')
	for i := range v.Len() {
		if i > 0 {
			b = append(b, ',')
		}
		if b, ok = s.elem.append(b, v.Index(i)); !ok {
			return nil, false
		}
	}
	return append(b, ']'), true
}

// decode reads a value in the form that append writes, and returns what follows it. v must be zero and addressable.
func (s *simple) decode(data []byte, v reflect.Value) (rest []byte, ok bool) {
	switch {
	case s.time || s.text:
		text, rest, ok := cutVerbatim(data)
		return rest, ok && v.Addr().Interface().(encoding.TextUnmarshaler).UnmarshalText(text) == nil
	case s.kind == reflect.Struct:
		return s.decodeFields(data, v)
	case s.kind == reflect.String:
		return decodeString(data, v)
	case s.kind == reflect.Bool:
		v.SetBool(hasPrefix(data, "true"))
		return skip(data, strconv.FormatBool(v.Bool()))
	case s.bits > 0:
		return s.decodeNumber(data, v)
	case hasPrefix(data, "null"):
		return skip(data, "null")
	case s.bytes:
		text, rest, ok := cutVerbatim(data)
		decoded, err := fromBase64(text)
		v.SetBytes(decoded)
		return rest, ok && err == nil
	case v.Kind() == reflect.Map:
		return s.decodeMembers(data, v)
	case s.kind == reflect.Map:
		return s.decodeEntries(data, v)
	case s.kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		return s.elem.decode(data, v.Elem())
	}
	return s.decodeElements(data, v)
}

func hasPrefix(data []byte, prefix string) bool {
	return len(data) >= len(prefix) && string(data[:len(prefix)]) == prefix
}

func skip(data []byte, prefix string) (rest []byte, found bool) {
	if !hasPrefix(data, prefix) {
		return data, false
	}
	return data[len(prefix):], true
}

// cutVerbatim reads a string that consists of verbatim bytes.
func cutVerbatim(data []byte) (text, rest []byte, ok bool) {
	data, opened := skip(data, `"`)
	n := verbatimPrefix(data)
	rest, closed := skip(data[n:], `"`)
	return data[:n], rest, opened && closed
}

func decodeString(data []byte, v reflect.Value) ([]byte, bool) {
	if text, rest, ok := cutVerbatim(data); ok {
		v.SetString(string(text))
		return rest, true
	}
	for i := 1; i < len(data); i++ {
		switch data[i] {
		case '\\':
			i++
		case '"':
			text, err := jsontext.AppendUnquote(nil, data[:i+1])
			v.SetString(string(text))
			return data[i+1:], err == nil
		}
	}
	return nil, false
}

func (s *simple) decodeNumber(data []byte, v reflect.Value) (rest []byte, ok bool) {
	rest, _ = skip(data, "-")
	if len(rest) > 1 && rest[0] == '0' && isDigit(rest[1]) {
		return nil, false
	}
	rest, ok = skipDigits(rest)
	if ok && hasPrefix(rest, ".") {
		rest, ok = skipDigits(rest[1:])
	}
	text := string(data[:len(data)-len(rest)])
	switch {
	case v.CanInt():
		n, err := strconv.ParseInt(text, 10, s.bits)
		v.SetInt(n)
		return rest, ok && err == nil
	case v.CanUint():
		n, err := strconv.ParseUint(text, 10, s.bits)
		v.SetUint(n)
		return rest, ok && err == nil
	}
	n, err := strconv.ParseFloat(text, s.bits)
	v.SetFloat(n)
	return rest, ok && err == nil
}

func isDigit(b byte) bool { return '0' <= b && b <= '9' }

func skipDigits(data []byte) (rest []byte, found bool) {
	for rest = data; len(rest) > 0 && isDigit(rest[0]); {
		rest = rest[1:]
	}
	return rest, len(rest) < len(data)
}

// decodeFields expects the members in the order of the fields. Any of them may be missing.
func (s *simple) decodeFields(data []byte, v reflect.Value) ([]byte, bool) {
	data, ok := skip(data, "{")
	separator := ""
	for i := 0; ok && i < len(s.fields); i++ {
		f := &s.fields[i]
		member, separated := skip(data, separator)
		if value, named := skip(member, f.key); separated && named {
			data, ok = f.decode(value, v.FieldByIndex(f.index))
			separator = ","
		}
	}
	data, closed := skip(data, "}")
	return data, ok && closed
}

func (s *simple) decodeMembers(data []byte, m reflect.Value) ([]byte, bool) {
	anymap.Make(m)
	if rest, empty := skip(data, "{}"); empty {
		return rest, true
	}
	key, value := reflect.New(m.Type().Key()).Elem(), reflect.New(m.Type().Elem()).Elem()
	data, ok := skip(data, "{")
	for ok {
		if data, ok = decodeString(data, key); !ok || !hasPrefix(data, ":") {
			return nil, false
		}
		value.SetZero()
		if data, ok = s.elem.decode(data[1:], value); !ok {
			return nil, false
		}
		m.SetMapIndex(key, value)
		data, ok = skip(data, ",")
	}
	data, closed := skip(data, "}")
	return data, closed && m.Len() > 0
}

func (s *simple) decodeEntries(data []byte, m reflect.Value) ([]byte, bool) {
	anymap.Make(m)
	if rest, empty := skip(data, "[]"); empty {
		return rest, true
	}
	t := anymap.JSONType(m.Type()).Elem()
	data, ok := skip(data, "[")
	for ok {
		entry := reflect.New(t).Elem()
		data, ok = s.elem.decode(data, entry)
		if !ok || anymap.AddEntry(m, entry) != nil {
			return nil, false
		}
		data, ok = skip(data, ",")
	}
	data, closed := skip(data, "]")
	return data, closed && anymap.Len(m) > 0
}

// decodeElements grows the slice as encoding/json does, because apply can observe its capacity through append.
func (s *simple) decodeElements(data []byte, v reflect.Value) ([]byte, bool) {
	if rest, empty := skip(data, "[]"); empty {
		v.Set(reflect.MakeSlice(v.Type(), 0, 0))
		return rest, true
	}
	data, ok := skip(data, "[")
	for i := 0; ok; i++ {
		v.Grow(1)
		v.SetLen(i + 1)
		if data, ok = s.elem.decode(data, v.Index(i)); !ok {
			return nil, false
		}
		data, ok = skip(data, ",")
	}
	data, closed := skip(data, "]")
	return data, closed && v.Len() > 0
}
