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

// RunWorkload sends commands to random nodes, without waiting for earlier ones, so that no stuck node holds up the others.
func (s *simulated[S, C, R]) RunWorkload(ctx context.Context) {
	var requests sync.WaitGroup
	defer requests.Wait()
	d := s.NewRNG("clients")
	for retry.Sleep(ctx, d.LogUniform(time.Millisecond, time.Second)) {
		h, limit := sim.Pick(d, s.Hosts()...), d.ClientTimeout()
		requests.Go(func() { _ = s.Call(h, "Do", limit, s.send) }) // faults make it fail
	}
}

func (s *simulated[S, C, R]) Probe(ctx context.Context, p *sim.Process) error {
	if err := s.send(ctx, p); err != nil {
		return fmt.Errorf("write: %w", err)
	}
	return s.nodeOf(p).Read(ctx, func(*S) {})
}

// send generates a command and sends it. It returns nil if the node has answered, even with a refusal.
func (s *simulated[S, C, R]) send(ctx context.Context, p *sim.Process) error {
	var command C
	_, err := s.nodeOf(p).ReadStale(ctx, func(state *S) {
		s.inTurn("Generate", func() { command = s.user.Generate(s.commands.Rand, state) })
	})
	if err != nil || s.Failed() {
		return err
	}
	result, err := s.nodeOf(p).Do(ctx, command)
	interrupted := ctx.Err() != nil || p.Stopping() || isFromFault(err)
	s.inTurn("Observe", func() {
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

func isFromFault(err error) bool {
	unknown := errors.Is(err, raftstore.ErrOutcomeUnknown) && !errors.Is(err, raftstore.ErrResultLost)
	return unknown || errors.Is(err, raftstore.ErrRemoved)
}

// tally counts the outcomes of the generated commands.
type tally struct {
	succeeded, interrupted int
	failed, refused        errorCount
}

type errorCount struct {
	count   int
	example string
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
		t.refused.add(command, err)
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
		t.succeeded, t.failed.count, t.failed.example, t.refused.count, t.refused.example, t.interrupted)
}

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
	// fewestCommands is what a run is topped up to if its faults were short.
	fewestCommands = 100
	// eventuallyLimit leaves room for several long backoffs.
	eventuallyLimit = 10 * time.Minute
	// longestJump makes the jumps, which double, add up to just over a year.
	longestJump = time.Second << 24
	// busyJump is how many commands end the jumps. A timer with a fixed rate would otherwise fire millions of times.
	busyJump = 500
)

// FinalCheck waits for Simulation.Eventually, and fires the remaining timers. Those come second, because an expiry can
// remove what Eventually looks for.
func (s *simulated[S, C, R]) FinalCheck() {
	for range fewestCommands - s.executed.Load() {
		_ = s.Call(s.LeadingHost(), "Do", sim.ServeTimeout, s.send) // the tally has its outcome
	}
	unmet := s.awaitEventually()
	for length := time.Second; length <= longestJump && s.hasTimers(); length *= 2 {
		commands := s.jump(length)
		if unmet != nil {
			unmet = s.eventually()
		}
		if commands > busyJump {
			break
		}
	}
	if unmet != nil && s.skipped.Load() > 0 {
		unmet = s.awaitEventually()
	}
	if unmet != nil {
		if warning := s.LatestMessage("outbox: "); warning != "" {
			unmet = fmt.Errorf("%w\n%s", unmet, warning)
		}
		s.Failf("Eventually still fails %v after the last fault and command: %v", eventuallyLimit, unmet)
	}
}

func (s *simulated[S, C, R]) awaitEventually() error {
	if s.user.Eventually == nil {
		return nil
	}
	began := time.Now()
	for {
		err := s.eventually()
		waited := time.Since(began)
		if err == nil || waited > eventuallyLimit || !s.Sleep(max(50*time.Millisecond, waited/100)) {
			return err
		}
		s.Debugf("Eventually: %v", err)
	}
}

func (s *simulated[S, C, R]) eventually() error {
	var unmet error
	err := s.read(func(state *S) {
		s.inTurn("Eventually", func() { unmet = s.user.Eventually(state) })
	})
	return errors.Join(err, unmet)
}

func (s *simulated[S, C, R]) read(visit func(*S)) error {
	return s.Call(s.LeadingHost(), "Read", sim.ServeTimeout, func(ctx context.Context, p *sim.Process) error {
		return s.nodeOf(p).Read(ctx, visit)
	})
}

func (s *simulated[S, C, R]) hasTimers() (pending bool) {
	s.WaitFor(time.Minute, "a read of the timers", func() error {
		return s.read(func(state *S) { pending = countTimers[C](reflect.ValueOf(state).Elem()) > 0 })
	})
	return pending && !s.Failed()
}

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

// jump moves all nodes' clocks ahead, and returns how many commands have followed.
func (s *simulated[S, C, R]) jump(length time.Duration) int64 {
	s.Logf("the clocks jump by %v", length)
	before := s.executed.Load()
	s.skipped.Add(int64(length))
	s.WaitFor(time.Minute, "the timers to fire", func() error { return s.Call(s.LeadingHost(), "Propose", sim.ServeTimeout, fireTimers) })
	s.Sleep(time.Second) // for the followers and Worker
	return s.executed.Load() - before
}

// fireTimers spares the minute that a leader can take to notice a jump.
func fireTimers(ctx context.Context, p *sim.Process) error {
	_, err := p.Store.ProposeLocal(ctx, []byte(typed.FireTimersEntry))
	return err
}

// withJumps makes a node's Config.Clock follow the jumps.
func (s *simulated[S, C, R]) withJumps(clock func() time.Time) func() time.Time {
	if clock == nil {
		clock = time.Now
	}
	return func() time.Time { return clock().Add(time.Duration(s.skipped.Load())) }
}
