package shuffle

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"
	"golang.org/x/sync/errgroup"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/internal/blocks"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/internal/registry"
)

// This file has the life cycle of a Service and its two listeners: one accepts Spark's clients, whose connections
// conn.go serves, and the other serves /healthz and /metrics over HTTP.

// Service is an external shuffle service. It listens after New and serves after
// Serve. Its methods are safe for concurrent use.
type Service struct {
	cfg       Config
	log       *slog.Logger
	registry  *registry.Registry
	clock     *listeningClock
	store     *blocks.Store
	metrics   *metrics
	accessLog *accessLog
	listener  net.Listener // for Spark's clients

	// httpListener serves /healthz and /metrics. It is nil if HTTP is off.
	httpListener net.Listener
	// frameBudget limits the memory for unfinished large requests and for large responses, and streamBudget that for
	// open streams. They are separate, so that clients that leave requests unfinished cannot keep others from opening
	// streams.
	frameBudget  budget
	streamBudget budget

	lastStreamID   atomic.Int64  // the ID of the stream that was opened last
	chunksInFlight atomic.Int64  // chunks being sent, over all connections
	removalsReady  chan struct{} // capacity 1; wakes deleteDirs

	mu          sync.Mutex            // guards conns, resumeClock and closed
	conns       map[net.Conn]struct{} // the open connections
	resumeClock func()                // ends the clock's suspension; set while conns is at its limit
	closed      bool                  // stop has been called
	serving     sync.WaitGroup        // counts the calls of Serve that Close waits for
}

// registrationsFile is the name of the database file in Config.DataDir.
const registrationsFile = "shuffle-registrations.db"

// New opens the registrations and starts to listen, so clients that connect before Serve is called wait instead of being
// refused. An invalid cfg causes an error that wraps [ErrConfig]. New also fails if it cannot listen, if another process
// has the registrations open, or if they were written by a newer release. On systems other than Linux, the error wraps
// [errors.ErrUnsupported].
func New(cfg Config) (*Service, error) {
	if err := checkSystem(); err != nil {
		return nil, err
	}
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	s := &Service{
		cfg: cfg, log: cmp.Or(cfg.Log, slog.Default()), conns: map[net.Conn]struct{}{}, removalsReady: make(chan struct{}, 1),
	}
	s.clock = newListeningClock()
	if s.cfg.Now == nil {
		s.cfg.Now = s.clock.now
	}
	for _, warning := range cfg.Warnings {
		s.log.Warn(warning)
	}
	if cfg.secretsFile != nil {
		cfg.secretsFile.logTo(s.log)
	}
	s.cfg.AllowedDirs = withResolvedSymlinks(cfg.AllowedDirs)
	s.frameBudget.limit, s.streamBudget.limit = cfg.MemoryBytes/2, cfg.MemoryBytes/2
	// Stream IDs must differ from the previous process's. Otherwise, a client that resumes an old stream could get
	// the wrong block instead of an error.
	s.lastStreamID.Store(rand.Int64N(1<<31-1) * 1000)
	s.store = blocks.NewStore(blocks.Config{IndexCacheBytes: cfg.IndexCacheBytes, OpenFiles: cfg.OpenFiles})
	if err := s.openRegistry(); err != nil {
		return nil, err
	}
	s.metrics = newMetrics(s)
	s.accessLog = newAccessLog(s.log, cfg.AccessLogEvery)
	if err := s.listen(); err != nil {
		s.registry.Close()
		return nil, err
	}
	return s, nil
}

// openRegistry opens s.registry, which lives only in memory if there is no data directory. A damaged database is
// logged, but is not an error.
func (s *Service) openRegistry() (err error) {
	path := ""
	if s.cfg.DataDir != "" {
		path = filepath.Join(s.cfg.DataDir, registrationsFile)
	}
	s.registry, err = registry.Open(registry.Config{
		Path: path, OrphanTimeout: s.cfg.OrphanTimeout, DeferFailedWrites: true,
		OrphanUnregistered: s.cfg.OrphanUnregistered, AllowedDirs: s.cfg.AllowedDirs, MaxBytes: s.cfg.RegistrationBytes, Now: s.cfg.Now,
	})
	if err != nil {
		return err
	}
	if aside := s.registry.SetAside(); aside != "" {
		s.log.Error("the database of registrations is damaged and was renamed or emptied; running executors are unknown until they restart",
			"file", aside)
	}
	return nil
}

// listen opens the listener for Spark's clients and, if configured, the one for HTTP. After an error, neither is open.
func (s *Service) listen() (err error) {
	if s.listener, err = net.Listen("tcp", s.cfg.Addr); err != nil {
		return fmt.Errorf("shuffle service: %w", err)
	}
	if s.cfg.HTTPAddr == "" {
		return nil
	}
	if s.httpListener, err = net.Listen("tcp", s.cfg.HTTPAddr); err != nil {
		s.listener.Close()
		return fmt.Errorf("shuffle service, health and metrics: %w", err)
	}
	return nil
}

// Addr returns the address for Spark's clients.
func (s *Service) Addr() net.Addr { return s.listener.Addr() }

// HTTPAddr returns the address of /healthz and /metrics, or nil if HTTP is off.
func (s *Service) HTTPAddr() net.Addr {
	if s.httpListener == nil {
		return nil
	}
	return s.httpListener.Addr()
}

// Serve serves clients until the listener fails, ctx is done or Close is called. In the last two cases it returns
// nil. When it returns, all its connections are closed and its goroutines have exited.
func (s *Service) Serve(ctx context.Context) error {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil
	}
	s.serving.Add(1)
	s.mu.Unlock()
	defer s.serving.Done()
	apps, executors := s.registry.Counts()
	s.log.Info("Starting shuffle service", "addr", s.Addr().String(), "auth_enabled", s.cfg.Auth != nil,
		"data_dir", s.cfg.DataDir, "restored_apps", apps, "restored_executors", executors)
	if tcp, ok := s.Addr().(*net.TCPAddr); ok && s.cfg.Auth == nil && !tcp.IP.IsLoopback() && len(s.cfg.AllowedDirs) == 0 {
		s.log.Warn("anyone who can reach this port can read shuffle files and delete directories that look like a block manager's: " +
			"set spark.authenticate, or at least spark.shuffle.service.allowedDirs")
	}
	g, ctx := errgroup.WithContext(ctx)
	defer context.AfterFunc(ctx, s.stop)()
	g.Go(func() error { return s.accept(ctx) })
	g.Go(func() error { s.clock.run(ctx); return nil })
	g.Go(func() error { s.runCleaner(ctx); return nil })
	g.Go(func() error { s.deleteDirs(ctx); return nil })
	if s.httpListener != nil {
		g.Go(func() error { return s.serveHTTP(ctx) })
	}
	err := g.Wait()
	s.stop()
	if errors.Is(err, net.ErrClosed) || errors.Is(err, http.ErrServerClosed) {
		err = nil
	}
	return err
}

// stop closes the listeners and all connections, which makes Serve return. It may be called more than once.
func (s *Service) stop() {
	s.listener.Close()
	if s.httpListener != nil {
		s.httpListener.Close()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	for nc := range s.conns {
		nc.Close()
	}
}

// Close stops serving, waits for Serve and closes the database. Registrations are
// kept; clients lose their connections and reconnect after a restart.
func (s *Service) Close() error {
	s.stop()
	s.serving.Wait()
	s.store.Close()
	return s.registry.Close()
}

// acceptRetryDelay is how long to wait after Accept has failed, for example because the process has no file descriptors
// left.
const acceptRetryDelay = 50 * time.Millisecond

// accept accepts connections, and serves each on its own goroutine. When ctx is done or the listener is closed, it
// waits for those goroutines and returns net.ErrClosed.
func (s *Service) accept(ctx context.Context) error {
	var conns sync.WaitGroup
	defer conns.Wait()
	for {
		nc, err := s.listener.Accept()
		switch {
		case ctx.Err() != nil || errors.Is(err, net.ErrClosed):
			if nc != nil {
				nc.Close()
			}
			return net.ErrClosed // an error makes Serve's errgroup cancel the other goroutines
		case err != nil:
			resume := s.clock.suspend() // a driver may be waiting to reconnect
			s.log.Error("accepting a connection failed", "err", err)
			retry.Sleep(ctx, acceptRetryDelay)
			resume()
			continue
		}
		if !s.track(nc) {
			s.metrics.refused.WithLabelValues("connections").Inc()
			nc.Close()
			continue
		}
		if err := s.setBuffers(nc); err != nil {
			s.log.Debug("socket buffers cannot be set", "remote", nc.RemoteAddr().String(), "err", err)
		}
		conns.Go(func() {
			defer s.untrack(nc)
			c := s.newConn(nc)
			if err := c.serve(); err != nil {
				s.recordConnFailure(c, err)
			}
		})
	}
}

// setBuffers applies Config.ReceiveBuffer and Config.SendBuffer to a TCP connection.
func (s *Service) setBuffers(nc net.Conn) error {
	tcp, ok := nc.(*net.TCPConn)
	if !ok {
		return nil
	}
	var receiveErr, sendErr error
	if s.cfg.ReceiveBuffer > 0 {
		receiveErr = tcp.SetReadBuffer(s.cfg.ReceiveBuffer)
	}
	if s.cfg.SendBuffer > 0 {
		sendErr = tcp.SetWriteBuffer(s.cfg.SendBuffer)
	}
	return errors.Join(receiveErr, sendErr)
}

// track adds nc to the open connections. It returns false if the service is stopping or is at MaxConnections. While the
// service is at that limit, a driver could not reconnect to send heartbeats, so the clock is suspended.
func (s *Service) track(nc net.Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || len(s.conns) >= s.cfg.MaxConnections {
		return false
	}
	s.conns[nc] = struct{}{}
	if len(s.conns) == s.cfg.MaxConnections {
		s.resumeClock = s.clock.suspend()
	}
	return true
}

// untrack removes nc from the open connections and closes it. It resumes the clock if track has suspended it.
func (s *Service) untrack(nc net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, nc)
	if s.resumeClock != nil {
		s.resumeClock()
		s.resumeClock = nil
	}
	nc.Close()
}

func (s *Service) connCount() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.conns)
}

// Ready reports whether the service accepts connections.
func (s *Service) Ready() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.closed
}

// Handler serves GET /healthz (200, or 503 once the service is stopping, with a
// JSON body) and GET /metrics for Prometheus.
func (s *Service) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", s.serveHealth)
	mux.Handle("GET /metrics", promhttp.HandlerFor(s.metrics.registry, promhttp.HandlerOpts{}))
	return mux
}

// serveHealth handles GET /healthz.
func (s *Service) serveHealth(w http.ResponseWriter, _ *http.Request) {
	apps, executors := s.registry.Counts()
	status, code := "ok", http.StatusOK
	if !s.Ready() {
		status, code = "stopping", http.StatusServiceUnavailable
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(map[string]any{
		"status": status, "addr": s.Addr().String(),
		"apps": apps, "executors": executors, "connections": s.connCount(),
	})
}

// serveHTTP serves Handler on s.httpListener until ctx is done or the listener is closed.
func (s *Service) serveHTTP(ctx context.Context) error {
	server := &http.Server{
		Handler: s.Handler(), ReadHeaderTimeout: 5 * time.Second, ReadTimeout: 10 * time.Second,
		WriteTimeout: 30 * time.Second, IdleTimeout: time.Minute, MaxHeaderBytes: 16 << 10,
	}
	defer context.AfterFunc(ctx, func() { server.Close() })()
	return server.Serve(s.httpListener)
}
