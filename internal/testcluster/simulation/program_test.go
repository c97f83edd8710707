package simulation

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/apphost"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/logging"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/rest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simnet"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestMain(m *testing.M) {
	slog.SetDefault(slog.New(slog.DiscardHandler)) // RecoverPeers logs there
	m.Run()
}

func TestSimulation(t *testing.T) {
	sim.RunSeeds(t, testutil.Sample(1, 2), testutil.Sample(4, 8), newProgram)
}

// A few seeds would leave out some of the faults.
func TestWorkSurvivesEachFaultOfTheDispatcher(t *testing.T) {
	for _, faults := range []string{
		"old-secret other-master",
		"lost-agent flaky-mesos new-master slow-master handover paused-agent",
		"unanswered failpoints upload unhealthy", "forgetful-recovery", "spare-copy restore",
	} {
		t.Run(faults, func(t *testing.T) {
			sim.Run(t, 1, sim.DefaultHardware, newProgram, func(w *sim.World) {
				for _, fault := range slices.Repeat(strings.Fields(faults), testutil.Sample(1, 2)) {
					w.AwaitHealthy()
					w.Sleep(2 * time.Second)
					w.Inject(fault, w.Follower(), 8*time.Second)
				}
				w.AwaitHealthy()
			})
		})
	}
}

// A fault hits a random agent, and the drivers may all be on another, so each is injected several times.
func TestDriversSurviveBrokenAgentsAndEmptyRegistries(t *testing.T) {
	testutil.Slow(t)
	// A fault matters only if its agent has a driver, which is so for about half of the seeds.
	sim.ForSeeds(t, 6, func(t *testing.T, seed uint64) {
		sim.Run(t, seed, sim.DefaultHardware, newProgram, func(w *sim.World) {
			for _, fault := range slices.Repeat([]string{"broken-agent", "empty-registry"}, 3) {
				w.AwaitHealthy()
				w.Inject(fault, w.Follower(), 4*time.Second)
			}
			w.AwaitHealthy()
		})
	})
}

func TestABrokenAgentStaysExcludedThroughAFailover(t *testing.T) {
	var p *program
	start := func(w *sim.World) sim.Program {
		p = newProgram(w).(*program)
		return p
	}
	sim.Run(t, 1, sim.DefaultHardware, start, func(w *sim.World) {
		w.AwaitHealthy()
		w.Sleep(10 * time.Second)
		w.Inject("excluded-agent", w.Follower(), 4*time.Second)
		if p.numExcluded.Load() == 0 {
			w.Failf("the broken agent was not excluded")
		}
		w.AwaitHealthy()
	})
}

// The hosts beside the nodes, and the size of the cluster.
const (
	mesosHost  = "127.0.0.1"
	clientHost = "client"

	agents        = 3
	coresPerAgent = 4
)

// program is the sim.Program of these tests.
type program struct {
	reviewing     atomic.Bool // review is running
	resumeUnknown bool        // only review uses it

	*sim.World
	mesos    *localmesos.Mesos
	clients  *simnet.Process
	ledger   *ledger
	receiver *receiver
	// orphans are the frameworks from before the latest restore or recovery. Those that it has lost stay until their
	// failover timeout.
	orphans []localmesos.FrameworkView
	flaky   flakiness
	states  sync.Map // the latest *fsm.State of each *sim.Host
	busy    sync.Map // the parts of Mesos that have a fault

	misconfigurations sync.Map // see configure
	mesosNet          *simnet.Process
	slowLists         atomic.Int32 // the slow-master faults that are under way
	numExcluded       atomic.Int32 // the excluded-agent faults that have led to an exclusion
	brokenAgent       atomic.Value // the ID of the agent that cannot start drivers, or ""
}

func newProgram(w *sim.World) sim.Program {
	p := &program{World: w, clients: w.Net.Start(clientHost), ledger: newLedger(w)}
	p.flaky.rng = w.NewRNG("messages")
	network := w.Net.Start(mesosHost)
	p.mesosNet = network
	w.T.Cleanup(func() {
		p.clients.PowerOff()
		network.PowerOff()
		time.Sleep(time.Minute) // for the goroutines that only wait for a timer
	})
	p.receiver = startReceiver(p)
	programs := testcluster.NewJournal()
	programs.Install("job", p.ledger.runJob)
	programs.Install("task", p.ledger.runTry)
	programs.Install("scheduled", p.ledger.runScheduled)
	programs.Install("period", p.ledger.runPeriod)
	programs.Install("executor", p.ledger.runExecutor)
	p.mesos = localmesos.ForTest(w.T, localmesos.Options{
		Agents: agents, Resources: fmt.Sprintf("cpus:%d;mem:65536;ports:[31000-31999]", coresPerAgent),
		Network: network, Program: programs.Execute, Credentials: credentials,
	})
	p.mesos.SetFaults(localmesos.Faults{Call: p.onCall, Event: p.onEvent, Delay: p.listDelay, Launch: p.onLaunch})
	return p
}

func nodeOf(p *sim.Process) *node.Node { return p.Value.(*node.Node) }

func (p *program) Start(process *sim.Process, cfg raftstore.Config) (sim.Node, error) {
	h := process.Host
	if p.NewRNG("settings").OneIn(2) {
		cfg.SnapshotInterval, cfg.SnapshotThreshold = 2*time.Second, 50
		cfg.TrailingLogs = 10
	}
	failpoint := func(ctx context.Context, name string) error {
		p.ledger.keepStates()
		p.Emit(h, "failpoint "+name)
		retry.Sleep(ctx, time.Microsecond) // so that a fault can hit before the next step
		process.WaitIfBlocked(name)
		return nil
	}
	cfg.Hooks.BeforeApply = func(raftstore.Entry) { process.WaitIfBlocked(sim.InApply) }
	cfg.Logger = slog.New(slog.NewMultiHandler(cfg.Logger.Handler(), logging.NewHandler(standardError{process}, slog.LevelInfo, false)))
	n, err := node.Start(process.Ctx, p.configure(h, node.Config{
		RESTAddr: h.ID + ":7077", WebUIAddr: h.ID + ":8081", Master: p.mesos.Addr(), Network: process.Net,
		REST: rest.Config{Auth: rest.AuthConfig{AllowUnauthenticated: true}},
		Spark: sparkconf.New(map[string]string{
			"spark.mesos.dispatcher.driverMaster": "local[1]", "spark.mesos.maxDrivers": "100000", "spark.mesos.retainedDrivers": "100000",
			"spark.mesos.dispatcher.runJobsAsNodeUser": "true",
		}),
		Env: func(string) (string, bool) { return "", false }, Failpoint: failpoint, Backends: true,
		TuneHost: func(c *apphost.Config) {
			c.Tune = func(b *backend.Config) {
				app := b.AppID
				b.Failpoint = failpoint
				b.Command = func(backend.ExecutorSpec) (*mesos.CommandInfo, error) {
					return &mesos.CommandInfo{Value: new("executor " + app)}, nil
				}
			}
		},
	}).WithRaft(cfg))
	if err != nil {
		return sim.Node{}, err
	}
	p.ledger.watch(n.State())
	p.states.Store(h, n.State())
	return sim.Node{Store: n.Store(), Close: n.Close, Crash: n.Crash, Value: n}, nil
}

// ownerLimit is how long the runbook lets submissions wait after a recovery, until the framework's owner is known.
const ownerLimit = 15 * time.Second

func (p *program) Recover(h *sim.Host, peers []raftstore.Peer) error {
	if state, started := p.states.Load(h); started {
		p.checkJobs(state.(*fsm.State).View(), false)
	}
	p.ledger.nextEra()
	defer p.ledger.nextEra()
	p.orphans = p.mesos.Frameworks()
	p.SetServeTimeout(ownerLimit)
	return raftstore.RecoverPeers(h.DataDir(), "", node.EmptyMachine(), peers)
}
