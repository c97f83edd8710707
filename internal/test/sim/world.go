// Package sim runs a cluster of real nodes in virtual time, on simulated disks and a simulated network, and injects
// faults into it. It checks what holds for every program on raftstore; the Program checks the rest. DESIGN.md explains
// how it works, and how to read a failure.
package sim

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simnet"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Program is the part of a simulation that is specific to one user of raftstore: the state machine that the nodes run,
// the workload of their clients, and its own faults and checks.
type Program interface {
	// Start opens the node of a new process. It may change cfg first.
	Start(p *Process, cfg raftstore.Config) (Node, error)
	// RunWorkload runs the clients until ctx ends. It is called once, on a goroutine of its own.
	RunWorkload(ctx context.Context)
	// Probe does a write and a read on a node, and fails unless both succeed before ctx ends.
	Probe(ctx context.Context, p *Process) error
	// Recover calls raftstore.RecoverPeers for a stopped node.
	Recover(h *Host, peers []raftstore.Peer) error
	// Faults returns the faults that are particular to the program.
	Faults() []Fault
	// FinalCheck makes the last checks, once the workload has stopped and all faults are healed.
	FinalCheck()
}

// Node is a running node of a Program.
type Node struct {
	Store *raftstore.Store            // the node's store, on which the world runs its checks
	Close func(context.Context) error // shuts the node down gracefully
	Crash func()                      // ends the node without a handover or a flush
	Value any                         // whatever the Program needs to find the node again
}

// World is one simulated cluster: its hosts, the network between them, and the trace of what has happened. Its methods
// are safe for concurrent use.
type World struct {
	T   *testing.T
	Net *simnet.Network

	trial        Trial
	hardware     Hardware
	program      Program
	catalog      []Fault // all faults that can be injected; seeds pick them by position
	dir          string  // holds the hosts' disks
	trace        *trace
	ctx          context.Context // ends with the first failure, or with the simulation
	cancel       context.CancelFunc
	serveTimeout atomic.Int64   // a time.Duration for the current round, or 0; see SetServeTimeout
	needsPadding atomic.Bool    // a link drops large packets in the current round; see Padding
	supervisors  sync.WaitGroup // one goroutine for each host
	injections   atomic.Int64   // counts the calls of Inject, to give each its own RNG
	quiesceMu    syncutil.Mutex // serializes whileQuiescent

	// mu guards the fields below, and the mutable fields of all hosts. It is never held while time passes.
	mu             sync.Mutex
	hosts          []*Host               // without the retired ones
	hostsAdded     int                   // including the retired ones, so that no ID is used twice
	waiters        map[*eventWaiter]bool // the pending calls of AwaitEvent
	elections      elections
	lastHealthy    raftstore.Status // the leader's status at the end of the latest AwaitHealthy
	allowedMembers []members        // the memberships that the operator's calls can have led to since then
}

// Hardware describes a cluster's hardware.
type Hardware struct {
	Nodes       int           // the number of initial voters
	Latency     time.Duration // a packet takes between this and twice as long
	SyncTime    time.Duration // a sync takes between this and twice as long
	SegmentSize int           // the size of the log's files, in bytes; 0 means the production size
}

// DefaultHardware is a cluster of three nodes in one data center.
var DefaultHardware = Hardware{Nodes: 3, Latency: 200 * time.Microsecond, SyncTime: time.Millisecond}

// Run creates a world in virtual time, and calls script with it while the workload runs. The nodes are still starting
// when script is called. Use Run for scripted scenarios, and RunSeeds for random faults.
func Run(t *testing.T, seed uint64, hardware Hardware, program func(*World) Program, script func(*World)) {
	Trial{Seed: seed}.run(t, hardware, program, script)
}

// run creates the world in a synctest bubble, runs script beside the program's workload, and makes the final check.
func (tr Trial) run(t *testing.T, hardware Hardware, program func(*World) Program, script func(*World)) {
	trace := &trace{seed: tr.Seed}
	defer trace.watchForHangs()()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(tr.Start))
		w := &World{
			T: t, Net: simnet.New(tr.Seed, hardware.Latency), trial: tr, hardware: hardware, dir: t.TempDir(), trace: trace,
		}
		w.waiters = make(map[*eventWaiter]bool)
		w.elections = newElections()
		w.ctx, w.cancel = context.WithCancel(context.Background())
		defer w.shutdown()
		w.Logf("%+v", hardware)
		w.program = program(w)
		w.catalog = slices.Concat(basicFaults, procedures, operatorMistakes, w.program.Faults())
		w.catalog = slices.DeleteFunc(w.catalog, func(f Fault) bool { return f.LosesData && tr.NoDataLoss })
		w.bootstrap()
		clientsCtx, stopClients := context.WithCancel(w.ctx)
		var working sync.WaitGroup
		working.Go(func() { w.program.RunWorkload(clientsCtx) })
		script(w)
		stopClients()
		working.Wait()
		if !w.Failed() {
			w.program.FinalCheck()
		}
	})
}

// bootstrap starts the initial voters.
func (w *World) bootstrap() {
	var initialVoters []raftstore.Peer
	for i := range w.hardware.Nodes {
		initialVoters = append(initialVoters, peerNumber(i+1))
	}
	for range initialVoters {
		w.addHost(initialVoters)
	}
	w.allowMembers(allVoters(w.Hosts()))
}

// shutdown stops all nodes, and prints the trace if the test has failed. If a goroutine outlives the nodes, package
// synctest fails the test.
func (w *World) shutdown() {
	w.cancel()
	w.trace.close()
	for _, h := range w.Hosts() {
		h.retire()
	}
	w.supervisors.Wait()
	time.Sleep(time.Minute) // let the goroutines end that are only waiting for a timer
	if w.T.Failed() || fullTrace {
		w.T.Log(w.trace)
	}
}

// Failf reports a violated check, and ends the simulation. Later calls do nothing. Unlike testing.T.Fatalf, it returns,
// so it may be called from any goroutine.
func (w *World) Failf(format string, args ...any) {
	if w.Failed() {
		return
	}
	w.cancel()
	w.Logf("FAILED: "+format, args...)
	w.trace.close()
	if w.trial.Report != nil {
		w.trial.Report(fmt.Sprintf(format, args...))
		return
	}
	w.T.Errorf("simulation failed: "+format, args...)
}

// Failed reports whether the simulation has failed or is shutting down.
func (w *World) Failed() bool { return w.ctx.Err() != nil }

// must fails the simulation on an error of the simulator itself, as opposed to one of the code under test.
func (w *World) must(err error) {
	if err != nil {
		w.Failf("the simulator cannot go on: %v", err)
	}
}

// Logf adds a line to the trace.
func (w *World) Logf(format string, args ...any) { w.trace.add("", fmt.Sprintf(format, args...)) }

// Debugf adds a minor detail to the trace. As with the nodes' messages, a failure prints only the latest of these
// lines.
func (w *World) Debugf(format string, args ...any) { w.trace.add("--", fmt.Sprintf(format, args...)) }

// Sleep waits for d, and returns false if the simulation ends first.
func (w *World) Sleep(d time.Duration) bool { return retry.Sleep(w.ctx, d) }

// WithTimeout returns a context that ends after d, or with the simulation.
func (w *World) WithTimeout(d time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(w.ctx, d)
}

// WaitFor polls try until it returns nil, and fails the simulation if that takes longer than timeout. what describes
// the condition in the failure message.
func (w *World) WaitFor(timeout time.Duration, what string, try func() error) {
	began := time.Now()
	for err := try(); err != nil && w.Sleep(50*time.Millisecond); err = try() {
		if time.Since(began) > timeout {
			w.Failf("waited %v for %s: %v", timeout, what, err)
		}
	}
}

// whileQuiescent calls f while every other goroutine of the bubble is blocked, so that f appears atomic to the nodes.
// Calls are serialized because synctest.Wait must not be called concurrently.
func (w *World) whileQuiescent(f func()) {
	w.quiesceMu.Lock()
	defer w.quiesceMu.Unlock()
	synctest.Wait()
	f()
}

// Hosts returns the hosts that belong to the cluster, or are about to.
func (w *World) Hosts() []*Host {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.hosts)
}

// Others returns all hosts except the given ones.
func (w *World) Others(except ...*Host) []*Host {
	return slices.DeleteFunc(w.Hosts(), func(h *Host) bool { return slices.Contains(except, h) })
}

// Leader returns the process that leads in the highest term, or nil. A deposed leader may not know yet that it has been
// replaced, so several processes can claim to lead.
func (w *World) Leader() (leader *Process) {
	var highest uint64
	for _, h := range w.Hosts() {
		if p := h.Process(); p != nil && p.Store.IsLeader() {
			if _, term, _ := p.Store.Leader(); term > highest {
				leader, highest = p, term
			}
		}
	}
	return leader
}

// LeadingHost returns the leader's host, or the first one if there is no leader.
func (w *World) LeadingHost() *Host {
	if leader := w.Leader(); leader != nil {
		return leader.Host
	}
	return w.Hosts()[0]
}

// Follower returns a host that does not lead.
func (w *World) Follower() *Host { return w.Others(w.LeadingHost())[0] }
