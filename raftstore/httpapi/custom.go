package httpapi

import (
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/httpwire"
)

// Handle serves the requests that match a pattern of http.ServeMux with a function of yours. Use it for what fits no other route,
// such as a web page. The other routes take precedence. Options.Caller, MaxBodyBytes and MaxInFlight apply, but MaxMemory does not.
//
// If serve decodes arguments with a remote.Authenticated from the body, it must set their Caller itself.
func Handle(pattern string, serve func(w http.ResponseWriter, r *http.Request, caller string)) Route {
	custom := func(w http.ResponseWriter, r *http.Request) { serve(w, r, r.Context().Value(callerKey{}).(string)) }
	return Route{name: pattern, custom: custom}
}

// callerKey is the context key that takes the caller's name through handler.customRoutes.
type callerKey struct{}

// Path returns the path that a route is served at. For Handle, that is the path in its pattern.
func (r Route) Path() string {
	if r.custom == nil {
		return "/" + r.name
	}
	return r.name[max(strings.IndexByte(r.name, '/'), 0):]
}

// addCustom registers a route of Handle, after all others.
func (h *handler) addCustom(r *Route) (err error) {
	defer errs.CatchPanic(&err, "http.ServeMux") // that is how it reports an invalid pattern
	if h.routes[strings.TrimPrefix(r.Path(), "/")] != nil {
		return errors.New("another route has that path")
	}
	h.customRoutes.Handle(r.name, r.custom)
	return nil
}

// isCustom reports whether the request is for a route of Handle. One from the Go client never is, even if this release lacks its route.
func (x *exchange) isCustom() bool {
	if x.routes[strings.TrimPrefix(x.r.URL.Path, "/")] != nil || x.r.Header.Get(httpwire.RouteHeader) != "" {
		return false
	}
	_, pattern := x.customRoutes.Handler(x.r)
	return pattern != ""
}

// serveCustom serves such a request.
func (x *exchange) serveCustom() error {
	client := x.client()
	if !x.inFlight.TryAcquire(client, 1) {
		return x.refuse("requests at once", "MaxInFlight")
	}
	defer x.inFlight.Release(client, 1)
	r := x.r.WithContext(context.WithValue(x.r.Context(), callerKey{}, x.caller))
	r.Body = http.MaxBytesReader(x.w, r.Body, x.MaxBodyBytes)
	x.custom = true
	x.customRoutes.ServeHTTP(x.w, r)
	return nil
}
