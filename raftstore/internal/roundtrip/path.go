package roundtrip

import (
	"cmp"
	"encoding"
	"encoding/json"
	"fmt"
	"iter"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

// Paths name the parts of a value, both in error messages and in the links of a snapshot. Links are stored, so the way
// in which a step is spelled cannot change.

// path leads to a part of a value. Its steps are the names of fields, the keys of maps and the indexes of slices.
// Pointers and interfaces take no step, except for DerefStep.
type path []string

// DerefStep is the step through a pointer to another reference. Without it, both would have the same path.
const DerefStep = "*"

// String formats the path for messages, as in Jobs.nightly.Tags[2]. It quotes unusual keys and
// truncates long ones.
func (p path) String() string {
	var b strings.Builder
	for _, step := range p {
		unusual := strings.ContainsFunc(step, func(r rune) bool { return r != '_' && !unicode.IsLetter(r) && !unicode.IsDigit(r) })
		switch _, err := strconv.Atoi(step); {
		case err == nil:
			b.WriteString("[" + step + "]")
		case strings.HasPrefix(step, `{"`) && json.Valid([]byte(step)): // a key with fields
			fmt.Fprintf(&b, "[%.200s]", step)
		case unusual || step == "" || len(step) > 64:
			fmt.Fprintf(&b, "[%.64q]", step)
		default:
			b.WriteString("." + step)
		}
	}
	return cmp.Or(strings.TrimPrefix(b.String(), "."), "the value")
}

// lossError says which part of a value JSON loses or changes.
type lossError struct {
	at     path
	reason string // continues a sentence that starts with the path
}

func (l *lossError) Error() string { return l.at.String() + " " + l.reason }

// lossAt returns a lossError for a copy of the path at.
func lossAt(at path, format string, args ...any) error {
	return &lossError{slices.Clone(at), fmt.Sprintf(format, args...)}
}

// keyText returns the key of a Go map as it appears in JSON, without quotes.
func keyText(key reflect.Value) string {
	if key.Kind() == reflect.String {
		return key.String()
	}
	if m, ok := reflect.TypeAssert[encoding.TextMarshaler](key); ok && (key.Kind() != reflect.Pointer || !key.IsNil()) {
		text, _ := m.MarshalText() // encoding/json reports the error
		return string(text)
	}
	switch {
	case key.CanInt():
		return strconv.FormatInt(key.Int(), 10)
	case key.CanUint():
		return strconv.FormatUint(key.Uint(), 10)
	}
	return fmt.Sprint(key)
}

// fieldOf returns a field of an addressable struct, and gives access to it even if it is
// unexported: types with their own encoding keep their data in such fields.
func fieldOf(v reflect.Value, f field) reflect.Value {
	v = v.Field(f.index)
	if !v.CanSet() {
		v = reflect.NewAt(f.typ, v.Addr().UnsafePointer()).Elem()
	}
	return v
}

// addressable returns v, or a copy of it that is addressable.
func addressable(v reflect.Value) reflect.Value {
	if v.CanAddr() {
		return v
	}
	c := reflect.New(v.Type()).Elem()
	c.Set(v)
	return c
}

// mapEntry is an entry of either kind of map.
type mapEntry struct {
	text       string // the step to it; see stepTo
	key, value reflect.Value
}

// sortedEntries returns the entries of a map in the order of its JSON, which is the same on every node.
func sortedEntries(m reflect.Value) []mapEntry {
	entries := make([]mapEntry, 0, anymap.Len(m))
	for key, value := range anymap.All(m) {
		entries = append(entries, mapEntry{stepTo(m, key), key, value})
	}
	if !anymap.IsOrdered(m.Type()) {
		slices.SortFunc(entries, func(a, b mapEntry) int { return strings.Compare(a.text, b.text) })
	}
	return entries
}

// locateError turns an error of encoding/json into a lossError. Its path leads to the innermost part of v that cannot
// be encoded and decoded on its own.
func locateError(v reflect.Value, err error) error {
	const maxPathLength = 32 // v may have a cycle
	var at path
	visited := map[uintptr]bool{}
	for found := true; found && len(at) < maxPathLength; {
		for v.Kind() == reflect.Pointer && !v.IsNil() && !visited[v.Pointer()] {
			visited[v.Pointer()], v = true, v.Elem()
		}
		found = false
		for step, part := range parts(addressable(v)) {
			if failed := roundTripAlone(part); failed != nil {
				at, v, err, found = append(at, step), part, failed, true
				break
			}
		}
	}
	if v.Kind() == reflect.Interface && v.NumMethod() > 0 {
		return lossAt(at, "is an interface (%v), which JSON cannot decode: store a concrete type, such as a string", v.Type())
	}
	return lossAt(at, "cannot be stored as JSON: %v", err)
}

// roundTripAlone returns the error from encoding v as a document of its own, or from decoding that.
func roundTripAlone(v reflect.Value) error {
	data, err := json.Marshal(addressable(v).Addr().Interface())
	if err != nil {
		return err
	}
	return json.Unmarshal(data, reflect.New(v.Type()).Interface())
}

// parts yields the fields, elements or map values that encoding/json visits in v, with their steps. A struct must be
// addressable.
func parts(v reflect.Value) iter.Seq2[string, reflect.Value] {
	return func(yield func(string, reflect.Value) bool) {
		switch anymap.KindOf(v) {
		case reflect.Struct:
			for _, f := range infoOf(v.Type()).fields {
				if !f.hidden && !yield(f.name, fieldOf(v, f)) {
					return
				}
			}
		case reflect.Slice, reflect.Array:
			for i := range v.Len() {
				if !yield(strconv.Itoa(i), v.Index(i)) {
					return
				}
			}
		case reflect.Map:
			for _, e := range sortedEntries(v) {
				if !yield(e.text, e.value) {
					return
				}
			}
		}
	}
}

// pathStack is the current path of a walk through a value. Pushing a step allocates nothing lasting. The positions that
// here returns are cheap to keep, because they share their common prefixes.
type pathStack struct{ steps []step }

// step is an element of a pathStack.
type step struct {
	name  string
	index int       // if not negative, the step is this index instead of name
	kept  *position // the position of this step; allocated on first use
}

// position is an immutable path, as a linked list from its last step to its first. nil is the empty path.
type position struct {
	parent *position
	step   string
}

func (t *pathStack) push(name string) { t.steps = append(t.steps, step{name: name, index: -1}) }
func (t *pathStack) pushIndex(i int)  { t.steps = append(t.steps, step{index: i}) }
func (t *pathStack) pop()             { t.steps = t.steps[:len(t.steps)-1] }
func (t *pathStack) here() *position  { return t.keep(len(t.steps) - 1) }

// keep returns the position for the steps up to and including step i.
func (t *pathStack) keep(i int) *position {
	if i < 0 {
		return nil
	}
	s := &t.steps[i]
	if s.kept == nil {
		if s.index >= 0 {
			s.name = strconv.Itoa(s.index)
		}
		s.kept = &position{t.keep(i - 1), s.name}
	}
	return s.kept
}

func (p *position) path() (steps path) {
	for ; p != nil; p = p.parent {
		steps = append(steps, p.step)
	}
	slices.Reverse(steps)
	return steps
}

// stepTo returns the step to the entry with this key in m. For either kind of map, that is the JSON of the key, without
// the quotes of a string.
func stepTo(m, key reflect.Value) string {
	if m.Kind() == reflect.Map || hasPlainText(key.Type()) {
		return keyText(key)
	}
	data, _ := json.Marshal(addressable(key).Addr().Interface()) // encoding the map reports the error
	return stepOf(data)
}

// hasPlainText reports whether the step for a key of this type is its keyText even in an ordered map.
func hasPlainText(key reflect.Type) bool { return !infoOf(key).custom() && isReadableKey(key) }

// stepOf returns the step for the JSON of a key.
func stepOf(key []byte) string {
	if hasPrefix(key, `"`) {
		return (&cursor{key: key}).name()
	}
	return string(key)
}

// keyAt is the inverse of stepTo.
func keyAt(m reflect.Value, step string) (reflect.Value, bool) {
	t := anymap.Key(m.Type())
	if m.Kind() == reflect.Map || hasPlainText(t) {
		return parseKey(t, step)
	}
	quoted, _ := json.Marshal(step) // can't fail: a string
	// The step does not show whether the key's JSON was a string, so try both.
	for _, data := range [][]byte{quoted, []byte(step)} {
		if key := reflect.New(t); json.Unmarshal(data, key.Interface()) == nil {
			return key.Elem(), true
		}
	}
	return reflect.Value{}, false
}

// hasInvalidText reports whether a key has a string that is not valid UTF-8.
func hasInvalidText(key reflect.Value) bool {
	for _, part := range parts(addressable(key)) {
		if hasInvalidText(part) {
			return true
		}
	}
	return key.Kind() == reflect.String && !utf8.ValidString(key.String())
}

// parseKey is the inverse of keyText.
func parseKey(t reflect.Type, text string) (reflect.Value, bool) {
	if t.Kind() == reflect.String {
		return reflect.ValueOf(text).Convert(t), true
	}
	if n, err := strconv.ParseInt(text, 10, 64); err == nil && !infoOf(t).custom() && reflect.ValueOf(n).CanConvert(t) {
		return reflect.ValueOf(n).Convert(t), true
	}
	return unmarshalKey(t, text)
}

// unmarshalKey lets encoding/json decode text as the key of a Go map with keys of type t.
func unmarshalKey(t reflect.Type, text string) (reflect.Value, bool) {
	m := reflect.New(reflect.MapOf(t, reflect.TypeFor[bool]()))
	data, err := json.Marshal(map[string]bool{text: true})
	if err != nil || json.Unmarshal(data, m.Interface()) != nil {
		return reflect.Value{}, false
	}
	return m.Elem().MapKeys()[0], true
}
