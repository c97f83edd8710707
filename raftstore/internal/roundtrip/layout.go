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

// mayWrite returns false if no value of type t has this JSON. It looks only at the start of each collection.
func mayWrite(t reflect.Type, data document) bool {
	const samples = 16
	t = indirect(t)
	info, kind := infoOf(t), t.Kind()
	switch {
	case info.encodes || kind == reflect.Interface || kind == reflect.Pointer || data[0] == 'n':
		return true
	case (data[0] == '{') != (kind == reflect.Struct || kind == reflect.Map):
		return false
	case kind == reflect.Struct:
		return info.layout == nil || mayWriteFields(info.layout, data)
	case !data.isComposite():
		return kind != reflect.String || data[0] == '"' || t == numberType
	case !mayHaveFields(t):
		return false
	}
	for c, n := data.parts(), 0; n < samples && c.next(); n++ {
		if !mayWrite(t.Elem(), c.value) {
			return false
		}
	}
	return true
}

func mayWriteFields(layout []placedField, data document) bool {
	found := map[string]bool{}
	for c := data.parts(); c.next(); {
		key := c.name()
		i := slices.IndexFunc(layout, func(f placedField) bool { return f.key == key })
		if i < 0 || !mayWrite(layout[i].Type, c.value) {
			return false
		}
		found[key] = true
	}
	return !slices.ContainsFunc(layout, func(f placedField) bool { return !f.optional && !found[f.key] })
}
