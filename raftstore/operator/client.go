package operator

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/httpclient"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// clientConfig says how to reach the HTTP ports of a cluster's nodes.
type clientConfig struct {
	servers           string // URLs, separated by commas
	tokenFile, caFile string // caFile is optional
	insecure          bool   // allow plain HTTP to hosts other than loopback
}

// client is the nodeadmin.Protocol for the routes of NewHandler. The CLI and Flags.Join use it.
type client struct {
	servers []string // base URLs, without a trailing slash
	token   string
	http    *httpclient.Client
}

// responseTimeout is how long a node may take to accept a connection, and to respond to a request for its status.
const responseTimeout = 5 * time.Second

// newClient checks the settings, and reads the token and the CA.
func (cfg clientConfig) newClient() (c *client, err error) {
	if strings.Contains(cfg.servers, "@") { // first, because other messages quote the URLs
		return nil, console.Usagef("the URL of a node must not contain a user or a password; put the token in -token-file")
	}
	c = new(client)
	for server := range strings.SplitSeq(cfg.servers, ",") {
		server = strings.TrimSuffix(strings.TrimSpace(server), "/")
		if err := cfg.checkServer(server); err != nil {
			return nil, err
		}
		c.servers = append(c.servers, server)
	}
	if c.token, err = textfile.FirstToken(cfg.tokenFile); err != nil {
		return nil, err
	}
	trusted, err := httpclient.TrustingCA(cfg.caFile)
	if err != nil {
		return nil, fmt.Errorf("-tls-ca: %w", err)
	}
	c.http = httpclient.New(httpclient.Config{TLS: trusted, ConnectTimeout: responseTimeout})
	return c, nil
}

// checkServer returns a usage error unless server is a URL to which the token may be sent.
func (cfg clientConfig) checkServer(server string) error {
	u, err := url.Parse(server)
	switch {
	case err != nil || u.Host == "" || (u.Scheme != "http" && u.Scheme != "https"):
		return console.Usagef("%q is not the URL of a node's HTTP port, such as https://host:8301", server)
	case u.Scheme == "http" && !cfg.insecure && !netutil.IsLoopback(u.Hostname()):
		return console.Usagef("%s would get the token in plain text; use https, or -insecure", server)
	}
	return nil
}

func (c *client) close() { c.http.Close() }

// FetchStatus implements nodeadmin.Protocol.
func (c *client) FetchStatus(ctx context.Context, server string) (nodeadmin.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	st := new(status)
	read := func(r io.Reader) error { return json.NewDecoder(r).Decode(st) }
	err := c.send(ctx, server, request{method: http.MethodGet, path: "/cluster/status", readOnly: true, read: read})
	if err == nil && (st.Node == "" || st.Role == "") {
		err = fmt.Errorf("%s responds, but is not a raftstore node; check the address", server)
	}
	return st, err
}

// Send implements nodeadmin.Protocol. Any node serves every operation of its release, so Send tries the next server
// only if one has no route for op.
func (c *client) Send(ctx context.Context, servers []string, op *nodeadmin.Operation, r nodeadmin.Request) (response []byte, err error) {
	method, path, _ := strings.Cut(routes[op], " ")
	req := request{method: method, path: strings.Replace(path, "{id}", url.PathEscape(r.ID), 1), readOnly: op.ReadOnly}
	req.read = func(body io.Reader) (err error) {
		if response, err = io.ReadAll(body); op.ReadOnly {
			return err
		}
		return nil // the change was made, whether or not the rest of the response arrives
	}
	switch {
	case op == nodeadmin.Backup:
		req.path += "?" + checksumParameter
		req.read = func(archive io.Reader) error { return httpclient.CopyChecksummed(r.Out, archive) }
	case op == nodeadmin.Restore:
		if req.archive, err = r.Archive(); err != nil {
			return nil, err
		}
	case method == http.MethodPost:
		req.body, _ = json.Marshal(r) // can't fail: strings and booleans
	}
	if r.AllowUnpaused {
		req.path += "?" + allowUnpausedParameter + "=true"
	}
	if r.KeepVote {
		req.path += "?" + keepVoteParameter
	}
	for _, server := range servers {
		if err = c.send(ctx, server, req); !errors.Is(err, errNoRoute) || req.archive != nil {
			break
		}
	}
	return response, err
}

// ReadStatus implements nodeadmin.Protocol.
func (c *client) ReadStatus(response []byte) (nodeadmin.Status, error) {
	st := new(status)
	return st, json.Unmarshal(response, st)
}

// ReadVerification implements nodeadmin.Protocol.
func (c *client) ReadVerification(response []byte) (v raftstore.Verification, err error) {
	err = json.Unmarshal(response, &v)
	return v, err
}

// request describes a call of a route.
type request struct {
	method, path string
	readOnly     bool                  // it changes nothing, so its outcome is never unknown
	body         []byte                // may be nil
	archive      io.Reader             // may be nil
	read         func(io.Reader) error // gets the body of a successful response
}

// send makes one attempt at a request. The exit code of its error says whether the request may have been executed.
func (c *client) send(ctx context.Context, server string, req request) error {
	response, err := c.http.Send(ctx, httpclient.Request{
		Method: req.method, URL: server + req.path, Header: http.Header{"Authorization": {"Bearer " + c.token}},
		Body: req.body, Stream: req.archive, Size: -1,
	})
	if err != nil {
		return transportError(fmt.Errorf("%s: %w", server, err), httpclient.WasSent(err) && !req.readOnly)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return responseError(server, response, !req.readOnly)
	}
	if err := req.read(responseBody{response.Body}); err != nil {
		return fmt.Errorf("reading the answer of %s: %w", server, err)
	}
	return nil
}

// responseBody wraps the body of a response, so that a failed read can be told from an error of whatever consumes the
// data. Its errors have console.ExitUnavailable.
type responseBody struct{ body io.Reader }

func (b responseBody) Read(p []byte) (int, error) {
	n, err := b.body.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		err = console.WithExitCode(console.ExitUnavailable, errors.New("it was cut off: "+err.Error()))
	}
	return n, err
}

// transportError classifies the error of a request that got no response. mayHaveChanged means that the request changes
// something and may have reached the node.
func transportError(err error, mayHaveChanged bool) error {
	switch {
	case mayHaveChanged:
		return unknownOutcome(err)
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return fmt.Errorf("%w; -tls-ca must name the nodes' CA, and the URL one of the hosts in their certificates", err)
	case errors.Is(err, http.ErrSchemeMismatch):
		return fmt.Errorf("%w; that node has no certificate, so use http", err)
	}
	return console.WithExitCode(console.ExitUnavailable, err)
}

// unknownOutcome gives err the code console.ExitUnknown, and advice for the operator.
func unknownOutcome(err error) error {
	return console.WithExitCode(console.ExitUnknown, fmt.Errorf("%w; the request may have been executed, so check before you repeat it", err))
}

// errNoRoute is the advice for a server that does not have the route of a request.
var errNoRoute = errors.New("check the address, or upgrade that node if it runs an earlier release")

// responseError turns a response with a status other than 200 into an error with the right exit code. mutates means
// that the request was not read-only.
func responseError(server string, response *http.Response, mutates bool) error {
	body, _ := io.ReadAll(io.LimitReader(response.Body, 64<<10))
	var failure errorBody
	// A body that is not an errorBody is from a proxy or from another program.
	if json.Unmarshal(body, &failure) != nil || failure.Outcome == "" {
		failure = errorBody{fmt.Sprintf("%s: %.200s", response.Status, bytes.TrimSpace(body)), notExecuted}
		if response.StatusCode == http.StatusNotFound {
			return fmt.Errorf("%s: %s; %w", server, console.Plain(failure.Error), errNoRoute)
		}
		if httpclient.InDoubt(response.StatusCode) {
			failure.Outcome = unknown
		}
	}
	err := fmt.Errorf("%s: %s", server, console.Plain(failure.Error))
	switch {
	case failure.Outcome == unknown && mutates:
		return unknownOutcome(err)
	case response.StatusCode >= http.StatusInternalServerError:
		return console.WithExitCode(console.ExitUnavailable, err)
	}
	return err
}
