package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// request is one call, which may involve several servers.
type request struct {
	method string
	path   string // including the query
	body   []byte
	key    string // idempotency key
	// stream is sent instead of body if size is above 0. It can be sent only once.
	stream io.Reader
	size   int64
	// ifMatch is the revision that the request is about, or empty.
	ifMatch string
	// header holds additional headers.
	header http.Header
	// readOnly marks a POST that changes nothing.
	readOnly bool
	// extra is additional time for the server, on top of the AttemptTimeout.
	extra time.Duration
}

// reads reports whether the request changes nothing.
func (r *request) reads() bool { return r.method == http.MethodGet || r.readOnly }

// repeatable reports whether the request is idempotent.
func (r *request) repeatable() bool { return r.reads() || r.key != "" }

// attempt is the result of one request to one server.
type attempt struct {
	server        string
	node          string // that responded
	status        int
	body          []byte // of a successful response
	err           error
	retry         bool // retrying is safe and may help
	maybeExecuted bool // it may have been executed
	repeated      bool // the response is that to an earlier request
}

const maxReply = 64 << 20

// do sends r until a server responds, or until retrying is unsafe or too late.
func (c *Client) do(ctx context.Context, r *request) (*attempt, error) {
	maybeExecuted := false
	for s := c.search(); ; {
		a := c.attempt(ctx, r, s.server())
		maybeExecuted = maybeExecuted || a.maybeExecuted
		if a.err == nil {
			c.preferred.Store(int64(s.index))
			a.maybeExecuted = maybeExecuted
			return a, nil
		}
		if a.repeated && a.status < http.StatusInternalServerError {
			return nil, a.err // the first attempt was refused too
		}
		if !a.retry {
			return nil, withOutcome(a.err, maybeExecuted)
		}
		if err := s.next(ctx, a.err); err != nil {
			return nil, withOutcome(err, maybeExecuted)
		}
	}
}

// withOutcome adds that an earlier attempt may have been executed, unless the
// error itself settles the question.
func withOutcome(err error, maybeExecuted bool) error {
	var refused *APIError
	final := errors.As(err, &refused) && (refused.Status == http.StatusBadRequest || refused.Status == http.StatusUnprocessableEntity)
	if !maybeExecuted || final || errors.Is(err, ErrOutcomeUnknown) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrOutcomeUnknown, err)
}

func (c *Client) attempt(ctx context.Context, r *request, server string) *attempt {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.AttemptTimeout+r.extra)
	defer cancel()
	a := &attempt{server: server}
	ctx, progress := watch(ctx)
	reply, err := c.send(ctx, r, server, "")
	if err == nil {
		defer reply.Body.Close()
		a.body, err = io.ReadAll(io.LimitReader(reply.Body, maxReply))
	}
	if err != nil {
		a.err = fmt.Errorf("%s: %w", server, err)
		a.maybeExecuted = progress.sent.Load() && !r.reads()
		a.retry = !a.maybeExecuted || r.repeatable()
		return a
	}
	a.repeated = reply.Header.Get("Idempotency-Replayed") == "true"
	if a.repeated && c.cfg.OnRepeated != nil {
		c.cfg.OnRepeated()
	}
	a.node = reply.Header.Get("X-Ha-Dispatcher-Node")
	if a.status = reply.StatusCode; a.status != http.StatusOK && a.status != http.StatusCreated {
		a.classifyRefusal(r, apiError(server, reply, a.body))
	}
	if progress.resent.Load() && !r.reads() {
		a.maybeExecuted = true
	}
	return a
}

// progress says how far a request has come.
type progress struct {
	// sent means that its header was written. If not, the request had no effect.
	sent atomic.Bool
	// resent means that net/http has retried it after that. It does so for a request with an idempotency key, if a
	// reused connection breaks before the response.
	resent atomic.Bool
}

// watch tracks the progress of the request that uses the returned context.
func watch(ctx context.Context) (context.Context, *progress) {
	p := new(progress)
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn:          func(string) { p.resent.Store(p.sent.Load()) },
		WroteHeaderField: func(string, []string) { p.sent.Store(true) },
	}), p
}

// classifyRefusal decides whether a retry is safe after a refusal.
func (a *attempt) classifyRefusal(r *request, e *APIError) {
	a.err = e
	a.maybeExecuted = (e.Outcome == api.OutcomeUnknown || e.lostByProxy()) && !r.reads()
	notExecuted := e.Outcome == api.OutcomeNotExecuted || e.Status < http.StatusInternalServerError || e.Status == http.StatusNotImplemented
	a.retry = notExecuted || r.repeatable()
}

// send sends r once. lastEvent is for event streams.
func (c *Client) send(ctx context.Context, r *request, server, lastEvent string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, r.method, server+r.path, bytes.NewReader(r.body))
	if err != nil {
		return nil, err
	}
	if c.cfg.Stale && r.method == http.MethodGet {
		q := req.URL.Query()
		q.Set("consistency", "stale")
		req.URL.RawQuery = q.Encode()
	}
	maps.Copy(req.Header, r.header)
	req.Header.Set("User-Agent", "ha-dispatcher")
	if r.body != nil {
		req.Header.Set("Content-Type", "application/json;charset=utf-8")
	}
	if r.size > 0 {
		req.Body, req.GetBody, req.ContentLength = io.NopCloser(r.stream), nil, r.size
		req.Header.Set("Content-Type", "application/octet-stream")
		req.Header.Set("Expect", "100-continue") // or a refusal might be lost when the server closes the connection
	}
	if r.key != "" {
		req.Header.Set("Idempotency-Key", r.key)
	}
	if r.ifMatch != "" {
		req.Header.Set("If-Match", `"`+r.ifMatch+`"`)
	}
	if c.cfg.Token != "" {
		req.Header.Set("Authorization", "Bearer "+c.cfg.Token)
	}
	if lastEvent != "" {
		req.Header.Set("Last-Event-ID", lastEvent)
	}
	reply, err := c.http.Do(req)
	if err == nil {
		c.reached.Store(true)
	}
	var outer *url.Error // repeats the URL
	if errors.As(err, &outer) {
		err = outer.Err
	}
	return reply, err
}

// get requests path and decodes the response into out.
func (c *Client) get(ctx context.Context, path string, out any) error {
	a, err := c.do(ctx, &request{method: http.MethodGet, path: path})
	if err != nil {
		return err
	}
	return a.decode(out)
}

func (a *attempt) decode(out any) error {
	if err := json.Unmarshal(a.body, out); err != nil {
		return fmt.Errorf("client: reply of %s cannot be read: %w", a.server, err)
	}
	if a.repeated {
		return json.Unmarshal([]byte(`{"repeated": true}`), out) // sets that field, if out has it
	}
	return nil
}
