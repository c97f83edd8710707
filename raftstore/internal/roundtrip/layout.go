package roundtrip

import (
	"cmp"
	"reflect"
	"regexp"
	"slices"
	"strings"
)

// This file lists the members of the JSON object of a struct, with those of embedded structs promoted.

// placedField is a field as it appears in the JSON object of a struct. Its Index leads through embedded structs.
type placedField struct {
	reflect.StructField
	key                 string // the name of the member
	optional            bool   // it may be absent, because of its tag or an embedded pointer
	omitEmpty, omitZero bool
}

// ordinaryKey matches the names of members that need no escaping, and that encoding/json takes from a tag as they are.
var ordinaryKey = regexp.MustCompile(`^[\pL\w.-]+$`)

// layoutOf returns the members that encoding/json writes for a struct, in order. ok is false where subtle rules apply,
// such as for two fields with one name. outer lists the structs that embed t.
func layoutOf(t reflect.Type, outer ...reflect.Type) (all []placedField, ok bool) {
	if slices.Contains(outer, t) {
		return nil, false
	}
	for f := range t.Fields() {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch embeds := f.Anonymous && indirect(f.Type).Kind() == reflect.Struct; {
		case f.Tag.Get("json") == "-" || (!f.IsExported() && !embeds):
		case embeds && name == "":
			promoted, ok := layoutOf(indirect(f.Type), append(outer, t)...)
			if !ok {
				return nil, false
			}
			for _, p := range promoted {
				p.Index = slices.Concat(f.Index, p.Index)
				p.optional = p.optional || f.Type.Kind() == reflect.Pointer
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

// members returns the fields that appear in the JSON object of a struct, including promoted ones, outer ones first.
// Unlike layoutOf, it never gives up, but may include fields that others shadow.
func members(t reflect.Type) (all []field) {
	seen := map[reflect.Type]bool{t: true}
	for queue := []reflect.Type{t}; len(queue) > 0; queue = queue[1:] {
		for _, f := range infoOf(queue[0]).fields {
			switch inner := indirect(f.typ); {
			case f.hidden:
			case !f.inline:
				all = append(all, f)
			case !seen[inner]:
				seen[inner] = true
				queue = append(queue, inner)
			}
		}
	}
	return all
}
