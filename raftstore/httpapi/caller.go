package httpapi

import (
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/httpwire"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/remote"
)

// This file fills in the remote.Authenticated of a route's arguments. A program trusts that field, so a route is refused if a client
// could set anything that looks like it.

// isAuthenticated reports whether t is remote.Authenticated, or a type that is defined from it.
func isAuthenticated(t reflect.Type) bool {
	return t.Kind() == reflect.Struct && t.NumField() == 1 && t.Field(0).Tag == reflect.TypeFor[remote.Authenticated]().Field(0).Tag
}

// findCaller returns the index of the field Caller that args gets from a remote.Authenticated, or nil if it has none.
func findCaller(args reflect.Type) (index []int, _ error) {
	if args.Kind() == reflect.Struct {
		if f, ok := args.FieldByName("Caller"); ok && isEmbeddedCaller(args, f.Index) {
			index = f.Index
		}
	}
	if hasOtherCaller(args, index, map[reflect.Type]bool{}) {
		return nil, fmt.Errorf("a client could set the remote.Authenticated in %v; embed it once in the struct of the arguments, "+
			"without a pointer or a JSON tag, and name no other field Caller", args)
	}
	if encodes, decodes, _ := roundtrip.CustomMarshalers(args); index != nil && (encodes || decodes) {
		return nil, errors.New("the JSON methods of its arguments could lose or change their caller; move those methods to a field")
	}
	return index, nil
}

// isEmbeddedCaller reports whether index leads from the struct t to the field of a remote.Authenticated, only through structs that are
// embedded by value and without a tag.
func isEmbeddedCaller(t reflect.Type, index []int) bool {
	for _, i := range index[:len(index)-1] {
		f := t.Field(i)
		if t = f.Type; t.Kind() != reflect.Struct || f.Tag.Get("json") != "" {
			return false
		}
	}
	return isAuthenticated(t)
}

// hasOtherCaller reports whether t contains a remote.Authenticated apart from the one that the index except leads into.
func hasOtherCaller(t reflect.Type, except []int, seen map[reflect.Type]bool) bool {
	switch {
	case isAuthenticated(t):
		return except == nil
	case except == nil && seen[t]:
		return false
	case except == nil:
		seen[t] = true
	}
	if slices.Contains([]reflect.Kind{reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map}, t.Kind()) {
		return hasOtherCaller(t.Elem(), nil, seen)
	}
	for i := 0; t.Kind() == reflect.Struct && i < t.NumField(); i++ {
		var within []int
		if except != nil && except[0] == i {
			within = except[1:]
		}
		if hasOtherCaller(t.Field(i).Type, within, seen) {
			return true
		}
	}
	return false
}

// setCaller stores the request's caller in the arguments that args points to, if they have a field for it.
func (x *exchange) setCaller(args any) error {
	if x.route.callerIndex == nil {
		return nil
	}
	field := reflect.ValueOf(args).Elem().FieldByIndex(x.route.callerIndex)
	switch sent := field.String(); {
	case x.caller == "":
		return httpwire.Unauthenticated.Errorf("%q needs to know who calls, but the service has found no name for this caller", x.route.name)
	case sent != "" && sent != x.caller:
		return httpwire.Denied.Errorf("only the service sets the caller in the arguments; leave it out")
	}
	field.SetString(x.caller)
	return nil
}
