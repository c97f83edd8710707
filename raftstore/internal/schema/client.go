package schema

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
)

// This file finds out whether a client's types are from before one of a service's conversions. JSON has no units and ignores
// missing members, so such a client would be misunderstood without any error. Unlike stored data, a client's schema is not
// trusted. So it is never planned, and is only followed along the service's own types.

// The roots of a route's schema.
const (
	rootArguments = "arguments"
	rootResult    = "result"
)

// DescribeRoute returns the schema of a route of package httpapi, whose result may also be an event. A client has no conversions.
func DescribeRoute(arguments, result reflect.Type, conversions []Conversion) *Schema {
	return Describe(0, map[string]reflect.Type{rootArguments: arguments, rootResult: result}, conversions)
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
	for _, root := range []string{rootArguments, rootResult} {
		search := outdatedSearch{reads: root == rootResult, seen: map[[2]*Type]bool{}}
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
	reads bool // the client reads these values, so it may ignore members that a conversion has added
	seen  map[[2]*Type]bool
}

// in searches the client's type at a path, where the service has the type own.
func (s outdatedSearch) in(client, own *Type, path string) string {
	if s.seen[[2]*Type{client, own}] {
		return ""
	}
	s.seen[[2]*Type{client, own}] = true
	// The members of an embedded struct are also those of the struct around it.
	converted := []*Type{own, own.target()}
	for _, m := range own.target().Embedded {
		converted = append(converted, m.Type.Type, m.Type.target())
	}
	client, own = client.target(), own.target()
	for _, t := range converted {
		for _, c := range t.Converts {
			if e := weighEvidence(client, c.From.Type, t); e.oldMatched > e.laterMatched || (!s.reads && e.isOld()) {
				member := outdatedMember(client, c.From.target(), t.target())
				return fmt.Sprintf("%s%s is as in %v, which the service has replaced with %v", path, member, c.From, t)
			}
		}
	}
	found := ""
	if client.Key != nil && own.Key != nil {
		found = s.in(client.Key.Type, own.Key.Type, path+"[key]")
	}
	if client.Elem != nil && own.Elem != nil {
		found = cmp.Or(found, s.in(client.Elem.Type, own.Elem.Type, path+"[*]"))
	}
	for _, m := range own.Members {
		if theirs := findMember(client.Members, m.Name); found == "" && theirs != nil {
			found = s.in(theirs.Type.Type, m.Type.Type, path+"."+m.Name)
		}
	}
	return found
}

// outdatedMember returns the path of the first member of a struct that shows that client is like old rather than later.
// It returns "" for other types.
func outdatedMember(client, old, later *Type) string {
	for _, m := range slices.Concat(old.Members, later.Members) {
		only := func(t *Type) []*Member {
			return slices.DeleteFunc(slices.Clone(t.Members), func(other *Member) bool { return other.Name != m.Name })
		}
		e := &evidence{seen: map[[3]*Type]bool{}}
		e.members(client.Members, only(old), only(later))
		if e.isOld() {
			return "." + m.Name
		}
	}
	return ""
}
