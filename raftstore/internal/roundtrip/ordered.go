package roundtrip

import (
	"encoding/json"
	"fmt"
	"iter"
	"reflect"

	jsonv2 "github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

// Through package anymap, an ordered.Map counts as a map. This file has what follows from its different JSON.

// orderedEntries writes an ordered map that is not empty.
func (e *encoder) orderedEntries(m reflect.Value, depth int) {
	written := 0
	anymap.ScanEntries(m, func(entry reflect.Value) bool {
		e.separate(written, '[')
		e.value(entry, depth)
		written++
		return e.err == nil
	})
	e.pending.WriteByte(']')
}

// decodeOrdered decodes an ordered map by the rules of its entries' codec.
func decodeOrdered(d *jsontext.Decoder, m reflect.Value) error {
	t := anymap.JSONType(m.Type()).Elem()
	shortcut, rules := infoOf(t).reader(), CodecFor(t).rules
	return DecodeOrderedMap(d, m, func(entry reflect.Value) error { return decodeEntry(d, entry, shortcut, rules) })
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

// decodeEntry tries the shortcut only on what the decoder has already buffered, so a large entry is still streamed.
func decodeEntry(d *jsontext.Decoder, entry reflect.Value, shortcut *simple, rules jsonv2.Options) error {
	if shortcut != nil {
		buffered, _ := skip(d.UnreadBuffer(), ",")
		if _, ok := shortcut.decode(buffered, entry); ok {
			_, err := d.ReadValue()
			return err
		}
		entry.SetZero()
	}
	return jsonv2.UnmarshalDecode(d, entry.Addr().Interface(), rules)
}

// orderedKey reports whether a key comes back identical. No method is trusted, because any difference may change the order.
func (s *survey) orderedKey(key reflect.Value, info *typeInfo) bool {
	if info.simple() != nil {
		return s.value(key, info, false)
	}
	data, err := json.Marshal(key.Addr().Interface())
	decoded := reflect.New(key.Type())
	return err == nil && json.Unmarshal(data, decoded.Interface()) == nil && key.Equal(decoded.Elem())
}

func pointsToZeroMap(p reflect.Value) bool {
	return !p.IsNil() && anymap.IsOrdered(p.Type().Elem()) && anymap.IsNil(p.Elem())
}

// lostPointer is for a pointer to a zero ordered map, which comes back as nil. Unlike one to a nil Go map, it is ready to use.
func (c *comparison) lostPointer(a, b reflect.Value) error {
	if c.message {
		return c.differs("points to a zero ordered.Map, which JSON reads back as a nil pointer: use the map without a pointer")
	}
	c.restore = append(c.restore, Link{At: c.here().path(), New: true})
	c.enter(a, b)
	return nil
}

// Entry is an entry in the JSON of a map.
type Entry struct {
	Step  string
	Key   []byte // only in an ordered map
	Value []byte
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
