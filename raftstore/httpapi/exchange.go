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

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/httpwire"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/remote"
)

const (
	// defaultWait and maxWait limit how long a request waits for the cluster.
	defaultWait = 10 * time.Second
	maxWait     = time.Minute
	// transferLimit is how long a client may take to send its body, or to accept a line of a watch.
	transferLimit = 30 * time.Second
)

// exchange is a request and its response.
type exchange struct {
	*handler
	w http.ResponseWriter
	r *http.Request

	deadline time.Time
	route    *Route
	caller   string
	body     []byte // nil until it has been read
	args     any    // a pointer
	cursor   string // of the latest line, once a watch has written one
}

func (x *exchange) run() (err error) {
	// Even after a refusal, net/http reads some of the body. A ResponseWriter of middleware may have no deadlines.
	if server := serverOf(x.r.Context()); x.r.ContentLength != 0 && (server == nil || server.ReadTimeout <= 0) {
		_ = http.NewResponseController(x.w).SetReadDeadline(time.Now().Add(transferLimit))
	}
	if err := x.setDeadline(); err != nil {
		return err
	}
	if x.caller, err = x.identify(); err != nil {
		return err
	}
	if err := x.findRoute(); err != nil {
		return err
	}
	if x.route.typ == httpwire.RouteKind && x.r.Method == http.MethodGet && x.r.URL.Query().Has(httpwire.NewKeyParameter) {
		return x.newKey()
	}
	if err := x.checkForm(); err != nil {
		return err
	}
	if err := x.readBody(); err != nil {
		return err
	}
	if x.args, err = x.checkedArgs(); err != nil {
		return err
	}
	return x.route.serve(x)
}

// serverOf may return nil.
func serverOf(ctx context.Context) *http.Server {
	server, _ := ctx.Value(http.ServerContextKey).(*http.Server)
	return server
}

func (x *exchange) setDeadline() error {
	wait, err := time.ParseDuration(cmp.Or(x.r.Header.Get(httpwire.TimeoutHeader), defaultWait.String()))
	if err != nil || wait <= 0 {
		return httpwire.InvalidRequest.Errorf("the header %s must be a duration, such as 5s", httpwire.TimeoutHeader)
	}
	x.deadline = time.Now().Add(min(wait, maxWait))
	return nil
}

// limited returns the context in which to wait for the cluster.
func (x *exchange) limited() (context.Context, context.CancelFunc) {
	return context.WithDeadline(x.r.Context(), x.deadline)
}

func (x *exchange) identify() (string, error) {
	caller, err := x.Caller(x.r)
	if err != nil {
		return "", refusal(httpwire.Unauthenticated, err)
	}
	return caller, nil
}

func (x *exchange) findRoute() error {
	name := strings.TrimPrefix(x.r.URL.Path, "/")
	x.route = x.routes[name]
	switch expected := x.r.Header.Get(httpwire.RouteHeader); {
	case x.route == nil || x.r.URL.RawPath != "": // middleware may not have recognized an escaped name
		return httpwire.NotFound.Errorf("there is no route %.200q", x.r.URL.EscapedPath())
	case expected != "" && expected != x.route.typ:
		return httpwire.InvalidRequest.Errorf("%q is a %s, not a %.20s", name, x.route.typ, expected)
	}
	return nil
}

func (x *exchange) checkForm() error {
	if x.r.Method != http.MethodPost {
		x.w.Header().Set("Allow", http.MethodPost)
		return httpwire.WrongMethod.Errorf("use POST, with the arguments as JSON in the body")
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

func (x *exchange) readBody() error {
	tooLarge := func(limit int64) error { return httpwire.TooLarge.Errorf("the body must have at most %d bytes", limit) }
	if x.r.ContentLength > x.MaxBodyBytes {
		return tooLarge(x.MaxBodyBytes)
	}
	began := time.Now()
	body, err := io.ReadAll(http.MaxBytesReader(x.w, x.r.Body, x.MaxBodyBytes))
	if e, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return tooLarge(e.Limit)
	}
	if err != nil {
		return httpwire.RequestTimeout.Errorf("the body did not arrive: %v", err)
	}
	_ = http.NewResponseController(x.w).SetReadDeadline(time.Time{}) // it would end a watch
	x.deadline = x.deadline.Add(time.Since(began))
	x.body = bytes.TrimSpace(bytes.TrimPrefix(body, []byte("\ufeff")))
	if len(x.body) == 0 {
		x.body = []byte("{}")
	}
	return nil
}

// checkedArgs decodes the arguments, and passes them to the route's checks.
func (x *exchange) checkedArgs() (any, error) {
	args, err := x.route.decode(x.body)
	if err != nil {
		return nil, httpwire.InvalidRequest.Errorf("the body is not valid for %q: %.500s", x.route.name, err)
	}
	if err := x.route.checks(x.r.Context(), x.caller, args); err != nil {
		return nil, refusal(httpwire.Denied, err)
	}
	return args, nil
}

// ownFailure reports an error of one of the program's functions.
func ownFailure(class httpwire.Class, err error) *httpwire.Failure {
	return &httpwire.Failure{Text: err.Error(), Class: class, Causes: typed.CausesOf(err)}
}

// refusal reports an error of Options.Caller or a Check.
func refusal(class httpwire.Class, err error) *httpwire.Failure {
	switch {
	case errors.Is(err, remote.ErrInvalidRequest):
		class = httpwire.InvalidRequest
	case errors.Is(err, remote.ErrUnavailable), httpwire.ClassOf(err) == httpwire.Unavailable: // it may have read the state
		class = httpwire.Unavailable
	}
	return ownFailure(class, err)
}

func (h *handler) failureOf(err error) *httpwire.Failure {
	if f, ok := errors.AsType[*httpwire.Failure](err); ok {
		return f
	}
	if e, ok := errors.AsType[*raftstore.CommandError](err); ok {
		return &httpwire.Failure{Text: e.Text, Class: httpwire.Rejected, Causes: h.node.CausesOf(e)}
	}
	return httpwire.ClassOf(err).FromError(err)
}

func (x *exchange) fail(err error) {
	f := x.failureOf(err)
	if x.cursor != "" {
		_ = x.writeLine(httpwire.Line{Cursor: x.cursor, Failure: f}) // the client may have gone
		return
	}
	if f.Class == httpwire.Unavailable {
		x.w.Header().Set("Retry-After", "1")
	}
	if x.body == nil && x.r.ContentLength != 0 && x.r.ProtoMajor == 1 { // or else net/http waits for the body before it responds
		x.w.Header().Set("Connection", "close")
	}
	data, _ := json.Marshal(f) // can't fail: strings
	x.writeHeader(f.Status, f.Outcome, "application/json")
	x.w.Write(append(data, '\n'))
}

func (x *exchange) succeed(result []byte) {
	x.w.Header().Set("Content-Length", strconv.Itoa(len(result)+1)) // a number that is cut off would still be JSON
	x.writeHeader(http.StatusOK, httpwire.Executed, "application/json")
	x.w.Write(append(result, '\n'))
}

func (x *exchange) writeHeader(status int, outcome, contentType string) {
	header := x.w.Header()
	header.Set(httpwire.OutcomeHeader, outcome)
	header.Set("Content-Type", contentType)
	header.Set("Cache-Control", "no-store")
	header.Set("X-Content-Type-Options", "nosniff")
	x.w.WriteHeader(status)
}
