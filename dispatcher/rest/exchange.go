package rest

import (
	"encoding/json"
	"errors"
	"io"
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

// setWriteDeadline sets the time limit for the next write. Without it, a client that
// doesn't read would block its goroutine forever. Errors mean that the
// ResponseWriter has no connection.
func (x *exchange) setWriteDeadline() {
	_ = http.NewResponseController(x.w).SetWriteDeadline(time.Now().Add(x.s.cfg.Limits.WriteTimeout))
}

// requiredRole returns the role that the request requires.
func (x *exchange) requiredRole() fsm.Role { return x.route.roleFor(x.r.Method) }

// changes reports whether the request may change something.
func (x *exchange) changes() bool { return x.requiredRole().Includes(fsm.RoleSubmit) }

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

const keepBuffer = 64 << 10 // larger buffers are not reused

var bodies = sync.Pool{New: func() any { b := make([]byte, 0, 4<<10); return &b }}

// body reads the request body. release frees its memory; the body must not be
// used afterwards. No slot is held while reading, so a slow client doesn't delay
// others.
func (x *exchange) body() (body []byte, release func(), f *failure) {
	limit := x.s.cfg.Limits.MaxBodyBytes
	if x.route.large {
		limit *= 4
	}
	if x.r.ContentLength > limit {
		return nil, nil, tooLarge(limit)
	}
	if x.r.Header["Expect"] != nil {
		x.setWriteDeadline() // the first read writes "100 Continue", and the previous response's deadline may have passed
	}
	p := bodies.Get().(*[]byte)
	b := (*p)[:0]
	client, reserved := x.requester(), 0
	release = func() {
		if reserved > 0 {
			x.s.bodies.release(client, reserved)
		}
		if cap(b) <= keepBuffer {
			*p = b[:0]
			bodies.Put(p)
		}
	}
	for {
		if len(b) == cap(b) {
			grown := max(2*cap(b), 4<<10)
			if more := grown - cap(b); grown > keepBuffer {
				if !x.s.bodies.tryAcquire(client, more) {
					release()
					return nil, nil, tryAgain("too many large requests at once")
				}
				reserved += more
			}
			b = append(make([]byte, 0, grown), b...)
		}
		n, err := x.r.Body.Read(b[len(b):cap(b)])
		b = b[:len(b)+n]
		if int64(len(b)) > limit {
			release()
			return nil, nil, tooLarge(limit)
		}
		if errors.Is(err, io.EOF) {
			x.bodyRead = true
			return sparkwire.PlainText(b), release, nil
		}
		if err != nil {
			release()
			return nil, nil, &failure{
				status: http.StatusBadRequest, outcome: notExecuted,
				message: malformedPrefix + "the body is incomplete",
			}
		}
	}
}

// maxDrainBytes is the maximum number of unread body bytes that drain discards.
const maxDrainBytes = 64 << 20

// drain sends the response and then discards the rest of the body. Clients such
// as Spark's write the whole body before they read, and if the connection were
// closed meanwhile, the reset would lose the response. The server's ReadTimeout
// limits the time.
func (x *exchange) drain() {
	if x.bodyRead || x.r.ProtoMajor != 1 || x.r.ContentLength == 0 || x.r.Header["Expect"] != nil {
		return
	}
	if err := http.NewResponseController(x.w).Flush(); err != nil {
		return
	}
	_, _ = io.CopyN(io.Discard, x.r.Body, maxDrainBytes)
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

func (x *exchange) releaseSlot() {
	if x.admitted {
		x.admitted = false
		x.s.inFlight.release(x.holder, 1)
	}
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

// idempotencyKey returns the header of that name, or "".
func (x *exchange) idempotencyKey() (string, *failure) {
	const maxKeyLength = 255
	values := x.r.Header["Idempotency-Key"]
	if len(values) == 0 {
		return "", nil
	}
	key := values[0]
	if len(values) > 1 || key == "" || len(key) > maxKeyLength {
		return "", badRequest("Idempotency-Key must be sent once and have 1 to %d characters", maxKeyLength)
	}
	for i := range len(key) {
		if key[i] < ' ' || key[i] > '~' {
			return "", badRequest("Idempotency-Key must be printable ASCII")
		}
	}
	return key, nil
}

// keyOfUser scopes an idempotency key to the user, because anyone who reuses a key gets the original response.
func (x *exchange) keyOfUser(key string) (string, *failure) {
	if keysByUser := x.s.cfg.KeysByUser; keysByUser != nil && !keysByUser() {
		// This node may just be lagging. If it used a different key, a retry would count as a new request.
		if _, err := x.s.service.View(x.r.Context(), dispatcher.Linearizable); err != nil {
			return "", cannotDetermine("whether it is a retry", err)
		}
		if !keysByUser() {
			return key, nil
		}
	}
	return x.user + "\x00" + key, nil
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
