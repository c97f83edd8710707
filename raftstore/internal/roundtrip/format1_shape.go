package roundtrip

import (
	"fmt"
	"hash/fnv"
	"io"
	"reflect"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

// This file computes the type hashes of data format 1. They are stored, and compared between releases, so neither the
// hash function nor the text that it is given may change.

// typeHashOf returns a hash that changes if the type might read a document differently. The version stands in for what
// reflection cannot see: the code of the type's methods.
func typeHashOf(t reflect.Type, version uint32) string {
	return hashDescription(version, descriptionOf(t))
}

// hashDescription returns a 48-bit hash in hexadecimal. prefix is a version, or another type hash.
func hashDescription(prefix any, description string) string {
	h := fnv.New64a()
	fmt.Fprintf(h, "%v%s", prefix, description)
	return fmt.Sprintf("%012x", h.Sum64()>>16)
}

// descriptionOf returns the text that stands for t in its type hash.
func descriptionOf(t reflect.Type) string {
	var b strings.Builder
	describe(&b, t, map[reflect.Type]int{})
	return b.String()
}

// describe writes the name and the structure of t to w. seen numbers the types that have been written. A repeated type
// is written as its number, which ends the recursion for recursive types.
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

// WithNestedTypes returns a codec whose type hash also depends on types. That text identifies the types that the
// codec's values hold in encoded form, where reflection cannot see them.
func (c Codec) WithNestedTypes(types string) Codec {
	c.typeHash = hashDescription(c.typeHash, types)
	return c
}

// HadTypeHash reports whether the codec's type has this hash at the codec's version, or at one of the 10,000 before it.
// The version cannot be read from a hash, so each one is tried.
func (c Codec) HadTypeHash(typeHash string) bool {
	const maxVersionsBack = 10_000
	description := descriptionOf(c.typ)
	for back := range min(c.version, maxVersionsBack) + 1 {
		if hashDescription(c.version-back, description) == typeHash {
			return true
		}
	}
	return false
}
