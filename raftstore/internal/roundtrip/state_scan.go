package roundtrip

import (
	"encoding/json"
	"maps"
	"reflect"
	"runtime"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

const (
	deepestSurvey = 500     // a deeper state may have a cycle
	largestPart   = 1 << 20 // in bytes; comparing a larger part alone saves little, and may have to be repeated
)

// survey proves that a state survives JSON, without the time and memory that a decoded copy takes. In transparent
// types, it looks for the few things that JSON can lose. Small parts of other types are encoded and compared one by one.
// It gives up at large ones, and at anything that needs a link, a warning or an error. Those are left to writeAndCompare.
type survey struct {
	spans []span
	empty map[string]Empty // see comparison
	depth int
}

func newSurvey() *survey { return &survey{empty: map[string]Empty{}} }

// surveyState takes a pointer to a state. If ok, it returns the names for findEmpty.
func surveyState(state reflect.Value) (empty map[string]Empty, ok bool) {
	s := newSurvey()
	s.refer(state)
	if !s.value(state.Elem(), infoOf(state.Type().Elem()), false) {
		return nil, false
	}
	return s.empty, len(overlapping(s.spans)) == 0
}

func (s *survey) refer(v reflect.Value) {
	if found := spanOf(v); found.end > found.start {
		s.grow(1)
		s.spans = append(s.spans, found)
	}
}

// grow makes room for n more spans. Unlike append, it copies many in pieces; see pieceSize.
func (s *survey) grow(n int) {
	const perPiece = pieceSize / 16
	if len(s.spans) < perPiece || len(s.spans)+n <= cap(s.spans) {
		return
	}
	grown := make([]span, 0, 2*len(s.spans)+n)
	for piece := range slices.Chunk(s.spans, perPiece) {
		grown = append(grown, piece...)
		runtime.Gosched()
	}
	s.spans = grown
}

// value takes an addressable value. byValue means that encoding/json cannot take its address.
func (s *survey) value(v reflect.Value, info *typeInfo, byValue bool) (ok bool) {
	kind := anymap.KindOf(v)
	switch {
	case v.Type() == timeType:
		t := timeOf(v)
		return t.Location() == time.UTC || !t.IsZero() && s.part(v, byValue) // omitzero would lose the zone
	case (kind == reflect.Pointer || kind == reflect.Interface) && v.IsNil():
		return true
	case !info.transparent:
		return s.part(v, byValue)
	case kind == reflect.String:
		return utf8.ValidString(v.String())
	case !mayHaveFields(v.Type()):
		return true
	case s.depth >= deepestSurvey:
		return false
	}
	s.depth++
	switch kind {
	case reflect.Struct:
		ok = s.fields(v, info.fields, byValue)
	case reflect.Pointer:
		s.refer(v)
		ok = s.value(v.Elem(), infoOf(v.Type().Elem()), false)
	case reflect.Map:
		ok = anymap.IsNil(v) || s.entries(v)
	case reflect.Slice:
		s.refer(v)
		ok = s.elements(v, false)
	default:
		ok = s.elements(v, byValue)
	}
	s.depth--
	return ok
}

func (s *survey) fields(v reflect.Value, fields []field, byValue bool) bool {
	for _, f := range fields {
		part := fieldOf(v, f)
		if !s.value(part, infoOf(f.typ), byValue) {
			return false
		}
		if f.omitEmpty && isCollection(f.typ) && !part.IsNil() && part.Len() == 0 {
			s.empty[f.name] = Empty{}
		}
	}
	return true
}

func (s *survey) elements(list reflect.Value, byValue bool) bool {
	t := list.Type().Elem()
	info := infoOf(t)
	if info.transparent && t.Kind() != reflect.String && !mayHaveFields(t) {
		return true
	}
	for i := range list.Len() {
		if !s.value(list.Index(i), info, byValue) {
			return false
		}
	}
	return true
}

func (s *survey) entries(m reflect.Value) bool {
	s.refer(m)
	keys, values := infoOf(anymap.Key(m.Type())), infoOf(anymap.Elem(m.Type()))
	if m.Kind() == reflect.Map {
		return anymap.Scan(m, func(key, value reflect.Value) bool { return keySurvives(key, keys) && s.value(value, values, true) })
	}
	s.depth++ // each entry is an object
	defer func() { s.depth-- }()
	return anymap.Scan(m, func(key, value reflect.Value) bool { return s.orderedKey(key, keys) && s.value(value, values, false) })
}

func keySurvives(key reflect.Value, info *typeInfo) bool {
	if !info.custom() {
		return key.Kind() != reflect.String || utf8.ValidString(key.String())
	}
	alone := reflect.New(reflect.MapOf(key.Type(), reflect.TypeFor[bool]())).Elem()
	alone.Set(reflect.MakeMap(alone.Type()))
	alone.SetMapIndex(key, reflect.ValueOf(true))
	return newSurvey().part(alone, false) // its spans must not count
}

// part compares an addressable value with its own decoded copy.
func (s *survey) part(v reflect.Value, byValue bool) bool {
	if v.Type().Name() == "" && infoOf(v.Type()).custom() {
		return false // only on its own would it use the methods that it embeds
	}
	if isLarge(v) {
		return false
	}
	encoded := v.Addr()
	if byValue {
		encoded = v
	}
	data, err := json.Marshal(encoded.Interface())
	decoded := reflect.New(v.Type())
	if err != nil || len(data) > largestPart || ExceedsDepth(data, deepestState-s.depth) || json.Unmarshal(data, decoded.Interface()) != nil {
		return false
	}
	if isFlat(v.Type()) && v.Equal(decoded.Elem()) {
		return true
	}
	found, err := compareStates(v.Addr(), decoded, 0)
	if err != nil || found.warning != nil || len(found.restore) > 0 {
		return false
	}
	own := spanOf(v.Addr())
	if i := slices.Index(found.spans, own); i >= 0 { // it lies within the span of its parent
		found.spans = slices.Delete(found.spans, i, i+1)
	}
	s.grow(len(found.spans))
	s.spans = appendMerged(s.spans, found.spans) // the copy has the same overlaps among them
	maps.Copy(s.empty, found.empty)
	return true
}

// isFlat reports whether a type is a number, a string or an array of those, as most ids are. An equal copy of it has lost nothing.
func isFlat(t reflect.Type) bool {
	if t.Kind() == reflect.Array {
		return isFlat(t.Elem())
	}
	return !mayHaveFields(t) && t.Comparable()
}

// appendMerged appends sorted spans, and joins those that overlap.
func appendMerged(to, sorted []span) []span {
	for i, s := range sorted {
		if i > 0 && s.start < to[len(to)-1].end {
			last := &to[len(to)-1]
			last.end = max(last.end, s.end)
		} else {
			to = append(to, s)
		}
	}
	return to
}

// isTransparent reports whether JSON keeps a value of this type if it keeps each of its elements, or their keys and
// values, or its fields. For a string, that requires valid UTF-8. When in doubt, it returns false.
func isTransparent(t reflect.Type) bool {
	if hasMethods(t) || t == numberType {
		return false
	}
	switch t.Kind() {
	case reflect.Interface:
		return false
	case reflect.Map:
		return isReadableKey(t.Key())
	case reflect.Pointer: // a target that is written as null would come back as a nil pointer
		return t.Name() == "" && (t.Elem() == timeType || (!isReference(t.Elem()) && !hasMethods(t.Elem())))
	case reflect.Struct:
		_, ok := layoutOf(t)
		return ok && !slices.ContainsFunc(fieldsOf(t), func(f field) bool { return !f.isTransparent(t.Field(f.index)) })
	}
	return true // encoding/json rejects the kinds that it cannot store
}

func (f field) isTransparent(declared reflect.StructField) bool {
	if f.hidden || !hasOrdinaryOptions(declared.Tag.Get("json")) {
		return false
	}
	if f.omitZero && f.typ != timeType && hasIsZero(f.typ) {
		return false
	}
	return !f.inline || f.typ.Kind() == reflect.Struct && isTransparent(f.typ)
}
