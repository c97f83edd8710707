package fingerprint

import (
	"cmp"
	"encoding"
	"encoding/json"
	"iter"
	"maps"
	"math/big"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

// class says how the values of a type are compared.
type class int

const (
	plain   class = iota // by their parts
	instant              // time.Time
	text                 // by their text, which is known to be canonical
	encoded              // by what they decode to; see Encoded
	message              // by their JSON, which package protovalue makes canonical
	opaque               // not at all, or by their JSON; see Scope
)

// library is the import path of raftstore.
var library = strings.TrimSuffix(reflect.TypeFor[class]().PkgPath(), "/internal/fingerprint")

// Encoded is embedded by raftstore.Command, which holds its arguments as JSON. They are compared in their decoded form,
// because equal arguments may be encoded differently.
type Encoded struct{}

func (Encoded) encoded() {} //nolint:unused // found by reflection

type command interface {
	encoded()
	Kind() string
	Args() any
}

// decoded returns what to compare for a value whose class is encoded.
func decoded(v reflect.Value) reflect.Value {
	c, _ := reflect.TypeAssert[command](v)
	return reflect.ValueOf(struct {
		Kind string
		Args any
	}{c.Kind(), c.Args()})
}

type typeInfo struct {
	class          class
	fields         []field // those that JSON stores
	zeroJSON       func() string
	hasCollections func() bool
}

type field struct {
	index    int
	hash     uint64 // of its name in JSON
	step     string // see Outline
	promotes bool   // it is an embedded struct without a name in JSON
}

var infos sync.Map // reflect.Type → *typeInfo

func infoOf(t reflect.Type) *typeInfo {
	if info, ok := infos.Load(t); ok {
		return info.(*typeInfo)
	}
	info := &typeInfo{class: classOf(t), zeroJSON: sync.OnceValue(func() string { return marshal(reflect.Zero(t)) })}
	info.hasCollections = sync.OnceValue(func() bool { return hasCollections(t) })
	if t.Kind() == reflect.Struct {
		for f := range t.Fields() {
			if tag := f.Tag.Get("json"); tag != "-" && (f.IsExported() || isInlined(f)) {
				name, _, _ := strings.Cut(tag, ",")
				hash := xxhash.Sum64String(cmp.Or(name, f.Name))
				info.fields = append(info.fields, field{f.Index[0], hash, "." + f.Name, name == "" && isInlined(f)})
			}
		}
	}
	infos.Store(t, info)
	return info
}

func isInlined(f reflect.StructField) bool {
	t := f.Type
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return f.Anonymous && t.Kind() == reflect.Struct && classOf(t) == plain
}

func classOf(t reflect.Type) class {
	switch {
	case t == reflect.TypeFor[time.Time]():
		return instant
	case anymap.IsOrdered(t):
		return plain
	case t.Kind() == reflect.Struct && t.Implements(reflect.TypeFor[command]()):
		return encoded
	case t.PkgPath() == library+"/protovalue" && implements[json.Marshaler](t):
		return message
	case t == reflect.TypeFor[big.Float](): // its text depends on its precision, which is not stored
		return opaque
	case implements[encoding.TextMarshaler](t) && slices.Contains([]string{"math/big", "net", "net/netip"}, t.PkgPath()):
		return text
	case t.Kind() == reflect.Array && t.ConvertibleTo(reflect.TypeFor[[16]byte]()): // a UUID, which apply may wrongly generate
		return plain
	case t == reflect.TypeFor[error](), t == reflect.TypeFor[json.Number](), // "" is restored as "0"
		implements[json.Marshaler](t), implements[json.Unmarshaler](t),
		implements[encoding.TextMarshaler](t), implements[encoding.TextUnmarshaler](t):
		return opaque
	}
	return plain
}

// isUUID reports whether a type is compared by its bytes, but is better shown as text.
func isUUID(t reflect.Type) bool {
	return t.Kind() == reflect.Array && infoOf(t).class == plain && implements[encoding.TextMarshaler](t)
}

// IsProtobuf reports whether t is a generated message. A struct that only embeds one is not.
func IsProtobuf(t reflect.Type) bool {
	return t.Kind() == reflect.Struct && t.NumField() > 0 && t.Field(0).Type.PkgPath() == "google.golang.org/protobuf/internal/impl"
}

func implements[I any](t reflect.Type) bool {
	return reflect.PointerTo(t).Implements(reflect.TypeFor[I]())
}

// maxVisits is at how many places the fields of one struct are listed. Types that refer to each other have countless paths.
const maxVisits = 64

// WalkTypes yields t and the stored types within it, with paths such as Orders[].Total. It does not look inside types with their own
// JSON or text methods. kinds has the types of the arguments that an Encoded may hold, by name.
func WalkTypes(t reflect.Type, kinds map[string]reflect.Type) iter.Seq2[string, reflect.Type] {
	return func(yield func(string, reflect.Type) bool) {
		w := placeWalk{yield: yield, kinds: kinds, visits: map[reflect.Type]int{}}
		w.visit("", t, nil)
	}
}

type placeWalk struct {
	yield   func(string, reflect.Type) bool
	kinds   map[string]reflect.Type
	visits  map[reflect.Type]int
	stopped bool
}

func (w *placeWalk) visit(path string, t reflect.Type, outer []reflect.Type) {
	if w.stopped || slices.Contains(outer, t) {
		return
	}
	w.stopped = !w.yield(cmp.Or(strings.TrimPrefix(path, "."), "the whole value"), t)
	w.visits[t]++
	outer = append(outer, t)
	switch info, kind := infoOf(t), anymap.Kind(t); {
	case info.class == encoded:
		for _, name := range slices.Sorted(maps.Keys(w.kinds)) {
			w.visit(path+"("+name+")", w.kinds[name], outer)
		}
	case info.class != plain:
	case kind == reflect.Pointer:
		w.visit(path, t.Elem(), outer)
	case kind == reflect.Map:
		w.visit(path+"[key]", anymap.Key(t), outer)
		w.visit(path+"[]", anymap.Elem(t), outer)
	case kind == reflect.Slice || kind == reflect.Array:
		w.visit(path+"[]", t.Elem(), outer)
	case w.visits[t] <= maxVisits:
		for _, f := range info.fields {
			if declared := t.Field(f.index); isInlined(declared) {
				w.visit(path, declared.Type, outer)
			} else {
				w.visit(path+f.step, declared.Type, outer)
			}
		}
	}
}
