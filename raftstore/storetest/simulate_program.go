package storetest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/longlock"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// simulated is the sim.Program for one run of a Simulation.
type simulated[S, C, R any] struct {
	*sim.World
	user      Simulation[S, C, R]
	tune      func(*raftstore.Config)
	keyFile   string
	rehearsal *rehearsal
	era       atomic.Pointer[era]
	executed  atomic.Int64 // how many commands the cluster has executed
	skipped   atomic.Int64 // the time.Duration by which the nodes' clocks have jumped

	turn     longlock.Mutex // held during the user's callbacks; guards the rest
	commands sim.RNG
	outcomes *tally
}

// era is what the nodes have executed since the latest recovery, after which log indexes can be used again.
type era struct {
	history history
	check   stateCheck
}

func newSimulated[S, C, R any](user Simulation[S, C, R], w *sim.World, calendar *sim.Calendar, outcomes *tally) sim.Program {
	s := &simulated[S, C, R]{World: w, user: user, commands: w.NewRNG("commands"), outcomes: outcomes}
	s.rehearsal = &rehearsal{calendar: calendar, dice: w.NewRNG("rehearsals")}
	s.tune, s.keyFile = w.RandomSettings()
	s.era.Store(new(era))
	if user.Begin != nil {
		s.inTurn("Begin", user.Begin)
	}
	return s
}

// inTurn makes a call to one of the user's callbacks.
func (s *simulated[S, C, R]) inTurn(name string, call func()) {
	s.turn.Lock()
	defer s.turn.Unlock()
	defer failOnPanic(s.World, name)
	if !s.Failed() {
		call()
	}
}

// onHost replaces the settings of a program that belong to its surroundings with those of a simulated host.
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

func (s *simulated[S, C, R]) Start(p *sim.Process, host raftstore.Config) (sim.Node, error) {
	if s.Failed() {
		return sim.Node{}, context.Canceled
	}
	cfg := onHost(s.user.Config, host)
	s.tune(&cfg)
	cfg.Clock = s.withJumps(cfg.Clock)
	cfg.Hooks.Inspect = s.inspect(cfg.NodeID)
	node, err := raftstore.Replicate(p.Ctx, cfg, s.apply)
	if err != nil {
		return sim.Node{}, err
	}
	if s.user.Worker != nil {
		go s.runWorker(p, node)
	}
	return sim.Node{Store: node.Store, Close: node.Close, Crash: node.Crash, Value: node}, nil
}

func (s *simulated[S, C, R]) nodeOf(p *sim.Process) *raftstore.Replicated[S, C, R] {
	return p.Value.(*raftstore.Replicated[S, C, R])
}

func (s *simulated[S, C, R]) runWorker(p *sim.Process, node *raftstore.Replicated[S, C, R]) {
	defer failOnPanic(s.World, "Worker")
	err := s.user.Worker(p.Ctx, node)
	ending := p.Ctx.Err() != nil || node.Err() != nil || errors.Is(err, raftstore.ErrRemoved)
	if err != nil && !ending {
		s.Failf("Worker has failed on %s while that node was running: %v", p.Host, err)
	}
}

func (s *simulated[S, C, R]) Recover(h *sim.Host, peers []raftstore.Peer) error {
	defer failOnPanic(s.World, "a recovery")
	s.era.Store(new(era))
	return raftstore.RecoverPeers(h.DataDir(), s.keyFile, raftstore.MachineFor(s.user.Config, s.apply), peers)
}

func (s *simulated[S, C, R]) Faults() []sim.Fault {
	return []sim.Fault{{Name: "restore", Procedure: true, LosesData: true, Inject: s.restore}}
}

// restore takes a backup, goes on, and restores it.
func (s *simulated[S, C, R]) restore(strike sim.Injection) {
	var archive bytes.Buffer
	err := s.OperatorCall(sim.Pick(strike.RNG, s.Hosts()...), "backup", 5*time.Second, func(ctx context.Context, p *sim.Process) error {
		return p.Store.SaveSnapshot(ctx, &archive)
	})
	if err != nil {
		return
	}
	s.Sleep(time.Second + strike.Duration)
	_ = strike.Restore(&archive) // the program must be right whether or not it takes effect
	s.CheckServing(2*time.Minute, strike.Victim)
	s.Sleep(time.Second)
}

const (
	// reloadingNode restarts from a snapshot after each command.
	reloadingNode = "n2"
	// nodesAdvice begins with the causes that a rehearsal can miss.
	nodesAdvice = "apply probably reads a global variable, or a field tagged `json:\"-\"` that Config.Setup doesn't rebuild " +
		"after a restart; otherwise, look for map order, randomness or the clock"
)

// inspect returns the raftstore.Hooks.Inspect for one process.
func (s *simulated[S, C, R]) inspect(node string) func(any) {
	era := s.era.Load()
	in := &inspector{
		node: node, history: &era.history, claim: era.check.claim, opts: &Options{CheckErrors: s.user.CheckErrors},
		reloads: node == reloadingNode, advice: nodesAdvice, fail: func(message string) { s.Failf("%s", message) },
	}
	in.rehearse = func(e execution, call typed.ApplyCall) {
		s.executed.Add(1)
		s.rehearsal.check(in, e, call)
	}
	in.invariant = func(state any) (err error) {
		s.inTurn("Invariant", func() { err = s.user.Invariant(state.(*S)) })
		return err
	}
	return func(call any) {
		if !s.Failed() {
			in.inspect(call)
		}
	}
}

// apply wraps the user's function. Background snapshots and recoveries call it too, without an inspector.
func (s *simulated[S, C, R]) apply(state *S, command C) (result R, err error) {
	defer func() {
		why := recover()
		if why != nil {
			err = fmt.Errorf("apply panicked on the command %s: %v; that would stop every node, so return an error instead. "+
				"If it needs a map or a cache, create that in Config.Setup%s", describeCommand(command), why, panicSite())
		}
		s.rehearsal.note(attempt{state, result, err}, func() { _, _ = s.user.Apply(state, command) })
		if why != nil {
			s.rehearsal.afterward(func() { s.Failf("%v", err) })
		}
	}()
	return s.user.Apply(state, command)
}

// failOnPanic must be deferred.
func failOnPanic(w *sim.World, name string) {
	if why := recover(); why != nil {
		w.Failf("%s panicked: %v%s", name, why, panicSite())
	}
}

// panicSite returns the calls between this package and a panic. It is for the deferred function that recovers.
func panicSite() string {
	calls := make([]uintptr, 16)
	frames := runtime.CallersFrames(calls[:runtime.Callers(3, calls)])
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
