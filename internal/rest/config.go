package rest

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/httplimit"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
)

// sparkVersion is the version that responses report as serverSparkVersion.
const sparkVersion = "3.5.1"

// Config configures a Server. The zero value of a field means its default.
type Config struct {
	// NodeID is sent to clients in the header X-HA-Dispatcher-Node.
	NodeID string
	// Addr is the listen address (host:port) that Validate checks. An empty host
	// means all interfaces.
	Addr string
	// Applications serves /v1/apps. nil means that the node hosts no applications.
	Applications Applications
	// Admin serves the routes that change the members, compare their states, or save and restore backups. Optional.
	Admin Admin
	// Uploads serves /v1/files. nil means that the node stores no files.
	Uploads Uploads
	// Agents serves /v1/agents. Optional.
	Agents query.ListAgents
	// Queues are the declared queues with their priorities, except the default one.
	Queues map[string]float64
	// KillGracePeriod is the grace period of drivers that don't set their own. During it, a driver that is being killed
	// does not count as stuck.
	KillGracePeriod time.Duration
	// HistoryServerURL is the base URL of a Spark History Server, for links. Optional.
	HistoryServerURL string
	// FileModified returns when a task's file was last written, like mesosapi.FileReader.Modified. Optional.
	FileModified func(context.Context, mesosapi.TaskFile) (time.Time, error)
	// SparkPlugin is the jar of the plug-in for Spark, which the server offers for download. nil means none.
	SparkPlugin []byte

	Limits Limits
	Auth   AuthConfig
	TLS    TLSConfig
	// GetCertificate, if set, provides the certificate when TLS is on. The server then does not reload its files.
	GetCertificate func(*tls.ClientHelloInfo) (*tls.Certificate, error)
}

// Limits restricts the resources that clients can use. The zero value of a field
// means its default.
type Limits struct {
	MaxBodyBytes   int64 // per request; default 10 MiB
	MaxHeaderBytes int   // default 64 KiB
	// MaxBodyMemory is the limit for all bodies together and an estimate of their decoded forms, not counting the first 16
	// KiB of each. One client gets about half of it. Default 256 MiB.
	MaxBodyMemory int64
	// MaxConnections is the maximum number of open connections, on all ports of the node
	// together. Default 8192, or half of the limit on open files if that is less.
	// If there are more, the one that has been idle longest is closed.
	MaxConnections int
	// MaxInFlight is the maximum number of requests processed at once. Default 2048.
	// A request counts from when its body has been read until its response is sent.
	MaxInFlight int
	// MaxEventStreams is the maximum number of readers of /v1/events. Default 256.
	MaxEventStreams int
	// MaxAppStreams is the maximum number of readers of application events, for all
	// applications together. Default 2048.
	MaxAppStreams int
	// MaxLogStreams is the maximum number of readers of the output of drivers and executors. Default 256.
	MaxLogStreams int
	// MaxLivePages is the maximum number of open pages that update themselves. Default 1024.
	MaxLivePages int

	ReadHeaderTimeout time.Duration // default 10 s
	ReadTimeout       time.Duration // for header and body; default 60 s
	WriteTimeout      time.Duration // per response or batch of events; default 30 s
	EventHeartbeat    time.Duration // interval of comments on an idle event stream; default 15 s
}

// AuthConfig determines who may do what.
type AuthConfig struct {
	// TokenFile has one "name:token" per line; blank lines and lines starting with #
	// are ignored. It is reloaded when it changes. Clients send "Authorization:
	// Bearer <token>", or Basic with name and token.
	TokenFile string
	// CertificateRoles are the roles of client certificates by name; "*" stands for all others. A
	// certificate without a role is ignored. TLSConfig.ClientCAFile needs at least one entry.
	CertificateRoles map[string]fsm.Role
	// MetricsTokenFile is like TokenFile, but its tokens can only read the metrics. Unlike the cluster's tokens, they
	// also work on a node that lags or has no leader.
	MetricsTokenFile string
	// AnonymousReads lets clients without credentials read, although authentication is on.
	AnonymousReads bool
	// AllowUnauthenticated lets a server without authentication serve other machines and other Unix users. Otherwise, it
	// serves only its own user and root.
	AllowUnauthenticated bool
	// AllowPlainHTTP accepts credentials from other machines over plain HTTP.
	AllowPlainHTTP bool
	// HostNames are the names of this node. Requests without credentials may only use
	// one of these, localhost or an IP address.
	HostNames []string
	// AllowedNetworks lists the networks that may send requests at all. Empty means all.
	AllowedNetworks []netip.Prefix
	// TrustedNetworks lists networks whose clients may submit drivers, query their
	// status and kill those submitted without credentials, all without
	// authentication. Spark's own clients can't send a token, so this is how to let
	// them in. Everything else requires credentials from these networks, too.
	TrustedNetworks []netip.Prefix
}

// TLSConfig enables HTTPS on the port.
type TLSConfig struct {
	// CertFile and KeyFile are PEM files; set both or neither. They are reloaded
	// when they change.
	CertFile, KeyFile string
	// ClientCAFile makes client certificates from this CA count as authentication,
	// with the common name as the user. It is read only once.
	ClientCAFile string
}

// withDefaults returns a copy of c in which each limit that is zero has its default.
func (c Config) withDefaults() Config {
	l := &c.Limits
	l.MaxBodyBytes = cmp.Or(l.MaxBodyBytes, 10<<20)
	l.MaxHeaderBytes = cmp.Or(l.MaxHeaderBytes, httplimit.DefaultHeaderBytes)
	l.MaxBodyMemory = cmp.Or(l.MaxBodyMemory, 256<<20)
	l.MaxConnections = cmp.Or(l.MaxConnections, httplimit.DefaultConnections())
	l.MaxInFlight = cmp.Or(l.MaxInFlight, httplimit.DefaultInFlight)
	l.MaxEventStreams = cmp.Or(l.MaxEventStreams, 256)
	l.MaxAppStreams = cmp.Or(l.MaxAppStreams, 2048)
	l.MaxLogStreams = cmp.Or(l.MaxLogStreams, 256)
	l.MaxLivePages = cmp.Or(l.MaxLivePages, 1024)
	l.ReadHeaderTimeout = cmp.Or(l.ReadHeaderTimeout, 10*time.Second)
	l.ReadTimeout = cmp.Or(l.ReadTimeout, time.Minute)
	l.WriteTimeout = cmp.Or(l.WriteTimeout, 30*time.Second)
	l.EventHeartbeat = cmp.Or(l.EventHeartbeat, 15*time.Second)
	return c
}

// Validate reports everything that is wrong with the configuration. It doesn't
// read the files.
func (c Config) Validate() error {
	var errs []error
	l := c.Limits
	for name, v := range map[string]int64{
		"MaxBodyBytes": l.MaxBodyBytes, "MaxHeaderBytes": int64(l.MaxHeaderBytes), "MaxBodyMemory": l.MaxBodyMemory,
		"MaxConnections": int64(l.MaxConnections), "MaxInFlight": int64(l.MaxInFlight),
		"MaxEventStreams": int64(l.MaxEventStreams), "MaxAppStreams": int64(l.MaxAppStreams),
		"MaxLogStreams": int64(l.MaxLogStreams), "MaxLivePages": int64(l.MaxLivePages), "ReadHeaderTimeout": int64(l.ReadHeaderTimeout),
		"ReadTimeout": int64(l.ReadTimeout), "WriteTimeout": int64(l.WriteTimeout),
		"EventHeartbeat": int64(l.EventHeartbeat),
	} {
		if v < 0 {
			errs = append(errs, fmt.Errorf("rest: limit %s is negative", name))
		}
	}
	if (c.TLS.CertFile == "") != (c.TLS.KeyFile == "") {
		errs = append(errs, console.BlameSettings(errors.New("rest: TLS needs both a certificate file and a key file"), "rest-cert", "rest-key"))
	}
	if c.TLS.ClientCAFile != "" && c.TLS.CertFile == "" {
		err := errors.New("rest: client certificates need a server certificate too")
		errs = append(errs, console.BlameSettings(err, "rest-client-ca", "rest-cert", "rest-key"))
	}
	if c.TLS.ClientCAFile != "" && len(c.Auth.CertificateRoles) == 0 {
		err := errors.New("rest: no client certificate has a role: assign roles by name (--rest-client-role); " +
			"the name * stands for every other certificate that the CA has signed")
		errs = append(errs, console.BlameSettings(err, "rest-client-ca", "rest-client-role"))
	}
	if c.Auth.MetricsTokenFile != "" && !c.Authenticates() {
		err := errors.New("rest: a token for the metrics protects nothing without a token file (--auth-tokens) or a client CA (--rest-client-ca)")
		errs = append(errs, console.BlameSettings(err, sparkconf.MetricsTokenFile.Name, "auth-tokens", "rest-client-ca"))
	}
	if c.Auth.MetricsTokenFile != "" && c.Auth.MetricsTokenFile == c.Auth.TokenFile {
		err := errors.New("rest: the tokens for the metrics are those of operators; give them a file of their own")
		errs = append(errs, console.BlameSettings(err, sparkconf.MetricsTokenFile.Name, "auth-tokens"))
	}
	return errors.Join(append(errs, c.validateBind())...)
}

// Check is like Validate, and also reads the files.
func (c Config) Check() error {
	quiet := slog.New(slog.DiscardHandler)
	_, tokenErr := newAuthenticator(c, quiet)
	_, tlsErr := c.TLS.Load(quiet)
	return errors.Join(console.DistinctErrors(tokenErr, c.Validate(),
		console.BlameSettings(tlsErr, "rest-cert", "rest-key", "rest-client-ca"))...)
}

// Authenticates reports whether any authentication is configured.
func (c Config) Authenticates() bool { return c.Auth.TokenFile != "" || c.TLS.ClientCAFile != "" }

// AdmitsEveryone reports whether every client is an operator. AuthConfig.AllowUnauthenticated waives nothing once there are credentials.
func (c Config) AdmitsEveryone() bool { return c.Auth.AllowUnauthenticated && !c.Authenticates() }

// validateBind returns an error if Addr is reachable from other machines, unless requests are authenticated over TLS or
// the operator has accepted the risk explicitly. Whoever can submit a driver can run any command on the cluster, and
// Spark's dispatcher is easily exposed like that by accident (CVE-2018-11770).
func (c Config) validateBind() error {
	host, _, err := net.SplitHostPort(c.Addr)
	if err != nil {
		return fmt.Errorf("rest: address %q is not host:port: %w", c.Addr, err)
	}
	switch {
	case netutil.IsLoopback(host) || c.AdmitsEveryone():
		return nil
	case c.Authenticates() && (c.TLS.CertFile != "" || c.Auth.AllowPlainHTTP):
		return nil
	case c.Authenticates():
		err := fmt.Errorf("rest: %s can be reached from other machines, and anyone between them can read the tokens that "+
			"clients send: use HTTPS (--rest-cert, --rest-key), or allow it explicitly (--allow-plain-http)", c.Addr)
		return console.BlameSettings(err, "host", "rest-cert", "rest-key", "rest-client-ca", "allow-plain-http", "allow-unauthenticated")
	}
	err = fmt.Errorf("rest: %s can be reached from other machines, and anyone who reaches it can run commands "+
		"on the cluster: set a token file (--auth-tokens) or a client CA (--rest-client-ca), "+
		"or allow it explicitly (--allow-unauthenticated)", c.Addr)
	return console.BlameSettings(err, "host", "auth-reads", "auth-tokens", "rest-client-ca", "allow-unauthenticated")
}

// Load loads the certificates, for this server or another one on the same node.
// It returns nil if TLS is not configured. If changed certificates can't be used,
// it logs an error to log.
func (c TLSConfig) Load(log *slog.Logger) (*tls.Config, error) {
	if (c.CertFile == "") != (c.KeyFile == "") {
		return nil, errors.New("rest: TLS needs both a certificate file and a key file")
	}
	if c.CertFile == "" {
		return nil, nil
	}
	source, err := textfile.WatchKeyPair(c.CertFile, c.KeyFile, log)
	if err != nil {
		err = fmt.Errorf("rest: server certificate: %w", err)
	}
	clientCAs, caErr := c.loadClientCAs()
	if err := errors.Join(err, caErr); err != nil {
		return nil, err
	}
	t := &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: source.GetCertificate, ClientCAs: clientCAs}
	if clientCAs == nil {
		return t, nil
	}
	// A certificate is optional, because a token is the other way to authenticate. The authenticator decides for each
	// request whether it needs one of them.
	t.ClientAuth = tls.VerifyClientCertIfGiven
	return t, nil
}

// loadClientCAs returns the certificates in ClientCAFile, or nil if that is not set.
func (c TLSConfig) loadClientCAs() (*x509.CertPool, error) {
	if c.ClientCAFile == "" {
		return nil, nil
	}
	pem, err := textfile.Read(c.ClientCAFile)
	if err != nil {
		return nil, fmt.Errorf("rest: client CA: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("rest: client CA: no certificate in %s", c.ClientCAFile)
	}
	return pool, nil
}
