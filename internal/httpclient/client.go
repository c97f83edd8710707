// Package httpclient is the transport of all clients of the nodes: that of the dispatcher, package remote, and the admin commands
// of a service. It sends a request at most once, and has the rules for whether one that has failed may have been executed.
//
// [CopyChecksummed] verifies a backup while it is downloaded, and [WithArchiveChecksum] is its counterpart for the server.
package httpclient

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
)

// Config says how a Client connects.
type Config struct {
	TLS            *tls.Config                           // optional
	Dialer         netutil.Dialer                        // default: TCP
	Proxy          func(*http.Request) (*url.URL, error) // optional
	ConnectTimeout time.Duration                         // for the connection, and again for its TLS handshake
}

// Client sends requests, and follows no redirects. It is safe for concurrent use.
type Client struct {
	HTTP http.Client
	own  bool // New has made the transport
}

// New returns a client with connections of its own. It uses HTTP/1, where a request that times out closes its connection. With
// HTTP/2, later requests would share the dead connection.
func New(cfg Config) *Client {
	t := &http.Transport{
		Proxy: cfg.Proxy, DialContext: netutil.DialFunc(cfg.Dialer, net.Dialer{Timeout: cfg.ConnectTimeout}),
		TLSClientConfig: cfg.TLS.Clone(), TLSHandshakeTimeout: cfg.ConnectTimeout,
		ExpectContinueTimeout: time.Second, MaxIdleConnsPerHost: 1024, IdleConnTimeout: 30 * time.Second,
	}
	if t.TLSClientConfig != nil {
		t.TLSClientConfig.NextProtos = nil // the caller's configuration may ask for HTTP/2
	}
	c := Wrap(&http.Client{Transport: t})
	c.own = true
	return c
}

// Wrap returns a client that sends its requests through another one.
func Wrap(other *http.Client) *Client {
	c := &Client{HTTP: *other}
	c.HTTP.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return c
}

// Close closes the idle connections, unless they are another client's.
func (c *Client) Close() {
	if c.own {
		c.HTTP.CloseIdleConnections()
	}
}

// Request is what Send sends. It has a Body, a Stream or neither.
type Request struct {
	Method, URL string
	Header      http.Header // Send may change it
	Body        []byte
	Stream      io.Reader
	Size        int64 // of Stream; -1 if it is unknown
	ReadOnly    bool  // it executes nothing, so Send need not find out whether it was sent
}

// Send returns the response to r, whatever its status, and the caller must close its body. Without a response, WasSent tells
// from the error whether r may have been executed. The error does not name the URL.
func (c *Client) Send(ctx context.Context, r Request) (*http.Response, error) {
	ctx, body, wasSent := c.track(ctx, r)
	req, err := http.NewRequestWithContext(ctx, r.Method, r.URL, nil)
	if err != nil {
		return nil, err
	}
	// net/http silently repeats a request that has an idempotency key, if it has GetBody or no body. "Not executed" would then be
	// true only of the last repetition. It does not recognize the key under another spelling.
	req.Header = r.Header
	switch key := r.Header["Idempotency-Key"]; {
	case r.Stream != nil:
		req.Body, req.ContentLength = io.NopCloser(r.Stream), r.Size
		req.Header.Set("Expect", "100-continue") // otherwise, a refusal might be lost when the server closes the connection
	case body != nil:
		req.Body, req.ContentLength = io.NopCloser(body), int64(len(r.Body))
	case key != nil:
		delete(req.Header, "Idempotency-Key")
		req.Header["idempotency-key"] = key
	}
	resp, err := c.HTTP.Do(req)
	if withURL, ok := errors.AsType[*url.Error](err); ok {
		err = withURL.Err
	}
	if err != nil && wasSent() {
		err = sentError{err}
	}
	return resp, err
}

// track returns the context and the reader of r.Body with which to send r, and a function that tells after a failure whether a
// node may have got enough of r to execute it. That is all of its Body, or else its header.
func (c *Client) track(ctx context.Context, r Request) (_ context.Context, body io.Reader, wasSent func() bool) {
	if r.ReadOnly && len(r.Body) > 0 {
		return ctx, bytes.NewReader(r.Body), func() bool { return false }
	}
	if len(r.Body) == 0 {
		var began atomic.Bool
		trace := &httptrace.ClientTrace{WroteHeaderField: func(string, []string) { began.Store(true) }}
		return httptrace.WithClientTrace(ctx, trace), nil, began.Load
	}
	revocable := &revocableBody{rest: r.Body}
	body = revocable
	if c.own && len(r.Body) <= maxSmallBody {
		ctx, body = revocable.inOneWrite(ctx)
	}
	return ctx, body, revocable.revoke
}

// sentError is the error of a request that a node may have got.
type sentError struct{ error }

func (e sentError) Unwrap() error { return e.error }

// WasSent reports whether the request for which Send has returned err may have reached a node.
func WasSent(err error) bool { return errors.As(err, new(sentError)) }

// InDoubt reports whether a request may have been executed although its response has this error status, and no node's word on its
// outcome. A proxy may send any server error after it has passed a request on. Envoy, for one, sends 503.
func InDoubt(status int) bool {
	const clientClosedRequest = 499 // a nonstandard status of nginx
	return status == http.StatusRequestTimeout || status >= clientClosedRequest
}

// IsMisdirected reports whether err shows that the server does not match the client's configuration, which retrying cannot fix:
// its certificate is not trusted, or it does not speak HTTPS.
func IsMisdirected(err error) bool {
	return errors.As(err, new(*tls.CertificateVerificationError)) || errors.Is(err, http.ErrSchemeMismatch)
}

// TrustingCA returns a configuration that trusts the certificates in a PEM file, or the system's if path is empty.
func TrustingCA(path string) (*tls.Config, error) {
	conf := &tls.Config{MinVersion: tls.VersionTLS12}
	if path == "" {
		return conf, nil
	}
	pem, err := textfile.Read(path)
	if err != nil {
		return nil, err
	}
	conf.RootCAs = x509.NewCertPool()
	if !conf.RootCAs.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("%s has no certificate in PEM format", path)
	}
	return conf, nil
}
