package operator

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/address"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/checksummed"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/textfile"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/tokenfile"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/nodeadmin"
)

// access says how to reach the handlers of a cluster.
type access struct {
	servers           string // URLs, separated by commas
	tokenFile, caFile string
	insecure          bool
	wait              time.Duration // for a node that can serve a request
}

// client calls the routes of NewHandler.
type client struct {
	servers []string
	token   string
	wait    time.Duration
	http    *http.Client
}

// answerLimit is how long a node may take to connect, and to answer a request for its status.
const answerLimit = 5 * time.Second

func (a access) client() (c *client, err error) {
	c = &client{wait: a.wait}
	for server := range strings.SplitSeq(a.servers, ",") {
		server = strings.TrimSuffix(strings.TrimSpace(server), "/")
		if err := a.checkServer(server); err != nil {
			return nil, err
		}
		c.servers = append(c.servers, server)
	}
	if c.token, err = tokenfile.First(a.tokenFile); err != nil {
		return nil, err
	}
	transport := &http.Transport{
		DialContext: (&net.Dialer{Timeout: answerLimit}).DialContext, TLSHandshakeTimeout: answerLimit,
		TLSClientConfig: &tls.Config{MinVersion: tls.VersionTLS12},
	}
	if a.caFile != "" {
		if transport.TLSClientConfig.RootCAs, err = readCA(a.caFile); err != nil {
			return nil, err
		}
	}
	c.http = &http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	return c, nil
}

func (a access) checkServer(server string) error {
	u, err := url.Parse(server)
	switch {
	case err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https":
		return nodeadmin.Usagef("%q is not the URL of a node's HTTP port, such as https://host:8301", server)
	case u.Scheme == "http" && !a.insecure && !address.IsLoopback(u.Hostname()):
		return nodeadmin.Usagef("%s would get the token in plain text; use https, or -insecure", server)
	}
	return nil
}

func readCA(path string) (*x509.CertPool, error) {
	pem, err := textfile.Read(path)
	if err != nil {
		return nil, fmt.Errorf("-tls-ca: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("-tls-ca: %s has no certificate", path)
	}
	return pool, nil
}

func (c *client) close() { c.http.CloseIdleConnections() }

// request is a call of a route.
type request struct {
	method, path string
	readOnly     bool
	body         func() (io.Reader, error) // called for each attempt; nil without a body
	read         func(io.Reader) error     // gets the body of a successful response; may be nil
}

func jsonRequest(method, path string, body any) request {
	data, _ := json.Marshal(body) // can't fail: strings and booleans
	return request{method: method, path: path, body: func() (io.Reader, error) { return bytes.NewReader(data), nil }}
}

func into(v any) func(io.Reader) error {
	return func(r io.Reader) error { return json.NewDecoder(r).Decode(v) }
}

func (c *client) askStatus(ctx context.Context, server string) (*status, nodeadmin.View, error) {
	ctx, cancel := context.WithTimeout(ctx, answerLimit)
	defer cancel()
	st := new(status)
	err := c.send(ctx, server, request{method: http.MethodGet, path: "/cluster/status", readOnly: true, read: into(st)})
	if err == nil && (st.Node == "" || st.Role == "") {
		err = fmt.Errorf("%s responds, but is not a raftstore node; check the address", server)
	}
	return st, st.view(), err
}

// choose returns the answer of the best suited server. It may not be able to serve.
func (c *client) choose(ctx context.Context) (best nodeadmin.Answer[*status], _ error) {
	answers, err := nodeadmin.Choose(ctx, c.servers, c.askStatus)
	if failures, ok := errors.AsType[nodeadmin.NoAnswerError](err); ok {
		for _, err := range failures {
			if exitCode(err) == exitFailed { // such as a wrong token, which waiting won't fix
				return best, err
			}
		}
		return best, exitError{exitUnavailable, err}
	}
	if err != nil {
		return best, err
	}
	for _, a := range answers[1:] {
		answers[0].Reply.addProblemOf(a.Reply)
	}
	return answers[0], nil
}

// save writes a backup of the cluster.
func (c *client) save(ctx context.Context, w io.Writer) error {
	read := func(archive io.Reader) error { return checksummed.Copy(w, archive) }
	return c.call(ctx, request{method: http.MethodGet, path: "/cluster/backup?" + withChecksum, readOnly: true, read: read})
}

// call sends a request to a node that can serve it. It repeats only a request that surely was not executed, and whose
// answer it has not begun to pass on.
func (c *client) call(ctx context.Context, q request) error {
	cutOff := false
	mayPass := func(err error) bool { return exitCode(err) == exitUnavailable && !cutOff }
	return c.patiently(ctx, mayPass, func() error {
		best, err := c.choose(ctx)
		switch {
		case err != nil:
			return err
		case !best.CanServe():
			return best.Reply.check()
		}
		err = c.send(ctx, best.Server, q)
		cutOff = errors.Is(err, errCutOff)
		return err
	})
}

// patiently repeats try for as long as the client waits, if its error may pass.
func (c *client) patiently(ctx context.Context, mayPass func(error) bool, try func() error) error {
	const pause = 200 * time.Millisecond
	for deadline := time.Now().Add(c.wait); ; {
		err := try()
		if err == nil || !mayPass(err) || time.Now().After(deadline) || !retry.Sleep(ctx, pause) {
			return err
		}
	}
}

// send makes one attempt. Its error has the exit code that says whether the request may have been executed.
func (c *client) send(ctx context.Context, server string, q request) (err error) {
	var body io.Reader
	if q.body != nil {
		if body, err = q.body(); err != nil {
			return err
		}
	}
	var connected atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }})
	r, err := http.NewRequestWithContext(ctx, q.method, server+q.path, body)
	if err != nil {
		return err
	}
	r.Header.Set("Authorization", "Bearer "+c.token)
	response, err := c.http.Do(r)
	if err != nil {
		return transportError(err, connected.Load() && !q.readOnly)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return responseError(server, response, !q.readOnly)
	}
	if q.read == nil {
		return nil
	}
	if err := q.read(download{response.Body}); err != nil {
		return fmt.Errorf("reading the answer of %s: %w", server, err)
	}
	return nil
}

// errCutOff means that only a part of an answer has arrived.
var errCutOff = errors.New("it was cut off")

// download is the body of a response. Its errors have the exit code for a node that is unavailable.
type download struct{ body io.Reader }

func (d download) Read(p []byte) (int, error) {
	n, err := d.body.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		err = exitError{exitUnavailable, fmt.Errorf("%w: %v", errCutOff, err.Error())}
	}
	return n, err
}

func transportError(err error, mayHaveChanged bool) error {
	switch {
	case mayHaveChanged:
		return unknownOutcome(err)
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return fmt.Errorf("%w; -tls-ca must name the nodes' CA, and the URL one of the hosts in their certificates", err)
	case errors.Is(err, http.ErrSchemeMismatch):
		return fmt.Errorf("%w; that node has no certificate, so use http", err)
	}
	return exitError{exitUnavailable, err}
}

func unknownOutcome(err error) error {
	return exitError{exitUnknown, fmt.Errorf("%w; the request may have been executed, so check before you repeat it", err)}
}

func responseError(server string, response *http.Response, changes bool) error {
	body, _ := io.ReadAll(io.LimitReader(response.Body, 64<<10))
	var f failure
	if json.Unmarshal(body, &f) != nil || f.Outcome == "" { // it is from a proxy, or from another program
		f = failure{fmt.Sprintf("%s: %.200s", response.Status, bytes.TrimSpace(body)), notExecuted}
		if response.StatusCode >= http.StatusInternalServerError {
			f.Outcome = unknown
		}
	}
	err := fmt.Errorf("%s: %s", server, printable(f.Error))
	switch {
	case f.Outcome == unknown && changes:
		return unknownOutcome(err)
	case response.StatusCode >= http.StatusInternalServerError:
		return exitError{exitUnavailable, err}
	}
	return err
}
