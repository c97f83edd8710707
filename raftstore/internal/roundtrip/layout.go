package roundtrip

import (
	"cmp"
	"reflect"
	"regexp"
	"slices"
	"strings"
)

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
