package storetest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/inside"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// simulated adapts a user's Simulation to sim.Program, for one run. This file has its nodes and faults,
// simulate_workload.go its clients, and simulate_final_check.go its final check.
type simulated[S, C, R any] struct {
	*sim.World
	user        Simulation[S, C, R]
	tune        func(*raftstore.Config) // applies the settings that the seed has chosen
	keyFile     string                  // empty unless the seed has chosen encryption
	determinism *determinismCheck
	era         atomic.Pointer[era] // replaced by each recovery
	executed    atomic.Int64        // how many commands the cluster has executed
	clockOffset atomic.Int64        // the time.Duration by which the nodes' clocks have jumped

	callbackMu syncutil.Mutex // held during the user's callbacks; guards the fields below
	commandRNG sim.RNG        // for Simulation.Generate
	outcomes   *tally         // shared by all runs
}

// era holds what the nodes have executed since the latest recovery. A recovery can reuse log indexes, so it begins a
// new era.
type era struct {
	history history
	check   stateCheck
}

// newSimulated returns the program for the world w, and calls Simulation.Begin.
func newSimulated[S, C, R any](user Simulation[S, C, R], w *sim.World, calendar *sim.Calendar, outcomes *tally) sim.Program {
	s := &simulated[S, C, R]{World: w, user: user, commandRNG: w.NewRNG("commands"), outcomes: outcomes}
	s.determinism = &determinismCheck{calendar: calendar, rng: w.NewRNG("rehearsals")}
	s.tune, s.keyFile = w.RandomSettings()
	s.era.Store(new(era))
	if user.Begin != nil {
		s.runCallback("Begin", user.Begin)
	}
	return s
}

// runCallback runs call, which invokes the user's callback of the given name. It serializes the callbacks, turns a
// panic into a failure, and does nothing once the simulation has failed.
func (s *simulated[S, C, R]) runCallback(name string, call func()) {
	s.callbackMu.Lock()
	defer s.callbackMu.Unlock()
	defer failOnPanic(s.World, name)
	if !s.Failed() {
		call()
	}
}

// onHost returns the program's cfg with all settings that depend on its environment taken from host, the Config of a
// simulated host.
func onHost(cfg, host raftstore.Config) raftstore.Config {
	cfg.NodeID, cfg.Peers = host.NodeID, host.Peers
	cfg.BindAddr, cfg.AdvertiseAddr = host.BindAddr, host.AdvertiseAddr
	cfg.Transport, cfg.TLS = host.Transport, host.TLS
	cfg.DataDir, cfg.EncryptionKeyFile = host.DataDir, host.EncryptionKeyFile
	cfg.Logger, cfg.Registerer = host.Logger, host.Registerer
	cfg.Clock, cfg.Hooks = host.Clock, host.Hooks
	cfg.Able, cfg.Fit = host.Able, host.Fit
	// The simulator's time limits assume the default timers.
	cfg.Profile, cfg.DisableCrashDetector = host.Profile, host.DisableCrashDetector
	cfg.CommitTimeout, cfg.DiskDeadline = host.CommitTimeout, host.DiskDeadline
	return cfg
}

// Start implements sim.Program. It opens a Replicated with the user's apply function, and starts Simulation.Worker
// beside it.
func (s *simulated[S, C, R]) Start(p *sim.Process, host raftstore.Config) (sim.Node, error) {
	if s.Failed() {
		return sim.Node{}, context.Canceled
	}
	cfg := onHost(s.user.Config, host)
	if memory := s.user.Config.Hooks.Memory; memory != nil {
		cfg.Hooks.Memory = memory
	}
	s.tune(&cfg)
	cfg.Clock = s.withJumps(cfg.Clock)
	cfg.Hooks.Inspect = s.newInspectHook(cfg.NodeID)
	node, err := raftstore.Replicate(p.Ctx, cfg, s.apply)
	if err != nil {
		return sim.Node{}, err
	}
	if s.user.Worker != nil {
		go s.runWorker(p, node)
	}
	go func() { // it returns when the process ends
		_ = node.RunWhileLeader(p.Ctx, func(ctx context.Context, _ uint64) error {
			for retry.Sleep(ctx, time.Second) {
				held, _ := inside.Unwrap(node).Machine.HeldMessages(ctx) // the simulation's own crashes are not a message's fault
				blamed := slices.ContainsFunc(held, func(a typed.Attempts) bool { return len(a.Open) > 0 })
				if (node.Status().Pause == "" && !blamed) || s.resume(ctx, node.Store) == nil {
					<-ctx.Done() // the next restore or recovery begins another epoch
				}
			}
			return nil
		})
	}()
	return sim.Node{Store: node.Store, Close: node.Close, Crash: node.Crash, Value: node}, nil
}

// resume ends a pause as an operator does.
func (s *simulated[S, C, R]) resume(ctx context.Context, node *raftstore.Store) error {
	plan, err := node.PlanResume(ctx)
	if err != nil {
		return err
	}
	var drop []string
	if s.user.BeforeResume != nil {
		s.runCallback("BeforeResume", func() { drop = s.user.BeforeResume(plan) })
	}
	if _, err := node.DropMessages(ctx, drop...); err != nil {
		return err
	}
	return node.Resume(ctx, plan.Pause)
}

// nodeOf returns the node that Start has opened for p.
func (s *simulated[S, C, R]) nodeOf(p *sim.Process) *raftstore.Replicated[S, C, R] {
	return p.Value.(*raftstore.Replicated[S, C, R])
}

// runWorker runs Simulation.Worker for one process. An error only fails the simulation if the node is still a running
// member.
func (s *simulated[S, C, R]) runWorker(p *sim.Process, node *raftstore.Replicated[S, C, R]) {
	defer failOnPanic(s.World, "Worker")
	err := s.user.Worker(p.Ctx, node)
	ending := p.Ctx.Err() != nil || node.Err() != nil || errors.Is(err, raftstore.ErrRemoved)
	if err != nil && !ending {
		s.Failf("Worker has failed on %s while that node was running: %v", p.Host, err)
	}
}

// Recover implements sim.Program.
func (s *simulated[S, C, R]) Recover(h *sim.Host, peers []raftstore.Peer) error {
	defer failOnPanic(s.World, "a recovery")
	s.era.Store(new(era))
	return raftstore.RecoverPeers(h.DataDir(), s.keyFile, raftstore.MachineFor(s.user.Config, s.apply), peers)
}

// Faults implements sim.Program. A restore is the only fault that it adds.
func (s *simulated[S, C, R]) Faults() []sim.Fault {
	return []sim.Fault{{Name: "restore", Procedure: true, LosesData: true, Inject: s.restore}}
}

// restore takes a backup, lets the workload go on, and then restores the backup.
func (s *simulated[S, C, R]) restore(inj sim.Injection) {
	var archive bytes.Buffer
	err := s.OperatorCall(sim.Pick(inj.RNG, s.Hosts()...), "backup", 5*time.Second, func(ctx context.Context, p *sim.Process) error {
		return p.Store.SaveSnapshot(ctx, &archive)
	})
	if err != nil {
		return
	}
	s.Sleep(time.Second + inj.Duration)
	_ = inj.Restore(&archive) // the program must be right whether or not it takes effect
	s.CheckServing(2*time.Minute, inj.Victim)
	s.Sleep(time.Second)
}

const (
	// reloadingNode is the node that reloads its state from a snapshot after each command.
	reloadingNode = "n2"
	// nodesAdvice is the remedy for a difference between nodes. It begins with the causes that the determinismCheck can
	// miss.
	nodesAdvice = "apply probably reads a global variable, or a field tagged `json:\"-\"` that Config.Setup doesn't rebuild " +
		"after a restart; otherwise, look for map order, randomness or the clock"
)

// newInspectHook returns the raftstore.Hooks.Inspect for a new process of a node.
func (s *simulated[S, C, R]) newInspectHook(node string) func(any) {
	currentEra := s.era.Load()
	in := &inspector{
		node: node, history: &currentEra.history, claim: currentEra.check.claim,
		opts:    &Options{ErrorsWithChanges: s.user.ErrorsWithChanges, CheckErrors: s.user.CheckErrors},
		reloads: node == reloadingNode, advice: nodesAdvice, fail: func(message string) { s.Failf("%s", message) },
	}
	in.checkDeterminism = func(e execution, call typed.ApplyCall) {
		s.executed.Add(1)
		s.determinism.check(in, e, call)
	}
	in.invariant = func(state any) (err error) {
		s.runCallback("Invariant", func() { err = s.user.Invariant(state.(*S)) })
		return err
	}
	return func(call any) {
		if !s.Failed() {
			in.inspect(call)
		}
	}
}

// apply is the apply function that the nodes run. It calls the user's, turns a panic into a failure, and passes the
// outcome to the determinismCheck. It cannot leave this to the inspector, because background snapshots and recoveries
// call apply without one.
func (s *simulated[S, C, R]) apply(state *S, command C) (result R, err error) {
	defer func() {
		cause := recover()
		if cause != nil {
			err = fmt.Errorf("apply panicked on the command %s: %v; that would stop every node, so return an error instead. "+
				"If it needs a map or a cache, create that in Config.Setup%s", describeCommand(command), cause, panicSite())
		}
		s.determinism.record(applyOutcome{state, result, err}, func() { _, _ = s.user.Apply(state, command) })
		if cause != nil {
			s.determinism.whenIdle(func() { s.Failf("%v", err) })
		}
	}()
	return s.user.Apply(state, command)
}

// failOnPanic turns a panic in the user's function of the given name into a failure. It must be deferred directly, so
// that it can recover.
func failOnPanic(w *sim.World, name string) {
	if cause := recover(); cause != nil {
		w.Failf("%s panicked: %v%s", name, cause, panicSite())
	}
}

// panicSite returns the source positions of the user's frames between this package and a panic, one per line. The
// deferred function that recovers must call it directly.
func panicSite() string {
	calls := make([]uintptr, 16)
	frames := runtime.CallersFrames(calls[:runtime.Callers(3, calls)]) // skips Callers, panicSite and its caller
	var site strings.Builder
	for {
		frame, more := frames.Next()
		if !more || strings.Contains(frame.Function, "/raftstore/storetest.") {
			return site.String()
		}
		if !strings.HasPrefix(frame.Function, "runtime.") {
			fmt.Fprintf(&site, "\n\t%s:%d", frame.File, frame.Line)
		}
	}
}
