package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"net/http"
	"reflect"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/ha-dispatcher/ha-dispatcher/internal/httplimit"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/httpwire"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/inside"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/schema"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/remote"
)

// Options has the settings of a handler.
type Options struct {
	// Caller returns the name of whoever has sent a request, or an error to refuse it with status 401. It may authenticate the
	// request itself, or return what your middleware has found. It must not read the body. Each caller has its own idempotency keys.
	// Arguments that embed remote.Authenticated get the name. NewHandler requires a Caller; to serve everyone, use Anyone.
	Caller func(*http.Request) (string, error)
	// MaxBodyBytes limits the size of a request's body. The default is 1 MiB.
	MaxBodyBytes int64
	// MaxMemory limits the bytes that large requests and the results of queries take together, not counting the first 16 KiB of each.
	// The default is 32 MiB, or four times MaxBodyBytes if that is more. Watches get as much again.
	//
	// One client can use about half of this limit and of the next two. It is known by its name from Caller, or else by its address.
	// Further requests get status 503.
	MaxMemory int
	// MaxInFlight limits the commands and queries in progress. The default is 2048.
	MaxInFlight int
	// MaxWatchers limits the running watches. The default is 3072, or less if the process may open fewer than 16,384 files.
	// Keep it below half of the server's limit on connections, so that there is room for commands.
	MaxWatchers int
}

// Anyone is an Options.Caller that accepts every request. All clients then share their idempotency keys.
func Anyone(*http.Request) (string, error) { return "", nil }

// Check decides whether a caller may use a route with these arguments, and may change them. It must do so alike for every retry.
// An error refuses the request with status 403. For 400 or 503, wrap remote.ErrInvalidRequest or remote.ErrUnavailable.
// For another status, return a remote.Refusal. All of those also work in Options.Caller.
type Check[A any] = func(ctx context.Context, caller string, args *A) error

// Route is a named endpoint for NewHandler to serve. Create one with Kind, Query, Watch or Handle.
type Route struct {
	name, typ   string       // typ is httpwire.RouteKind, RouteQuery or RouteWatch
	argsType    reflect.Type // the type of the route's arguments
	resultType  reflect.Type // the type of its results or events
	callerIndex []int        // the field of the arguments that gets the caller, or nil; see findCaller
	// types is the route's schema, or nil if no client can be outdated, because its types have no conversions.
	types         *schema.Schema
	acceptedTypes []string // the IDs in a httpwire.TypesHeader that need no description
	// runChecks runs the route's Checks in order. args is a pointer to the arguments.
	runChecks func(ctx context.Context, caller string, args any) error
	// validate returns an error if the route cannot work on the handler's node. NewHandler calls it once.
	validate func(*handler) error
	// serve handles a request whose arguments have been decoded and checked. If it returns an error, the handler
	// responds with that.
	serve func(*exchange) error
	// custom is set in a route of Handle, which has nothing else but its pattern as the name.
	custom http.HandlerFunc
}

// newRoute returns a route without its validate and serve functions. It erases the type parameters, so that routes of
// different types fit in one list.
func newRoute[A, R any](name, typ string, checks []Check[A]) Route {
	return Route{
		name: name, typ: typ, argsType: reflect.TypeFor[A](), resultType: reflect.TypeFor[R](),
		runChecks: func(ctx context.Context, caller string, args any) error {
			for _, check := range checks {
				if err := check(ctx, caller, args.(*A)); err != nil {
					return err
				}
			}
			return nil
		},
	}
}

// change is a log entry's commands and results, as a watch of the node yields them.
type change = raftstore.Change[raftstore.Command, any]

// handler is the http.Handler that NewHandler returns. It has no type parameter, so it reads and watches the node's
// state through functions.
type handler struct {
	Options
	node         *inside.Node
	stateType    reflect.Type // the program's state type
	watch        func(ctx context.Context, after uint64, topics ...string) iter.Seq2[change, error]
	routes       map[string]*Route // by name; not changed after NewHandler
	customRoutes http.ServeMux     // the routes of Handle

	bodyMemory, inFlight, watchers *httplimit.Limiter // for Options.MaxMemory, MaxInFlight and MaxWatchers
	watchMemory                    *httplimit.Limiter // apart from bodyMemory, because a watch may last for days
	refusals                       rate.Sometimes     // for the warning of exchange.refuse

	shutdowns sync.Map // by *http.Server; see untilShutdown

	noDeadlines sync.Once // for the warning of exchange.write
}

// NewHandler returns a handler that serves these routes, and nothing else. It returns an error if one of them could not work,
// such as a Query for another type of state.
func NewHandler[S any](node *raftstore.Node[S], opts Options, routes ...Route) (http.Handler, error) {
	h := &handler{Options: opts, node: inside.Unwrap(node), stateType: reflect.TypeFor[S](), watch: node.WatchWithLeader}
	if err := h.configure(routes); err != nil {
		return nil, fmt.Errorf("httpapi: %w", err)
	}
	return h, nil
}

// configure checks the options, fills in their defaults, and adds the routes.
func (h *handler) configure(routes []Route) error {
	switch {
	case h.Caller == nil:
		return errors.New("Options.Caller must say who has sent a request; to serve everyone, set it to httpapi.Anyone")
	case min(h.MaxBodyBytes, int64(h.MaxMemory), int64(h.MaxInFlight), int64(h.MaxWatchers)) < 0:
		return errors.New("the limits in Options must not be negative")
	}
	h.MaxBodyBytes = min(cmp.Or(h.MaxBodyBytes, defaultMaxBodyBytes), math.MaxInt/4)
	needed := 4 * int(h.MaxBodyBytes) // for one request with the largest body, its decoded form and its result
	if h.MaxMemory = cmp.Or(h.MaxMemory, max(defaultMaxMemory, needed)); h.MaxMemory < needed {
		return fmt.Errorf("Options.MaxMemory must be at least %d, four times Options.MaxBodyBytes", needed)
	}
	h.bodyMemory = httplimit.NewLimiter(h.MaxMemory)
	h.watchMemory = httplimit.NewLimiter(h.MaxMemory)
	h.inFlight = httplimit.NewLimiter(cmp.Or(h.MaxInFlight, httplimit.DefaultInFlight))
	// All watchers together may come through one proxy, which gets half of the connections.
	h.watchers = httplimit.NewLimiter(cmp.Or(h.MaxWatchers, httplimit.DefaultConnections()*3/8))
	h.refusals.Interval = time.Minute
	h.routes = map[string]*Route{}
	for _, r := range routes {
		if r.custom != nil {
			continue
		}
		if err := httpwire.CheckRouteName(r.name); err != nil {
			return err
		}
		if err := h.add(&r); err != nil {
			return fmt.Errorf("cannot serve %q: %w", r.name, err)
		}
	}
	for _, r := range routes {
		if r.custom == nil {
			continue
		}
		if err := h.addCustom(&r); err != nil {
			return fmt.Errorf("cannot serve %q: %w", r.name, err)
		}
	}
	return nil
}

// add checks a route against the node, and registers it.
func (h *handler) add(r *Route) (err error) {
	if h.routes[r.name] != nil {
		return errors.New("another route has that name")
	}
	for _, t := range []reflect.Type{r.argsType, r.resultType} {
		if field := roundtrip.FindUnexportedField(t); field != "" {
			return fmt.Errorf(`JSON would leave out the field %s of %v; export it, or tag it json:"-"`, field, t)
		}
	}
	if r.typ != httpwire.RouteKind && hasTimestamps(r.argsType) {
		return errors.New("only commands get Timed or Dated, so a client could set them here; call time.Now or the node's Now instead")
	}
	if r.callerIndex, err = findCaller(r.argsType); err != nil {
		return err
	}
	h.node.Machine.Usage.AddRoute(r.name)
	r.types, r.acceptedTypes = h.describeTypes(r.argsType, r.resultType)
	h.routes[r.name] = r
	return r.validate(h)
}

// hasTimestamps reports whether args, or the struct that it points to, has a field of a Timed or Dated type.
func hasTimestamps(args reflect.Type) bool {
	if args.Kind() == reflect.Pointer {
		args = args.Elem()
	}
	return args.Kind() == reflect.Struct && slices.ContainsFunc(reflect.VisibleFields(args), func(f reflect.StructField) bool {
		switch reflect.Zero(f.Type).Interface().(type) {
		case raftstore.Timed, raftstore.Dated, remote.Timed, remote.Dated:
			return true
		}
		return false
	})
}

// ServeHTTP serves one request. It responds to a panic with an internal error. net/http would break the connection
// instead, and the client would retry again and again.
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	x := &exchange{handler: h, w: w, r: r}
	defer x.observe(time.Now())
	defer x.memory.Release()
	defer func() {
		if x.custom {
			return // the response may have begun, so net/http must break the connection
		}
		if cause := recover(); cause != nil {
			h.node.Logger.Error("httpapi: a request panicked", "path", r.URL.Path, "panic", cause, "stack", string(debug.Stack()))
			x.fail(httpwire.Internal.Errorf("the request panicked; see the log of node %s", h.node.ID))
		}
	}()
	if err := x.run(); err != nil {
		x.fail(err)
	}
}
