package rest

import (
	"cmp"
	"encoding/json"
	"net"
	"net/http"
	"runtime/debug"
	"strconv"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/internal/sparkwire"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
)

// exchange is a request and its response.
type exchange struct {
	s     *Server
	w     http.ResponseWriter
	r     *http.Request
	route *route
	arg   string // the id in the path, or of what was created
	caller
	status   int  // of the response; 0 if none was sent yet
	admitted bool // holds a MaxInFlight slot, charged to holder
	bodyRead bool // the body was read completely
	audited  bool
	badToken bool // the client sent a token that is wrong, has expired or was revoked

	holder    requester
	id        string      // see requestID
	executor  string      // in the path
	framework string      // the only one that this driver may register; empty: any
	outcome   api.Outcome // set if the status code is not enough to tell
	detail    string      // for the journal
	changed   string      // the new values, likewise

	key     string        // the idempotency key, scoped to the user
	command propose.Trace // if there is a key
}

// requiredRole returns the role that the request requires.
func (x *exchange) requiredRole() fsm.Role { return x.route.roleFor(x.r.Method) }

// changes reports whether the request may change something.
func (x *exchange) changes() bool { return x.requiredRole().Includes(fsm.RoleSubmit) }

// writes reports whether the request's method is one that changes things.
func (x *exchange) writes() bool {
	return x.r.Method != http.MethodGet && x.r.Method != http.MethodHead && x.r.Method != http.MethodOptions
}

// consistency returns the consistency requested in the query.
func (x *exchange) consistency() (dispatcher.Consistency, *failure) {
	if x.r.URL.RawQuery == "" {
		return dispatcher.Linearizable, nil
	}
	switch v := x.r.URL.Query().Get("consistency"); v {
	case "", "linearizable":
		return dispatcher.Linearizable, nil
	case "stale":
		return dispatcher.Stale, nil
	default:
		return 0, badRequest("consistency must be 'linearizable' or 'stale', not '%s'", wording.Truncate(v))
	}
}

// beginRead admits a read request and returns the requested consistency. If the
// request is invalid, it sends the error.
func (x *exchange) beginRead() (c dispatcher.Consistency, ok bool) {
	c, f := x.consistency()
	if f == nil {
		f = x.admit()
	}
	if f != nil {
		x.fail(f)
	}
	return c, f == nil
}

// readView admits a read request and returns the state.
func (x *exchange) readView() (*fsm.View, bool) {
	consistency, ok := x.beginRead()
	if !ok {
		return nil, false
	}
	v, err := x.s.service.View(x.r.Context(), consistency)
	if err != nil {
		x.failWith(err)
	}
	return v, err == nil
}

// beginChange is beginRead for requests that change state.
func (x *exchange) beginChange() (r dispatcher.Request, ok bool) {
	r, f := x.admitChange()
	if f != nil {
		x.fail(f)
	}
	return r, f == nil
}

// admitChange admits a request that changes state, and returns its user and idempotency key.
func (x *exchange) admitChange() (dispatcher.Request, *failure) {
	key, f := x.idempotencyKey()
	if f == nil {
		f = x.admit()
	}
	if f == nil && key != "" && x.user != "" {
		key, f = x.keyOfUser(key)
	}
	if key != "" {
		x.traceCommand(key)
	}
	address, _, _ := net.SplitHostPort(x.r.RemoteAddr)
	return dispatcher.Request{Key: key, User: x.user, Address: address}, f
}

// admit takes a slot of MaxInFlight, unless the request has one. reply releases it once the response is sent.
func (x *exchange) admit() *failure {
	if x.admitted {
		return nil
	}
	r := x.requester()
	if !x.s.inFlight.tryAcquire(r, 1) {
		return tryAgain("the node has too many requests at once, in total or from this client")
	}
	x.admitted, x.holder = true, r
	return nil
}

func (x *exchange) releaseSlot() {
	if x.admitted {
		x.admitted = false
		x.s.inFlight.release(x.holder, 1)
	}
}

var jsonContentType = []string{"application/json;charset=utf-8"}

// reply sends a complete response with a JSON body.
func (x *exchange) reply(status int, body []byte) {
	defer x.releaseSlot() // not earlier: the response takes memory until the client has read it
	x.status = status
	x.audit() // first, so that the line exists if the node dies after responding
	h := x.w.Header()
	if body != nil {
		h["Content-Type"] = jsonContentType
	}
	if x.repeated() {
		h.Set(headerReplayed, "true")
	}
	h["Content-Length"] = []string{strconv.Itoa(len(body))}
	if status >= http.StatusBadRequest || x.changes() {
		h["X-Request-Id"] = []string{x.requestID()}
	}
	x.setWriteDeadline()
	x.w.WriteHeader(status)
	if x.r.Method == http.MethodHead {
		return
	}
	// It doesn't matter if the client has gone away.
	_, _ = x.w.Write(body)
}

// replyJSON sends a message of our own API.
func (x *exchange) replyJSON(v any) { x.replyJSONStatus(http.StatusOK, v) }

func (x *exchange) replyJSONStatus(status int, v any) {
	body, err := json.Marshal(v)
	if err != nil {
		x.failWith(err)
		return
	}
	x.reply(status, append(body, '\n'))
}

// replies holds buffers for Spark's responses.
var replies = sync.Pool{New: func() any { b := make([]byte, 0, 1024); return &b }}

// replySpark sends a message with this action, which build completes.
func (x *exchange) replySpark(status int, action string, build func(*sparkwire.Response)) {
	p := replies.Get().(*[]byte)
	o := sparkwire.NewResponse((*p)[:0], action)
	build(&o)
	*p = o.End()
	x.reply(status, *p)
	if cap(*p) <= keepBuffer {
		replies.Put(p)
	}
}

// setWriteDeadline sets the time limit for the next write. Without it, a client that
// doesn't read would block its goroutine forever. Errors mean that the
// ResponseWriter has no connection.
func (x *exchange) setWriteDeadline() {
	_ = http.NewResponseController(x.w).SetWriteDeadline(time.Now().Add(x.s.cfg.Limits.WriteTimeout))
}

// panicked responds to a request whose handler panicked.
func (x *exchange) panicked(p any) {
	if p == http.ErrAbortHandler { //nolint:errorlint // it is the value itself that net/http panics with
		x.releaseSlot()
		x.audit()
		panic(p)
	}
	x.s.log.Error("request handler panicked", "route", x.route.name, "panic", p, "stack", string(debug.Stack()))
	if x.status != 0 {
		x.releaseSlot()
		return
	}
	f := &failure{status: http.StatusInternalServerError, message: "Internal server error: this is a bug; see the node's log for details."}
	if x.changes() {
		f.outcome = outcomeUnknown
	}
	x.fail(f)
}

// streamWriter sends a body of unknown length and extends the deadline for each part.
type streamWriter struct {
	x         *exchange
	begun     bool
	mediaType string // optional
}

func (w *streamWriter) Write(p []byte) (int, error) {
	if !w.begun {
		w.begun = true
		w.x.status = http.StatusOK
		w.x.w.Header().Set("Content-Type", cmp.Or(w.mediaType, "application/octet-stream"))
	}
	w.x.setWriteDeadline()
	return w.x.w.Write(p)
}
