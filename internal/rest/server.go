package rest

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/ha-dispatcher/ha-dispatcher/internal/httplimit"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
)

// Server handles HTTP requests for one node. It has no state about drivers: it
// asks its Dispatcher for everything. Methods may be called concurrently.
type Server struct {
	cfg          Config
	service      *service
	log          *slog.Logger
	metrics      *metrics
	auth         *authenticator
	access       accessAudit                // rate limits for the audit lines of reads
	auditBacklog auditBacklog               // the changes that wait for the log
	tlsConfig    *tls.Config                // nil for plain HTTP
	nodeHeader   []string                   // the value of X-Ha-Dispatcher-Node, built once
	origins      http.CrossOriginProtection // rejects changes that web pages of other origins request
	routes       []*route                   // in the order in which they are matched
	httpServer   *http.Server               // serves the REST port
	sparkServer  *http.Server               // serves the port for spark-submit; see ServeSpark
	conns        *httplimit.Connections     // the open connections of all ports
	inFlight     *httplimit.Limiter         // requests in progress; see exchange.admit
	eventStreams *httplimit.Limiter         // readers of GET /v1/events
	bodyMemory   *httplimit.Limiter         // bytes that large requests take
	stopping     chan struct{}              // closed when the server stops, which ends all streaming responses
	stopOnce     sync.Once

	logStreams    *httplimit.Limiter // readers of a task's output
	livePages     *httplimit.Limiter // open pages of the web UI
	appStreams    *httplimit.Limiter // event streams and task connections of applications
	encodedEvents sseCache[[]byte]   // the events of GET /v1/events, encoded once for all readers

	apps             Applications           // nil if the node hosts none
	heartbeats       *heartbeats            // commits the heartbeats of the applications' drivers
	appRouter        *appRouter             // passes the feed's changes to the event streams of applications
	encodedAppEvents sseCache[encodedEvent] // the events of those streams, encoded once for all readers
}

// New creates a server. It reads the token file and the certificates, so that
// errors in them show up at once. Metrics are registered with reg unless it is
// nil. If log is nil, nothing is logged.
func New(cfg Config, d Dispatcher, log *slog.Logger, reg prometheus.Registerer) (*Server, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	cfg = cfg.withDefaults()
	auth, err := newAuthenticator(cfg, log)
	if err != nil {
		return nil, err
	}
	tlsConfig, err := cfg.TLS.Load(log)
	if err != nil {
		return nil, err
	}
	s := &Server{
		cfg:          cfg,
		service:      &service{d},
		log:          log,
		auth:         auth,
		tlsConfig:    tlsConfig,
		access:       newAccessAudit(log),
		nodeHeader:   []string{cfg.NodeID},
		conns:        httplimit.NewConnections(cfg.Limits.MaxConnections),
		inFlight:     httplimit.NewLimiter(cfg.Limits.MaxInFlight),
		eventStreams: httplimit.NewLimiter(cfg.Limits.MaxEventStreams),
		logStreams:   httplimit.NewLimiter(cfg.Limits.MaxLogStreams),
		appStreams:   httplimit.NewLimiter(cfg.Limits.MaxAppStreams),
		livePages:    httplimit.NewLimiter(cfg.Limits.MaxLivePages),
		bodyMemory:   httplimit.NewLimiter(int(cfg.Limits.MaxBodyMemory)),
		stopping:     make(chan struct{}),
		apps:         cfg.Applications,
		heartbeats:   newHeartbeats(cfg.Applications),
	}
	s.appRouter = newAppRouter(s.service.Feed)
	s.routes = s.routeTable()
	if s.metrics, err = newMetrics(s, reg); err != nil {
		return nil, err
	}
	s.httpServer = s.newHTTPServer(s)
	s.sparkServer = s.newHTTPServer(http.HandlerFunc(s.serveSpark))
	if tlsConfig != nil && cfg.GetCertificate != nil {
		tlsConfig.GetCertificate = cfg.GetCertificate
	}
	s.httpServer.TLSConfig = tlsConfig
	s.httpServer.RegisterOnShutdown(s.stopStreams)
	return s, nil
}

// newHTTPServer returns an http.Server for h that has the configured limits and counts its connections in s.conns.
func (s *Server) newHTTPServer(h http.Handler) *http.Server {
	l := s.cfg.Limits
	return &http.Server{
		Handler:           h,
		ReadHeaderTimeout: l.ReadHeaderTimeout, ReadTimeout: l.ReadTimeout,
		WriteTimeout: 0, // set per response, since a submission may first wait for a leader
		IdleTimeout:  idleTimeout, MaxHeaderBytes: l.MaxHeaderBytes,
		HTTP2:     &http.HTTP2Config{MaxConcurrentStreams: maxHTTP2Streams},
		ConnState: s.conns.OnStateChange, ConnContext: s.auth.withPeer,
		ErrorLog: slog.NewLogLogger(s.log.Handler(), slog.LevelDebug),
	}
}

// idleTimeout is how long a connection stays open between two requests.
const idleTimeout = 2 * time.Minute

// maxHTTP2Streams is the maximum number of requests at once on an HTTP/2 connection. It is enough for a
// browser with many open pages.
const maxHTTP2Streams = 32

// Serve handles requests on ln until Shutdown or Close, and then returns nil. It
// closes ln. If TLS is configured, it serves HTTPS.
func (s *Server) Serve(ln net.Listener) error {
	if s.auth.servesOwnUser() {
		netutil.WarnIfPeerUserUnknown(ln, s.log)
	}
	if s.tlsConfig != nil {
		return serveResult(s.httpServer.ServeTLS(ln, "", ""))
	}
	return serveResult(s.httpServer.Serve(ln))
}

// ServeSpark handles requests on ln until Shutdown or Close, and then returns nil. It
// closes ln. It is for spark-submit, which cannot use HTTPS: it serves only Spark's
// submission routes, over plain HTTP, and only to the trusted networks.
func (s *Server) ServeSpark(ln net.Listener) error { return serveResult(s.sparkServer.Serve(ln)) }

// serveResult converts the error of http.Server.Serve, which is never nil, to nil if the server was stopped on purpose.
func serveResult(err error) error {
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return fmt.Errorf("rest: serve: %w", err)
}

// Shutdown refuses new requests, ends the event streams and waits for running
// requests until ctx ends.
func (s *Server) Shutdown(ctx context.Context) error {
	s.stopStreams()
	defer s.access.close()
	defer s.appRouter.wait()
	defer s.heartbeats.wait()
	var group errgroup.Group
	group.Go(func() error { return s.httpServer.Shutdown(ctx) })
	group.Go(func() error { return s.sparkServer.Shutdown(ctx) })
	return group.Wait()
}

// Close closes all connections.
func (s *Server) Close() error {
	s.stopStreams()
	defer s.access.close()
	defer s.appRouter.wait()
	defer s.heartbeats.wait()
	return errors.Join(s.httpServer.Close(), s.sparkServer.Close())
}

// stopStreams ends the streaming responses and the background work for applications. http.Server.Shutdown waits for
// running handlers, so without this it would wait for as long as a client reads a stream. It may be called more than
// once.
func (s *Server) stopStreams() {
	s.stopOnce.Do(func() { close(s.stopping) })
	s.heartbeats.stop()
	s.appRouter.stop()
}

// ServeHTTP handles one request. It works with any http.Server, but the
// connection limits, the timeouts and the check of a client's Unix user only apply with Serve. Close stops everything
// that it has started.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.serve(&exchange{srv: s, w: w, r: r}, s.auth.check)
}

// serveSpark is the handler behind ServeSpark. On top of the usual authentication, it requires a trusted network and a
// route of Spark's protocol.
func (s *Server) serveSpark(w http.ResponseWriter, r *http.Request) {
	r.Header.Del("Authorization") // credentials that were sent in the clear are not trusted
	s.serve(&exchange{srv: s, w: w, r: r}, func(x *exchange) *failure {
		switch {
		case !inNetworks(remoteIP(r.RemoteAddr), s.cfg.Auth.TrustedNetworks):
			return refuse(http.StatusForbidden, "Requests from this network address are not allowed.")
		case !x.route.spark:
			return refuse(http.StatusForbidden, "This port is only for spark-submit.")
		}
		return s.auth.check(x)
	})
}

// serve takes a request through the steps that all routes share: it matches the route, calls authorize, rejects unsafe
// requests, and runs the handler. However the request ends, even by a panic, it is then audited if its route calls for
// that.
func (s *Server) serve(x *exchange, authorize func(*exchange) *failure) {
	w, r := x.w, x.r
	x.route, x.target, x.executorID = s.match(r.URL.EscapedPath())
	if x.auditedAsChange() && s.auditBacklog.full() {
		panic(http.ErrAbortHandler) // close the connection, because even a rejection would need an audit line
	}
	begin := time.Now()
	defer func() {
		x.memory.Release()
		if p := recover(); p != nil {
			x.handlePanic(p)
		}
		x.audit()
		s.metrics.end(x, begin)
		x.drainBody()
	}()
	h := w.Header()
	h["X-Ha-Dispatcher-Node"] = s.nodeHeader
	if leader := s.service.Leader(); leader != "" {
		h["X-Ha-Dispatcher-Leader"] = []string{leader}
	}
	f := authorize(x)
	x.auditToken(f)
	if f != nil {
		x.fail(f)
		return
	}
	x.setReader(x.reader())
	// A page in somebody's browser must not be able to submit drivers. Spark's
	// protocol accepts any content type, so browsers would not stop it.
	if x.mayChangeState() && s.origins.Check(r) != nil {
		x.fail(refuse(http.StatusForbidden, "Requests from web pages of other origins are not allowed."))
		return
	}
	if x.hasEmptySegment() {
		x.fail(badRequest("the path has an empty segment; is a name or an id missing?"))
		return
	}
	x.dispatch()
}
