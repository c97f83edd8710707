// Package schema describes the types that a program stores, and reads what another release has written by its description.
// DESIGN.md has the rules.
package schema

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
)

// Schema is a description. Its JSON is stored, so no field may change its meaning.
type Schema struct {
	Version uint32           `json:"version"` // of the program
	Roots   map[string]*Ref  `json:"roots"`
	Types   map[string]*Type `json:"types"`

	ID   string          `json:"-"`
	JSON json.RawMessage `json:"-"`
}

// Type is a Go type as JSON sees it.
type Type struct {
	Name     string    `json:"name,omitempty"` // without its package and its type arguments
	Kind     kind      `json:"kind"`
	Length   int       `json:"length,omitempty"` // of an array
	Key      *Ref      `json:"key,omitempty"`
	Elem     *Ref      `json:"elem,omitempty"`
	Members  []*Member `json:"members,omitempty"`
	Embedded []*Member `json:"embedded,omitempty"` // the structs whose members are promoted, outer ones first
	// Hidden has the unexported fields that lead to structs with members, or to type arguments. A type's own methods may store those.
	Hidden []*Member `json:"hidden,omitempty"`

	Encodes  bool            `json:"encodes,omitempty"` // with its own method
	Decodes  bool            `json:"decodes,omitempty"`
	Zero     json.RawMessage `json:"zero,omitempty"`    // what that method writes for the zero value, unless it fails
	Message  string          `json:"message,omitempty"` // the full name of the protobuf message that it wraps
	Converts []*conversion   `json:"converts,omitempty"`

	label   string       // its key in Schema.Types
	goType  reflect.Type // nil if it was parsed
	hash    string       // see layout
	hashing sync.Once
}

// kind is one of these, or the name of Go's kind, such as int32.
type kind string

const (
	kindAny     kind = "interface"
	kindArray   kind = "array"
	kindBytes   kind = "bytes"
	kindDropped kind = "dropped"
	kindMap     kind = "map"
	kindNumber  kind = "number"  // json.Number
	kindOrdered kind = "ordered" // ordered.Map
	kindPointer kind = "ptr"
	kindSlice   kind = "slice"
	kindStruct  kind = "struct"
)

// Member is a field of a struct.
type Member struct {
	Name     string   `json:"name"`
	Type     *Ref     `json:"type"`
	Via      []string `json:"via,omitempty"`      // the embedded structs that lead to it
	Optional bool     `json:"optional,omitempty"` // one of those is a pointer
	Quoted   bool     `json:"quoted,omitempty"`   // it has the tag option "string"

	position int // in Type.Members
	index    []int
	tagged   bool
}

// Ref is a type, which JSON has by its label.
type Ref struct{ *Type }

// MarshalText implements encoding.TextMarshaler.
func (r *Ref) MarshalText() ([]byte, error) { return []byte(r.label), nil }

// UnmarshalText leaves it to Parse to find the type.
func (r *Ref) UnmarshalText(label []byte) error {
	r.Type = &Type{label: string(label)}
	return nil
}

func (t *Type) String() string { return t.label }

const idBytes = 12

// IsID tells the id of a description from a shape of data format 1, which is shorter.
func IsID(shape string) bool { return len(shape) == 2*idBytes }

func hashOf(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:idBytes])
}

// Parse reads the JSON of a description.
func Parse(data []byte) (*Schema, error) {
	var compact bytes.Buffer
	s := new(Schema)
	if err := cmp.Or(json.Compact(&compact, data), json.Unmarshal(data, s)); err != nil {
		return nil, fmt.Errorf("a description of types is damaged: %w", err)
	}
	s.JSON, s.ID = compact.Bytes(), hashOf(compact.Bytes())
	refs := slices.Collect(maps.Values(s.Roots))
	for label, t := range s.Types {
		if t == nil || slices.Contains(t.fields(), nil) || slices.Contains(t.Converts, nil) {
			return nil, errIncomplete
		}
		t.numberMembers()
		t.label, refs = label, append(refs, t.parts()...)
		for _, c := range t.Converts {
			refs = append(refs, c.From)
		}
	}
	for _, r := range refs {
		if r == nil || s.Types[r.label] == nil {
			return nil, errIncomplete
		}
		r.Type = s.Types[r.label]
	}
	return s, nil
}

var errIncomplete = errors.New("a description of types is incomplete")

func (t *Type) numberMembers() {
	for i, m := range t.Members {
		m.position = i
	}
}

func (t *Type) fields() []*Member { return slices.Concat(t.Members, t.Embedded, t.Hidden) }

// parts returns the types directly within t.
func (t *Type) parts() (all []*Ref) {
	switch t.Kind {
	case kindMap, kindOrdered:
		all = []*Ref{t.Key, t.Elem}
	case kindPointer, kindSlice, kindArray:
		all = []*Ref{t.Elem}
	}
	for _, m := range t.fields() {
		all = append(all, m.Type)
	}
	return all
}

// isOpaque reports whether the description cannot tell what JSON the type writes or accepts.
func (t *Type) isOpaque() bool { return t.Encodes || t.Decodes || t.Kind == kindAny }

// isScalar includes the opaque types that show no parts, such as time.Time.
func (t *Type) isScalar() bool {
	return t.Elem == nil && (t.Kind != kindStruct || (t.isOpaque() && len(t.Members) == 0))
}

func (t *Type) isBuiltIn() bool { return t.Name == "" || t.Name == string(t.Kind) }

func (t *Type) isList() bool { return t.Kind == kindSlice || t.Kind == kindArray }

func (t *Type) isReference() bool {
	return slices.Contains([]kind{kindPointer, kindMap, kindOrdered, kindSlice, kindBytes, kindAny}, t.Kind)
}

// target returns what a pointer refers to, or else t.
func (t *Type) target() *Type {
	if t.Kind == kindPointer {
		return t.Elem.Type
	}
	return t
}

func named(members []*Member, name string) *Member {
	if i := slices.IndexFunc(members, func(m *Member) bool { return m.Name == name }); i >= 0 {
		return members[i]
	}
	return nil
}

// Conversion turns a type of an earlier release into one of this release.
type Conversion struct {
	From, To reflect.Type
	Convert  func(old any) any // takes and returns a pointer
	Kinds    []string          // it is only for these kinds of command, unless that is nil
	// Nested means that release 0.6.0 would have refused it. So no program relies on its being skipped.
	Nested bool
}

// AppliesTo reports whether the conversion applies to a kind of command, or with "", to other data.
func (c Conversion) AppliesTo(kind string) bool {
	return c.Kinds == nil || slices.Contains(c.Kinds, kind)
}

// conversion is a Conversion in the description of the type that it returns.
type conversion struct {
	From   *Ref     `json:"from"`
	Kinds  []string `json:"kinds,omitempty"`
	Nested bool     `json:"nested,omitempty"`

	convert func(old any) any // nil if it was parsed
}

// layout returns a hash of a type's whole structure, without the names of types.
func (t *Type) layout() string {
	t.hashing.Do(func() { t.hash = t.hashLayout() })
	return t.hash
}

func (t *Type) hashLayout() string {
	// Each round looks one level deeper. So recursion ends, and it doesn't matter which parts are the same Go type.
	const levels = 24
	type key struct {
		*Type
		depth int
	}
	known := map[key]string{}
	var hash func(t *Type, depth int) string
	hash = func(t *Type, depth int) string {
		if sum, ok := known[key{t, depth}]; ok || depth == levels {
			return sum
		}
		text := fmt.Appendf(nil, "%s %d %v %s %s", t.Kind, t.Length, t.Encodes, t.Zero, t.Message)
		for _, part := range []*Ref{t.Key, t.Elem} {
			if part != nil {
				text = append(text, hash(part.Type, depth+1)...)
			}
		}
		for _, m := range sortedByName(slices.Concat(t.Members, t.Hidden)) {
			text = fmt.Appendf(text, ",%q %v %s", m.Name, m.Quoted, hash(m.Type.Type, depth+1))
		}
		known[key{t, depth}] = hashOf(text)
		return known[key{t, depth}]
	}
	return hash(t, 0)
}

func sortedByName(members []*Member) []*Member {
	return slices.SortedStableFunc(slices.Values(members), func(a, b *Member) int { return strings.Compare(a.Name, b.Name) })
}
