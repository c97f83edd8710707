package roundtrip

import (
	"cmp"
	"encoding"
	"encoding/json"
	"net/url"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

var (
	timeType   = reflect.TypeFor[time.Time]()
	numberType = reflect.TypeFor[json.Number]()
	rawType    = reflect.TypeFor[json.RawMessage]()
)

// typeInfo is what this package needs to know about a type.
type typeInfo struct {
	encodes, decodes bool          // the type has its own marshal or unmarshal methods
	trusted          bool          // differences within it are only warnings; see declaresMethods
	needsAddress     bool          // it has unexported fields, and a marshal method that is only called through a pointer
	layout           []placedField // see layoutOf
	dropped          bool
	transparent      bool    // see isTransparent
	time             bool    // time.Time, or a type defined from it
	fields           []field // a struct's fields, except those that hold no data
	equal            func(a, b reflect.Value) bool
	simple           func() *simple // see simpleOf
	writer, reader   func() *simple // see purpose
}

type field struct {
	index     int
	name      string // the name in the JSON tag, or else the Go name
	typ       reflect.Type
	hidden    bool // unexported
	inline    bool // an embedded struct, whose fields JSON promotes to the parent
	binary    bool // JSON writes it, or its elements, as base64
	omitZero  bool
	omitEmpty bool
	quoted    bool // the tag has the "string" option
}

var infos sync.Map // reflect.Type → *typeInfo

func infoOf(t reflect.Type) *typeInfo {
	if info, ok := infos.Load(t); ok {
		return info.(*typeInfo)
	}
	info := newInfo(t)
	info.simple = sync.OnceValue(func() *simple { return simpleOf(t) })
	info.writer = sync.OnceValue(func() *simple { return simpleFor(forWriting, t) })
	info.reader = sync.OnceValue(func() *simple { return simpleFor(forReading, t) })
	infos.Store(t, info)
	return info
}

func newInfo(t reflect.Type) *typeInfo {
	if anymap.IsOrdered(t) { // it counts as a map, without methods or fields
		return &typeInfo{transparent: true}
	}
	info := &typeInfo{
		encodes: encodesItself(t), decodes: decodesItself(t), transparent: isTransparent(t),
		dropped: implements[dropper](t) && t.Size() == 0,
	}
	if t.Kind() == reflect.Struct {
		info.time, info.fields = t.ConvertibleTo(timeType), fieldsOf(t)
		info.layout, _ = layoutOf(t)
	}
	if info.custom() {
		info.equal = equalMethod(t)
		info.trusted = t != timeType && t != rawType && t.PkgPath() != "math/big" && declaresMethods(t) // what these lose is known to matter
		info.needsAddress = info.encodes && slices.ContainsFunc(info.fields, func(f field) bool { return f.hidden }) &&
			!t.Implements(reflect.TypeFor[json.Marshaler]()) && !t.Implements(reflect.TypeFor[encoding.TextMarshaler]())
	}
	return info
}

func (i *typeInfo) custom() bool { return i.encodes || i.decodes }

func hasMethods(t reflect.Type) bool { return encodesItself(t) || decodesItself(t) }

func encodesItself(t reflect.Type) bool {
	return implements[json.Marshaler](t) || implements[encoding.TextMarshaler](t)
}

func decodesItself(t reflect.Type) bool {
	return implements[json.Unmarshaler](t) || implements[encoding.TextUnmarshaler](t)
}

// isReadableKey reports whether encoding/json can read a map with such keys. It writes some others, such as pointers.
func isReadableKey(t reflect.Type) bool {
	zero := reflect.Zero(t)
	return t.Kind() == reflect.String || zero.CanInt() || zero.CanUint() || implements[encoding.TextUnmarshaler](t)
}

// hasIsZero reports whether omitzero asks a method of the type.
func hasIsZero(t reflect.Type) bool {
	type zeroer interface{ IsZero() bool }
	return implements[zeroer](t) || t.Implements(reflect.TypeFor[zeroer]())
}

// implements asks about a pointer to t, so it is false for pointers and interfaces themselves.
func implements[I any](t reflect.Type) bool {
	return reflect.PointerTo(t).Implements(reflect.TypeFor[I]())
}

func fieldsOf(t reflect.Type) (fields []field) {
	for i := range t.NumField() {
		f := t.Field(i)
		tag := f.Tag.Get("json")
		if tag == "-" || f.Name == "_" || f.Type == reflect.TypeFor[sync.Mutex]() || f.Type == reflect.TypeFor[sync.RWMutex]() {
			continue
		}
		name, options, _ := strings.Cut(tag, ",")
		embedsStruct := f.Anonymous && indirect(f.Type).Kind() == reflect.Struct
		next := field{index: i, name: name, typ: f.Type, binary: isBinary(f.Type), hidden: !f.IsExported() && !embedsStruct, omitZero: strings.Contains(options, "omitzero"), quoted: strings.Contains(options, "string")}
		next.omitEmpty = strings.Contains(options, "omitempty")
		if name == "" {
			next.name, next.inline = f.Name, embedsStruct
		}
		fields = append(fields, next)
	}
	return fields
}

func isBinary(t reflect.Type) bool {
	for range 8 { // bounded, because a type can be its own element type
		if anymap.IsOrdered(t) {
			t = anymap.Elem(t)
			continue
		}
		if k := t.Kind(); k != reflect.Pointer && k != reflect.Slice && k != reflect.Map || implements[json.Marshaler](t) || implements[encoding.TextMarshaler](t) {
			return false
		}
		if isBytes(t) {
			return true
		}
		t = t.Elem()
	}
	return false
}

func indirect(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Pointer {
		return t.Elem()
	}
	return t
}

// equalMethod returns the type's own notion of equality, or nil. Its arguments must be addressable.
func equalMethod(t reflect.Type) func(a, b reflect.Value) bool {
	p := reflect.PointerTo(t)
	m, ok := p.MethodByName("Equal")
	same := reflect.ValueOf(true)
	if t.PkgPath() == "math/big" {
		m, ok = p.MethodByName("Cmp")
		same = reflect.ValueOf(0)
	}
	if !ok || m.Type.NumIn() != 2 || indirect(m.Type.In(1)) != t || m.Type.NumOut() != 1 || m.Type.Out(0) != same.Type() {
		return nil
	}
	return func(a, b reflect.Value) bool {
		if m.Type.In(1) == p {
			b = b.Addr()
		}
		return m.Func.Call([]reflect.Value{a.Addr(), b})[0].Equal(same)
	}
}

// members returns the fields that appear in the JSON object of a struct, outer ones first.
func members(t reflect.Type) (all []field) {
	seen := map[reflect.Type]bool{t: true}
	for queue := []reflect.Type{t}; len(queue) > 0; queue = queue[1:] {
		for _, f := range infoOf(queue[0]).fields {
			switch inner := indirect(f.typ); {
			case f.hidden:
			case !f.inline:
				all = append(all, f)
			case !seen[inner]:
				seen[inner], queue = true, append(queue, inner)
			}
		}
	}
	return all
}

// mayContain reports whether a value of type t may have a matching field within it. An interface may
// hold anything, but counts only if it is reached through exported fields.
func mayContain(t reflect.Type, matches func(field) bool, exported bool, seen map[reflect.Type]bool) bool {
	if t.Kind() == reflect.Interface {
		return exported
	}
	if seen[t] || !mayHaveFields(t) {
		return false
	}
	seen[t] = true
	if anymap.Kind(t) != reflect.Struct {
		return mayContain(anymap.Elem(t), matches, exported, seen)
	}
	return slices.ContainsFunc(infoOf(t).fields, func(f field) bool {
		return matches(f) || mayContain(f.typ, matches, exported && !f.hidden, seen)
	})
}

// FindUnexportedField returns a field within t that JSON would omit without an error, or "".
func FindUnexportedField(t reflect.Type) string { return unexported(t, map[reflect.Type]bool{}) }

func unexported(t reflect.Type, seen map[reflect.Type]bool) string {
	t = anymap.JSONType(t)
	if seen[t] || infoOf(t).encodes || t == reflect.TypeFor[*url.Userinfo]() { // nil in most URLs; others are caught by their value
		return ""
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return unexported(t.Elem(), seen)
	}
	for _, f := range infoOf(t).fields {
		if declared := t.Field(f.index); f.hidden && !declared.Anonymous {
			return t.String() + "." + declared.Name
		}
		if name := unexported(f.typ, seen); name != "" {
			return name
		}
	}
	return ""
}

// isPlain reports whether a message of this type can lose nothing but invalid UTF-8, so that it
// need not be decoded to check it. When in doubt, it returns false.
func isPlain(t reflect.Type, seen map[reflect.Type]bool) bool {
	t = anymap.JSONType(t)
	if seen[t] || infoOf(t).dropped {
		return true
	}
	seen[t] = true
	if infoOf(t).custom() {
		return false
	}
	switch t.Kind() {
	case reflect.Interface:
		return false
	case reflect.Pointer:
		return !isReference(t.Elem()) && isPlain(t.Elem(), seen) // null could mean either
	case reflect.Map:
		return isPlain(t.Key(), seen) && isPlain(t.Elem(), seen)
	case reflect.Slice, reflect.Array:
		return isPlain(t.Elem(), seen)
	}
	names := map[string]bool{}
	for _, f := range infoOf(t).fields {
		name := strings.ToLower(f.name)
		omitsItself := f.omitZero && (f.typ.Kind() == reflect.Pointer || implements[interface{ IsZero() bool }](f.typ))
		if f.hidden || t.Field(f.index).Anonymous || omitsItself || names[name] || !isPlain(f.typ, seen) {
			return false
		}
		names[name] = true
	}
	return true
}

// refers reports whether v is a reference. It may be invalid.
func refers(v reflect.Value) bool { return v.IsValid() && isReference(v.Type()) }

func isReference(t reflect.Type) bool {
	k := anymap.Kind(t)
	return k == reflect.Pointer || k == reflect.Map || k == reflect.Slice || k == reflect.Interface
}

func mayHaveFields(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Struct, reflect.Array, reflect.Pointer, reflect.Map, reflect.Slice, reflect.Interface:
		return true
	}
	return false
}

// placedField is a field as it appears in the JSON object of a struct. Its Index leads through embedded structs.
type placedField struct {
	reflect.StructField
	key                 string
	optional            bool
	omitEmpty, omitZero bool
}

var ordinaryKey = regexp.MustCompile(`^[\pL\w.-]+$`)

// layoutOf returns the members that encoding/json writes for a struct, in order. It gives up where
// subtle rules apply, such as for two fields with one name. outer lists the structs that embed t.
func layoutOf(t reflect.Type, outer ...reflect.Type) (all []placedField, ok bool) {
	if slices.Contains(outer, t) {
		return nil, false
	}
	for f := range t.Fields() {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch embeds := f.Anonymous && indirect(f.Type).Kind() == reflect.Struct; {
		case f.Tag.Get("json") == "-" || !f.IsExported() && !embeds:
		case embeds && name == "":
			promoted, ok := layoutOf(indirect(f.Type), append(outer, t)...)
			if !ok {
				return nil, false
			}
			for _, p := range promoted {
				p.Index, p.optional = slices.Concat(f.Index, p.Index), p.optional || f.Type.Kind() == reflect.Pointer
				all = append(all, p)
			}
		default:
			all = append(all, placedField{
				StructField: f, key: cmp.Or(name, f.Name), optional: strings.Contains(options, "omit"),
				omitEmpty: strings.Contains(options, "omitempty"), omitZero: strings.Contains(options, "omitzero"),
			})
		}
	}
	seen := map[string]bool{}
	for _, f := range all {
		if seen[f.key] || !f.IsExported() || !ordinaryKey.MatchString(f.key) {
			return nil, false
		}
		seen[f.key] = true
	}
	return all, true
}
