package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/replica"
	"github.com/ha-dispatcher/ha-dispatcher/internal/apphost"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/board"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/rest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Node is a running dispatcher node. It is safe for concurrent use: Start sets its plain fields, which never change
// afterward.
type Node struct {
	cfg       Config
	state     *fsm.State
	logTime   func() time.Time // the cluster's log time; see raftstore.LogClock
	store     *raftstore.Store
	service   *dispatcher.Service
	leader    *dispatcher.Leader
	host      *apphost.Host        // nil without Config.Backends
	sandboxes *mesosapi.FileReader // reads the files of tasks on their agents
	operator  *mesosapi.Client     // shares the connections and credentials of sandboxes
	agents    *query.AgentList
	uploads   *upload.Store
	backups   *nodeadmin.Saver
	encrypts  bool // the node has an encryption key
	// frameworkHidden is set by watchFrameworkUser if Mesos does not show the framework although it is subscribed.
	frameworkHidden atomic.Bool
	// deadlocks is the latest result of watchDeadlocks.
	deadlocks deadlockCache
	// assembled is closed once service, leader and host are set. The node may win an election before then.
	assembled chan struct{}
	// preemptions and costs count only while this node leads.
	preemptions *preemptionMetrics
	costs       *costMetrics
	// frameworkUser is the latest result of watchFrameworkUser, or nil.
	frameworkUser atomic.Pointer[string]

	// The HTTP servers and their listeners. rest serves both restLn and sparkLn.
	rest    *rest.Server
	restLn  net.Listener
	sparkLn net.Listener // nil without Config.SparkAddr
	web     *http.Server
	webLn   net.Listener
	pprof   *http.Server
	pprofLn net.Listener // nil without Config.PprofAddr

	tlsFiles *tlsFiles
	tokenUse *tokenUse // accepted tokens that the state does not mark as in use yet

	cancel      context.CancelFunc // stops the workers
	workers     sync.WaitGroup     // the background goroutines that run starts
	servers     errgroup.Group     // the goroutines of the HTTP servers
	handover    framework.Handover
	eligibility *framework.Eligibility
	closing     atomic.Bool   // Close or Crash has been called
	closed      chan struct{} // closed when the node has stopped
}

// Start starts a node, and returns once it is serving. ctx applies only to the start. Use Ready to find out whether the
// cluster has a leader and whether Mesos is responding.
func Start(ctx context.Context, cfg Config) (_ *Node, err error) {
	dispatcherCfg, err := cfg.check()
	if err != nil {
		return nil, err
	}
	n := &Node{cfg: cfg, state: fsm.New(), assembled: make(chan struct{}), closed: make(chan struct{})}
	n.tokenUse = newTokenUse()
	// If a step fails, undo releases what the earlier steps have acquired, in reverse order.
	var undo []func()
	defer func() {
		if err != nil {
			for i := len(undo) - 1; i >= 0; i-- {
				undo[i]()
			}
		}
	}()

	// Open the ports before the store, so that a port in use is reported without touching the data directory.
	webTLS, err := cfg.WebTLS.Load(cfg.Logger)
	if err != nil {
		return nil, fmt.Errorf("pages: %w", err)
	}
	listeners, err := n.openPorts(&cfg)
	for _, ln := range listeners {
		undo = append(undo, func() { ln.Close() })
	}
	if err != nil {
		return nil, err
	}
	dispatcherCfg.NewMesos, dispatcherCfg.WebhookDialer = n.driverMesos, cfg.Network

	// Create the HTTP clients of Mesos.
	if n.sandboxes, err = n.newSandboxReader(); err != nil {
		return nil, fmt.Errorf("mesos: %w", err)
	}
	n.operator = &mesosapi.Client{Master: n.sandboxes.Master, HTTP: n.sandboxes.Client, Credentials: n.sandboxes.Credentials}
	dispatcherCfg.ReadFile = n.sandboxes.Read
	dispatcherCfg.LiveTasks = n.master().LiveTasks
	dispatcherCfg.PrivateElection = func() bool {
		d, err := cfg.masterDetector() // fails unless the master is a zk:// URL
		return err == nil && d.IsPrivate()
	}

	// Open the store. From then on, it may call answerQuery and checkEligibility, which wait for n.assembled.
	if err := cfg.checkIdleHold(); err != nil {
		return nil, err
	}
	raftCfg := cfg.raftConfig()
	raftCfg.Answer, raftCfg.Fit = n.answerQuery, n.checkEligibility
	if cfg.Tune != nil {
		cfg.Tune(&dispatcherCfg, &raftCfg)
	}
	raftCfg.Clock = dispatcherCfg.Clock
	clock := replica.NewClock(dispatcherCfg.Clock)
	n.logTime, dispatcherCfg.LogTime = clock.Now, clock.Now
	if n.store, err = raftstore.Open(ctx, raftCfg, Machine{replica.Machine{State: n.state, Clock: clock}}); err != nil {
		return nil, cfg.explainLateHold(err)
	}
	undo = append(undo, n.store.Crash)

	n.startEligibility()

	// Load the certificates, and open the uploaded files and the backups. All of these need the store.
	if n.tlsFiles, err = loadTLSFiles(&n.cfg, n.store); err != nil {
		return nil, err
	}
	if err := n.openUploads(raftCfg.DataDir, dispatcherCfg.Clock); err != nil {
		return nil, err
	}
	if err := n.openBackups(raftCfg); err != nil {
		return nil, err
	}

	// Assemble the dispatcher, and the host of client-mode applications.
	n.handover = framework.Handover{
		Check: n.checkEligibility, Transfer: n.store.HandOver, StatusSince: func() time.Time { return n.leader.Status().Since },
		NoSuccessorMessage: "no node can reach mesos; this one remains the leader", Logger: cfg.Logger,
	}
	dispatcherCfg.Master = n.master
	dispatcherCfg.Unreachable = n.transferLeadership
	if cfg.Backends {
		dispatcherCfg.ExplainApp = (&appExplainer{node: n}).explain
	}
	n.service = dispatcher.NewService(dispatcherCfg, n.store, n.state)
	if n.leader, err = dispatcher.NewLeader(n.service); err != nil {
		return nil, err
	}
	gpus, _ := sparkconf.MaxGPUs.Get(cfg.Spark) // check has refused invalid values, here and below
	n.board().AcceptsGPUs = gpus > 0
	n.board().PreemptAfter, n.board().PreemptGrace, _ = cfg.preemptionDelays()
	if cfg.Backends {
		if n.host, err = n.newHost(dispatcherCfg.Clock, dispatcherCfg.Launch.Queues); err != nil {
			return nil, err
		}
		cfg.REST.Applications = n.host
	}
	n.agents = n.newAgents(dispatcherCfg.Role, dispatcherCfg.Clock)
	undo = append(undo, n.agents.Stop)
	close(n.assembled)

	if err := n.openServers(cfg.REST, &dispatcherCfg.Launch, webTLS); err != nil {
		return nil, err
	}
	if err := errors.Join(n.registerMetrics(dispatcherCfg.Launch.Queues), n.monitorLog()); err != nil {
		return nil, err
	}
	n.run()
	return n, nil
}

// registerMetrics registers the node's own collectors. queues has the priorities of the declared queues.
func (n *Node) registerMetrics(queues map[string]float64) error {
	n.costs = newCostMetrics(n.state)
	n.preemptions = newPreemptionMetrics(n.state, queues)
	b := n.board()
	for _, c := range []prometheus.Collector{
		healthMetrics{self: n.cfg.ID, cluster: n.reporting().Cluster},
		n.tokenMetrics(),
		agentMetrics{n.agents},
		certificateMetrics(n.tlsFiles.certificates),
		deadlockMetrics{&n.deadlocks},
		guaranteeMetrics{state: n.state, logTime: n.logTime, delay: b.PreemptAfter + b.PreemptGrace},
		claimMetrics{b},
		n.costs,
		n.preemptions,
	} {
		if err := n.cfg.Registry.Register(c); err != nil {
			return err
		}
	}
	return nil
}

// run starts the node's background workers and its HTTP servers. They run until Close or Crash.
func (n *Node) run() {
	ctx, cancel := context.WithCancel(context.Background())
	n.cancel = cancel
	whileLeader := func(lead func(context.Context, uint64) error) {
		n.workers.Go(func() { _ = n.store.RunWhileLeader(ctx, lead) }) // returns only when the node stops
	}
	whileLeader(n.costs.lead)
	n.workers.Go(func() {
		err := n.store.RunWhileLeader(ctx, n.leader.Lead)
		if ctx.Err() == nil {
			n.cfg.Logger.Error("this node can no longer lead", "error", err)
		}
	})
	whileLeader(n.watchEligibility)
	n.workers.Go(func() { n.watchDeadlocks(ctx) })
	if n.host != nil {
		n.workers.Go(func() {
			if err := n.host.Run(ctx); ctx.Err() == nil {
				n.cfg.Logger.Error("this node can no longer host applications", "error", err)
			}
		})
		whileLeader(n.preemptions.lead)
	}
	// Stop the node if its store fails. This goroutine is not a worker, because Crash waits for the workers.
	go func() {
		select {
		case <-n.store.Failed():
			n.Crash()
		case <-n.closed:
		}
	}()
	n.workers.Go(func() { n.uploads.Run(ctx) })
	n.workers.Go(func() { n.backups.Run(ctx) })
	n.workers.Go(func() { n.announce(ctx) })
	n.workers.Go(func() { n.recordTokenUse(ctx) })
	n.workers.Go(func() { n.watchFrameworkUser(ctx) })
	n.workers.Go(func() { n.service.WriteEvents(ctx) })
	n.servers.Go(func() error { return ignoreClosed(n.rest.Serve(n.restLn)) })
	n.servers.Go(func() error { return ignoreClosed(n.serveWeb()) })
	if n.sparkLn != nil {
		n.servers.Go(func() error { return ignoreClosed(n.rest.ServeSpark(n.sparkLn)) })
	}
	if n.pprofLn != nil {
		n.servers.Go(func() error { return ignoreClosed(n.pprof.Serve(n.pprofLn)) })
	}
}

// Done returns a channel that is closed when the node has stopped for any reason; see Err.
func (n *Node) Done() <-chan struct{} { return n.closed }

// Err returns the error that caused the node to stop on its own, or nil.
func (n *Node) Err() error { return n.cfg.explainLateHold(n.store.Err()) }

// stopOnce calls stop, or waits until an earlier call has finished. It doesn't use sync.Once, because a goroutine that
// blocks on a mutex stops the clock of a test in virtual time.
func (n *Node) stopOnce(stop func()) {
	if n.closing.Swap(true) {
		<-n.closed
		return
	}
	defer close(n.closed)
	stop()
}

// shutdownTimeout limits how long Close waits for the leadership transfer, in-flight requests and the store.
const shutdownTimeout = 10 * time.Second

// Close stops the node gracefully: it transfers leadership, lets in-flight requests finish, and closes the store. If
// ctx ends first, the remaining requests are aborted. Close may be called more than once.
func (n *Node) Close(ctx context.Context) error {
	var errs []error
	n.stopOnce(func() {
		ctx, cancel := context.WithTimeout(ctx, shutdownTimeout)
		defer cancel()
		// Store.Close transfers leadership too, but only after the wait for in-flight requests.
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
		errs = append(errs, n.store.Close(ctx), n.awaitGoroutines())
	})
	return errors.Join(errs...)
}

// Crash stops the node as SIGKILL would: nothing is handed over, finished or flushed. Tests call it, and so does the
// node itself when its store has failed.
func (n *Node) Crash() {
	n.stopOnce(func() {
		n.store.Crash()
		n.rest.Close()
		n.web.Close()
		n.pprof.Close()
		n.cancel()
		_ = n.awaitGoroutines() // errors are expected in a crash
	})
}

// workerTimeout limits how long a node that is stopping waits for its workers. Only one that is stuck needs that long.
const workerTimeout = 5 * time.Second

// awaitGoroutines waits for the goroutines of a node that is stopping, and returns the first error of its servers.
func (n *Node) awaitGoroutines() error {
	ended := make(chan struct{})
	go func() {
		n.workers.Wait()
		close(ended)
	}()
	select {
	case <-ended:
	case <-time.After(workerTimeout):
		n.cfg.Logger.Error("stopping although some of this node's work is stuck; check its disk before you start it again")
	}
	err := n.servers.Wait()
	n.agents.Stop()
	n.sandboxes.Client.CloseIdleConnections()
	return err
}

// answerQuery is the node's raftstore.Config.Answer: it responds to the queries that other nodes send to the leader. A
// query that arrives during Start waits until the node is assembled.
func (n *Node) answerQuery(ctx context.Context, request []byte) ([]byte, error) {
	select {
	case <-n.assembled:
		if string(request) == deadlocksQuery {
			return n.deadlocks.marshal()
		}
		return n.leader.Answer(ctx, request)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// ID returns the node's ID.
func (n *Node) ID() string { return n.cfg.ID }

// Store returns the replicated log.
func (n *Node) Store() *raftstore.Store { return n.store }

// State returns the replicated state.
func (n *Node) State() *fsm.State { return n.state }

// Service returns the dispatcher service.
func (n *Node) Service() *dispatcher.Service { return n.service }

// LeaderStatus returns the state of the connection to Mesos while this node is the leader.
func (n *Node) LeaderStatus() dispatcher.LeaderStatus { return n.leader.Status() }

// board returns the leader's side of the planner.
func (n *Node) board() *board.Board { return board.Of(n.leader.Claims()) }
