package storetest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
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
