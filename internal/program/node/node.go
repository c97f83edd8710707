package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/ha-dispatcher/ha-dispatcher/backend/host"
	"github.com/ha-dispatcher/ha-dispatcher/backend/sparkplugin"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/replica"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/backup"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/node/agents"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/node/metrics"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/node/tlsfiles"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/board"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/upload"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/state/claim"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/sandbox"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Node is a running node.
type Node struct {
	cfg      Config
	state    *fsm.State
	logTime  func() time.Time
	store    *raftstore.Store
	service  *dispatcher.Service
	leader   *dispatcher.Leader
	host     *host.Host // nil without Config.Backends
	files    *sandbox.Reader
	agents   *agents.List
	uploads  *upload.Store
	backups  *backup.Saver
	encrypts bool // it has an encryption key
	// frameworkHidden means that Mesos does not show the framework, although it is subscribed.
	frameworkHidden atomic.Bool
	// deadlocks is the latest result of watchDeadlocks.
	deadlocks deadlocks
	// assembled is closed once service, leader and host are set. The node may win an election before then.
	assembled chan struct{}
	// preemptions counts while this node leads.
	preemptions *metrics.Preemptions
	costs       *metrics.Costs
	// frameworkUser is the latest result of watchFrameworkUser, or nil.
	frameworkUser atomic.Pointer[string]

	rest     *rest.Server
	restLn   net.Listener
	sparkLn  net.Listener // nil without Config.SparkAddr
	web      *http.Server
	webLn    net.Listener
	pprof    *http.Server
	pprofLn  net.Listener // nil without Config.PprofAddr
	tlsFiles *tlsfiles.Set
	tokenUse *tokenUse
	cancel   context.CancelFunc
	workers  *errgroup.Group
	handover framework.Handover
	fitness  *framework.Eligibility // nil without Config.Master
	closing  atomic.Bool
	closed   chan struct{}
}

// ErrPortInUse means that another program is listening on one of this node's addresses.
var ErrPortInUse = errors.New("port in use")

// Start starts a node, and returns once it is serving. Use Ready to find out whether there is a leader and whether
// Mesos is responding.
func Start(ctx context.Context, cfg Config) (_ *Node, err error) {
	dc, err := cfg.check()
	if err != nil {
		return nil, err
	}
	n := &Node{cfg: cfg, state: fsm.New(), assembled: make(chan struct{}), closed: make(chan struct{})}
	n.tokenUse = newTokenUse()
	var undo []func()
	defer func() {
		if err != nil {
			for i := len(undo) - 1; i >= 0; i-- {
				undo[i]()
			}
		}
	}()
	webTLS, err := cfg.WebTLS.Load(cfg.Logger)
	if err != nil {
		return nil, fmt.Errorf("pages: %w", err)
	}
	for _, port := range []struct {
		ln       *net.Listener
		addr     string
		flag     string
		optional bool
	}{{&n.restLn, cfg.RESTAddr, "--port", false}, {&n.sparkLn, cfg.SparkAddr, "--spark-port", true}, {&n.webLn, cfg.WebUIAddr, "--webui-port", false}, {&n.pprofLn, cfg.PprofAddr, "--pprof", true}} {
		if port.optional && port.addr == "" {
			continue
		}
		if *port.ln, err = cfg.listen(port.addr, port.flag); err != nil {
			return nil, err
		}
		undo = append(undo, func() { (*port.ln).Close() })
	}
	if dc.NewMesos == nil {
		dc.NewMesos = cfg.mesosFactory(n.WebURL())
		if err := checkMesosSettings(dc.NewMesos); err != nil {
			return nil, err
		}
	}

	if n.files, err = n.sandboxes(); err != nil {
		return nil, fmt.Errorf("mesos: %w", err)
	}
	dc.ReadFile, dc.LiveTasks = n.files.Read, n.master().LiveTasks
	rc := cfg.raftConfig()
	rc.Answer, rc.Fit = n.answer, n.able
	if cfg.Tune != nil {
		cfg.Tune(&dc, &rc)
	}
	preemptAfter, preemptGrace, err := cfg.preemptionDelays()
	if err != nil {
		return nil, err
	}
	rc.Clock = dc.Clock
	clock := replica.NewClock(dc.Clock)
	n.logTime, dc.LogTime = clock.Now, clock.Now
	if n.store, err = raftstore.Open(ctx, rc, Machine{replica.Machine{State: n.state, Clock: clock}}); err != nil {
		return nil, cfg.explainLateHold(err)
	}
	undo = append(undo, n.store.Crash)
	n.announceSetup()
	connect := dc.NewMesos
	dc.NewMesos = func(id string, gate func(context.Context) error) (dispatcher.Mesos, error) {
		return connect(id, n.gate(gate))
	}
	n.tlsFiles, err = tlsfiles.Load(tlsfiles.Config{
		REST: cfg.REST.TLS, Web: cfg.WebTLS, Raft: cfg.RaftTLS, Store: n.store, PublicHost: cfg.PublicHost, Logger: cfg.Logger,
	})
	if err != nil {
		return nil, err
	}
	if n.tlsFiles.REST != nil && cfg.REST.GetCertificate == nil {
		cfg.REST.GetCertificate = n.tlsFiles.REST.GetCertificate
	}
	if n.tlsFiles.Web != nil {
		webTLS.GetCertificate = n.tlsFiles.Web.GetCertificate
	}
	if err := n.openUploads(rc.DataDir, dc.Clock); err != nil {
		return nil, err
	}
	if err := n.openBackups(rc); err != nil {
		return nil, err
	}
	n.handover = framework.Handover{
		Check: n.able, Transfer: n.store.HandOver, StatusSince: func() time.Time { return n.leader.Status().Since },
		NoSuccessorMessage: "no node can reach mesos; this one remains the leader", Logger: cfg.Logger,
	}
	dc.Master = n.master
	dc.Unreachable = n.transferLeadership
	if cfg.Backends {
		dc.ExplainApp = (&appExplainer{node: n}).explain
		reserve, err := sparkconf.ReserveForExecutors.Get(cfg.Spark)
		if err != nil {
			return nil, err
		}
		if reserve {
			dc.SmallestExecutor = smallestExecutor
		}
	}
	n.service = dispatcher.NewService(dc, n.store, n.state)
	if n.leader, err = dispatcher.NewLeader(n.service); err != nil {
		return nil, err
	}
	gpus, _ := sparkconf.MaxGPUs.Get(cfg.Spark) // checkMesosSettings has refused an invalid value
	n.board().AcceptsGPUs = gpus > 0
	n.board().PreemptAfter, n.board().PreemptGrace = preemptAfter, preemptGrace
	if cfg.Backends {
		if n.host, err = n.newHost(dc.Clock, dc.Launch.Queues); err != nil {
			return nil, err
		}
		cfg.REST.Applications = n.host
	}
	cfg.REST.SparkPlugin = sparkplugin.Jar // even without Backends: drivers launched by any leader download it
	n.agents = n.newAgents(dc.Role, dc.Clock)
	undo = append(undo, n.agents.Stop)
	cfg.REST.Agents = n.agents.Agents
	cfg.REST.Performer = n.service
	cfg.REST.Queues = dc.Launch.Queues
	cfg.REST.KillGracePeriod = dc.Launch.KillGracePeriod
	cfg.REST.KeysByUser = func() bool { return n.commandSet() >= commandset.KeysByUserSince }
	close(n.assembled)
	cfg.REST.HistoryServerURL, cfg.REST.FileModified = sparkconf.HistoryServerURL.Get(cfg.Spark), n.files.Modified
	if n.rest, err = rest.New(cfg.REST, restDispatcher{n.reporting(), n.store, n}, cfg.Logger, cfg.Registry); err != nil {
		return nil, err
	}
	pages, err := n.pages(&dc.Launch)
	if err != nil {
		return nil, err
	}
	n.web = n.rest.Port(n.webHandler(pages))
	n.web.TLSConfig = webTLS
	n.web.RegisterOnShutdown(pages.Stop)
	n.pprof = n.rest.Port(n.pprofHandler())
	if err := n.registerMetrics(dc.Launch.Queues); err != nil {
		return nil, err
	}
	n.run()
	return n, nil
}

// registerMetrics registers the collectors of package metrics. queues has the priorities of the declared queues.
func (n *Node) registerMetrics(queues map[string]float64) error {
	reg, b := n.cfg.Registry, n.board()
	for _, c := range []prometheus.Collector{
		metrics.Health{Self: n.cfg.ID, Cluster: n.reporting().Cluster, ViewOf: ViewOf},
		metrics.ExpiringTokens(n.expiringTokens),
		metrics.Certificates(n.tlsFiles.Certificates),
	} {
		if err := reg.Register(c); err != nil {
			return err
		}
	}
	n.costs, n.preemptions = metrics.NewCosts(n.state), metrics.NewPreemptions(n.state, queues)
	if err := errors.Join(reg.Register(metrics.Deadlocks(n.deadlocks.all)), reg.Register(n.costs)); err != nil {
		return err
	}
	guarantees := metrics.Guarantees{State: n.state, LogTime: n.logTime, Delay: b.PreemptAfter + b.PreemptGrace}
	return errors.Join(reg.Register(guarantees), reg.Register(metrics.Claims{Board: b}), reg.Register(n.preemptions))
}

func (c *Config) listen(addr, flag string) (ln net.Listener, err error) {
	if c.Network != nil {
		ln, err = c.Network.Listen(addr)
	} else {
		ln, err = net.Listen("tcp", addr)
	}
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, fmt.Errorf("%w: %s: stop the other program or choose another port with %s", ErrPortInUse, addr, flag)
	}
	if err != nil {
		return nil, fmt.Errorf("listen on %s: %w", addr, err)
	}
	return ln, nil
}

func (n *Node) run() {
	ctx, cancel := context.WithCancel(context.Background())
	n.cancel = cancel
	n.workers = new(errgroup.Group)
	n.workers.Go(func() error {
		_ = n.store.RunWhileLeader(ctx, n.costs.Lead) // it ends only when the node stops
		return nil
	})
	n.workers.Go(func() error {
		err := n.store.RunWhileLeader(ctx, n.leader.Lead)
		if ctx.Err() == nil {
			n.cfg.Logger.Error("this node can no longer lead", "error", err)
		}
		return nil
	})
	n.workers.Go(func() error {
		_ = n.store.RunWhileLeader(ctx, n.watchFitness) // it ends only when the node stops
		return nil
	})
	n.workers.Go(func() error {
		n.watchDeadlocks(ctx)
		return nil
	})
	if n.host != nil {
		n.workers.Go(func() error {
			if err := n.host.Run(ctx); ctx.Err() == nil {
				n.cfg.Logger.Error("this node can no longer host applications", "error", err)
			}
			return nil
		})
		n.workers.Go(func() error {
			_ = n.store.RunWhileLeader(ctx, n.preemptions.Lead) // it ends only when the node stops
			return nil
		})
	}
	go func() {
		select {
		case <-n.store.Failed():
			n.Crash()
		case <-n.closed:
		}
	}()
	n.workers.Go(func() error { n.uploads.Run(ctx); return nil })
	n.workers.Go(func() error { n.backups.Run(ctx); return nil })
	n.workers.Go(func() error { return n.announce(ctx) })
	n.workers.Go(func() error { n.recordTokenUse(ctx); return nil })
	n.workers.Go(func() error { n.watchFrameworkUser(ctx); return nil })
	n.workers.Go(func() error { n.service.WriteEvents(ctx); return nil })
	n.workers.Go(func() error { return ignoreClosed(n.rest.Serve(n.restLn)) })
	n.workers.Go(func() error { return ignoreClosed(n.serveWeb()) })
	if n.sparkLn != nil {
		n.workers.Go(func() error { return ignoreClosed(n.rest.ServeSpark(n.sparkLn)) })
	}
	if n.pprofLn != nil {
		n.workers.Go(func() error { return ignoreClosed(n.pprof.Serve(n.pprofLn)) })
	}
}

func (n *Node) serveWeb() error {
	if n.web.TLSConfig != nil {
		return n.web.ServeTLS(n.webLn, "", "")
	}
	return n.web.Serve(n.webLn)
}

func ignoreClosed(err error) error {
	if errors.Is(err, http.ErrServerClosed) || errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

// Done returns a channel that is closed when the node has stopped for any
// reason; see Err.
func (n *Node) Done() <-chan struct{} { return n.closed }

// Err returns the error that caused the node to stop on its own, or nil.
func (n *Node) Err() error { return n.cfg.explainLateHold(n.store.Err()) }

// stopOnce calls stop, or waits for an earlier call. Waiting in a sync.Once would stop the clock of a test in virtual time.
func (n *Node) stopOnce(stop func()) {
	if n.closing.Swap(true) {
		<-n.closed
		return
	}
	defer close(n.closed)
	stop()
}

// stopWait is the longest that Close waits for clients.
const stopWait = 10 * time.Second

// Close stops the node gracefully. ctx limits the wait for clients.
func (n *Node) Close(ctx context.Context) error {
	var errs []error
	n.stopOnce(func() {
		ctx, cancel := context.WithTimeout(ctx, stopWait)
		defer cancel()
		// Store.Close hands over too, but only after the wait for clients.
		if n.store.IsLeader() {
			if err := n.store.Transfer(ctx, ""); err != nil {
				n.cfg.Logger.Info("leadership was not handed over", "error", err)
			}
		}
		errs = append(errs, n.rest.Shutdown(ctx), n.web.Shutdown(ctx))
		n.rest.Close() // abort requests that did not finish in time
		n.web.Close()
		n.pprof.Close()
		n.cancel()
		errs = append(errs, n.store.Close(ctx))
		errs = append(errs, n.workers.Wait())
		n.agents.Stop()
		n.files.Client.CloseIdleConnections()
	})
	return errors.Join(errs...)
}

// Crash stops the node like SIGKILL: nothing is handed over, finished or
// flushed. For tests.
func (n *Node) Crash() {
	n.stopOnce(func() {
		n.store.Crash()
		n.rest.Close()
		n.web.Close()
		n.pprof.Close()
		n.cancel()
		_ = n.workers.Wait() // errors are expected in a crash
		n.agents.Stop()
		n.files.Client.CloseIdleConnections()
	})
}

// answer passes another node's question to this node's dispatcher.Leader, waiting for it to be created first.
func (n *Node) answer(ctx context.Context, question []byte) ([]byte, error) {
	select {
	case <-n.assembled:
		if string(question) == deadlocksQuery {
			return n.deadlocks.answer()
		}
		return n.leader.Answer(ctx, question)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// RESTURL returns the URL for clients.
func (n *Node) RESTURL() string { return n.publicURL(n.cfg.REST.TLS, n.restLn) }

// SparkURL returns the URL of the dedicated spark-submit port, or "" if there is none.
func (n *Node) SparkURL() string {
	if n.sparkLn == nil {
		return ""
	}
	return n.publicURL(rest.TLSConfig{}, n.sparkLn)
}

// WebURL returns the URL of the web UI.
func (n *Node) WebURL() string { return n.publicURL(n.cfg.WebTLS, n.webLn) }

// PprofURL returns the URL of Go's profiles, or "" without Config.PprofAddr.
func (n *Node) PprofURL() string {
	if n.pprofLn == nil {
		return ""
	}
	return "http://" + n.pprofLn.Addr().String() + "/debug/pprof"
}

func (n *Node) publicURL(secure rest.TLSConfig, ln net.Listener) string {
	scheme := "http"
	if secure.CertFile != "" {
		scheme = "https"
	}
	_, port, err := net.SplitHostPort(ln.Addr().String())
	if err != nil {
		return ""
	}
	return scheme + "://" + net.JoinHostPort(n.cfg.PublicHost, port)
}

// ID returns the id of the node.
func (n *Node) ID() string { return n.cfg.ID }

// Store returns the replicated log.
func (n *Node) Store() *raftstore.Store { return n.store }

// State returns the replicated state.
func (n *Node) State() *fsm.State { return n.state }

// Service returns the dispatcher service.
func (n *Node) Service() *dispatcher.Service { return n.service }

// LeaderStatus returns the state of the connection to Mesos while this node is the leader.
func (n *Node) LeaderStatus() dispatcher.LeaderStatus { return n.leader.Status() }

// board returns the board on which the node plans while it leads.
func (n *Node) board() *board.Board { return claim.BoardOf(n.leader.Claims()) }

// commandSet returns the latest command set that all members know.
func (n *Node) commandSet() uint32 { return n.store.MinVersion() }
