package httpapi

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/httpwire"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/schema"
)

// This file keeps a Go client from using a route with types from before a conversion. httpwire.TypesHeader describes the
// protocol.

// describeTypes returns Route.types and Route.acceptedTypes, which are nil unless the route's types have conversions or may be
// views of types that do.
func (h *handler) describeTypes(args, result reflect.Type) (types *schema.Schema, accepted []string) {
	// Even a conversion for certain kinds counts, because what it converts reaches other routes through the state.
	types = schema.DescribeRoute(args, result, schema.WithInnerConversions(h.node.Machine.Program().Conversions))
	if !types.HasConversions() {
		return nil, nil
	}
	return types, []string{types.ID, schema.DescribeRoute(args, result, nil).ID}
}

// checkTypes returns an error if the client has yet to show that its types fit the route. Only the Go client names its types.
func (x *exchange) checkTypes() error {
	ids := strings.Fields(x.r.Header.Get(httpwire.TypesHeader))
	accepted := func(id string) bool { return slices.Contains(x.route.acceptedTypes, id) }
	if x.route.types == nil || len(ids) == 0 || slices.ContainsFunc(ids, accepted) {
		return nil
	}
	return httpwire.TypesNeeded.Errorf("the types of %q have changed, so the client must describe its own first", x.route.name)
}

// serveTypes serves POST /NAME?types, whose body is the client's schema. If that fits, it responds with the ID of the route's.
func (x *exchange) serveTypes() error {
	client, err := schema.Parse(x.body)
	if err != nil {
		return httpwire.InvalidRequest.Errorf("the body must describe the Go client's types: %.200s", err)
	}
	id := client.ID
	if x.route.types != nil {
		if found := schema.FindOutdated(client, x.route.types); found != "" {
			return httpwire.InvalidRequest.Errorf("this client's types for %q are outdated: %s. Build the client with the service's "+
				"current types, or let the service keep a route with the old ones", x.route.name, found)
		}
		id = x.route.types.ID
	}
	x.succeed(fmt.Appendf(nil, "%q", id))
	return nil
}

// describesTypes reports whether the request is for serveTypes.
func (x *exchange) describesTypes() bool {
	return x.r.URL.RawQuery != "" && x.r.URL.Query().Has(httpwire.TypesParameter)
}
