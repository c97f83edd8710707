package localmesos

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
)

// Mesos is a running master with its standbys and agents. Its methods are safe
// for concurrent use.
type Mesos struct {
	opts    Options
	log     *slog.Logger
	workDir string
	ownsDir bool     // workDir is temporary, and Close removes it
	files   *os.Root // rooted at workDir, so that HTTP clients cannot read anything outside
	started time.Time

	ctx           context.Context // canceled by Close
	stop          context.CancelFunc
	wg            sync.WaitGroup // counts the goroutines and the pending timers, which Close waits for
	spawner       *spawner       // nil with Options.Program
	programStarts atomic.Int64   // how often Options.Program was started; the source of its process IDs
	servers       []*server      // one for each master; fixed after Start
	wakeup        chan struct{}  // capacity 1: tells the allocator that there may be resources to offer

	// These are outside mu, so that a hook sees a call as soon as it arrives.
	faults   atomic.Pointer[Faults]
	released atomic.Pointer[chan struct{}] // closed by Release

	// mu guards everything below, and the state of the master, the agents and their tasks. Never block while holding
	// it. Exported methods, HTTP handlers and the goroutines of tasks, executors and the allocator take it. The methods
	// that they call to read or change that state expect it to be held.
	mu         sync.Mutex
	closed     bool
	timers     map[*time.Timer]bool // the pending ones; see after
	leader     int                  // index into servers, or noLeader
	master     *master              // the leader's state; a placeholder without a server while there is no leader
	agents     []*agent             // fixed after Start
	agentsByID map[string]*agent
	heldEvents []heldEvent // delayed by Hold until Release
	silent     bool        // set by Silence; new streams inherit it
}

// noLeader is the value of Mesos.leader while no master leads.
const noLeader = -1

// server is the HTTP server of one master, whether that leads or is a standby.
type server struct {
	addr string // host:port
	http *http.Server
}

// Start starts the masters and agents; when it returns, the agents are
// registered. The context applies only to the start: use [Mesos.Close] to stop.
func Start(ctx context.Context, opts Options) (_ *Mesos, err error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if opts, err = opts.withDefaults(); err != nil {
		return nil, err
	}
	m := &Mesos{
		opts: opts, log: opts.Logger, started: time.Now(),
		wakeup: make(chan struct{}, 1),
		timers: map[*time.Timer]bool{}, agentsByID: map[string]*agent{},
	}
	m.faults.Store(&Faults{})
	m.released.Store(new(make(chan struct{})))
	m.ctx, m.stop = context.WithCancel(context.Background())
	defer func() {
		if err != nil {
			m.Close()
		}
	}()
	if err := m.openWorkDir(); err != nil {
		return nil, err
	}
	if opts.Program == nil {
		if m.spawner, err = startSpawner(); err != nil {
			return nil, fmt.Errorf("localmesos: starting the guard of task processes: %w", err)
		}
	}
	listeners, err := m.listenAll(ctx, append([]string{opts.Addr}, opts.Standbys...))
	if err != nil {
		return nil, err
	}
	for i, l := range listeners {
		m.servers = append(m.servers, m.newServer(i, l.Addr().String()))
	}
	m.mu.Lock()
	m.elect(0)
	m.mu.Unlock()
	for i := range opts.Agents {
		if err := m.addAgent(i); err != nil {
			closeAll(listeners)
			return nil, err
		}
	}
	for i, l := range listeners {
		m.wg.Go(func() {
			if err := m.servers[i].http.Serve(l); !errors.Is(err, http.ErrServerClosed) {
				m.log.Error("master stopped serving", "addr", m.servers[i].addr, "err", err)
			}
		})
	}
	m.wg.Go(m.allocateLoop)
	return m, nil
}

// listen listens on Options.Network, or on TCP if that is not set. Any client can run commands, so a loopback port without
// credentials serves only this process's user and root.
func (m *Mesos) listen(ctx context.Context, addr string) (net.Listener, error) {
	if m.opts.Network != nil {
		return m.opts.Network.Listen(addr)
	}
	ln, err := new(net.ListenConfig).Listen(ctx, "tcp", addr)
	if host, _, _ := net.SplitHostPort(addr); err == nil && len(m.opts.Credentials) == 0 && netutil.IsLoopback(host) {
		ln = netutil.RestrictToOwnUser(ln, m.log, "to admit others, use --credentials")
	}
	return ln, err
}

// listenAll listens on all of addrs, or on none if one fails.
func (m *Mesos) listenAll(ctx context.Context, addrs []string) (ls []net.Listener, err error) {
	for _, addr := range addrs {
		l, err := m.listen(ctx, addr)
		if err != nil {
			closeAll(ls)
			return nil, fmt.Errorf("localmesos: master address %q (choose another port, or 0): %w", addr, err)
		}
		ls = append(ls, l)
	}
	return ls, nil
}

func closeAll(ls []net.Listener) {
	for _, l := range ls {
		l.Close()
	}
}

// openWorkDir creates the work directory, a temporary one if the options name none, and opens it as m.files.
func (m *Mesos) openWorkDir() (err error) {
	m.workDir = m.opts.WorkDir
	if m.workDir == "" {
		if m.workDir, err = os.MkdirTemp("", "localmesos-"); err != nil {
			return fmt.Errorf("localmesos: %w", err)
		}
		m.ownsDir = true
	}
	if m.workDir, err = filepath.Abs(m.workDir); err != nil {
		return fmt.Errorf("localmesos: work dir: %w", err)
	}
	if err := os.MkdirAll(filepath.Join(m.workDir, "slaves"), 0o755); err != nil {
		return fmt.Errorf("localmesos: work dir: %w", err)
	}
	if m.files, err = os.OpenRoot(m.workDir); err != nil {
		return fmt.Errorf("localmesos: work dir: %w", err)
	}
	return nil
}

// URL returns the http URL of the first master, without a path.
func (m *Mesos) URL() string { return "http://" + m.Addr() }

// Addr returns the host:port of the first master.
func (m *Mesos) Addr() string { return m.servers[0].addr }

// Addrs returns the addresses of all masters, in order.
func (m *Mesos) Addrs() []string {
	return describeAll(m.servers, func(s *server) string { return s.addr })
}

// WorkDir returns the directory of the sandboxes.
func (m *Mesos) WorkDir() string { return m.workDir }

// Close kills every task, cuts every connection and waits for everything to stop. It may be called more than once.
func (m *Mesos) Close() error {
	m.mu.Lock()
	if m.closed {
		m.mu.Unlock()
		m.wg.Wait()
		return nil
	}
	m.closed = true
	for t := range m.timers {
		m.cancelTimer(t)
	}
	if m.master != nil {
		for _, f := range m.master.frameworks {
			if f.stream != nil {
				f.stream.cut()
			}
		}
	}
	for _, a := range m.agents {
		for _, e := range a.executors {
			if e.stream != nil {
				e.stream.cut()
			}
		}
	}
	m.mu.Unlock()
	m.stop() // ends downloads and held calls, and kills task processes
	for _, s := range m.servers {
		s.http.Close()
	}
	m.wg.Wait()
	var err error
	if m.spawner != nil {
		err = m.spawner.close()
	}
	if m.files != nil {
		m.files.Close()
	}
	if m.ownsDir {
		err = errors.Join(err, os.RemoveAll(m.workDir))
	}
	return err
}

// TB is the part of testing.TB that ForTest needs.
type TB interface {
	Helper()
	Error(args ...any)
	Fatal(args ...any)
	Cleanup(f func())
	Context() context.Context
}

// ForTest starts a Mesos that is closed at the end of the test.
func ForTest(t TB, opts Options) *Mesos {
	t.Helper()
	m, err := Start(t.Context(), opts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	})
	return m
}
