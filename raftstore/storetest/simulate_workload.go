package storetest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// This file has the clients of a simulation, which send generated commands and count their outcomes.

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
		s.runCallback("Generate", func() { command = s.user.Generate(s.commandRNG.Rand, state) })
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

// add counts the outcome of one command. interrupted means that a fault or a timeout has cut the call short.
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
