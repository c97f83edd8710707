package roundtrip

import (
	"bytes"
	"encoding/json"
	"io"
	"reflect"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

// json.Marshal builds its output in one growing buffer. For a state of hundreds of megabytes, copying that buffer
// stalls the whole process; see pieceSize. This file produces the same bytes in pieces.

const (
	// largeValueParts is the number of fields, elements and entries above which a value is encoded part by part.
	largeValueParts = 1000
	// maxSplitDepth is the depth beyond which values are left to encoding/json whatever their size, so that it gets to
	// report cycles.
	maxSplitDepth = 16
)

// encoder writes the same bytes as json.Marshal. It writes the punctuation of large maps, slices and structs itself,
// and leaves their small parts to a fastCodec or to encoding/json.
type encoder struct {
	to      io.Writer
	pending bytes.Buffer  // output that has not been flushed
	json    *json.Encoder // writes to pending
	err     error         // the first error, after which nothing more is written
}

// encode writes the JSON of v.
func encode(to io.Writer, v reflect.Value) error {
	e := &encoder{to: to}
	e.json = json.NewEncoder(&e.pending)
	e.value(v, 0)
	e.flush()
	return e.err
}

// flush passes the pending output on to e.to, unless there has been an error.
func (e *encoder) flush() {
	if e.err == nil {
		_, e.err = e.pending.WriteTo(e.to)
	}
}

// value writes v, part by part if it is large.
func (e *encoder) value(v reflect.Value, depth int) {
	switch {
	case depth > maxSplitDepth || !isLarge(v):
		e.whole(v)
	case anymap.IsOrdered(v.Type()):
		e.orderedEntries(v, depth+1)
	case v.Kind() == reflect.Struct:
		e.fields(v, depth+1)
	case v.Kind() == reflect.Map:
		e.entries(v, depth+1)
	case v.Kind() == reflect.Slice || v.Kind() == reflect.Array:
		for i := 0; i < v.Len() && e.err == nil; i++ {
			e.writeSeparator(i, '[')
			e.value(v.Index(i), depth+1)
		}
		e.pending.WriteByte(']')
	default:
		e.value(v.Elem(), depth+1)
	}
	if e.pending.Len() >= pieceSize/4 {
		e.flush()
	}
}

// writeSeparator writes what precedes part i of an object or array: the opening bracket, or a comma.
func (e *encoder) writeSeparator(i int, opening byte) {
	if i > 0 {
		opening = ','
	}
	e.pending.WriteByte(opening)
}

// whole writes v in one piece.
func (e *encoder) whole(v reflect.Value) {
	if e.err != nil {
		return
	}
	if fast := infoOf(v.Type()).fastEncoder(); fast != nil {
		if data, ok := fast.append(e.pending.AvailableBuffer(), v); ok {
			e.pending.Write(data)
			return
		}
	}
	if v.CanAddr() { // encoding/json then calls methods with pointer receivers too
		v = v.Addr()
	}
	if e.err = e.json.Encode(v.Interface()); e.err == nil {
		e.pending.Truncate(e.pending.Len() - len("\n"))
	}
}

// marshalMembers returns the JSON of a struct or map without its braces.
func (e *encoder) marshalMembers(v reflect.Value) (data []byte) {
	if e.err == nil {
		data, e.err = json.Marshal(v.Interface())
	}
	if e.err != nil {
		return nil
	}
	return data[1 : len(data)-1]
}

// entries writes a Go map that is not empty.
func (e *encoder) entries(m reflect.Value, depth int) {
	t := m.Type().Key()
	zero := reflect.Zero(t)
	hasPlainKeys := t.Kind() == reflect.String || ((zero.CanInt() || zero.CanUint()) && !infoOf(t).encodes)
	entries := sortedEntries(m)
	for i := 0; i < len(entries) && e.err == nil; i++ {
		e.writeSeparator(i, '{')
		if hasPlainKeys {
			e.whole(reflect.ValueOf(&entries[i].text))
		} else {
			// Let encoding/json write the key, in a map with only that entry.
			alone := reflect.MakeMap(reflect.MapOf(t, reflect.TypeFor[int]()))
			alone.SetMapIndex(entries[i].key, reflect.ValueOf(0))
			e.pending.Write(bytes.TrimSuffix(e.marshalMembers(alone), []byte(":0")))
		}
		e.pending.WriteByte(':')
		e.value(entries[i].value, depth)
	}
	e.pending.WriteByte('}')
}

// fields writes a struct.
func (e *encoder) fields(v reflect.Value, depth int) {
	written := 0
	for _, f := range infoOf(v.Type()).layout {
		part, err := v.FieldByIndexErr(f.Index)
		if err != nil {
			continue // it is in an embedded pointer that is nil
		}
		if f.isSplittable(part) && isLarge(part) {
			e.writeSeparator(written, '{')
			e.pending.WriteString(`"` + f.key + `":`)
			e.value(part, depth)
			written++
			continue
		}
		// Let encoding/json write the field, in a struct of its own, so that it applies the options of the tag.
		alone := reflect.New(reflect.StructOf([]reflect.StructField{{Name: f.Name, Type: f.Type, Tag: f.Tag}})).Elem()
		alone.Field(0).Set(part)
		if part.CanAddr() {
			alone = alone.Addr()
		}
		if data := e.marshalMembers(alone); len(data) > 0 {
			e.writeSeparator(written, '{')
			e.pending.Write(data)
			written++
		}
	}
	if written == 0 {
		e.pending.WriteByte('{')
	}
	e.pending.WriteByte('}')
}

// isSplittable reports whether the field is certain to be written if its value v is large, which omitzero may prevent.
func (f *placedField) isSplittable(v reflect.Value) bool {
	return !f.omitZero || (!v.IsZero() && !hasIsZero(f.Type))
}

// isLarge reports whether v can be split into more than largeValueParts parts. It looks at no more than about that
// many.
func isLarge(v reflect.Value) bool { return countDown(v, largeValueParts) < 0 }

// countDownEntries is countDown for either kind of map.
func countDownEntries(m reflect.Value, n int) int {
	size := anymap.Len(m)
	n -= size
	if size > 0 && mayHaveFields(anymap.Elem(m.Type())) {
		anymap.Scan(m, func(_, value reflect.Value) bool {
			n = countDown(value, n)
			return n >= 0
		})
	}
	return n
}

// countDown subtracts from n the number of parts into which v can be split. It stops once the result is negative. A
// value that encodes itself cannot be split.
func countDown(v reflect.Value, n int) int {
	if n < 0 || !v.IsValid() || !mayHaveFields(v.Type()) {
		return n
	}
	info := infoOf(v.Type())
	if info.encodes || (v.Kind() == reflect.Interface && v.NumMethod() > 0) {
		return n
	}
	switch anymap.KindOf(v) {
	case reflect.Struct:
		for i := range info.layout {
			part, _ := v.FieldByIndexErr(info.layout[i].Index) // invalid in an embedded pointer that is nil
			n = countDown(part, n-1)
		}
	case reflect.Map:
		n = countDownEntries(v, n)
	case reflect.Slice, reflect.Array:
		for i := 0; i < v.Len() && n >= 0 && v.Type().Elem().Kind() != reflect.Uint8; i++ {
			n = countDown(v.Index(i), n-1)
		}
	default:
		n = countDown(v.Elem(), n-1)
	}
	return n
}

// encodeAgain encodes a value that was decoded from a document of size bytes, so that the two documents can be
// compared.
func encodeAgain(v reflect.Value, size int) (document, error) {
	buffer := Buffer{last: make([]byte, 0, size+size/3)} // the extra third is for new fields
	if err := encode(&buffer, v); err != nil {
		return nil, locateError(v.Elem(), err)
	}
	return buffer.Take(), nil
}
