package roundtrip

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"reflect"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

// json.Marshal builds its output in one growing buffer. For a state of hundreds of megabytes, copying that buffer
// stalls the whole process; see pieceSize. This file produces the same bytes in pieces.

const (
	// largeValueParts is the number of fields, elements and entries above which a value is never handled in one piece.
	largeValueParts = 1000
	// maxSplitDepth is the depth beyond which values are left to encoding/json whatever their size, so that it gets to
	// report cycles.
	maxSplitDepth = 32
)

// encoder writes the same bytes as json.Marshal. It writes structs, collections and common scalars itself, and leaves the
// rest to encoding/json.
type encoder struct {
	to      io.Writer
	pending []byte // output that has not been flushed
	depth   int
	message bool    // keep all output, and fail at anything that may not survive; see encodeSimple
	links   *linker // is told of each value; nil if there are no links to find within the current one
	sorted  sortedMap
	err     error // the first error, after which nothing more is written
}

// encode writes the JSON of the value that v points to.
func (e *encoder) encode(v reflect.Value) error {
	if e.links != nil {
		e.links.refer(v, infoOf(v.Type()))
	}
	e.value(v.Elem(), infoOf(v.Type().Elem()))
	e.flush()
	return e.err
}

// flush passes the pending output on to e.to, unless there has been an error.
func (e *encoder) flush() {
	if e.err == nil {
		_, e.err = e.to.Write(e.pending)
	}
	e.pending = e.pending[:0]
}

func (e *encoder) write(text string) { e.pending = append(e.pending, text...) }

// separate writes what precedes part i of an object or array.
func (e *encoder) separate(i int) {
	if len(e.pending) >= pieceSize/4 && !e.message {
		e.flush()
	}
	if i > 0 {
		e.write(",")
	}
}

// at writes the part of the current value that these steps lead to.
func (e *encoder) at(v reflect.Value, info *typeInfo, steps ...string) {
	if e.links == nil {
		e.value(v, info)
		return
	}
	for _, step := range steps {
		e.links.push(step)
	}
	e.value(v, info)
	e.links.steps = e.links.steps[:len(e.links.steps)-len(steps)]
}

// value writes v.
func (e *encoder) value(v reflect.Value, info *typeInfo) {
	if e.err != nil {
		return
	}
	links := e.links
	if links != nil && links.parts[info] {
		start := len(e.pending)
		e.whole(v)
		if e.err == nil {
			e.err = links.part(v, e.pending[start:])
		}
		return
	}
	if links != nil && !links.enter(v, info) {
		e.links = nil
	}
	e.depth++
	if !e.split(v, info) {
		e.whole(v)
	}
	e.depth--
	e.links = links
}

// split writes v without encoding/json, or else returns false.
func (e *encoder) split(v reflect.Value, info *typeInfo) bool {
	switch kind := info.kind; {
	case info.text:
		text, ok := appendText(e.pending, v)
		return e.keep(text, ok && (!e.message || readsBack(v, text[len(e.pending)+1:len(text)-1], reflect.New(v.Type()))))
	case info.time || !isComposite(kind) || (kind == reflect.Slice && info.elem().kind == reflect.Uint8):
		return info.fast() != nil && e.keep(appendScalar(e.pending, v))
	case info.encodes || (e.depth > maxSplitDepth && e.links == nil) || (!info.walkable && !isLarge(v)):
		return false
	case kind == reflect.Struct:
		e.fields(v, info)
	case kind != reflect.Array && anymap.IsNil(v):
		e.write("null")
	case kind == reflect.Interface:
		return e.content(v.Elem())
	case kind == reflect.Pointer && isReference(v.Type().Elem()):
		e.at(v.Elem(), info.elem(), DerefStep)
	case kind == reflect.Pointer:
		e.value(v.Elem(), info.elem())
	case v.Kind() == reflect.Map:
		e.entries(v, info)
	case kind == reflect.Map:
		e.orderedEntries(v, info)
	default:
		e.elements(v, info.elem())
	}
	return true
}

// content is split for the content of an interface. In a message, it may come back with another type, which loses nothing
// unless a float64 cannot hold one of its numbers.
func (e *encoder) content(v reflect.Value) bool {
	info, start := infoOf(v.Type()), len(e.pending)
	if e.message && info.fast() == nil {
		return false
	}
	e.value(v, info)
	return !e.message || e.err != nil || isDecodedType(v.Type()) || !hasLongNumber(e.pending[start:])
}

// keep makes extended the pending output, if ok is true. It returns ok.
func (e *encoder) keep(extended []byte, ok bool) bool {
	if ok {
		e.pending = extended
	}
	return ok
}

// whole lets encoding/json write v.
func (e *encoder) whole(v reflect.Value) { e.pending = append(e.pending, e.marshal(v)...) }

// marshal returns the JSON of v, or nil after an error.
func (e *encoder) marshal(v reflect.Value) (data []byte) {
	if e.message {
		e.err = errors.ErrUnsupported
	}
	if v.CanAddr() { // encoding/json then calls methods with pointer receivers too
		v = v.Addr()
	}
	if e.err == nil {
		data, e.err = json.Marshal(v.Interface())
	}
	return data
}

// marshalMembers returns the JSON of a struct or map without its braces.
func (e *encoder) marshalMembers(v reflect.Value) []byte {
	return bytes.TrimSuffix(bytes.TrimPrefix(e.marshal(v), []byte("{")), []byte("}"))
}

// elements writes a slice or an array.
func (e *encoder) elements(list reflect.Value, info *typeInfo) {
	e.write("[")
	for i := 0; i < list.Len() && e.err == nil; i++ {
		e.separate(i)
		if e.links != nil {
			e.links.pushIndex(i)
		}
		e.value(list.Index(i), info)
		if e.links != nil {
			e.links.pop()
		}
	}
	e.write("]")
}

// entries writes a Go map that is not nil.
func (e *encoder) entries(m reflect.Value, info *typeInfo) {
	t, key := m.Type().Key(), info.key()
	zero := reflect.Zero(t)
	hasPlainKeys := t.Kind() == reflect.String || ((zero.CanInt() || zero.CanUint()) && !key.encodes)
	entries := e.sorted.entriesOf(m)
	e.write("{")
	for i := 0; i < len(entries) && e.err == nil; i++ {
		e.separate(i)
		text := entries[i].text
		hasText := (key.text || t == timeType) && text != "" // the text is empty if the key's method has failed
		if (!hasPlainKeys && !hasText) || !e.keep(appendString(e.pending, text)) {
			// Let encoding/json write the key, in a map with only that entry.
			alone := reflect.MakeMap(reflect.MapOf(t, reflect.TypeFor[int]()))
			alone.SetMapIndex(entries[i].key, reflect.ValueOf(0))
			e.pending = append(e.pending, bytes.TrimSuffix(e.marshalMembers(alone), []byte(":0"))...)
		}
		e.write(":")
		e.at(entries[i].value, info.elem(), text)
	}
	e.write("}")
}

// fields writes a struct.
func (e *encoder) fields(v reflect.Value, info *typeInfo) {
	e.write("{")
	written := 0
	for i := range info.layout {
		f := &info.layout[i]
		switch part, err := v.FieldByIndexErr(f.Index); {
		case err != nil: // it is in an embedded pointer that is nil
		case !f.ordinary:
			// Let encoding/json write the field, in a struct of its own, so that it applies the options of the tag.
			alone := reflect.New(reflect.StructOf([]reflect.StructField{{Name: f.Name, Type: f.Type, Tag: f.Tag}})).Elem()
			alone.Field(0).Set(part)
			if !part.CanAddr() {
				alone = reflect.ValueOf(alone.Interface())
			}
			if data := e.marshalMembers(alone); len(data) > 0 {
				e.separate(written)
				e.pending = append(e.pending, data...)
				written++
			}
		case !f.omits(part):
			e.separate(written)
			e.pending = append(append(append(e.pending, '"'), f.key...), `":`...)
			e.at(part, f.info(), f.steps...)
			written++
		case e.links != nil && part.Kind() == reflect.Map && !part.IsNil(): // an empty map can be shared too
			unwritten := encoder{to: io.Discard, links: e.links}
			unwritten.at(part, f.info(), f.steps...)
			e.err = cmp.Or(e.err, unwritten.err)
		}
	}
	e.write("}")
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
	if err := (&encoder{to: &buffer}).encode(v); err != nil {
		return nil, locateError(v.Elem(), err)
	}
	return buffer.Take(), nil
}
