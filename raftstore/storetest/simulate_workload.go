package storetest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// RunWorkload implements sim.Program. It sends commands to random nodes without waiting for earlier ones, so that no
// stuck node holds up the workload.
func (s *simulated[S, C, R]) RunWorkload(ctx context.Context) {
	var requests sync.WaitGroup
	defer requests.Wait()
	rng := s.NewRNG("clients")
	for retry.Sleep(ctx, rng.LogUniform(time.Millisecond, time.Second)) {
		h, timeout := sim.Pick(rng, s.Hosts()...), rng.ClientTimeout()
		requests.Go(func() { _ = s.Call(h, "Do", timeout, s.send) }) // faults make it fail
	}
}

// Probe implements sim.Program, with a generated command and a linearizable read.
func (s *simulated[S, C, R]) Probe(ctx context.Context, p *sim.Process) error {
	if err := s.send(ctx, p); err != nil {
		return fmt.Errorf("write: %w", err)
	}
	return s.nodeOf(p).Read(ctx, func(*S) {})
}

// send generates a command from the node's state, executes it, and passes the outcome to Simulation.Observe. It returns
// nil if the node has responded, even with an error of apply or a rejection.
func (s *simulated[S, C, R]) send(ctx context.Context, p *sim.Process) error {
	var command C
	_, err := s.nodeOf(p).ReadStale(ctx, func(state *S) {
		s.runCallback("Generate", func() { command = s.user.Generate(s.commands.Rand, state) })
	})
	if err != nil || s.Failed() {
		return err
	}
	result, err := s.nodeOf(p).Do(ctx, command)
	interrupted := ctx.Err() != nil || p.Stopping() || isFromFault(err)
	s.runCallback("Observe", func() {
		s.outcomes.add(command, err, interrupted)
		if s.user.Observe != nil {
			s.user.Observe(command, result, err)
		}
	})
	if interrupted {
		return err
	}
	return nil
}

// isFromFault reports whether an error of Do is the result of an injected fault, rather than of the command.
func isFromFault(err error) bool {
	unknown := errors.Is(err, raftstore.ErrOutcomeUnknown) && !errors.Is(err, raftstore.ErrResultLost)
	return unknown || errors.Is(err, raftstore.ErrRemoved)
}

// tally counts the outcomes of the generated commands, for the summary that Simulate logs.
type tally struct {
	succeeded, interrupted int
	failed, rejected       errorCount // by apply, and by raftstore before apply
}

// errorCount counts errors, and keeps the first as an example.
type errorCount struct {
	count   int
	example string // formatted for tally.String
}

func (t *tally) add(command any, err error, interrupted bool) {
	switch {
	case err == nil:
		t.succeeded++
	case errors.As(err, new(*raftstore.CommandError)):
		t.failed.add(command, err)
	case interrupted:
		t.interrupted++
	default:
		t.rejected.add(command, err)
	}
}

func (c *errorCount) add(command any, err error) {
	c.count++
	if c.example == "" {
		c.example = fmt.Sprintf(" (such as %s: %v)", describeCommand(command), err)
	}
}

func (t *tally) String() string {
	return fmt.Sprintf("%d commands succeeded, %d got an error from apply%s, %d were refused%s, and %d were interrupted by faults",
		t.succeeded, t.failed.count, t.failed.example, t.rejected.count, t.rejected.example, t.interrupted)
}

// describeCommand formats a command for a message, as abbreviated JSON.
func describeCommand(command any) string {
	if c, ok := command.(raftstore.Command); ok {
		return fmt.Sprintf("%q %s", c.Kind(), describeCommand(c.Args()))
	}
	data, err := json.Marshal(command)
	if err != nil {
		return fmt.Sprintf("a %T", command)
	}
	return fmt.Sprintf("%.200s", data)
}

const (
	// minCommands is the least number of commands in a run. FinalCheck sends more if the faults were too short for that
	// many.
	minCommands = 100
	// eventuallyTimeout is how long Simulation.Eventually may fail. It allows for several long backoffs.
	eventuallyTimeout = 10 * time.Minute
	// maxJump is the last jump of the clocks. The jumps double, and so add up to just over a year.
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
