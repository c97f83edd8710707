package remote

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/httpwire"
)

// attempt is a call's turn on one node.
type attempt struct {
	*call
	server   int
	timeout  time.Duration // for each silence of the node
	deadline time.Time     // by which the node should answer; zero if there is none
}

// request is what differs between the requests of a call.
type request struct {
	method, query, key string
}

// maxPauseSeconds limits the Retry-After of a rate limiter.
const maxPauseSeconds = 3600

var errSilent = errors.New("the node does not respond")

// open sends a request, and returns a successful response, which the caller must close.
func (a attempt) open(ctx context.Context, r request) (*response, *httpwire.Failure) {
	ctx, cancel := context.WithCancelCause(ctx)
	body := &revocableBody{rest: a.body}
	out, err := a.newRequest(ctx, r, body)
	if err != nil {
		cancel(nil)
		return nil, httpwire.InvalidRequest.FromError(err)
	}
	watchdog := time.AfterFunc(a.timeout, func() { cancel(errSilent) })
	in, err := a.http.Do(out) //nolint:bodyclose // the response closes it
	watchdog.Stop()
	if err != nil {
		cancel(nil)
		return nil, a.transportFailure(err, body.revoke())
	}
	opened := &response{header: in.Header, body: in.Body, watchdog: watchdog, timeout: a.timeout, cancel: cancel}
	if mark := in.Header.Get(httpwire.KeyMarkHeader); mark != "" {
		a.mark.Store(&receivedMark{mark, time.Now()})
	}
	a.readCursor = Cursor(in.Header.Get(httpwire.CursorHeader))
	isOurs := in.Header.Get(httpwire.OutcomeHeader) != ""
	if isOurs && in.StatusCode == http.StatusOK {
		return opened, nil
	}
	defer opened.close()
	if in.StatusCode == http.StatusTooManyRequests {
		seconds, _ := strconv.Atoi(in.Header.Get("Retry-After")) // it is optional
		a.pause = time.Duration(min(max(seconds, 1), maxPauseSeconds)) * time.Second
	}
	if !isOurs {
		text, _ := io.ReadAll(io.LimitReader(opened, 200)) // the status is enough
		return nil, foreignClass(in.StatusCode).Errorf("%s %s got status %d and %q, which is not from package httpapi",
			r.method, out.URL, in.StatusCode, bytes.TrimSpace(text))
	}
	var f httpwire.Failure
	if data, err := io.ReadAll(opened); err != nil || json.Unmarshal(data, &f) != nil || f.Code == "" {
		return nil, httpwire.OutcomeUnknown.Errorf("the response with status %d is incomplete", in.StatusCode)
	}
	return nil, &f
}

// fetch is like open, but reads the whole response.
func (a attempt) fetch(ctx context.Context, r request) (http.Header, []byte, *httpwire.Failure) {
	in, f := a.open(ctx, r)
	if f != nil {
		return nil, nil, f
	}
	defer in.close()
	data, err := io.ReadAll(in)
	if err != nil || !json.Valid(data) {
		return nil, nil, httpwire.OutcomeUnknown.Errorf("the response is incomplete: %v", cmp.Or(err, io.ErrUnexpectedEOF))
	}
	return in.header, data, nil
}

func (a attempt) newRequest(ctx context.Context, r request, body io.Reader) (*http.Request, error) {
	out, err := http.NewRequestWithContext(ctx, r.method, a.servers[a.server]+"/"+a.name, nil)
	if err != nil {
		return nil, err
	}
	wait := a.timeout - margin(a.timeout)
	if !a.deadline.IsZero() {
		wait = min(wait, time.Until(a.deadline))
	}
	out.URL.RawQuery = r.query
	out.Header = a.header.Clone()
	out.Header.Set(httpwire.RouteHeader, a.route)
	out.Header.Set(httpwire.TimeoutHeader, fmt.Sprintf("%dms", max(wait.Milliseconds(), 1)))
	if a.route == httpwire.RouteWatch { // a compressor may hold lines back
		out.Header.Set("Accept-Encoding", "identity")
	}
	if r.key != "" {
		out.Header.Set(httpwire.KeyHeader, r.key)
	}
	if r.method == http.MethodPost {
		// With a GetBody, net/http would silently repeat a request that has a key. "Not executed" would then only be true of the last.
		out.Body, out.ContentLength = io.NopCloser(body), int64(len(a.body))
		out.Header.Set("Content-Type", "application/json")
	}
	return out, nil
}

func (a attempt) transportFailure(err error, sent bool) *httpwire.Failure {
	if e, ok := errors.AsType[*url.Error](err); ok {
		err = e.Err
	}
	switch {
	case sent:
		return httpwire.OutcomeUnknown.FromError(err)
	case errors.As(err, new(*tls.CertificateVerificationError)), errors.Is(err, http.ErrSchemeMismatch):
		return httpwire.Unsupported.Errorf("%s: %v; check Config.Servers and Config.CAFile", a.servers[a.server], err)
	}
	return httpwire.Unavailable.FromError(err)
}

// foreignClass interprets the response of middleware or a proxy. Unless that has refused the request, it may have passed it on.
func foreignClass(status int) httpwire.Class {
	const clientClosedRequest = 499
	switch {
	case status == http.StatusUnauthorized, status == http.StatusForbidden:
		return httpwire.Denied
	case status == http.StatusRequestEntityTooLarge:
		return httpwire.TooLarge
	case status == http.StatusTooManyRequests:
		return httpwire.Unavailable
	case status == http.StatusRequestTimeout, status >= clientClosedRequest:
		return httpwire.OutcomeUnknown
	case status >= http.StatusMultipleChoices:
		return httpwire.InvalidRequest
	}
	return httpwire.Internal
}

// revocableBody proves that a request was not executed, whatever the transport: a node acts only on a whole body.
type revocableBody struct {
	mu      sync.Mutex
	rest    []byte
	revoked bool
}

func (b *revocableBody) Read(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case len(b.rest) == 0:
		return 0, io.EOF
	case b.revoked:
		return 0, context.Canceled
	}
	n := copy(p, b.rest)
	b.rest = b.rest[n:]
	return n, nil
}

// revoke withholds the rest of the body, and reports whether that was too late.
func (b *revocableBody) revoke() (sent bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.revoked = true
	return len(b.rest) == 0
}

// response is a body whose reads fail if the node falls silent.
type response struct {
	header   http.Header
	body     io.ReadCloser
	watchdog *time.Timer
	timeout  time.Duration
	cancel   context.CancelCauseFunc
}

func (r *response) Read(p []byte) (int, error) {
	r.watchdog.Reset(r.timeout)
	defer r.watchdog.Stop()
	return r.body.Read(p)
}

func (r *response) close() {
	r.cancel(nil)
	_ = r.body.Close() // nothing more is needed from it
}
