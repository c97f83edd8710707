// Package sim runs a cluster of real nodes in virtual time, on simulated disks and a simulated network, and injects
// faults into it. It checks what holds for every program on raftstore; the Program checks the rest. DESIGN.md explains
// how it works, and how to read a failure.
package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/longlock"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simnet"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Program is what the nodes run, with its clients and its own checks.
type Program interface {
	// Start opens a node. It may change cfg first.
	Start(p *Process, cfg raftstore.Config) (Node, error)
	// RunWorkload runs the clients until ctx ends.
	RunWorkload(ctx context.Context)
	// Probe does a write and a read on a node, and fails unless both succeed before ctx ends.
	Probe(ctx context.Context, p *Process) error
	// Recover calls raftstore.RecoverPeers for a stopped node.
	Recover(h *Host, peers []raftstore.Peer) error
	// Faults returns the faults that are particular to the program.
	Faults() []Fault
	// FinalCheck makes the last checks, once the clients have stopped and the cluster is sound.
	FinalCheck()
}

// Node is a running node of a Program.
type Node struct {
	Store *raftstore.Store
	Close func(context.Context) error
	Crash func()
	Value any // for the program
}

// World is one simulated cluster. Its methods are safe for concurrent use.
type World struct {
	T   *testing.T
	Net *simnet.Network

	plan      Trial
	setup     Hardware
	program   Program
	catalog   []Fault
	dir       string
	trace     *trace
	ctx       context.Context // ends with the first failure
	cancel    context.CancelFunc
	allowance atomic.Int64   // see SetServeTimeout
	narrowed  atomic.Bool    // see Ballast
	running   sync.WaitGroup // the hosts' supervisors
	injected  atomic.Int64   // calls of Inject
	still     longlock.Mutex // see atOnce

	mu        sync.Mutex // also guards the hosts
	hosts     []*Host    // without the retired ones
	added     int        // how many hosts there have been
	traps     map[*trap]bool
	elections elections
	sound     raftstore.Status // of the leader, when the cluster last settled
	allowed   []members        // the memberships that the operator's calls can have led to since
}

// Hardware describes a cluster's hardware.
type Hardware struct {
	Nodes       int
	Latency     time.Duration // of a packet
	SyncTime    time.Duration
	SegmentSize int // 0 means the usual size
}

// DefaultHardware is a cluster of three nodes in one data center.
var DefaultHardware = Hardware{Nodes: 3, Latency: 200 * time.Microsecond, SyncTime: time.Millisecond}

// Run creates a world in virtual time, and calls script with it. The nodes are starting by then.
func Run(t *testing.T, seed uint64, setup Hardware, program func(*World) Program, script func(*World)) {
	Trial{Seed: seed}.run(t, setup, program, script)
}

func (p Trial) run(t *testing.T, setup Hardware, program func(*World) Program, script func(*World)) {
	trace := &trace{seed: p.Seed}
	defer trace.watchForHangs()()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(p.Start))
		w := &World{T: t, Net: simnet.New(p.Seed, setup.Latency), plan: p, setup: setup, dir: t.TempDir(), trace: trace}
		w.traps, w.elections = make(map[*trap]bool), newElections()
		w.ctx, w.cancel = context.WithCancel(context.Background())
		defer w.end()
		w.Logf("%+v", setup)
		w.program = program(w)
		w.catalog = slices.Concat(accidents, procedures, slips, w.program.Faults())
		w.catalog = slices.DeleteFunc(w.catalog, func(f Fault) bool { return f.LosesData && p.NoDataLoss })
		w.found()
		clients, stopClients := context.WithCancel(w.ctx)
		var working sync.WaitGroup
		working.Go(func() { w.program.RunWorkload(clients) })
		script(w)
		stopClients()
		working.Wait()
		if !w.Failed() {
			w.program.FinalCheck()
		}
	})
}

func (w *World) found() {
	var founders []raftstore.Peer
	for i := range w.setup.Nodes {
		founders = append(founders, peerNumber(i+1))
	}
	for range founders {
		w.addHost(founders)
	}
	w.allow(voters(w.Hosts()))
}

// end stops all nodes. If a goroutine outlives that, package synctest fails the test.
func (w *World) end() {
	w.cancel()
	w.trace.close()
	for _, h := range w.Hosts() {
		h.retire()
	}
	w.running.Wait()
	time.Sleep(time.Minute) // for the goroutines that only wait for a timer
	if w.T.Failed() || fullTrace {
		w.T.Log(w.trace)
	}
}

// Failf reports a broken promise, and ends the simulation. Only the first call counts.
func (w *World) Failf(format string, args ...any) {
	if w.Failed() {
		return
	}
	w.cancel()
	w.Logf("FAILED: "+format, args...)
	w.trace.close()
	if w.plan.Report != nil {
		w.plan.Report(fmt.Sprintf(format, args...))
		return
	}
	w.T.Errorf("simulation failed: "+format, args...)
}

// Failed reports whether the simulation is ending.
func (w *World) Failed() bool { return w.ctx.Err() != nil }

// must is for errors of the simulation itself.
func (w *World) must(err error) {
	if err != nil {
		w.Failf("the simulator cannot go on: %v", err)
	}
}

// Logf adds a line to the trace.
func (w *World) Logf(format string, args ...any) { w.trace.add("", fmt.Sprintf(format, args...)) }

// Debugf adds a detail to the trace. As with the nodes' messages, a failure prints only the latest.
func (w *World) Debugf(format string, args ...any) { w.trace.add("--", fmt.Sprintf(format, args...)) }

// Sleep waits, and returns false if the simulation ends first.
func (w *World) Sleep(d time.Duration) bool { return retry.Sleep(w.ctx, d) }

// WithTimeout returns a context that ends after d, or with the simulation.
func (w *World) WithTimeout(d time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(w.ctx, d)
}

// WaitFor fails the simulation unless try returns nil within the limit.
func (w *World) WaitFor(limit time.Duration, what string, try func() error) {
	began := time.Now()
	for err := try(); err != nil && w.Sleep(50*time.Millisecond); err = try() {
		if time.Since(began) > limit {
			w.Failf("waited %v for %s: %v", limit, what, err)
		}
	}
}

// atOnce calls f while every other goroutine is blocked.
func (w *World) atOnce(f func()) {
	w.still.Lock()
	defer w.still.Unlock()
	synctest.Wait()
	f()
}

// Hosts returns the hosts that belong to the cluster, or are about to.
func (w *World) Hosts() []*Host {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.hosts)
}

// Others returns all hosts except some.
func (w *World) Others(except ...*Host) []*Host {
	return slices.DeleteFunc(w.Hosts(), func(h *Host) bool { return slices.Contains(except, h) })
}

// Leader returns the process that leads in the highest term, or nil.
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

// ErrDown is the error of a call to a host whose node is not running.
var ErrDown = errors.New("the node is down")

// Call makes a call to a host's node. It checks that the call ends with its context, and that its error is about that node.
func (w *World) Call(h *Host, what string, limit time.Duration, call func(context.Context, *Process) error) error {
	p := h.Process()
	if p == nil {
		return ErrDown
	}
	intact := h.Intact()
	ctx, cancel := w.WithTimeout(limit)
	defer cancel()
	overdue := time.AfterFunc(limit+time.Millisecond, func() {
		if !p.dead.Load() {
			w.Failf("%s on %s has outlasted its context of %v", what, h, limit)
		}
	})
	err := call(ctx, p)
	overdue.Stop()
	switch {
	case p.Stopping():
	case errors.Is(err, raftstore.ErrClosed),
		errors.Is(err, raftstore.ErrRemoved) && !h.Leaving(),
		errors.Is(err, raftstore.ErrNotAdmitted) && intact:
		w.Failf("%s on %s returned an error that is not true of that node: %v", what, h, err)
	}
	return err
}

// OperatorCall is Call for an operator's action, which appears in the trace.
func (w *World) OperatorCall(h *Host, what string, limit time.Duration, call func(context.Context, *Process) error) error {
	err := w.Call(h, what, limit, call)
	w.Logf("%s on %s: %v", what, h, cmp.Or[any](err, "done"))
	return err
}

// CheckServing fails the simulation unless each host serves a write and a read within the limit.
func (w *World) CheckServing(limit time.Duration, hosts ...*Host) {
	w.checkEach(limit, "to serve", hosts, w.program.Probe)
}

func (w *World) checkEach(limit time.Duration, what string, hosts []*Host, serve func(context.Context, *Process) error) {
	deadline := time.Now().Add(limit)
	var calls sync.WaitGroup
	for _, h := range hosts {
		calls.Go(func() {
			w.WaitFor(limit, h.ID+" "+what, func() error { return w.Call(h, "a request", time.Until(deadline), serve) })
		})
	}
	calls.Wait()
}
