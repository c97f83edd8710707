package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/httplimit"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/httpwire"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/remote"
)

const (
	// defaultWaitTimeout is how long a request waits for the cluster unless its header says otherwise, and
	// maxWaitTimeout limits the value of that header.
	defaultWaitTimeout = 10 * time.Second
	maxWaitTimeout     = time.Minute
	// The defaults of Options.MaxBodyBytes and Options.MaxMemory.
	defaultMaxBodyBytes = 1 << 20
	defaultMaxMemory    = 32 << 20
)

// exchange is one request and its response. run fills in its fields step by step.
type exchange struct {
	*handler
	w http.ResponseWriter
	r *http.Request

	deadline  time.Time // for waiting for the cluster
	route     *Route
	caller    string           // from Options.Caller
	memory    httplimit.Memory // what the request takes of Options.MaxMemory
	body      []byte           // nil until it has been read
	args      any              // a pointer to the decoded and checked arguments
	cursor    string           // the cursor of a watch's latest line; empty until the stream has begun
	custom    bool             // a function of Handle has the request
	errorCode string           // of the failure that was sent, if any
}

// observe adds a request that began at this time to the metrics of its route. It ignores unknown paths, which anybody could multiply, and
// the requests by which a client only prepares a call.
func (x *exchange) observe(began time.Time) {
	prepares := x.errorCode == httpwire.TypesNeeded.Code || (x.errorCode == "" && (x.describesTypes() || x.r.Method == http.MethodGet))
	if route := x.routes[strings.TrimPrefix(x.r.URL.Path, "/")]; route != nil && !prepares {
		x.node.Machine.Usage.ObserveRoute(route.name, time.Since(began), x.errorCode)
	}
}

// run authenticates, routes, decodes and checks the request, and then serves it. The caller is identified first, so
// that one who is not known learns nothing about the routes. If run returns an error, that is still to be sent with
// fail.
func (x *exchange) run() (err error) {
	// Limit the time for the body unless the server does. Even after a rejection, net/http reads some of it. The error
	// is ignored because a ResponseWriter of middleware may not support deadlines.
	if server := serverOf(x.r.Context()); x.r.ContentLength != 0 && (server == nil || server.ReadTimeout <= 0) {
		_ = http.NewResponseController(x.w).SetReadDeadline(time.Now().Add(httpwire.TransferTimeout))
	}
	if x.deadline, err = deadlineOf(x.r); err != nil {
		return err
	}
	if x.caller, err = x.identify(); err != nil {
		return err
	}
	if x.isCustom() {
		return x.serveCustom()
	}
	if x.route, err = x.findRoute(); err != nil {
		return err
	}
	if x.route.typ == httpwire.RouteKind && x.r.Method == http.MethodGet && x.r.URL.Query().Has(httpwire.NewKeyParameter) {
		return x.serveNewKey()
	}
	if err := x.checkMethodAndURL(); err != nil {
		return err
	}
	client := x.client()
	x.memory = httplimit.Memory{Limiter: x.bodyMemory, Client: client}
	slots := x.inFlight
	what, option := "requests at once", "MaxInFlight"
	if x.route.typ == httpwire.RouteWatch {
		slots, x.memory.Limiter = x.watchers, x.watchMemory
		what, option = "watchers", "MaxWatchers"
	}
	began := time.Now()
	if x.body, err = x.readBody(); err != nil {
		return err
	}
	x.deadline = x.deadline.Add(time.Since(began)) // a slow upload does not shorten the wait for the cluster
	if !slots.TryAcquire(client, 1) {              // only now, so that a slow upload holds no slot
		return x.refuse(what, option)
	}
	defer slots.Release(client, 1)
	if x.describesTypes() {
		return x.serveTypes()
	}
	if err := x.checkTypes(); err != nil {
		return err
	}
	if x.args, err = x.checkedArgs(); err != nil {
		return err
	}
	if x.route.typ != httpwire.RouteWatch {
		x.body = []byte{} // don't keep it while the request waits for the cluster
	}
	return x.route.serve(x)
}

// client returns whom the limits charge for the request.
func (x *exchange) client() httplimit.Client {
	if x.caller != "" {
		return httplimit.Client{Kind: "caller", Name: x.caller}
	}
	return httplimit.Client{Kind: "address", Name: httplimit.AddressKey(x.r.RemoteAddr)}
}

// refuse returns the failure for a request beyond the limit in a field of Options. It also logs a warning now and then, because
// the Go client retries silently.
func (x *exchange) refuse(what, option string) error {
	x.refusals.Do(func() {
		x.node.Logger.Warn("httpapi: refusing requests at a limit; if this load is normal, raise it", "limit", "Options."+option,
			"path", x.r.URL.Path, "address", x.r.RemoteAddr)
	})
	return httpwire.Unavailable.Errorf("the node has too many %s, in total or from this client; try again shortly", what)
}

// refuseLarge returns the failure for a request beyond Options.MaxMemory.
func (x *exchange) refuseLarge() error { return x.refuse("large requests at once", "MaxMemory") }

// serverOf returns the server that has received a request with this context, or nil if the handler was called directly.
func serverOf(ctx context.Context) *http.Server {
	server, _ := ctx.Value(http.ServerContextKey).(*http.Server)
	return server
}

// deadlineOf returns until when a request may wait for the cluster, according to its timeout header.
func deadlineOf(r *http.Request) (time.Time, error) {
	wait, err := time.ParseDuration(cmp.Or(r.Header.Get(httpwire.TimeoutHeader), defaultWaitTimeout.String()))
	if err != nil || wait <= 0 {
		return time.Time{}, httpwire.InvalidRequest.Errorf("the header %s must be a duration, such as 5s", httpwire.TimeoutHeader)
	}
	return time.Now().Add(min(wait, maxWaitTimeout)), nil
}

// clusterContext returns the context in which to wait for the cluster. It ends with the request, or at x.deadline.
func (x *exchange) clusterContext() (context.Context, context.CancelFunc) {
	return context.WithDeadline(x.r.Context(), x.deadline)
}

// identify returns the caller's name from Options.Caller.
func (x *exchange) identify() (string, error) {
	caller, err := x.Caller(x.r)
	if err != nil {
		return "", accessFailure(httpwire.Unauthenticated, err)
	}
	return caller, nil
}

// findRoute returns the route for the request's path. If the client says which type of route it expects, that must match.
func (x *exchange) findRoute() (*Route, error) {
	name := strings.TrimPrefix(x.r.URL.Path, "/")
	route := x.routes[name]
	switch expected := x.r.Header.Get(httpwire.RouteHeader); {
	// A name with escapes is not served, because middleware that guards paths may not have recognized it.
	case route == nil || x.r.URL.RawPath != "":
		return nil, httpwire.NotFound.Errorf("there is no route %.200q", x.r.URL.EscapedPath())
	case expected != "" && expected != route.typ:
		return nil, httpwire.InvalidRequest.Errorf("%q is a %s, not a %.20s", name, route.typ, expected)
	}
	return route, nil
}

// checkMethodAndURL requires a POST without query parameters, except for those of the protocol. So arguments that a
// client has put in the URL by mistake are not silently ignored.
func (x *exchange) checkMethodAndURL() error {
	if x.r.Method != http.MethodPost {
		x.w.Header().Set("Allow", http.MethodPost)
		return httpwire.WrongMethod.Errorf("use POST, with the arguments as JSON in the body")
	}
	if x.r.URL.RawQuery == "" || x.describesTypes() {
		return nil
	}
	parameters, err := url.ParseQuery(x.r.URL.RawQuery)
	if err != nil {
		return httpwire.InvalidRequest.Errorf("the URL is not valid: %.200s", err)
	}
	for name := range parameters {
		if x.route.typ != httpwire.RouteWatch || name != httpwire.AfterParameter {
			return httpwire.InvalidRequest.Errorf("there is no parameter %.200q; send the arguments as JSON in the body", name)
		}
	}
	return nil
}

// readBody returns the request's body, without a byte order mark. An empty body counts as {}.
func (x *exchange) readBody() ([]byte, error) {
	limit := x.MaxBodyBytes
	if x.describesTypes() { // the service's limit is meant for arguments
		limit = defaultMaxBodyBytes
	}
	body, err := x.memory.ReadBody(x.r, nil, limit)
	if e, ok := errors.AsType[*http.MaxBytesError](err); ok { // from middleware
		limit, err = e.Limit, httplimit.ErrTooLarge
	}
	switch {
	case errors.Is(err, httplimit.ErrTooLarge):
		return nil, httpwire.TooLarge.Errorf("the body must have at most %d bytes", limit)
	case errors.Is(err, httplimit.ErrNoMemory):
		// Most clients write the whole body before they read. If the connection were closed, they would not learn the outcome.
		x.memory.Release()
		_, _ = io.CopyN(io.Discard, x.r.Body, limit)
		return nil, x.refuseLarge()
	case err != nil:
		return nil, httpwire.RequestTimeout.Errorf("the body did not arrive: %v", err)
	case !x.memory.ReserveValues(httplimit.CountValues(body)):
		return nil, x.refuseLarge()
	}
	_ = http.NewResponseController(x.w).SetReadDeadline(time.Time{}) // the read deadline would end a watch
	body = bytes.TrimSpace(bytes.TrimPrefix(body, []byte("\ufeff")))
	if len(body) == 0 {
		return []byte("{}"), nil
	}
	return body, nil
}

// checkedArgs decodes the arguments from x.body, adds the caller, passes them to the route's checks, and returns a pointer
// to them.
func (x *exchange) checkedArgs() (any, error) {
	args, err := x.route.decode(x.body)
	if err != nil {
		return nil, httpwire.InvalidRequest.Errorf("the body is not valid for %q: %.500s", x.route.name, err)
	}
	if err := x.setCaller(args); err != nil {
		return nil, err
	}
	if err := x.route.runChecks(x.r.Context(), x.caller, args); err != nil {
		return nil, accessFailure(httpwire.Denied, err)
	}
	return args, nil
}

// programFailure converts an error of one of the program's functions. It includes the texts of the wrapped errors, so
// that errors.Is can match them in the client.
func programFailure(class httpwire.Class, err error) *httpwire.Failure {
	return class.FromProgram(err, typed.CausesOf(err))
}

// accessFailure converts an error of Options.Caller or of a Check. It has the given class, unless the error asks for
// another one. A check may read the state, so an error that means that the node is unavailable keeps this meaning.
func accessFailure(class httpwire.Class, err error) *httpwire.Failure {
	switch {
	case errors.Is(err, remote.ErrInvalidRequest):
		class = httpwire.InvalidRequest
	case errors.Is(err, remote.ErrUnavailable), httpwire.ClassOf(err) == httpwire.Unavailable:
		class = httpwire.Unavailable
	}
	return programFailure(class, err)
}

// failureOf converts any error of a request into the failure to send.
func (h *handler) failureOf(err error) *httpwire.Failure {
	if f, ok := errors.AsType[*httpwire.Failure](err); ok {
		return f
	}
	if e, ok := errors.AsType[*raftstore.CommandError](err); ok {
		return httpwire.Rejected.FromProgram(e, h.node.CausesOf(e))
	}
	return httpwire.ClassOf(err).FromError(err)
}

// fail sends err to the client: as the last line if a watch has begun to stream, and otherwise as the response.
func (x *exchange) fail(err error) {
	f := x.failureOf(err)
	x.errorCode = f.Code
	if x.cursor != "" {
		_ = x.writeLine(httpwire.Line[any]{Cursor: x.cursor, Failure: f}) // the client may have gone
		return
	}
	if f.Class == httpwire.Unavailable {
		x.w.Header().Set("Retry-After", "1")
	}
	// Unless the connection is to be closed, net/http waits for the unread body before it responds.
	if x.body == nil && x.r.ContentLength != 0 && x.r.ProtoMajor == 1 {
		x.w.Header().Set("Connection", "close")
	}
	data, _ := json.Marshal(f) // can't fail: strings
	x.writeHeader(f.Status, f.Outcome, "application/json")
	x.write(data)
}

// succeed sends result, which is JSON, with status 200.
func (x *exchange) succeed(result []byte) {
	// The length lets the client detect a response that was cut off. A truncated number would still be valid JSON.
	x.w.Header().Set("Content-Length", strconv.Itoa(len(result)+1))
	x.writeHeader(http.StatusOK, httpwire.Executed, "application/json")
	x.write(result)
}

// write sends the body of a response. It sets deadlines, unless the server has its own.
func (x *exchange) write(data []byte) {
	server := serverOf(x.r.Context())
	if server != nil && server.WriteTimeout > 0 {
		x.w.Write(append(data, '\n'))
		return
	}
	if server != nil && errors.Is(http.NewResponseController(x.w).SetWriteDeadline(time.Time{}), http.ErrNotSupported) {
		x.noDeadlines.Do(func() {
			x.node.Logger.Warn("httpapi: middleware prevents deadlines, so a client that stalls can hold memory; " +
				"give its ResponseWriter an Unwrap method, or give the server a WriteTimeout")
		})
	}
	_ = httpwire.WriteLine(x.w, data) // the client may have gone
}

// writeHeader sends the status and the headers that every response has. The outcome header also tells the client that
// the response is from this package, and not from a proxy.
func (x *exchange) writeHeader(status int, outcome, contentType string) {
	header, values := x.w.Header(), []string{outcome, contentType, "no-store", "nosniff"} // Header.Set would allocate each
	for i, name := range []string{httpwire.OutcomeHeader, "Content-Type", "Cache-Control", "X-Content-Type-Options"} {
		header[name] = values[i : i+1 : i+1]
	}
	x.w.WriteHeader(status)
}
