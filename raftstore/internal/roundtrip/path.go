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

// A path leads to a part of a value. Its steps are the names of fields, the keys of maps and the
// indexes of slices. Pointers and interfaces take no step, except for Dereference.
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

// loss says which part of a value JSON loses or changes.
type loss struct {
	at  path
	why string
}

func (l *loss) Error() string { return l.at.String() + " " + l.why }

func lossAt(at path, format string, args ...any) error {
	return &loss{slices.Clone(at), fmt.Sprintf(format, args...)}
}

// keyText returns a map key as it appears in JSON.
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

type mapEntry struct {
	text       string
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

// locate annotates an encoding/json error with the path of the innermost part of v that cannot
// be encoded and decoded on its own.
func locate(v reflect.Value, err error) error {
	const deepest = 32
	var at path
	visited := map[uintptr]bool{}
	for found := true; found && len(at) < deepest; {
		for v.Kind() == reflect.Pointer && !v.IsNil() && !visited[v.Pointer()] {
			visited[v.Pointer()], v = true, v.Elem()
		}
		found = false
		for step, part := range parts(addressable(v)) {
			if failed := tryAlone(part); failed != nil {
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

func tryAlone(v reflect.Value) error {
	data, err := json.Marshal(addressable(v).Addr().Interface())
	if err != nil {
		return err
	}
	return json.Unmarshal(data, reflect.New(v.Type()).Interface())
}

// parts returns the fields, elements or values that encoding/json visits in v.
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

// trail is the current path of a walk through a value. Positions on it are cheap to keep, because
// they share common prefixes.
type trail struct{ steps []step }

type step struct {
	name  string
	index int       // if not negative, the step is this number
	kept  *position // allocated on first use
}

type position struct {
	parent *position
	step   string
}

func (t *trail) push(name string) { t.steps = append(t.steps, step{name: name, index: -1}) }
func (t *trail) pushIndex(i int)  { t.steps = append(t.steps, step{index: i}) }
func (t *trail) pop()             { t.steps = t.steps[:len(t.steps)-1] }
func (t *trail) here() *position  { return t.keep(len(t.steps) - 1) }

func (t *trail) keep(i int) *position {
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

// In a path, the step to an entry of either kind of map is the JSON of its key, without the quotes of a string.

func stepTo(m, key reflect.Value) string {
	if m.Kind() == reflect.Map || hasPlainText(key.Type()) {
		return keyText(key)
	}
	data, _ := json.Marshal(addressable(key).Addr().Interface()) // encoding the map reports the error
	return stepOf(data)
}

func hasPlainText(key reflect.Type) bool { return !infoOf(key).custom() && isReadableKey(key) }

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

func unmarshalKey(t reflect.Type, text string) (reflect.Value, bool) {
	m := reflect.New(reflect.MapOf(t, reflect.TypeFor[bool]()))
	data, err := json.Marshal(map[string]bool{text: true})
	if err != nil || json.Unmarshal(data, m.Interface()) != nil {
		return reflect.Value{}, false
	}
	return m.Elem().MapKeys()[0], true
}
