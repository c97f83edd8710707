package remote

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/httpclient"
)

// Config has the settings of a Client. Only Servers is required.
type Config struct {
	// Servers has the URLs at which the nodes of one cluster serve their handler, such as "https://n1:8301".
	Servers []string
	// Header is sent with every request, for example to authenticate it.
	Header http.Header
	// CAFile is a PEM file with the CA of the nodes' certificates. By default, the system's CAs are trusted.
	CAFile string
	// HTTPClient sends the requests, and excludes CAFile. It must not repeat them by itself. Clients may share one.
	HTTPClient *http.Client
	// AttemptTimeout is how long a node may take before the next one is tried. It grows if all nodes fail. The default is 3 seconds.
	AttemptTimeout time.Duration
}

// Client sends requests to the nodes of a cluster. It stays with one node until that fails. It is safe for concurrent use.
type Client struct {
	servers        []string    // base URLs, without a trailing slash
	header         http.Header // see Config.Header
	http           *httpclient.Client
	attemptTimeout time.Duration

	current atomic.Int64            // the index of the server at which calls start
	types   sync.Map                // from typesKey to *routeTypes
	keyMark atomic.Pointer[keyMark] // the latest that any node has sent; nil before the first
}

// NewClient returns a client for the given servers, or an error if the settings are invalid. It contacts no node.
func NewClient(cfg Config) (*Client, error) {
	switch {
	case len(cfg.Servers) == 0:
		return nil, errors.New("remote: Config.Servers needs the URL of at least one node")
	case cfg.AttemptTimeout < 0:
		return nil, errors.New("remote: Config.AttemptTimeout must not be negative")
	case cfg.HTTPClient != nil && cfg.CAFile != "":
		return nil, errors.New("remote: Config.CAFile has no effect on Config.HTTPClient; set the CA in its transport instead")
	}
	c := &Client{header: http.Header{}, attemptTimeout: cmp.Or(cfg.AttemptTimeout, 3*time.Second)}
	for name, values := range cfg.Header {
		if strings.ContainsAny(name, ": ") || strings.ContainsAny(name+strings.Join(values, ""), "\r\n\x00") {
			return nil, fmt.Errorf("remote: the header %q is not valid; if its value is from a file, trim the line break", name)
		}
		c.header[http.CanonicalHeaderKey(name)] = slices.Clone(values)
	}
	for i, server := range cfg.Servers {
		server = strings.TrimRight(strings.TrimSpace(server), "/")
		if !isBaseURL(server) { // the error does not quote the URL, which may contain a password
			return nil, fmt.Errorf("remote: Config.Servers[%d] must look like https://host:port, and may only be followed by a path", i)
		}
		c.servers = append(c.servers, server)
	}
	if cfg.HTTPClient != nil {
		c.http = httpclient.Wrap(cfg.HTTPClient)
		return c, nil
	}
	trusted, err := httpclient.TrustingCA(cfg.CAFile)
	if err != nil {
		return nil, fmt.Errorf("remote: Config.CAFile: %w", err)
	}
	c.http = httpclient.New(httpclient.Config{TLS: trusted, Proxy: http.ProxyFromEnvironment, ConnectTimeout: defaultTimeout})
	return c, nil
}

// isBaseURL reports whether text is an HTTP or HTTPS URL to which a route's name can be appended. It rejects
// credentials, and a comma, which suggests a list of servers in one string.
func isBaseURL(text string) bool {
	u, err := url.Parse(text)
	return err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Host != "" && u.User == nil && !strings.ContainsAny(text, "?#,")
}

// Close closes the idle connections, unless they belong to Config.HTTPClient. To end a running call, cancel its context.
func (c *Client) Close() { c.http.Close() }

// skipServer makes later calls start at the server after one that has failed. It does nothing if another call has moved
// on already, so concurrent failures don't skip a healthy server.
func (c *Client) skipServer(server int) {
	c.current.CompareAndSwap(int64(server), int64((server+1)%len(c.servers)))
}
