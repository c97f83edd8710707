package roundtrip

import (
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"fmt"
	"iter"
	"reflect"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

// Through package anymap, the rest of this package treats an ordered.Map like a Go map. Its JSON is different, though:
// an array of entries with the members Key and Value. This file has the code that must tell the two apart.

// orderedEntries writes an ordered map that is not nil.
func (e *encoder) orderedEntries(m reflect.Value, info *typeInfo) {
	e.write("[")
	written := 0
	anymap.Scan(m, func(key, value reflect.Value) bool {
		e.separate(written)
		e.write(`{"Key":`)
		links, step := e.links, ""
		if links != nil {
			step = stepTo(m, key)
		}
		e.links = nil // no path leads into a key
		e.value(key, info.key())
		e.links = links
		e.write(`,"Value":`)
		e.at(value, info.elem(), step)
		e.write("}")
		written++
		return e.err == nil
	})
	e.write("]")
}

// decodeOrdered decodes the ordered map m, with the fastest decoder that its entries allow.
func decodeOrdered(d *jsontext.Decoder, m reflect.Value) error {
	t := anymap.JSONType(m.Type()).Elem()
	fast, options := infoOf(t).fastDecoder(), CodecFor(t).options
	return DecodeOrderedMap(d, m, func(entry reflect.Value) error { return decodeEntry(d, ",", entry, fast, options) })
}

// DecodeOrderedMap is like the UnmarshalJSON of the ordered map m, but calls decode to read one entry at a time from d.
func DecodeOrderedMap(d *jsontext.Decoder, m reflect.Value, decode func(entry reflect.Value) error) error {
	switch opening, err := d.ReadToken(); {
	case err != nil || opening.Kind() == 'n':
		return err
	case opening.Kind() != '[':
		return fmt.Errorf("an ordered.Map cannot start with %v", opening)
	}
	anymap.Make(m)
	t := anymap.JSONType(m.Type()).Elem()
	for d.PeekKind() != ']' {
		entry := reflect.New(t).Elem()
		if err := decode(entry); err != nil {
			return err
		}
		if err := anymap.AddEntry(m, entry); err != nil {
			return err
		}
	}
	_, err := d.ReadToken()
	return err
}

// decodeEntry decodes the next entry of an ordered map, or value of a Go map, which may follow a separator. It tries fast, which may be
// nil, only on what d has already buffered. So a large entry is still streamed, and a number may be cut off.
func decodeEntry(d *jsontext.Decoder, separator string, entry reflect.Value, fast *fastCodec, options jsonv2.Options) error {
	if fast != nil {
		buffered, _ := skip(d.UnreadBuffer(), separator)
		if rest, ok := fast.decode(buffered, entry); ok && (hasPrefix(rest, ",") || hasPrefix(rest, "}") || hasPrefix(rest, "]")) {
			_, err := d.ReadValue() // skip what fast has decoded
			return err
		}
		entry.SetZero()
	}
	return jsonv2.UnmarshalDecode(d, entry.Addr().Interface(), options)
}

// orderedKey reports whether the key of an ordered map comes back identical. No method is trusted here, because any
// difference may change the order.
func (s *stateScanner) orderedKey(m, key reflect.Value, info *typeInfo) bool {
	if info.fastV1() != nil && info.fast() != nil { // no method is involved
		return s.value(key, info, viaPointer)
	}
	if info.text && s.textSurvives(key, info) {
		return true
	}
	data, err := json.Marshal(key.Addr().Interface())
	decoded := reflect.New(key.Type())
	if err != nil || json.Unmarshal(data, decoded.Interface()) != nil || !key.Equal(decoded.Elem()) {
		return false
	}
	if !info.custom() || data[0] == '"' {
		return true
	}
	found, ok := keyAt(m, stepOf(data)) // a link must find the key too
	return ok && key.Equal(found)
}

// pointsToZeroMap reports whether the pointer p refers to a zero ordered map.
func pointsToZeroMap(p reflect.Value) bool {
	return !p.IsNil() && anymap.IsOrdered(p.Type().Elem()) && anymap.IsNil(p.Elem())
}

// lostPointer handles a pointer to a zero ordered map, which JSON writes as null and reads back as a nil pointer. That
// matters, because unlike a nil Go map, a zero ordered map is ready to use. A state gets a link, and a message is
// rejected.
func (c *comparison) lostPointer(a, b reflect.Value) error {
	if c.message {
		return c.errorf("points to a zero ordered.Map, which JSON reads back as a nil pointer: use the map without a pointer")
	}
	c.links = append(c.links, Link{At: c.here(), New: true})
	c.enter(a, b)
	return nil
}

// Entry is an entry in the JSON of a map.
type Entry struct {
	Step  string // the step in a path that leads to the entry; see stepTo
	Key   []byte // JSON; only in an ordered map
	Value []byte // JSON
}

// Entries yields the entries in the valid JSON of either kind of map.
func Entries(data []byte) iter.Seq[Entry] {
	return func(yield func(Entry) bool) {
		for step, part := range Children(data) {
			e := Entry{Step: step, Value: part}
			if data[0] == '[' {
				e = orderedEntry(part)
			}
			if !yield(e) {
				return
			}
		}
	}
}

// orderedEntry splits the JSON of an ordered.Entry.
func orderedEntry(data []byte) (e Entry) {
	for name, part := range Children(data) {
		if name == "Key" {
			e.Step, e.Key = stepOf(part), part
		} else {
			e.Value = part
		}
	}
	return e
}
