package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/ha-dispatcher/ha-dispatcher/internal/httpclient"
)

// Config configures a Client.
type Config struct {
	// Servers to try, at least one: host, host:port, or a URL with the scheme http,
	// https, mesos or spark. The port is 7077 unless the scheme is http or https.
	// Each may end with a path prefix, which a reverse proxy must remove.
	Servers []string
	// Token is sent as a bearer token, if not empty.
	Token string
	// TLS is for https servers. A server without http:// or https:// uses https if TLS is set, or if
	// Token is set and the server is not localhost or a loopback address.
	TLS *tls.Config
	// AttemptTimeout limits each request to one server; default 15 s. For logs, it grows if all servers exceed it.
	AttemptTimeout time.Duration
	// RetryFor is how long to retry if that is safe; default 30 s. If it is
	// negative, each server is tried once.
	RetryFor time.Duration
	// KeepTrying is called with the latest error when RetryFor has passed. If it returns true, that time starts again.
	// Optional.
	KeepTrying func(error) bool
	// Stale lets any node serve reads from its own state, without a leader.
	Stale bool
	// OnRepeated is called when a server responds with the result of an earlier request that had the same idempotency
	// key. That may be the client's own request, if its response was lost. Optional.
	OnRepeated func()
	// Dialer connects to a server's host:port. Default: TCP. In a test in virtual time, pass mesostest.Mesos.Network.
	Dialer interface {
		Dial(ctx context.Context, addr string) (net.Conn, error)
	}
}

// Client is a client for one cluster. It is safe for concurrent use.
type Client struct {
	cfg       Config
	servers   []string                 // the base URLs of Config.Servers
	members   atomic.Pointer[[]string] // the base URLs of other members, learned from the cluster; may be nil
	http      *httpclient.Client
	preferred atomic.Int64 // the server that calls try first, as an index modulo their number
	reached   atomic.Bool  // some server has responded; see isMisdirected
}

// New creates a client. It does not connect yet.
func New(cfg Config) (*Client, error) {
	if len(cfg.Servers) == 0 {
		return nil, errors.New("client: no servers given")
	}
	cfg.AttemptTimeout = cmp.Or(cfg.AttemptTimeout, 15*time.Second)
	cfg.RetryFor = cmp.Or(cfg.RetryFor, 30*time.Second)
	c := &Client{cfg: cfg}
	for _, s := range cfg.Servers {
		u, err := c.baseURL(s)
		// Any entry may hold a part of a password, because lists of servers are split at commas.
		if err != nil && strings.Contains(strings.Join(cfg.Servers, ","), "@") {
			return nil, errors.New("client: each server must be host:port or a URL such as https://host/prefix, without a user or a password")
		}
		if err != nil {
			return nil, err
		}
		c.servers = append(c.servers, u)
	}
	c.http = httpclient.New(httpclient.Config{TLS: cfg.TLS, Dialer: cfg.Dialer, ConnectTimeout: 3 * time.Second})
	return c, nil
}

// Close closes idle connections.
func (c *Client) Close() { c.http.Close() }

// NewKey creates an idempotency key for one request.
func NewKey() string { return uuid.NewString() }

// isLocal reports whether a server, host[:port], is on this machine, so that the token cannot be intercepted.
func isLocal(server string) bool {
	host, _, err := net.SplitHostPort(server)
	if err != nil {
		host = strings.Trim(server, "[]")
	}
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}

// defaultPort is the port of a server that is given without http:// or https://.
const defaultPort = "7077"

// baseURL converts an entry of Config.Servers to a URL without a trailing slash, to which a request's path can be
// appended. Unless the entry says otherwise, a token is sent to another machine only over HTTPS.
func (c *Client) baseURL(server string) (string, error) {
	scheme, host, found := strings.Cut(server, "://")
	if !found {
		scheme, host = "", server
	}
	host, prefix, _ := strings.Cut(host, "/")
	port := "" // the scheme's default
	switch scheme {
	case "http", "https":
	case "", "mesos", "spark": // as in spark-submit's --master
		scheme, port = "http", defaultPort
		if c.cfg.TLS != nil || (c.cfg.Token != "" && !isLocal(host)) {
			scheme = "https"
		}
	default:
		return "", fmt.Errorf("client: server %q: scheme must be http, https, mesos or spark", server)
	}
	u, err := url.Parse(scheme + "://" + strings.TrimRight(host+"/"+prefix, "/"))
	if err != nil || u.Host == "" || strings.ContainsAny(server, "?#") || u.User != nil {
		return "", fmt.Errorf("client: server %q is not host:port or a URL such as https://host/prefix", server)
	}
	if u.Port() == "" && port != "" {
		u.Host = net.JoinHostPort(u.Hostname(), port)
	}
	return u.String(), nil
}

// prefixOf returns the path prefix in a server's URL without its first slash, or "".
func prefixOf(server string) string {
	_, rest, _ := strings.Cut(server, "://")
	_, prefix, _ := strings.Cut(rest, "/")
	return prefix
}

// behindProxy reports whether all servers have a path prefix, which means that a reverse proxy is in front of them. The
// addresses that the nodes advertise would then bypass the proxy, and may be unreachable.
func (c *Client) behindProxy() bool {
	return !slices.ContainsFunc(c.servers, func(s string) bool { return prefixOf(s) == "" })
}
