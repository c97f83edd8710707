package schema

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
)

// This file finds out whether a client's types are from before one of a service's conversions. JSON has no units and ignores
// missing members, so such a client would be misunderstood without any error. Unlike stored data, a client's schema is not
// trusted. So it is never planned, and is only followed along the service's own types.

// The roots of a route's schema.
const (
	rootArguments = "arguments"
	rootResult    = "result"
)

// outdatedFormat takes a path, a member, and the two sides of a conversion.
const outdatedFormat = "%s%s is as in %v, which the service has replaced with %v"

// DescribeRoute returns the schema of a route of package httpapi, whose result may also be an event. A client has no conversions.
// Each converted struct is a root too, so that FindOutdated sees its conversions, and the ID changes with them.
func DescribeRoute(arguments, result reflect.Type, conversions []Conversion) *Schema {
	roots := map[string]reflect.Type{rootArguments: arguments, rootResult: result}
	for i, c := range conversions {
		if indirect(c.To).Kind() == reflect.Struct {
			roots[fmt.Sprint("viewed ", i)] = c.To
		}
	}
	return Describe(0, roots, conversions)
}

// HasConversions reports whether any type in s has a conversion.
func (s *Schema) HasConversions() bool {
	for _, t := range s.Types {
		if len(t.Converts) > 0 {
			return true
		}
	}
	return false
}

// FindOutdated returns a description of the first place where the schema of a client matches the old side of a conversion
// of the service, or "". Both are from DescribeRoute. It accepts all other differences.
func FindOutdated(client, service *Schema) string {
	var converted []*Type
	for _, label := range slices.Sorted(maps.Keys(service.Types)) {
		if t := service.Types[label]; len(t.Converts) > 0 {
			converted = append(converted, t)
		}
	}
	for _, root := range []string{rootArguments, rootResult} {
		search := outdatedSearch{reads: root == rootResult, converted: converted, seen: map[[2]*Type]bool{}}
		if client.Roots[root] == nil {
			continue
		}
		if found := search.in(client.Roots[root].Type, service.Roots[root].Type, root); found != "" {
			return found
		}
	}
	return ""
}

// outdatedSearch is the state of FindOutdated for one root.
type outdatedSearch struct {
	reads     bool    // the client reads these values, so it may ignore members that a conversion has added
	converted []*Type // all of the service's types that have conversions
	seen      map[[2]*Type]bool
}

// in searches the client's type at a path, where the service has the type own.
func (s outdatedSearch) in(client, own *Type, path string) string {
	if s.seen[[2]*Type{client, own}] {
		return ""
	}
	s.seen[[2]*Type{client, own}] = true
	client = client.target()
	found := cmp.Or(s.inConversionsTo(own, client, path), s.inConversionsTo(own.target(), client, path))
	own = own.target()
	for _, embedded := range own.Embedded {
		// The members of an embedded struct are also those of the struct around it, apart from that struct's own.
		part := &Type{Kind: client.Kind, Elem: client.Elem, Members: slices.DeleteFunc(slices.Clone(client.Members), func(m *Member) bool {
			return findJSONMember(own.Members, m.Name) != nil && findJSONMember(embedded.Type.target().Members, m.Name) == nil
		})}
		found = cmp.Or(found, s.inConversionsTo(embedded.Type.Type, part, path), s.inConversionsTo(embedded.Type.target(), part, path))
	}
	if client.Key != nil && own.Key != nil {
		found = cmp.Or(found, s.in(client.Key.Type, own.Key.Type, path+"[key]"))
	}
	if client.Elem != nil && own.Elem != nil {
		found = cmp.Or(found, s.in(client.Elem.Type, own.Elem.Type, path+"[*]"))
	}
	for _, m := range own.Members {
		if theirs := findJSONMember(client.Members, m.Name); theirs != nil {
			found = cmp.Or(found, s.in(theirs.Type.Type, m.Type.Type, path+"."+m.Name))
		} else if client.Key != nil && client.Elem != nil { // the client has a map for the struct
			found = cmp.Or(found, s.in(client.Elem.Type, m.Type.Type, path+"."+m.Name))
		}
	}
	if own.Key != nil { // the client may have a struct for the map
		for _, theirs := range client.Members {
			found = cmp.Or(found, s.in(theirs.Type.Type, own.Elem.Type, path+"[*]"))
		}
	}
	return cmp.Or(found, s.inView(own, client, path))
}

// inView compares the client's struct with the conversions to all structs, because own may be a view of any of them.
func (s outdatedSearch) inView(own, client *Type, path string) string {
	if !s.reads || own.Encodes || client.Decodes { // a method may translate between the old members and the new ones
		return ""
	}
	for _, later := range s.converted {
		for _, c := range later.Converts {
			if m := outdatedInView(client, own, c.From.target(), later.target()); m != nil {
				return fmt.Sprintf(outdatedFormat, path, "."+m.Name, c.From, later)
			}
		}
	}
	return ""
}

// outdatedInView returns a member that the client still has as in old, although view has followed the conversion to later.
// It returns nil if there is none. Nothing but the members' names links a view to the struct that it shows.
func outdatedInView(client, view, old, later *Type) *Member {
	added, unread := membersOnlyIn(later, old), membersOnlyIn(view, client)
	isAdded := func(m *Member) bool { return findAlike(added, m) != nil }
	lacksReplacement := slices.ContainsFunc(unread, isAdded)
	if !slices.ContainsFunc(view.Members, isAdded) && !slices.ContainsFunc(client.Members, isAdded) {
		// The view may have another name for the replacement. It then counts as a view of old if most of the client's members are in old.
		lacksReplacement = len(added) > 0 && len(unread) > 0 && 2*len(membersOnlyIn(client, old)) < len(client.Members)
	}
	for _, m := range membersOnlyIn(client, view) {
		if before := findAlike(membersOnlyIn(old, later), m); before != nil && lacksReplacement && sameInJSON(m.Type, before.Type) {
			return m
		}
	}
	for _, shown := range view.Members { // a member may also keep its name, and get a named type
		m := findJSONMember(client.Members, shown.Name)
		before, after := findAlike(old.Members, shown), findAlike(later.Members, shown)
		if m == nil || before == nil || after == nil || after.Type.core().isBuiltIn() || after.Type.target() != shown.Type.target() {
			continue
		}
		e := newClientEvidence()
		e.types(m.Type.Type, before.Type.Type, after.Type.Type)
		if e.oldMatched > e.laterMatched {
			return m
		}
	}
	return nil
}

// membersOnlyIn returns the members of t that other lacks. A dropped member counts as missing.
func membersOnlyIn(t, other *Type) []*Member {
	return slices.DeleteFunc(slices.Clone(t.Members), func(m *Member) bool {
		partner := findJSONMember(other.Members, m.Name)
		return m.Type.Kind == kindDropped || (partner != nil && partner.Type.Kind != kindDropped)
	})
}

// findAlike is like findJSONMember for the name of m, but also ignores underscores: a view may have paid_at for a stored PaidAt.
func findAlike(members []*Member, m *Member) *Member {
	plain := func(m *Member) string { return strings.ReplaceAll(m.Name, "_", "") }
	if i := slices.IndexFunc(members, func(other *Member) bool { return strings.EqualFold(plain(other), plain(m)) }); i >= 0 {
		return cmp.Or(findMember(members, m.Name), members[i])
	}
	return nil
}

// sameInJSON reports whether a and b have the same kind of JSON, as all numbers do.
func sameInJSON(a, b *Ref) bool {
	isNumber := func(r *Ref) bool { return numberKind.MatchString(string(r.target().Kind)) }
	return !differ(a.target(), b.target()) || (isNumber(a) && isNumber(b))
}

var numberKind = regexp.MustCompile(`^(u?int\d*|float\d+|number)$`)

// core returns the type within any unnamed pointers, lists and maps. t must not be a client's, which could be endless.
func (t *Type) core() *Type {
	for t.Name == "" && t.Elem != nil {
		t = t.Elem.Type
	}
	return t
}

// inConversionsTo compares the client's type with the conversions to own.
func (s outdatedSearch) inConversionsTo(own, client *Type, path string) string {
	for _, c := range own.Converts {
		e := newClientEvidence()
		e.types(client, c.From.Type, own)
		// A client may have all of both sides, so as to work with both releases.
		isOld := e.oldMatched > e.laterMatched || (e.oldMatched > 0 && e.laterMatched < e.laterOnly)
		if isOld || (!s.reads && e.isOld()) {
			member := outdatedMember(client.target(), c.From.target(), own.target())
			return fmt.Sprintf(outdatedFormat, path, member, c.From, own)
		}
	}
	return ""
}

// newClientEvidence returns an empty evidence for the type of a client.
func newClientEvidence() *evidence { return &evidence{ofClient: true, seen: map[[3]*Type]bool{}} }

// outdatedMember returns the path of the first member of a struct that shows that client is like old rather than later.
// It returns "" for other types.
func outdatedMember(client, old, later *Type) string {
	for _, m := range slices.Concat(old.Members, later.Members) {
		only := func(t *Type) []*Member {
			return slices.DeleteFunc(slices.Clone(t.Members), func(other *Member) bool { return !strings.EqualFold(other.Name, m.Name) })
		}
		e := newClientEvidence()
		e.members(client.Members, only(old), only(later))
		if e.isOld() {
			return "." + m.Name
		}
	}
	return ""
}

// findJSONMember is like findMember, but ignores case if there is no exact match, as the decoders of requests and responses do.
func findJSONMember(members []*Member, name string) *Member {
	if i := slices.IndexFunc(members, func(m *Member) bool { return strings.EqualFold(m.Name, name) }); i >= 0 {
		return cmp.Or(findMember(members, name), members[i])
	}
	return nil
}

// findPartner is like findJSONMember for the name of m, but leaves a member to a sibling of m that has exactly its name.
func findPartner(in []*Member, m *Member, siblings []*Member) *Member {
	partner := findJSONMember(in, m.Name)
	if partner != nil && partner.Name != m.Name && findMember(siblings, partner.Name) != nil {
		return nil
	}
	return partner
}

// holdsNull reports whether t can stand for null although it is no pointer, as a json.RawMessage can.
func (t *Type) holdsNull() bool { return t.Kind == kindAny || string(t.Zero) == "null" }

// WithInnerConversions adds a conversion for each named type that one of the conversions replaces within its value. A route
// may have just that part of what is converted, such as one record of the state. The additions only serve DescribeRoute.
func WithInnerConversions(conversions []Conversion) (all []Conversion) {
	seen := map[[2]reflect.Type]bool{}
	isCollection := func(t reflect.Type) bool {
		return slices.Contains([]reflect.Kind{reflect.Slice, reflect.Array, reflect.Map}, anymap.Kind(t))
	}
	var walk func(from, to reflect.Type)
	walk = func(from, to reflect.Type) {
		if from == to || seen[[2]reflect.Type{from, to}] {
			return
		}
		seen[[2]reflect.Type{from, to}] = true
		explicit := slices.ContainsFunc(conversions, func(c Conversion) bool { return c.From == from && c.To == to })
		if explicit || (from.PkgPath() != "" && to.PkgPath() != "") {
			all = append(all, Conversion{From: from, To: to})
		}
		switch {
		case isCollection(from) && isCollection(to):
			walk(anymap.Elem(from), anymap.Elem(to))
			if anymap.Kind(from) == reflect.Map && anymap.Kind(to) == reflect.Map {
				walk(anymap.Key(from), anymap.Key(to))
			}
		case from.Kind() == reflect.Struct && to.Kind() == reflect.Struct:
			for _, before := range reflect.VisibleFields(from) {
				for _, after := range reflect.VisibleFields(to) {
					sameName := before.Name == after.Name || strings.EqualFold(jsonNameOf(before), jsonNameOf(after))
					if sameName && before.IsExported() && after.IsExported() {
						walk(before.Type, after.Type)
					}
				}
			}
		case from.Kind() == reflect.Pointer:
			walk(from.Elem(), to)
		case to.Kind() == reflect.Pointer:
			walk(from, to.Elem())
		}
	}
	for _, c := range conversions {
		walk(c.From, c.To)
	}
	return all
}

// jsonNameOf returns the name of a field in JSON.
func jsonNameOf(f reflect.StructField) string {
	name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
	return cmp.Or(strings.TrimPrefix(name, "-"), f.Name)
}
