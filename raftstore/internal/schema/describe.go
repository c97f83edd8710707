package schema

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// Describe returns the description of some of a release's types, by the names of their roots.
func Describe(version uint32, roots map[string]reflect.Type, conversions []Conversion) *Schema {
	d := newDescriber()
	s := &Schema{Version: version, Roots: map[string]*Ref{}, Types: d.byLabel}
	for _, name := range slices.Sorted(maps.Keys(roots)) {
		s.Roots[name] = d.describe(roots[name])
	}
	for _, c := range conversions {
		if t := d.byType[c.To]; t != nil {
			t.Converts = append(t.Converts, originOf(newDescriber().describe(c.From).Type, c.Kinds))
		}
	}
	s.JSON, _ = json.Marshal(s) // can't fail: its parts are valid
	s.ID = hashOf(s.JSON)
	return s
}

// TypesWithin returns the types that are stored as parts of these.
func TypesWithin(outer ...reflect.Type) map[reflect.Type]bool {
	d, within := newDescriber(), map[reflect.Type]bool{}
	for _, t := range outer {
		d.describe(t)
	}
	for _, t := range d.byType {
		for _, part := range t.parts() {
			within[part.goType] = true
		}
	}
	return within
}

type describer struct {
	byType  map[reflect.Type]*Type
	byLabel map[string]*Type
}

func newDescriber() describer { return describer{map[reflect.Type]*Type{}, map[string]*Type{}} }

func (d describer) describe(goType reflect.Type) *Ref {
	if t := d.byType[goType]; t != nil {
		return &Ref{t}
	}
	t := &Type{Kind: kind(goType.Kind().String()), goType: goType, label: d.labelFor(goType)}
	t.Name, _, _ = strings.Cut(goType.Name(), "[")
	d.byType[goType], d.byLabel[t.label] = t, t
	encodes, decodes, dropped := roundtrip.Methods(goType)
	if dropped {
		t.Kind = kindDropped
		return &Ref{t}
	}
	t.Encodes, t.Decodes = encodes, decodes
	if encodes {
		t.Zero = zeroOf(goType)
	}
	d.describeParts(t)
	return &Ref{t}
}

// importPath matches the directories in the type arguments of a name.
var importPath = regexp.MustCompile(`[\w.~-]+/`)

func (d describer) labelFor(t reflect.Type) string {
	name := importPath.ReplaceAllString(t.String(), "")
	if before, _, unnamed := strings.Cut(name, "struct { "); unnamed {
		name = before + "struct"
	}
	label := name
	for n := 2; d.byLabel[label] != nil; n++ {
		label = fmt.Sprintf("%s#%d", name, n)
	}
	return label
}

func (d describer) describeParts(t *Type) {
	switch goType := t.goType; {
	case goType == reflect.TypeFor[json.Number]():
		t.Kind = kindNumber
	case isBytes(goType):
		t.Kind = kindBytes
	case t.Kind == kindMap:
		t.Key, t.Elem = d.describe(goType.Key()), d.describe(goType.Elem())
	case t.Kind == kindArray:
		t.Length, t.Elem = goType.Len(), d.describe(goType.Elem())
	case t.Kind == kindPointer, t.Kind == kindSlice:
		t.Elem = d.describe(goType.Elem())
	case t.Kind == kindStruct && !isMessage(goType):
		d.describeFields(t, goType, Member{}, nil)
		all := slices.Clone(t.Members)
		t.Members = slices.DeleteFunc(t.Members, func(m *Member) bool { return slices.ContainsFunc(all, m.isShadowedBy) })
		t.numberMembers()
	}
}

func isBytes(t reflect.Type) bool {
	if t.Kind() != reflect.Slice || t.Elem().Kind() != reflect.Uint8 {
		return false
	}
	encodes, _, _ := roundtrip.Methods(t.Elem())
	return !encodes
}

// isMessage reports whether a type is a protobuf message, which has its own rules for changes.
func isMessage(t reflect.Type) bool {
	_, ok := reflect.PointerTo(t).MethodByName("ProtoReflect")
	return ok
}

// zeroOf returns nil if the type's method cannot encode the zero value.
func zeroOf(t reflect.Type) (data json.RawMessage) {
	defer func() { _ = recover() }() // the program may never store that value
	data, _ = json.Marshal(reflect.New(t).Interface())
	return data
}

// validName matches the names that encoding/json accepts in a tag.
var validName = regexp.MustCompile(`^[\pL\p{Nd}!#$%&()*+\-./:;<=>?@\[\]^_{|}~ ]+$`)

// describeFields adds the fields of a struct, which is t itself, or is embedded in it through the outer ones.
// Its members start as copies of base.
func (d describer) describeFields(t *Type, from reflect.Type, base Member, outer []reflect.Type) {
	outer = append(outer, from)
	for f := range from.Fields() {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		m := base
		m.Name, m.index = f.Name, slices.Concat(base.index, f.Index)
		if m.tagged = validName.MatchString(name); m.tagged {
			m.Name = name
		}
		inner := indirect(f.Type)
		switch embeds := f.Anonymous && inner.Kind() == reflect.Struct; {
		case f.Tag.Get("json") == "-":
		case !f.IsExported() && !embeds:
			if leadsToMembers(f.Type, map[reflect.Type]bool{}) {
				m.Type, t.Hidden = d.describe(f.Type), append(t.Hidden, &m)
			}
		case !embeds || m.tagged:
			m.Type, t.Members = d.describe(f.Type), append(t.Members, &m)
			m.Quoted = slices.Contains(strings.Split(options, ","), "string") && canBeQuoted(inner)
		case !slices.Contains(outer, inner):
			m.Type, t.Embedded = d.describe(f.Type), append(t.Embedded, &m)
			d.describeFields(t, inner, Member{Via: m.path(), Optional: m.Optional || inner != f.Type, index: m.index}, outer)
		}
	}
}

func indirect(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Pointer && t.Name() == "" {
		return t.Elem()
	}
	return t
}

func canBeQuoted(t reflect.Type) bool {
	encodes, _, _ := roundtrip.Methods(t)
	return !encodes && (t.Kind() <= reflect.Float64 || t.Kind() == reflect.String)
}

// leadsToMembers reports whether there is a struct with exported fields within a type.
func leadsToMembers(t reflect.Type, seen map[reflect.Type]bool) bool {
	if seen[t] || isMessage(t) {
		return false
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Map:
		return leadsToMembers(t.Key(), seen) || leadsToMembers(t.Elem(), seen)
	case reflect.Pointer, reflect.Slice, reflect.Array:
		return leadsToMembers(t.Elem(), seen)
	case reflect.Struct:
		for f := range t.Fields() {
			if f.Tag.Get("json") != "-" && ((f.IsExported() && !f.Anonymous) || leadsToMembers(f.Type, seen)) {
				return true
			}
		}
	}
	return false
}

// isShadowedBy has the rule of encoding/json: the outermost field wins, then one with a tag, and otherwise none.
func (m *Member) isShadowedBy(other *Member) bool {
	if other == m || other.Name != m.Name {
		return false
	}
	return len(other.Via) < len(m.Via) || (len(other.Via) == len(m.Via) && (other.tagged || !m.tagged))
}

func (m *Member) path() []string { return slices.Concat(m.Via, []string{m.Name}) }

// isIn reports whether a member is promoted from the embedded struct with that path.
func (m *Member) isIn(path []string) bool {
	return len(m.Via) >= len(path) && slices.Equal(m.Via[:len(path)], path)
}
