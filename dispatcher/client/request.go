package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"reflect"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/httpclient"
)

// This file sends requests. Client.do makes attempts at one server after another, in the order that a failover chooses.
// It retries only if that is safe: the request is idempotent, or the failed attempt is known to have had no effect.
// Once an attempt may have been executed, the final error says so with ErrOutcomeUnknown.

// request describes one call, which may take several attempts at different servers.
type request struct {
	method string
	path   string // including the query
	body   []byte
	key    string // idempotency key
	// stream is sent instead of body unless size is 0. It can be sent only once. A size of -1 means that it is unknown.
	stream io.Reader
	size   int64
	// out receives the body of a successful response, which is an archive. Optional.
	out io.Writer
	// ifMatch is the revision of a schedule to send in If-Match, or empty.
	ifMatch string
	// header holds additional headers.
	header http.Header
	// readOnly marks a POST that changes nothing.
	readOnly bool
	// extraTimeout is added to Config.AttemptTimeout, for requests on which the server may work or wait for long.
	extraTimeout time.Duration
}

// isRead reports whether the request changes nothing.
func (r *request) isRead() bool { return r.method == http.MethodGet || r.readOnly }

// isIdempotent reports whether the request can be executed twice without harm.
func (r *request) isIdempotent() bool { return r.isRead() || r.key != "" }

// attempt is the result of one request to one server.
type attempt struct {
	server        string // the base URL that was used
	node          string // the id of the node that responded
	status        int    // the HTTP status; 0 if there was no response
	body          []byte // the body of the response
	err           error  // a transport error or an *APIError; nil for success
	retry         bool   // retrying is safe and may help
	maybeExecuted bool   // an attempt without a successful response may have been executed
	repeated      bool   // the server has replayed the response to an earlier request
}

// maxResponseBytes is how much of a response's body an attempt reads.
const maxResponseBytes = 64 << 20

// maxErrorBytes is how much of an error response is read by the calls that stream their bodies.
const maxErrorBytes = 64 << 10

// do sends r until a server accepts it, or until retrying is unsafe, pointless or too late. It returns the successful
// attempt, whose maybeExecuted also covers the failed attempts before it.
func (c *Client) do(ctx context.Context, r *request) (*attempt, error) {
	return c.untilAccepted(ctx, func(server string) *attempt { return c.attempt(ctx, r, server) })
}

// untilAccepted is like do, but calls try to make each attempt.
func (c *Client) untilAccepted(ctx context.Context, try func(server string) *attempt) (*attempt, error) {
	maybeExecuted := false
	for fo := c.newFailover(); ; {
		a := try(fo.server())
		maybeExecuted = maybeExecuted || a.maybeExecuted
		if a.err == nil {
			c.preferred.Store(int64(fo.index))
			a.maybeExecuted = maybeExecuted
			return a, nil
		}
		if a.repeated && a.status < http.StatusInternalServerError {
			return nil, a.err // a replayed refusal shows that the original request was refused too
		}
		if !a.retry {
			return nil, withOutcome(a.err, maybeExecuted)
		}
		if err := fo.next(ctx, a.err); err != nil {
			return nil, withOutcome(err, maybeExecuted)
		}
	}
}

// withOutcome wraps err in ErrOutcomeUnknown if an attempt may have been executed. A node's response with status 400 or 422
// settles the question: it rejects the request itself, so an earlier attempt was rejected too.
func withOutcome(err error, maybeExecuted bool) error {
	refused, responded := errors.AsType[*APIError](err)
	fromNode := responded && refused.kind != notFromNode
	definitive := fromNode && (refused.Status == http.StatusBadRequest || refused.Status == http.StatusUnprocessableEntity)
	if !maybeExecuted || definitive || errors.Is(err, ErrOutcomeUnknown) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrOutcomeUnknown, err)
}

// attempt sends r to one server, reads the response, and determines whether a failure may be retried.
func (c *Client) attempt(ctx context.Context, r *request, server string) *attempt {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.AttemptTimeout+r.extraTimeout)
	defer cancel()
	a := &attempt{server: server}
	resp, err := c.send(ctx, r, server, "")
	if err != nil {
		return a.broken(r, err, httpclient.WasSent(err))
	}
	defer resp.Body.Close()
	if r.out != nil && resp.StatusCode == http.StatusOK {
		if err := httpclient.CopyChecksummed(r.out, resp.Body); err != nil { // a retry would append to what has been written
			a.err = fmt.Errorf("%s: the archive is incomplete: %w", server, err)
		}
		return a
	}
	a.body, err = io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	accepted := resp.StatusCode == http.StatusOK || resp.StatusCode == http.StatusCreated
	// A node responds with JSON. A proxy can hide that it was cut off, or respond with a page of its own.
	complete := json.Valid(a.body)
	if err == nil && accepted && !complete && !isWebPage(a.body) {
		err = errors.New("the response is incomplete")
	}
	if err != nil {
		return a.broken(r, err, true)
	}
	a.repeated = resp.Header.Get("Idempotency-Replayed") == "true"
	if a.repeated && c.cfg.OnRepeated != nil && !isSkip(a.body) {
		c.cfg.OnRepeated()
	}
	a.node = resp.Header.Get("X-Ha-Dispatcher-Node")
	a.status = resp.StatusCode
	if !accepted || !complete {
		refused := parseAPIError(server, resp, a.body)
		a.fail(r, refused, refused.inDoubt())
	}
	return a
}

// broken records that r has got no complete response, and returns a.
func (a *attempt) broken(r *request, err error, sent bool) *attempt {
	a.fail(r, fmt.Errorf("%s: %w", a.server, err), sent)
	return a
}

// fail records the error of r, and whether it is safe to retry. Whether another server would respond differently is for the
// failover to decide.
func (a *attempt) fail(r *request, err error, inDoubt bool) {
	a.err = err
	a.maybeExecuted = inDoubt && !r.isRead()
	a.retry = !a.maybeExecuted || r.isIdempotent()
}

// send sends r to one server and returns the response, whatever its status. The caller must close its body. lastEvent
// is the Last-Event-ID with which to resume an event stream, or empty.
func (c *Client) send(ctx context.Context, r *request, server, lastEvent string) (*http.Response, error) {
	req := httpclient.Request{Method: r.method, URL: server + r.path, Header: http.Header{}, Body: r.body}
	if c.cfg.Stale && r.method == http.MethodGet {
		path, query, _ := strings.Cut(req.URL, "?")
		q, _ := url.ParseQuery(query) // this package has encoded it
		q.Set("consistency", "stale")
		req.URL = path + "?" + q.Encode()
	}
	maps.Copy(req.Header, r.header)
	req.Header.Set("User-Agent", "ha-dispatcher")
	if r.body != nil {
		req.Header.Set("Content-Type", "application/json;charset=utf-8")
	}
	if r.size != 0 {
		req.Stream, req.Size = r.stream, r.size
		req.Header.Set("Content-Type", "application/octet-stream")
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
	resp, err := c.http.Send(ctx, req)
	if err == nil {
		c.reached.Store(true)
	}
	return resp, err
}

// get requests path and decodes the response into out.
func (c *Client) get(ctx context.Context, path string, out any) error {
	a, err := c.do(ctx, &request{method: http.MethodGet, path: path})
	if err != nil {
		return err
	}
	return a.decode(out)
}

// fetch requests path and returns the decoded response, which is not nil even after an error.
func fetch[T any](ctx context.Context, c *Client, path string) (*T, error) {
	out := new(T)
	return out, c.get(ctx, path, out)
}

// call sends r as do does, and returns the decoded response.
func call[T any](ctx context.Context, c *Client, r *request) (*T, error) {
	a, err := c.do(ctx, r)
	if err != nil {
		return nil, err
	}
	out := new(T)
	return out, a.decode(out)
}

// post is like call, but sends r as a POST with body in JSON.
func post[T any](ctx context.Context, c *Client, r *request, body any) (_ *T, err error) {
	r.method = http.MethodPost
	if r.body, err = json.Marshal(body); err != nil {
		return nil, fmt.Errorf("client: %w", err)
	}
	return call[T](ctx, c, r)
}

// decode decodes the response into out. If the response was replayed, it also sets out's field Repeated, if there is
// one.
func (a *attempt) decode(out any) error {
	if err := json.Unmarshal(a.body, out); err != nil {
		return fmt.Errorf("client: reply of %s cannot be read: %w", a.server, err)
	}
	if a.repeated {
		setRepeated(out)
	}
	return nil
}

// setRepeated sets the field Repeated of the struct that out points to. It leaves other values alone, because callers of
// PostJSON may pass any type.
func setRepeated(out any) {
	v := reflect.ValueOf(out).Elem()
	if v.Kind() != reflect.Struct {
		return
	}
	field, found := v.Type().FieldByName("Repeated")
	if !found || field.Type.Kind() != reflect.Bool {
		return
	}
	if repeated, err := v.FieldByIndexErr(field.Index); err == nil { // it fails at an embedded nil pointer
		repeated.SetBool(true)
	}
}
