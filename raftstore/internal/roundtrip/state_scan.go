package roundtrip

import (
	"encoding/json"
	"io"
	"maps"
	"reflect"
	"runtime"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

// Decoding a copy of a large state in order to compare it takes a lot of time and memory. For most states, that can be
// avoided, because their types are walkable (see isWalkable). JSON can then only lose a few things, which a walk through
// the original finds: invalid UTF-8, time zones, shared memory, and the difference between nil and empty.

const (
	// maxScanDepth is the depth at which a scan gives up, because the state may have a cycle.
	maxScanDepth = 500
	// maxPartBytes limits the JSON of a part that is compared on its own. Comparing a larger one saves little, and may
	// have to be repeated with the whole state.
	maxPartBytes = 1 << 20
)

// The values of the parameter byValue, which says how encoding/json reaches a value.
const (
	viaPointer = false // it has the value's address, and so also calls methods with pointer receivers
	viaCopy    = true  // it has only a copy, as in a Go map
)

// stateScanner proves that a state survives JSON with the links that a linker will find, without a decoded copy of the
// whole state. Small parts whose types are not walkable are encoded and compared one by one. It may take Go maps in any
// order, and keeps no paths.
//
// Its methods return true only if the value is certain to survive. They give up at large parts, and at anything that
// needs a warning, an error, or a link that must be tried on a copy. That does not reject the state, but leaves it to
// writeAndCompare.
type stateScanner struct {
	spans   []reference        // all memory that the state refers to
	inParts []reference        // the memory that parts refer to
	parts   map[*typeInfo]bool // see linker.parts
	empty   map[string]Empty   // see comparison.empty
	depth   int
	offsets bool      // see Notes.Offsets
	largest sortedMap // only one map is kept, to bound the memory
	repairs int       // the number of links for zones and bytes
	// to gets an empty write after each valuesPerWrite values; see WriteState.
	to     io.Writer
	values int

	scanned map[reference]*[bitsPerPage / 64]uint64 // the targets that pointer may skip: a bit for each address and type
	skips   int                                     // how many targets pointer has skipped
	text    []byte                                  // a buffer that textSurvives reuses
	decoded map[*typeInfo]reflect.Value             // for each type, a value into which textSurvives decodes
}

const valuesPerWrite, bitsPerPage = 512, 4096

func newStateScanner(to io.Writer) *stateScanner {
	return &stateScanner{
		to: to, empty: map[string]Empty{}, parts: map[*typeInfo]bool{}, decoded: map[*typeInfo]reflect.Value{},
		scanned: map[reference]*[bitsPerPage / 64]uint64{},
	}
}

// scanState reports whether the state that the pointer state refers to survives JSON. If so, it also returns the
// finished scanner, and a linker if the state needs links. It gives up if an empty write to to fails.
func scanState(state reflect.Value, to io.Writer) (s *stateScanner, links *linker, ok bool) {
	s = newStateScanner(to)
	s.record(state, infoOf(state.Type()))
	if !s.value(state.Elem(), infoOf(state.Type().Elem()), viaPointer) {
		return nil, nil, false
	}
	shared := overlapping(s.spans)
	others := 0
	for start, group := range shared {
		if group.irregular {
			return nil, nil, false
		}
		if start == group.outer.start {
			others += group.others
		}
	}
	// A comparison looks inside every reference of a part, which only agrees with a linker if all in a group are identical.
	for _, r := range s.inParts {
		if group := shared[r.start]; group != nil && (group.mixed || r.info == tangled) {
			return nil, nil, false
		}
	}
	s.spans, s.inParts = nil, nil
	if len(shared) > 0 || s.repairs > 0 {
		links = &linker{shared: shared, parts: s.parts, repairs: make([]Link, 0, s.repairs+others), regions: make([]region, 0, others)}
	}
	return s, links, true
}

// record records the memory that the pointer, slice or map v refers to.
func (s *stateScanner) record(v reflect.Value, info *typeInfo) {
	if found := spanOf(v); found.end > found.start {
		s.grow(1)
		s.spans = append(s.spans, reference{found, info})
	}
}

// grow makes space for n more spans, if there are many already. Unlike append, it copies them in pieces; see pieceSize.
func (s *stateScanner) grow(n int) {
	const perPiece = pieceSize / 24 // a reference has 24 bytes
	if len(s.spans) < perPiece || len(s.spans)+n <= cap(s.spans) {
		return
	}
	grown := make([]reference, 0, 3*len(s.spans)/2+n)
	for piece := range slices.Chunk(s.spans, perPiece) {
		grown = append(grown, piece...)
		runtime.Gosched()
	}
	s.spans = grown
}

// value reports whether v survives. v must be addressable, but byValue says that encoding/json cannot take its address
// where it really is, as in a Go map.
func (s *stateScanner) value(v reflect.Value, info *typeInfo, byValue bool) (ok bool) {
	s.values++
	if s.values%valuesPerWrite == 0 {
		if _, err := s.to.Write(nil); err != nil {
			return false
		}
	}
	switch kind := info.kind; {
	case info.time && v.Type() == timeType:
		return s.time(timeOf(v))
	case (kind == reflect.Pointer || kind == reflect.Interface) && v.IsNil():
		return true
	case !info.walkable:
		return (info.text && s.textSurvives(v, info)) || s.roundTripPart(v, info, byValue)
	case kind == reflect.String:
		return utf8.ValidString(v.String())
	case !isComposite(kind):
		return true
	case s.depth >= maxScanDepth:
		return false
	}
	s.depth++
	switch info.kind {
	case reflect.Struct:
		ok = s.fields(v, info.fields, byValue)
	case reflect.Interface:
		ok = isDecodedType(v.Elem().Type()) && s.target(v.Elem(), infoOf(v.Elem().Type()))
	case reflect.Pointer:
		ok = s.pointer(v, info)
	case reflect.Map:
		ok = anymap.IsNil(v) || s.entries(v, info)
	case reflect.Slice:
		s.record(v, info)
		ok = s.elements(v, info.elem(), viaPointer)
	default:
		ok = s.elements(v, info.elem(), byValue)
	}
	s.depth--
	return ok
}

// pointer is value for a pointer that is not nil. It skips a target that it has scanned before, unless it has skipped
// something within that. So no more than one skip lies on a path, and the depth is at most twice maxScanDepth.
func (s *stateScanner) pointer(v reflect.Value, info *typeInfo) bool {
	s.record(v, info)
	unit := v.Pointer() / uintptr(v.Type().Elem().Align())
	page, offset := reference{span{start: unit / bitsPerPage}, info}, unit%bitsPerPage
	if s.scanned[page] == nil {
		s.scanned[page] = new([bitsPerPage / 64]uint64)
	}
	word, bit := &s.scanned[page][offset/64], uint64(1)<<(offset%64)
	if *word&bit != 0 {
		s.skips++
		return true
	}
	skips := s.skips
	ok := s.target(v.Elem(), info.elem())
	if s.skips == skips {
		*word |= bit
	}
	return ok
}

// target is value for what a pointer or an interface refers to. If that is written as null, they would come back as nil.
func (s *stateScanner) target(v reflect.Value, info *typeInfo) bool {
	isNull := (info.kind == reflect.Slice || info.kind == reflect.Map) && anymap.IsNil(v)
	return !isNull && s.value(v, info, viaPointer)
}

// time is value for a time.
func (s *stateScanner) time(t time.Time) bool {
	if t.Location() == time.UTC {
		return true
	}
	offset := offsetOf(t)
	if t.IsZero() || offset%60 != 0 { // omitzero would lose the zone, and JSON the seconds of the offset
		return false
	}
	s.offsets = s.offsets || offset != 0
	if !needsZone(t) {
		return true
	}
	s.repairs++
	zone, err := LoadLocation(zoneName(t.Location()))
	return err == nil && (zone == t.Location() || (offsetOf(t.In(zone)) == offset && sameBounds(t, t.In(zone))))
}

// textSurvives reports whether v comes back equal from its text; see isText.
func (s *stateScanner) textSurvives(v reflect.Value, info *typeInfo) (ok bool) {
	into, known := s.decoded[info]
	if !known {
		into = reflect.New(v.Type())
		s.decoded[info] = into
	}
	into.Elem().SetZero()
	s.text, ok = appendText(s.text[:0], v)
	return ok && readsBack(v, s.text[1:len(s.text)-1], into)
}

// fields is value for a struct. It also records the fields that are empty, but would come back as nil.
func (s *stateScanner) fields(v reflect.Value, fields []field, byValue bool) bool {
	for i := range fields {
		f := &fields[i]
		part := fieldOf(v, *f)
		mayBeOmitted := f.omitEmpty && isCollection(f.typ)
		if (mayBeOmitted || f.omitZero) && part.IsZero() {
			continue
		}
		if !s.value(part, f.info(), byValue) {
			return false
		}
		if mayBeOmitted && part.Len() == 0 {
			s.empty[f.name] = Empty{}
		}
	}
	return true
}

// elements is value for a slice or an array.
func (s *stateScanner) elements(list reflect.Value, info *typeInfo, byValue bool) bool {
	if info.walkable && info.kind != reflect.String && !isComposite(info.kind) {
		return true
	}
	for i := range list.Len() {
		if !s.value(list.Index(i), info, byValue) {
			return false
		}
	}
	return true
}

// entries is value for either kind of map.
func (s *stateScanner) entries(m reflect.Value, info *typeInfo) bool {
	s.record(m, info)
	if m.Kind() == reflect.Map && m.Len() >= manyEntries {
		return s.inOrder(m, info)
	}
	if m.Kind() == reflect.Map {
		return anymap.Scan(m, func(key, value reflect.Value) bool {
			return s.keySurvives(key, info.key()) && s.value(value, info.elem(), viaCopy)
		})
	}
	s.depth++ // each entry is an object
	defer func() { s.depth-- }()
	return anymap.Scan(m, func(key, value reflect.Value) bool {
		return s.orderedKey(m, key, info.key()) && s.value(value, info.elem(), viaPointer)
	})
}

// inOrder is entries for a large Go map.
func (s *stateScanner) inOrder(m reflect.Value, info *typeInfo) bool {
	entries := s.largest.entriesOf(m)
	if len(entries) > len(s.largest.entries) {
		s.largest = sortedMap{m.Pointer(), entries}
	}
	key, value := reflect.New(m.Type().Key()).Elem(), reflect.New(m.Type().Elem()).Elem()
	for _, e := range entries {
		if key.Kind() == reflect.String {
			key.SetString(e.text) // e.key lies elsewhere in memory
		} else {
			key.Set(e.key)
		}
		value.Set(e.value)
		if !s.keySurvives(key, info.key()) || !s.value(value, info.elem(), viaCopy) {
			return false
		}
	}
	return true
}

// keySurvives reports whether the key of a Go map survives without a link.
func (s *stateScanner) keySurvives(key reflect.Value, info *typeInfo) bool {
	isUTC := key.Type() == timeType && timeOf(key).Location() == time.UTC
	switch {
	case !info.custom():
		return key.Kind() != reflect.String || utf8.ValidString(key.String())
	case (isUTC || info.text) && s.textSurvives(key, info):
		// A key of the kind string is written as it is, but read by its method.
		if key.Kind() != reflect.String || key.String() == string(s.text[1:len(s.text)-1]) {
			return true
		}
	}
	// encoding/json has its own rules for the methods of keys, so test the key within a map.
	alone := reflect.New(reflect.MapOf(key.Type(), reflect.TypeFor[bool]())).Elem()
	alone.Set(reflect.MakeMap(alone.Type()))
	alone.SetMapIndex(key, reflect.ValueOf(true))
	own := newStateScanner(s.to) // the spans of the temporary map must not count
	survives := own.roundTripPart(alone, infoOf(alone.Type()), viaPointer)
	s.offsets = s.offsets || own.offsets
	return survives
}

// roundTripPart encodes and decodes the addressable value v on its own, and reports whether the copy is exact, if need be
// with links for its zones and bytes.
func (s *stateScanner) roundTripPart(v reflect.Value, info *typeInfo, byValue bool) bool {
	if v.Type().Name() == "" && info.custom() {
		return false // encoding/json calls the methods that an unnamed struct embeds only at the top level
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
	if err != nil || len(data) > maxPartBytes || ExceedsDepth(data, maxStateDepth-2*maxScanDepth-2) ||
		json.Unmarshal(data, decoded.Interface()) != nil {
		return false
	}
	if info.flat && v.Equal(decoded.Elem()) {
		return true
	}
	s.offsets = FixZones(decoded.Interface()) || s.offsets
	compared, err := compareStates(v.Addr(), decoded, 0)
	needsCopy := func(l Link) bool { return l.Key != "" || l.instant != nil || (l.Zone == "" && l.Bytes == nil) }
	if err != nil || compared.warning != nil || slices.ContainsFunc(compared.links, needsCopy) ||
		verifyLinks(v.Addr(), decoded, compared.links, compared.shared) != nil {
		return false
	}
	own := referenceOf(v.Addr())
	if i := slices.Index(compared.spans, own); i >= 0 { // v itself lies within the span of its parent, which is no sharing
		compared.spans = slices.Delete(compared.spans, i, i+1)
	}
	known := len(s.inParts)
	s.inParts = appendMerged(s.inParts, compared.spans)
	s.grow(len(s.inParts) - known)
	s.spans = append(s.spans, s.inParts[known:]...)
	s.repairs += len(compared.links)
	s.parts[info] = s.parts[info] || len(compared.links)+len(compared.spans) > 0
	maps.Copy(s.empty, compared.empty)
	return true
}

// tangled stands for the types of references that overlap within one part. That is harmless, because the part's copy
// has the same overlaps, unless they also overlap something else.
var tangled = new(typeInfo)

// appendMerged appends sorted to the list to, and joins the references in sorted that overlap each other.
func appendMerged(to, sorted []reference) []reference {
	for i, r := range sorted {
		if i > 0 && r.start < to[len(to)-1].end {
			last := &to[len(to)-1]
			last.end, last.info = max(last.end, r.end), tangled
		} else {
			to = append(to, r)
		}
	}
	return to
}

// isWalkable reports whether the scan can tell from the parts of a value of type t whether it survives, and whether a
// path can name each of them. It adds to the transparent types some that can lose more, but not unnoticed.
func isWalkable(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Pointer:
		target := anymap.JSONType(t.Elem())
		if t.Name() == "" && (isText(target) || (isCollection(target) && !hasMethods(target))) {
			return true
		}
	case reflect.Struct:
		names := map[string]bool{}
		for _, f := range fieldsOf(t) {
			if names[f.name] || (f.inline && f.typ.Kind() == reflect.Struct && !isWalkable(f.typ)) {
				return false
			}
			names[f.name] = true
		}
	}
	return t == anyType || isTransparent(t, hasMethods)
}

// isTransparent reports whether JSON keeps a value of type t provided that it keeps each of the value's elements,
// entries or fields. For a string, that requires valid UTF-8. When in doubt, it returns false.
func isTransparent(t reflect.Type, hasMethods func(reflect.Type) bool) bool {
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
		return ok && !slices.ContainsFunc(fieldsOf(t), func(f field) bool { return !f.isTransparent(t.Field(f.index), hasMethods) })
	}
	return true // encoding/json rejects the kinds that it cannot store
}

// isTransparent reports whether JSON stores the field, and omits it only in the ways that the scan knows of.
func (f field) isTransparent(declared reflect.StructField, hasMethods func(reflect.Type) bool) bool {
	if f.hidden || !isOrdinaryField(declared) {
		return false
	}
	return !f.inline || (f.typ.Kind() == reflect.Struct && isTransparent(f.typ, hasMethods))
}
