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

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/httplimit"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/rest/sparkwire"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// exchange is the state of one request and its response. Only the goroutine that serves the request uses it, so it
// needs no lock.
//
// Handlers are methods of exchange, and their helpers report errors in one of two ways. A helper that returns a
// *failure has sent nothing, and its caller passes the failure to fail. A helper that returns an ok flag has already
// sent the error response if the flag is false.
type exchange struct {
	srv        *Server
	w          http.ResponseWriter
	r          *http.Request
	route      *route
	target     string // the {id} in the path, or the id of what the request creates or changes
	caller            // set by authenticator.check
	status     int    // the HTTP status of the response; 0 until it is sent
	admitted   bool   // holds a slot of Limits.MaxInFlight, charged to slotOwner
	bodyRead   bool   // the body was read completely
	audited    bool   // the audit line has been written, or omitted by a rate limit
	badToken   bool   // the client sent a token that is wrong, has expired or was revoked
	unverified bool   // the client is an operator only because the node requires no authentication

	memory httplimit.Memory // what the body takes of Limits.MaxBodyMemory

	slotOwner     httplimit.Client // the client when the slot was taken, which may be before it is authenticated
	reqID         string           // cached by requestID
	executorID    string           // the {executor} in the path
	frameworkID   string           // set for a driver in cluster mode, which may register only its own frameworks
	outcome       api.Outcome      // set if the HTTP status does not imply the outcome
	journalDetail string           // the message of the journal event
	journalChange string           // the new values in the journal event
	unconfirmed   bool             // the journal gets the event although the request may not have taken effect

	scopedKey string        // the idempotency key, scoped to the user; empty if there is none
	trace     propose.Trace // the request's command and its result; used only if there is a key
}

// requiredRole returns the role that the request requires.
func (x *exchange) requiredRole() fsm.Role { return x.route.roleFor(x.r.Method) }

// mayChangeState reports whether the request may change something, judging by the role that it requires. This includes
// the reads that only operators may make.
func (x *exchange) mayChangeState() bool { return x.requiredRole().Includes(fsm.RoleSubmit) }

// hasWriteMethod reports whether the HTTP method is any but GET, HEAD and OPTIONS.
func (x *exchange) hasWriteMethod() bool {
	return x.r.Method != http.MethodGet && x.r.Method != http.MethodHead && x.r.Method != http.MethodOptions
}

// consistency returns the consistency that the query asks for. The default is linearizable.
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

// beginRead admits a read and returns the consistency that it asks for. If ok is false, it has sent the error response.
func (x *exchange) beginRead() (c dispatcher.Consistency, ok bool) {
	c, f := x.consistency()
	return c, x.admitUnless(f)
}

// admitRead is like beginRead, but leaves the error response to its caller.
func (x *exchange) admitRead() (dispatcher.Consistency, *failure) {
	c, f := x.consistency()
	if f == nil {
		f = x.admit()
	}
	return c, f
}

// readView admits a read and returns the state at the requested consistency. If it returns false, it has sent the error
// response.
func (x *exchange) readView() (*fsm.View, bool) {
	consistency, ok := x.beginRead()
	if !ok {
		return nil, false
	}
	v, err := x.srv.service.View(x.r.Context(), consistency)
	if err != nil {
		x.failWith(err)
	}
	return v, err == nil
}

// beginChange is like admitChange, but sends the error response itself, and then returns false.
func (x *exchange) beginChange() (r dispatcher.Request, ok bool) {
	r, f := x.admitChange()
	if f != nil {
		x.fail(f)
	}
	return r, f == nil
}

// admitChange admits a request that changes state, and returns what the Dispatcher needs to know about it: its
// idempotency key, user and address. If there is a key, x.trace traces the request's command.
func (x *exchange) admitChange() (dispatcher.Request, *failure) {
	key, f := x.idempotencyKey()
	if f == nil {
		f = x.admit()
	}
	if f == nil {
		key = propose.KeyOfUser(x.user, key)
	}
	address, _, _ := net.SplitHostPort(x.r.RemoteAddr)
	r := dispatcher.Request{Key: key, User: x.user, Address: address}
	if key != "" {
		x.scopedKey, r.Trace = key, &x.trace
	}
	return r, f
}

// admit takes a slot of Limits.MaxInFlight, unless the request already holds one. It doesn't wait for a slot, but tells
// the client to try again. reply releases the slot; a handler that responds in another way must call releaseSlot.
func (x *exchange) admit() *failure {
	if x.admitted {
		return nil
	}
	r := x.requester()
	if !x.srv.inFlight.TryAcquire(r, 1) {
		return tryAgain("the node has too many requests at once, in total or from this client")
	}
	x.admitted, x.slotOwner = true, r
	return nil
}

// releaseSlot releases the slot that admit has taken, if the request still holds it.
func (x *exchange) releaseSlot() {
	if x.admitted {
		x.admitted = false
		x.srv.inFlight.Release(x.slotOwner, 1)
	}
}

// jsonContentType is a header value that all responses share, to save an allocation. It must not be modified.
var jsonContentType = []string{"application/json;charset=utf-8"}

// reply writes the audit line, sends a complete response, and releases the request's slot. body is JSON, or nil.
func (x *exchange) reply(status int, body []byte) { x.replyAs(jsonContentType, status, body) }

// replyAs is like reply, for a body of any type.
func (x *exchange) replyAs(contentType []string, status int, body []byte) {
	defer x.releaseSlot() // not earlier: the response takes memory until the client has read it
	x.status = status
	x.audit() // first, so that the line exists if the node dies after responding
	h := x.w.Header()
	if body != nil {
		h["Content-Type"] = contentType
	}
	if x.isRepeated() {
		h.Set(headerReplayed, "true")
	}
	h["Content-Length"] = []string{strconv.Itoa(len(body))}
	if status >= http.StatusBadRequest || x.mayChangeState() {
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

// replyJSON sends v, a message of package api, with status 200.
func (x *exchange) replyJSON(v any) { x.replyJSONStatus(http.StatusOK, v) }

// replyJSONStatus is like replyJSON, with the given status.
func (x *exchange) replyJSONStatus(status int, v any) {
	body, err := json.Marshal(v)
	if err != nil {
		x.failWith(err)
		return
	}
	x.reply(status, append(body, '\n'))
}

// replyPool holds buffers for responses in Spark's format.
var replyPool = sync.Pool{New: func() any { b := make([]byte, 0, 1024); return &b }}

// replySpark sends a response in Spark's format. It writes the action, and build writes the other fields, in
// alphabetical order.
func (x *exchange) replySpark(status int, action string, build func(*sparkwire.Response)) {
	pooled := replyPool.Get().(*[]byte)
	resp := sparkwire.NewResponse((*pooled)[:0], action)
	build(&resp)
	*pooled = resp.End()
	x.reply(status, *pooled)
	if cap(*pooled) <= maxPooledBuffer {
		replyPool.Put(pooled)
	}
}

// setWriteDeadline sets the deadline for the next write. Without one, a client that doesn't read would block its
// goroutine forever. The error is ignored, because it only means that the ResponseWriter has no connection.
func (x *exchange) setWriteDeadline() {
	_ = http.NewResponseController(x.w).SetWriteDeadline(time.Now().Add(x.srv.cfg.Limits.WriteTimeout))
}

// beginWrite must precede each write to a streaming response. It records the status 200, and sets the deadline.
func (x *exchange) beginWrite() {
	x.status = http.StatusOK
	x.setWriteDeadline()
}

// handlePanic deals with the value p that was recovered from a handler. Handlers panic with http.ErrAbortHandler on
// purpose, to break off a response that they have begun, so that value is passed on to net/http. Any other panic is a
// bug: it is logged, and the client gets status 500 unless the response has begun.
func (x *exchange) handlePanic(p any) {
	if p == http.ErrAbortHandler { //nolint:errorlint // it is the value itself that net/http panics with
		x.releaseSlot()
		x.audit()
		panic(p)
	}
	x.srv.log.Error("request handler panicked", "route", x.route.name, "panic", p, "stack", string(debug.Stack()))
	if x.status != 0 {
		x.releaseSlot()
		return
	}
	f := &failure{status: http.StatusInternalServerError, message: "Internal server error: this is a bug; see the node's log for details."}
	if x.mayChangeState() {
		f.outcome = outcomeUnknown
	}
	x.fail(f)
}

// streamWriter sends a body of unknown length and extends the deadline for each part.
type streamWriter struct {
	x         *exchange
	begun     bool   // Write has been called, so it is too late for an error response
	mediaType string // default: application/octet-stream
}

// Write sends p. The first call also sets the content type, and records the status 200.
func (w *streamWriter) Write(p []byte) (int, error) {
	if !w.begun {
		w.begun = true
		w.x.status = http.StatusOK
		w.x.w.Header().Set("Content-Type", cmp.Or(w.mediaType, "application/octet-stream"))
	}
	w.x.setWriteDeadline()
	return w.x.w.Write(p)
}
