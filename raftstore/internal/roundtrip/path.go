package roundtrip

import (
	"cmp"
	"encoding/json"
	"fmt"
	"iter"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode"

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

// Marshal is json.Marshal for a value that is not stored. Its error names the part of v that cannot be encoded.
func Marshal(v any) ([]byte, error) {
	data, err := json.Marshal(v)
	if err != nil {
		if at, _, inner := locate(reflect.ValueOf(v), err, encodeAlone); len(at) > 0 {
			err = fmt.Errorf("%v: %w", at, inner)
		}
	}
	return data, err
}

// locateError turns an error of encoding/json into a lossError. Its path leads to the innermost part of v that cannot
// be encoded and decoded on its own.
func locateError(v reflect.Value, err error) error {
	at, v, err := locate(v, err, roundTripAlone)
	if v.Kind() == reflect.Interface && v.NumMethod() > 0 {
		return lossAt(at, "is an interface (%v), which JSON cannot decode: store a concrete type, such as a string", v.Type())
	}
	return lossAt(at, "cannot be stored as JSON: %v", err)
}

// locate returns the innermost part of v for which try fails, with its path and its error. err is the error of v itself.
func locate(v reflect.Value, err error, try func(reflect.Value) error) (at path, _ reflect.Value, _ error) {
	const maxPathLength = 32 // v may have a cycle
	visited := map[uintptr]bool{}
	for found := true; found && len(at) < maxPathLength; {
		for {
			if v.Kind() == reflect.Pointer && !v.IsNil() && !visited[v.Pointer()] {
				visited[v.Pointer()] = true
			} else if v.Kind() != reflect.Interface || encodeAlone(v) == nil { // if only decoding fails, the interface is the cause
				break
			}
			v = v.Elem()
		}
		found = false
		for step, part := range parts(anymap.Addressable(v)) {
			if partErr := try(part); partErr != nil {
				at = append(at, step)
				v, err = part, partErr
				found = true
				break
			}
		}
	}
	return at, v, err
}

// encodeAlone returns the error from encoding v as a document of its own.
func encodeAlone(v reflect.Value) error {
	_, err := json.Marshal(anymap.Addressable(v).Addr().Interface())
	return err
}

// roundTripAlone returns the error from encoding v as a document of its own, or from decoding that.
func roundTripAlone(v reflect.Value) error {
	data, err := json.Marshal(anymap.Addressable(v).Addr().Interface())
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

// pathStack is the current path of a walk through a value. Pushing a step allocates nothing lasting.
type pathStack struct{ steps []step }

// step is an element of a pathStack.
type step struct {
	name  string
	index int // the step is this index instead of name, unless it is noIndex
}

// noIndex is the index of a step that is a name.
const noIndex = -1

func (t *pathStack) push(name string) { t.steps = append(t.steps, step{name: name, index: noIndex}) }
func (t *pathStack) pushIndex(i int)  { t.steps = append(t.steps, step{index: i}) }
func (t *pathStack) pop()             { t.steps = t.steps[:len(t.steps)-1] }

// here returns the current path, which is nil at the start.
func (t *pathStack) here() path {
	if len(t.steps) == 0 {
		return nil
	}
	steps := make(path, len(t.steps))
	for i, s := range t.steps {
		if steps[i] = s.name; s.index != noIndex {
			steps[i] = strconv.Itoa(s.index)
		}
	}
	return steps
}

// panicAsLoss turns a panic in a type's own JSON or text method into an error for which IsLoss is true. A value from a client
// could otherwise stop every node that encodes it. It must be deferred directly.
func panicAsLoss(err *error) {
	if cause := recover(); cause != nil {
		*err = &lossError{reason: fmt.Sprintf("cannot be stored, because a JSON or text method panicked: %v", cause)}
	}
}
