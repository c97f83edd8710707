package storetest

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// This file has the end of a simulation's run: it waits for Simulation.Eventually, and makes the clocks jump to fire the
// remaining timers.

const (
	// minCommands is the minimum number of commands in a run. FinalCheck sends more if the faults were too short for that
	// many.
	minCommands = 100
	// eventuallyTimeout is how long Simulation.Eventually may fail. It allows for several long backoffs.
	eventuallyTimeout = 10 * time.Minute
	// maxJump is the longest jump of the clocks. The jumps double, and so add up to just over a year.
	maxJump = time.Second << 24
	// maxCommandsPerJump ends the jumps once one of them causes more commands. A timer with a fixed rate would
	// otherwise fire millions of times.
	maxCommandsPerJump = 500
)

// FinalCheck implements sim.Program. It waits for Simulation.Eventually, and then makes the clocks jump to fire the
// remaining timers. The timers come second, because an expiry can remove what Eventually looks for. If Eventually still
// fails after the jumps, it gets another eventuallyTimeout.
func (s *simulated[S, C, R]) FinalCheck() {
	for range minCommands - s.executed.Load() {
		_ = s.Call(s.LeadingHost(), "Do", sim.ServeTimeout, s.send) // the tally has its outcome
	}
	unmet := s.awaitEventually()
	for length := time.Second; length <= maxJump && s.hasTimers(); length *= 2 {
		commands := s.jump(length)
		if unmet != nil {
			unmet = s.eventually()
		}
		if commands > maxCommandsPerJump {
			break
		}
	}
	if unmet != nil && s.clockOffset.Load() > 0 {
		unmet = s.awaitEventually()
	}
	if unmet != nil {
		// A delivery that keeps failing is a likely cause.
		if warning := s.LatestMessage("outbox: "); warning != "" {
			unmet = fmt.Errorf("%w\n%s", unmet, warning)
		}
		s.Failf("Eventually still fails %v after the last fault and command: %v", eventuallyTimeout, unmet)
	}
}

// awaitEventually polls Simulation.Eventually for up to eventuallyTimeout, and returns its last error.
func (s *simulated[S, C, R]) awaitEventually() error {
	if s.user.Eventually == nil {
		return nil
	}
	began := time.Now()
	for {
		err := s.eventually()
		waited := time.Since(began)
		if err == nil || waited > eventuallyTimeout || !s.Sleep(max(50*time.Millisecond, waited/100)) {
			return err
		}
		s.Debugf("Eventually: %v", err)
	}
}

// eventually calls Simulation.Eventually once, with the latest state.
func (s *simulated[S, C, R]) eventually() error {
	var unmet error
	err := s.read(func(state *S) {
		s.runCallback("Eventually", func() { unmet = s.user.Eventually(state) })
	})
	return errors.Join(err, unmet)
}

// read makes a linearizable read on the leader.
func (s *simulated[S, C, R]) read(visit func(*S)) error {
	return s.Call(s.LeadingHost(), "Read", sim.ServeTimeout, func(ctx context.Context, p *sim.Process) error {
		return s.nodeOf(p).Read(ctx, visit)
	})
}

// hasTimers reports whether the latest state has pending timers.
func (s *simulated[S, C, R]) hasTimers() (pending bool) {
	s.WaitFor(time.Minute, "a read of the timers", func() error {
		return s.read(func(state *S) { pending = countTimers[C](reflect.ValueOf(state).Elem()) > 0 })
	})
	return pending && !s.Failed()
}

// countTimers returns the number of pending timers in the exported fields of state that have the type
// raftstore.Timers[C].
func countTimers[C any](state reflect.Value) (count int) {
	if state.Kind() != reflect.Struct {
		return 0
	}
	for field, value := range state.Fields() {
		if field.IsExported() && field.Type == reflect.TypeFor[raftstore.Timers[C]]() {
			count += len(value.Addr().Interface().(*raftstore.Timers[C]).Pending)
		}
	}
	return count
}

// jump moves all nodes' clocks ahead by length, fires the timers that are then due, and returns how many commands were
// executed as a result.
func (s *simulated[S, C, R]) jump(length time.Duration) int64 {
	s.Logf("the clocks jump by %v", length)
	before := s.executed.Load()
	s.clockOffset.Add(int64(length))
	s.WaitFor(time.Minute, "the timers to fire", func() error { return s.Call(s.LeadingHost(), "Propose", sim.ServeTimeout, fireTimers) })
	s.Sleep(time.Second) // for the followers and Worker
	return s.executed.Load() - before
}

// fireTimers proposes the entry that fires due timers. Without it, the leader could take a minute to notice a jump.
func fireTimers(ctx context.Context, p *sim.Process) error {
	_, err := p.Store.ProposeLocal(ctx, []byte(typed.FireTimersEntry))
	return err
}

// withJumps wraps a node's Config.Clock, which may be nil, so that it follows the jumps.
func (s *simulated[S, C, R]) withJumps(clock func() time.Time) func() time.Time {
	if clock == nil {
		clock = time.Now
	}
	return func() time.Time { return clock().Add(time.Duration(s.clockOffset.Load())) }
}
