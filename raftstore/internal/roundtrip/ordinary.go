package roundtrip

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"

	jsonv2 "github.com/go-json-experiment/json"
	jsonv1 "github.com/go-json-experiment/json/v1"
)

// sameRules are the rules of encoding/json, except that the input is not validated in a pass of its own.
var sameRules = jsonv2.JoinOptions(jsonv1.DefaultOptionsV1(), jsonv1.ReportErrorsWithLegacySemantics(false))

// DecodeMessage decodes what EncodeMessage of a codec with the same shape has returned. The value is the one that
// encoding/json would return. If ok is false, only Decode can tell whether the document is usable.
func (c Codec) DecodeMessage(data []byte) (v any, ok bool) {
	if !c.ordinary {
		return c.DecodeMember(data)
	}
	v = c.New()
	return v, jsonv2.Unmarshal(data, v, sameRules) == nil // this takes half the time of encoding/json
}

// DecodeMember is like DecodeMessage, but always uses encoding/json. It treats the message as a member of a larger
// document, as earlier releases do.
func (c Codec) DecodeMember(data []byte) (v any, ok bool) {
	if c.typ.Name() == "" && c.typ.Kind() == reflect.Struct { // only on its own would it use the methods that it embeds
		list := reflect.New(reflect.ArrayOf(1, c.typ))
		err := json.Unmarshal(slices.Concat([]byte("["), data, []byte("]")), list.Interface())
		return list.Elem().Index(0).Addr().Interface(), err == nil
	}
	v = c.New()
	return v, json.Unmarshal(data, v) == nil
}

// isOrdinary reports whether a type uses nothing on which the two versions of encoding/json could disagree: no methods
// for JSON or text, no interfaces, no byte slices, no unusual tags and no conflicting names.
// When in doubt, it returns false.
func isOrdinary(t reflect.Type, seen map[reflect.Type]bool) bool {
	if seen[t] || t == timeType {
		return true
	}
	seen[t] = true
	if infoOf(t).custom() || implements[jsonv2.UnmarshalerFrom](t) || t == numberType {
		return false
	}
	switch t.Kind() {
	case reflect.Interface:
		return false
	case reflect.Map:
		return t.Key() != timeType && isOrdinary(t.Key(), seen) && isOrdinary(t.Elem(), seen)
	case reflect.Slice: // bytes would get another capacity, which apply can observe through append
		return t.Elem().Kind() != reflect.Uint8 && isOrdinary(t.Elem(), seen)
	case reflect.Pointer, reflect.Array:
		return isOrdinary(t.Elem(), seen)
	case reflect.Struct:
		return hasOrdinaryFields(t, seen)
	}
	return true
}

func hasOrdinaryFields(t reflect.Type, seen map[reflect.Type]bool) bool {
	if _, ok := layoutOf(t); !ok {
		return false
	}
	for f := range t.Fields() {
		tag := f.Tag.Get("json")
		if tag == "-" {
			continue
		}
		if !f.IsExported() || !hasOrdinaryOptions(tag) || !isOrdinary(f.Type, seen) {
			return false
		}
	}
	return true
}

func hasOrdinaryOptions(tag string) bool {
	for _, option := range strings.Split(tag, ",")[1:] {
		if option != "omitempty" && option != "omitzero" {
			return false
		}
	}
	return true
}
