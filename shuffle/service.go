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

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/blocks"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/registry"
)

// Service is an external shuffle service. It listens after New and serves after
// Serve. Its methods are safe for concurrent use.
type Service struct {
	cfg      Config
	log      *slog.Logger
	registry *registry.Registry
	clock    *listeningClock
	store    *blocks.Store
	metrics  *metrics
	access   *accessLog
	listener net.Listener
	web      net.Listener // nil: no HTTP
	frames   budget       // for unfinished requests, which hostile clients can hoard
	streams  budget       // for open streams; separate, so that such clients do not stop honest ones

	streamIDs atomic.Int64
	inFlight  atomic.Int64
	removals  chan struct{} // wakes the goroutine that deletes directories

	mu     sync.Mutex
	conns  map[net.Conn]struct{}
	resume func() // restarts the clock; set while conns is at its limit
	closed bool
	serves sync.WaitGroup
}

// registrationsFile is the database in the data directory.
const registrationsFile = "shuffle-registrations.db"

// New opens the registrations and starts to listen, so clients that connect before Serve is called
// wait instead of being refused. Errors wrap [ErrConfig], [registry.ErrLocked] or
// [registry.ErrVersion], or come from the network. On systems other than Linux, the error wraps
// [errors.ErrUnsupported].
func New(cfg Config) (*Service, error) {
	if err := checkSystem(); err != nil {
		return nil, err
	}
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	s := &Service{cfg: cfg, log: cmp.Or(cfg.Log, slog.Default()), conns: map[net.Conn]struct{}{}, removals: make(chan struct{}, 1)}
	s.clock = newListeningClock()
	if s.cfg.Now == nil {
		s.cfg.Now = s.clock.now
	}
	for _, warning := range cfg.Warnings {
		s.log.Warn(warning)
	}
	s.cfg.AllowedDirs = withResolved(cfg.AllowedDirs)
	s.frames.limit, s.streams.limit = cfg.MemoryBytes/2, cfg.MemoryBytes/2
	// Stream IDs must differ from the previous process's. Otherwise, a client that resumes an old stream could get
	// the wrong block instead of an error.
	s.streamIDs.Store(rand.Int64N(1<<31-1) * 1000)
	s.store = blocks.NewStore(blocks.Config{IndexCacheBytes: cfg.IndexCacheBytes, OpenFiles: cfg.OpenFiles})
	if err := s.openRegistry(); err != nil {
		return nil, err
	}
	s.metrics = newMetrics(s)
	s.access = newAccessLog(s.log, cfg.AccessLogEvery)
	if err := s.listen(); err != nil {
		s.registry.Close()
		return nil, err
	}
	return s, nil
}

func (s *Service) openRegistry() (err error) {
	path := ""
	if s.cfg.DataDir != "" {
		path = filepath.Join(s.cfg.DataDir, registrationsFile)
	}
	s.registry, err = registry.Open(registry.Config{Path: path, OrphanTimeout: s.cfg.OrphanTimeout, DeferFailedWrites: true,
		OrphanUnregistered: s.cfg.OrphanUnregistered, AllowedDirs: s.cfg.AllowedDirs, MaxBytes: s.cfg.RegistrationBytes, Now: s.cfg.Now})
	if err != nil {
		return err
	}
	if aside := s.registry.SetAside(); aside != "" {
		s.log.Error("the database of registrations is damaged and was renamed or emptied; running executors are unknown until they restart", "file", aside)
	}
	return nil
}

func (s *Service) listen() (err error) {
	if s.listener, err = net.Listen("tcp", s.cfg.Addr); err != nil {
		return fmt.Errorf("shuffle service: %w", err)
	}
	if s.cfg.HTTPAddr == "" {
		return nil
	}
	if s.web, err = net.Listen("tcp", s.cfg.HTTPAddr); err != nil {
		s.listener.Close()
		return fmt.Errorf("shuffle service, health and metrics: %w", err)
	}
	return nil
}

// Addr returns the address for Spark's clients.
func (s *Service) Addr() net.Addr { return s.listener.Addr() }

// HTTPAddr returns the address of /healthz and /metrics, or nil if HTTP is off.
func (s *Service) HTTPAddr() net.Addr {
	if s.web == nil {
		return nil
	}
	return s.web.Addr()
}

// Serve serves clients until the listener fails, ctx is done or Close is called. In the last two cases it returns
// nil. When it returns, all its connections are closed and its goroutines have exited.
func (s *Service) Serve(ctx context.Context) error {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil
	}
	s.serves.Add(1)
	s.mu.Unlock()
	defer s.serves.Done()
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
	g.Go(func() error { s.clean(ctx); return nil })
	g.Go(func() error { s.deleteDirs(ctx); return nil })
	if s.web != nil {
		g.Go(func() error { return s.serveHTTP(ctx) })
	}
	err := g.Wait()
	s.stop()
	if errors.Is(err, net.ErrClosed) || errors.Is(err, http.ErrServerClosed) {
		err = nil
	}
	return err
}

// stop shuts down everything that Serve waits for.
func (s *Service) stop() {
	s.listener.Close()
	if s.web != nil {
		s.web.Close()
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
	s.serves.Wait()
	s.store.Close()
	return s.registry.Close()
}

// acceptPause is how long to wait if the process has no file descriptors left.
const acceptPause = 50 * time.Millisecond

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
			return net.ErrClosed // also ends the other goroutines
		case err != nil:
			resume := s.clock.suspend() // a driver may be waiting to reconnect
			s.log.Error("accepting a connection failed", "err", err)
			retry.Sleep(ctx, acceptPause)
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
				s.ended(c, err)
			}
		})
	}
}

func (s *Service) setBuffers(nc net.Conn) error {
	tcp, ok := nc.(*net.TCPConn)
	if !ok {
		return nil
	}
	var in, out error
	if s.cfg.ReceiveBuffer > 0 {
		in = tcp.SetReadBuffer(s.cfg.ReceiveBuffer)
	}
	if s.cfg.SendBuffer > 0 {
		out = tcp.SetWriteBuffer(s.cfg.SendBuffer)
	}
	return errors.Join(in, out)
}

func (s *Service) track(nc net.Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || len(s.conns) >= s.cfg.MaxConnections {
		return false
	}
	s.conns[nc] = struct{}{}
	if len(s.conns) == s.cfg.MaxConnections { // a driver could not reconnect
		s.resume = s.clock.suspend()
	}
	return true
}

func (s *Service) untrack(nc net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, nc)
	if s.resume != nil {
		s.resume()
		s.resume = nil
	}
	nc.Close()
}

func (s *Service) connections() int {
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
	mux.HandleFunc("GET /healthz", s.health)
	mux.Handle("GET /metrics", promhttp.HandlerFor(s.metrics.registry, promhttp.HandlerOpts{}))
	return mux
}

func (s *Service) health(w http.ResponseWriter, _ *http.Request) {
	apps, executors := s.registry.Counts()
	status, code := "ok", http.StatusOK
	if !s.Ready() {
		status, code = "stopping", http.StatusServiceUnavailable
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(map[string]any{"status": status, "addr": s.Addr().String(),
		"apps": apps, "executors": executors, "connections": s.connections()})
}

func (s *Service) serveHTTP(ctx context.Context) error {
	server := &http.Server{Handler: s.Handler(), ReadHeaderTimeout: 5 * time.Second, ReadTimeout: 10 * time.Second,
		WriteTimeout: 30 * time.Second, IdleTimeout: time.Minute, MaxHeaderBytes: 16 << 10}
	defer context.AfterFunc(ctx, func() { server.Close() })()
	return server.Serve(s.web)
}
