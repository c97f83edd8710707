package loadgen

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/google/uuid"
)

// client speaks Spark's submission protocol over at most one connection. It writes requests directly to the connection,
// because net/http's transport would use as much CPU time as a fast server on the same machine. It is not safe for
// concurrent use.
type client struct {
	cfg    *Config
	server int // index of the current server
	random *rand.Rand

	conn      net.Conn    // nil while disconnected
	stopWatch func() bool // cancels the closing of conn when the context is done
	reader    *bufio.Reader
	buf       []byte       // the request, reused
	body      bytes.Buffer // the body of the response, reused

	ids    []string       // IDs of acknowledged submissions
	states map[string]int // counts of the states in status responses
}

// newClient returns client number i, which has not connected yet. Each client has its own random stream; stream 1
// belongs to Load.schedule.
func (c *Config) newClient(i int) *client {
	return &client{
		cfg: c, server: i % len(c.urls), random: rand.New(rand.NewPCG(c.Seed, uint64(i)+2)), states: make(map[string]int),
	}
}

// response has the fields of Spark's responses that matter here.
type response struct {
	Success      bool   `json:"success"`
	SubmissionID string `json:"submissionId"`
	DriverState  string `json:"driverState"`
	Message      string `json:"message"`
	Outcome      string `json:"outcome"` // added by ha-dispatcher: whether a failed request was executed
}

// state returns the key under which a status response is counted.
func (r response) state() string {
	if r.DriverState == "" {
		return fmt.Sprintf("none (%.60s)", r.Message)
	}
	return r.DriverState
}

// Send implements Client.
func (c *client) Send(ctx context.Context, n int) (kind string, err error) {
	var r response
	if id := c.idToQuery(n); id != "" {
		kind = string(Status)
		if r, err = c.status(ctx, id); err == nil {
			c.states[r.state()]++
		}
	} else {
		kind = string(Submit)
		if r, err = c.submit(ctx); err == nil && r.Success {
			c.ids = append(c.ids, r.SubmissionID)
		}
	}
	if err == nil && !r.Success {
		err = Refused{fmt.Errorf("success is false: %s %s", r.DriverState, r.Message)}
	}
	return kind, err
}

// idToQuery returns the ID whose status request n should ask for, or "" if the request should be a submission.
func (c *client) idToQuery(n int) string {
	switch {
	case c.cfg.Mode == Status:
		return c.cfg.IDs[n%len(c.cfg.IDs)]
	case c.cfg.Mode == Mixed && len(c.ids) > 0 && c.random.Float64() < c.cfg.StatusShare:
		return c.ids[c.random.IntN(len(c.ids))]
	}
	return ""
}

// submit sends one submission.
func (c *client) submit(ctx context.Context) (response, error) {
	header := "Content-Type: application/json;charset=utf-8\r\n"
	if c.cfg.IdempotencyKeys {
		header += "Idempotency-Key: " + uuid.NewString() + "\r\n"
	}
	return c.do(ctx, "POST /v1/submissions/create", header, c.cfg.submission)
}

// status asks for the status of one submission.
func (c *client) status(ctx context.Context, id string) (response, error) {
	methodAndPath := "GET /v1/submissions/status/" + url.PathEscape(id)
	if c.cfg.Stale {
		methodAndPath += "?consistency=stale"
	}
	return c.do(ctx, methodAndPath, "", nil)
}

// failureDelay keeps the clients of a dead server from spinning and starving the others of CPU.
const failureDelay = 2 * time.Millisecond

// do sends a request and reads the response. header has additional header lines, each ending in CRLF. If the server
// responds with an error status, the client stays with it. After any other failure, the client disconnects, and sends
// its next request to the next server.
func (c *client) do(ctx context.Context, methodAndPath, header string, body []byte) (r response, err error) {
	errorStatus := false
	defer func() {
		if err != nil {
			if !errorStatus {
				c.Close()
				c.server = (c.server + 1) % len(c.cfg.urls)
			}
			sleepUntil(ctx, time.Now().Add(failureDelay))
		}
	}()
	if c.conn == nil {
		if err := c.connect(ctx); err != nil {
			return r, Refused{err}
		}
	}
	if err := c.conn.SetDeadline(time.Now().Add(c.cfg.Timeout)); err != nil {
		return r, Refused{err}
	}
	if c.cfg.Token != "" {
		header += "Authorization: Bearer " + c.cfg.Token + "\r\n"
	}
	if c.cfg.CloseConnections {
		header += "Connection: close\r\n"
	}
	server := c.cfg.urls[c.server]
	method, path, _ := strings.Cut(methodAndPath, " ")
	c.buf = fmt.Appendf(c.buf[:0],
		"%s %s%s HTTP/1.1\r\nHost: %s\r\nUser-Agent: ha-dispatcher-bench\r\nAccept: application/json\r\n%sContent-Length: %d\r\n\r\n%s",
		method, strings.TrimRight(server.EscapedPath(), "/"), path, server.Host, header, len(body), body)
	if _, err := c.conn.Write(c.buf); err != nil {
		return r, Refused{err} // a part may have arrived, but servers ignore incomplete requests
	}
	resp, err := http.ReadResponse(c.reader, nil)
	if err != nil {
		return r, err
	}
	defer resp.Body.Close()
	const maxReply = 1 << 20
	c.body.Reset()
	if _, err := c.body.ReadFrom(io.LimitReader(resp.Body, maxReply)); err != nil {
		return r, err
	}
	// A body that reached the limit may not have been read to its end, so the connection cannot be reused.
	if resp.Close || c.cfg.CloseConnections || c.body.Len() == maxReply {
		c.Close()
	}
	// An error status takes precedence over a body that is not JSON, but statusError uses what can be decoded.
	err = json.Unmarshal(c.body.Bytes(), &r)
	if errorStatus = resp.StatusCode != http.StatusOK; errorStatus {
		return r, statusError(resp.StatusCode, r, c.body.String())
	}
	return r, err
}

// statusError returns the error for an HTTP status other than 200. The error is a Refused if the response or its status
// shows that the request was not executed.
func statusError(code int, r response, text string) error {
	err := fmt.Errorf("HTTP %d: %.200s", code, text)
	if r.Message != "" {
		err = fmt.Errorf("HTTP %d: %s", code, r.Message)
	}
	clientError := code >= 400 && code < 500
	if r.Outcome == "not_executed" || clientError || code == http.StatusNotImplemented {
		return Refused{err}
	}
	return err
}

// connect dials the current server. The connection is closed when ctx is done, which interrupts a request in progress.
func (c *client) connect(ctx context.Context) error {
	u := c.cfg.urls[c.server]
	dialer := &net.Dialer{Timeout: c.cfg.Timeout}
	dial, port := dialer.DialContext, "80"
	if u.Scheme == "https" {
		dial, port = (&tls.Dialer{NetDialer: dialer, Config: c.cfg.TLS}).DialContext, "443"
	}
	conn, err := dial(ctx, "tcp", net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), port)))
	if err != nil {
		return err
	}
	c.conn, c.reader = conn, bufio.NewReaderSize(conn, 8<<10)
	c.stopWatch = context.AfterFunc(ctx, func() { _ = conn.Close() })
	return nil
}

// Close implements Client.
func (c *client) Close() {
	if c.conn != nil {
		c.stopWatch()
		_ = c.conn.Close()
		c.conn = nil
	}
}
