package remote

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/httpclient"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/httpwire"
)

// attempt is one try of a call on one node.
type attempt struct {
	*call
	server   int           // an index of Client.servers
	timeout  time.Duration // how long the node may be silent, before its response or within it
	deadline time.Time     // by which the node should respond; zero if there is none
}

// request has the parts of an HTTP request that differ within one call. query and key may be empty.
type request struct {
	method, query, key string
	description        []byte // the client's schema, which replaces the arguments; see describeTypes
}

// maxRetryAfterSeconds limits the pause that a rate limiter can ask for with Retry-After.
const maxRetryAfterSeconds = 3600

// errSilent is the cause with which an attempt's watchdog cancels its request.
var errSilent = errors.New("the node does not respond")

// open is like send, but first describes the client's types if the node asks for them.
func (a attempt) open(ctx context.Context, r request) (*response, *httpwire.Failure) {
	needsTypes := func(f *httpwire.Failure) bool { return f != nil && f.Code == httpwire.TypesNeeded.Code }
	resp, f := a.send(ctx, r)
	if needsTypes(f) && r.description == nil {
		if f = a.describeTypes(ctx); f == nil {
			resp, f = a.send(ctx, r)
		}
	}
	if needsTypes(f) { // a load balancer has chosen a node of yet another release
		f = httpwire.Unavailable.FromError(f)
	}
	return resp, f
}

// send sends a request. It returns either a successful response, which the caller must close, or a failure whose
// outcome says whether the request may have been executed. It also records the key mark and the cursor of any response.
func (a attempt) send(ctx context.Context, r request) (*response, *httpwire.Failure) {
	ctx, cancel := context.WithCancelCause(ctx)
	httpReq := a.newRequest(r)
	// The watchdog limits the wait for the header here, and later each read of the body.
	watchdog := time.AfterFunc(a.timeout, func() { cancel(errSilent) })
	httpResp, err := a.http.Send(ctx, httpReq) //nolint:bodyclose // the response closes it
	watchdog.Stop()
	if err != nil {
		cancel(nil)
		return nil, a.transportFailure(err)
	}
	opened := &response{Response: httpResp, watchdog: watchdog, timeout: a.timeout, cancel: cancel}
	if mark := httpResp.Header.Get(httpwire.KeyMarkHeader); mark != "" {
		a.keyMark.Store(&keyMark{mark, time.Now()})
	}
	a.readCursor = Cursor(httpResp.Header.Get(httpwire.CursorHeader))
	// Only package httpapi sets the outcome header. Any other response is from middleware or a proxy, even with status
	// 200.
	fromHTTPAPI := httpResp.Header.Get(httpwire.OutcomeHeader) != ""
	if fromHTTPAPI && httpResp.StatusCode == http.StatusOK {
		return opened, nil
	}
	defer opened.close()
	var f httpwire.Failure
	if !fromHTTPAPI {
		text, _ := io.ReadAll(io.LimitReader(opened, 200)) // the status is enough
		f = *foreignClass(httpResp.StatusCode).Errorf("%s %s got status %d and %q, which is not from package httpapi",
			r.method, httpReq.URL, httpResp.StatusCode, bytes.TrimSpace(text))
	} else if data, err := io.ReadAll(opened); err != nil || json.Unmarshal(data, &f) != nil || f.Code == "" {
		// Without its complete body, a failure does not say whether the request was executed.
		f = *httpwire.OutcomeUnknown.Errorf("the response with status %d is incomplete", httpResp.StatusCode)
	}
	if httpResp.StatusCode == http.StatusTooManyRequests {
		seconds, _ := strconv.Atoi(httpResp.Header.Get("Retry-After")) // it is optional
		f.RetryAfter = time.Duration(min(max(seconds, 1), maxRetryAfterSeconds)) * time.Second
	}
	return nil, &f
}

// fetch is like open, but reads the whole response, which must be JSON.
func (a attempt) fetch(ctx context.Context, r request) (http.Header, []byte, *httpwire.Failure) {
	resp, f := a.open(ctx, r)
	if f != nil {
		return nil, nil, f
	}
	defer resp.close()
	data, err := resp.readAll()
	if err != nil || (!jsontext.Value(data).IsValid() && !json.Valid(data)) { // the first is faster, but stricter
		return nil, nil, httpwire.OutcomeUnknown.Errorf("the response is incomplete: %v", cmp.Or(err, io.ErrUnexpectedEOF))
	}
	return resp.Header, data, nil
}

// newRequest builds the HTTP request. Its timeout header asks the node to give up a little before the attempt does.
func (a attempt) newRequest(r request) httpclient.Request {
	httpReq := httpclient.Request{Method: r.method, URL: a.servers[a.server] + "/" + a.name, Header: a.header.Clone()}
	httpReq.ReadOnly = a.route != httpwire.RouteKind
	if r.query != "" {
		httpReq.URL += "?" + r.query
	}
	wait := a.timeout - margin(a.timeout)
	if !a.deadline.IsZero() {
		wait = min(wait, time.Until(a.deadline))
	}
	httpReq.Header.Set(httpwire.RouteHeader, a.route)
	httpReq.Header.Set(httpwire.TimeoutHeader, strconv.FormatInt(max(wait.Milliseconds(), 1), 10)+"ms")
	if a.route == httpwire.RouteWatch { // a proxy that compresses the stream may hold lines back
		httpReq.Header.Set("Accept-Encoding", "identity")
	}
	if r.key != "" {
		httpReq.Header.Set(httpwire.KeyHeader, r.key)
	}
	if r.method == http.MethodPost {
		httpReq.Body = a.body
		if r.description != nil {
			httpReq.Body = r.description
		}
		httpReq.Header.Set(httpwire.TypesHeader, a.types.header())
		httpReq.Header.Set("Content-Type", "application/json")
	}
	return httpReq
}

// transportFailure classifies the error of a request that got no response.
func (a attempt) transportFailure(err error) *httpwire.Failure {
	switch {
	case httpclient.WasSent(err):
		return httpwire.OutcomeUnknown.FromError(err)
	case httpclient.IsMisdirected(err):
		return httpwire.Unsupported.Errorf("%s: %v; check Config.Servers and Config.CAFile", a.servers[a.server], err)
	}
	return httpwire.Unavailable.FromError(err)
}

// foreignClass classifies a response from middleware or a proxy, rather than from package httpapi. Unless its status
// says that the request was rejected, it may have been passed on and executed.
func foreignClass(status int) httpwire.Class {
	switch {
	case status == http.StatusUnauthorized, status == http.StatusForbidden:
		return httpwire.Denied
	case status == http.StatusRequestEntityTooLarge:
		return httpwire.TooLarge
	case status == http.StatusTooManyRequests:
		return httpwire.Unavailable
	case httpclient.InDoubt(status):
		return httpwire.OutcomeUnknown
	case status >= http.StatusMultipleChoices:
		return httpwire.InvalidRequest
	}
	return httpwire.Internal
}

// response is the body of an HTTP response, whose reads fail if the node falls silent.
type response struct {
	*http.Response
	watchdog *time.Timer   // cancels the request; it only runs during a Read
	timeout  time.Duration // for each Read
	cancel   context.CancelCauseFunc
}

func (r *response) Read(p []byte) (int, error) {
	r.watchdog.Reset(r.timeout)
	defer r.watchdog.Stop()
	return r.Body.Read(p)
}

// readAll returns the whole body. It reads one of a usual, known length into a single buffer.
func (r *response) readAll() ([]byte, error) {
	if r.ContentLength <= 0 || r.ContentLength > 1<<20 {
		return io.ReadAll(r)
	}
	data := make([]byte, r.ContentLength)
	_, err := io.ReadFull(r, data)
	return data, err
}

func (r *response) close() {
	r.cancel(nil)
	_ = r.Body.Close() // nothing more is needed from it
}
