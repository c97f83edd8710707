package roundtrip

import (
	"fmt"
	"hash/fnv"
	"io"
	"reflect"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

// shapeOf returns a hash that changes if the type might read a document differently. The version
// stands in for what reflection cannot see: the code of the type's methods.
func shapeOf(t reflect.Type, version uint32) string { return shapeFrom(version, descriptionOf(t)) }

func shapeFrom(prefix any, description string) string {
	h := fnv.New64a()
	fmt.Fprintf(h, "%v%s", prefix, description)
	return fmt.Sprintf("%012x", h.Sum64()>>16)
}

func descriptionOf(t reflect.Type) string {
	var b strings.Builder
	describe(&b, t, map[reflect.Type]int{})
	return b.String()
}

func describe(w io.Writer, t reflect.Type, seen map[reflect.Type]int) {
	if n, ok := seen[t]; ok {
		fmt.Fprintf(w, "#%d;", n)
		return
	}
	seen[t] = len(seen)
	info := infoOf(t)
	fmt.Fprintf(w, "%v %v %v(", t, t.Kind(), info.decodes)
	switch anymap.Kind(t) {
	case reflect.Map:
		describe(w, anymap.Key(t), seen)
		describe(w, anymap.Elem(t), seen)
	case reflect.Array:
		fmt.Fprint(w, t.Len())
		describe(w, t.Elem(), seen)
	case reflect.Pointer, reflect.Slice:
		describe(w, t.Elem(), seen)
	}
	for _, f := range info.fields {
		fmt.Fprintf(w, "%s %v %q", f.name, f.inline, t.Field(f.index).Tag)
		describe(w, f.typ, seen)
	}
	fmt.Fprint(w, ")")
}

// WithNestedTypes returns a codec whose shape also changes with a description of the types that its values hold in encoded form.
func (c Codec) WithNestedTypes(types string) Codec {
	c.shape = shapeFrom(c.shape, types)
	return c
}

// HadTypeHash reports whether the codec's type has that shape in this version, or in one of the 10,000 before it.
func (c Codec) HadTypeHash(shape string) bool {
	const searched = 10_000
	description := descriptionOf(c.typ)
	for back := range min(c.version, searched) + 1 {
		if shapeFrom(c.version-back, description) == shape {
			return true
		}
	}
	return false
}
