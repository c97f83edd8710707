package roundtrip

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"math"
	"reflect"
	"strconv"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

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
