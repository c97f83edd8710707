package httpapi

import (
	"fmt"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/httpwire"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/schema"
)

// This file keeps a Go client from using a route with types from before a conversion. httpwire.TypesHeader describes the
// protocol.

// describeTypes sets r.acceptedTypes and r.types, if the route's types have conversions or may be views of types that do.
func (h *handler) describeTypes(r *Route) {
	// Even a conversion for certain kinds counts, because what it converts reaches other routes through the state.
	conversions := schema.WithInnerConversions(h.node.Conversions)
	if types := schema.DescribeRoute(r.argsType, r.resultType, conversions); types.HasConversions() {
		r.types = types
		r.acceptedTypes = []string{types.ID, schema.DescribeRoute(r.argsType, r.resultType, nil).ID}
	}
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
