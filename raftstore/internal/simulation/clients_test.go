package simulation

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

const maxReminder = 3 * time.Second

func (p *program) newCommand() command { return command{order{ID: fmt.Sprint("c", p.commands.Add(1))}} }

// RunWorkload starts requests on random nodes, without waiting for earlier ones, so that no stuck node holds up the others.
func (p *program) RunWorkload(ctx context.Context) {
	var requests sync.WaitGroup
	defer requests.Wait()
	requests.Go(func() { p.testDeposedLeaders(ctx) })
	rng := p.NewRNG("clients")
	for retry.Sleep(ctx, rng.LogUniform(time.Millisecond, 300*time.Millisecond)) {
		request := sim.Pick(rng, p.sendOne, p.sendOne, p.sendOne, p.sendMany, p.sendWithKey, p.readOnce, p.readOnce, p.watch)
		if p.inFormat1.Load() { // a format1Node has no other methods
			request = sim.Pick(rng, p.sendOne, p.sendWithKey)
		}
		own := rng.Fork()
		requests.Go(func() { request(sim.Pick(own, p.Hosts()...), own) })
	}
}

// testDeposedLeaders reads from each new leader at once. It also writes there, and then reads from all other nodes, one
// of which may still believe that it leads.
func (p *program) testDeposedLeaders(ctx context.Context) {
	var requests sync.WaitGroup
	defer requests.Wait()
	for {
		winner := p.AwaitEvent(ctx, "entering leader state", nil)
		if winner == nil {
			return
		}
		requests.Go(func() { p.call(winner, "Read", time.Second, p.read) })
		requests.Go(func() {
			p.call(winner, "Do and Read", time.Second, p.Probe)
			for _, h := range p.Others(winner) {
				requests.Go(func() { p.call(h, "Read", time.Second, p.read) })
			}
		})
	}
}

// call makes a call that retries by itself, so a running member may only give up when the context ends.
func (p *program) call(h *sim.Host, what string, limit time.Duration, f func(context.Context, *sim.Process) error) {
	restores, deadline := p.restores.Load(), time.Now().Add(limit)
	_ = p.Call(h, what, limit, func(ctx context.Context, process *sim.Process) error { // f and this function check the error
		err := f(ctx, process)
		// A restore replaces the record of which commands were executed.
		restored := p.restoredSince(restores)
		excused := process.Stopping() || errors.Is(err, raftstore.ErrRemoved) || (restored && errors.Is(err, raftstore.ErrOutcomeUnknown))
		if err != nil && time.Now().Before(deadline) && !excused {
			p.Failf("%s on %s gave up %v early: %v", what, h, time.Until(deadline), err)
		}
		return err
	})
}

func (p *program) do(ctx context.Context, process *sim.Process, c command) (transition, error) {
	t, err := nodeOf(process).Do(ctx, c)
	p.history.answered(c.ID, t, err)
	return t, err
}

func (p *program) read(ctx context.Context, process *sim.Process) error {
	check := p.history.beginRead(process.Host.ID)
	return nodeOf(process).Read(ctx, func(s *state) { check(s.Digest) })
}

func (p *program) readOnce(h *sim.Host, rng sim.RNG) { p.call(h, "Read", rng.ClientTimeout(), p.read) }

// sendOne sends a command, and reads from any node as soon as it is acknowledged.
func (p *program) sendOne(h *sim.Host, rng sim.RNG) {
	c := p.newCommand()
	c.Ballast = strings.Repeat("b", sim.Pick(rng, 0, 0, 1500)) // a write of several sectors can tear
	if rng.OneIn(4) {
		c.Remind = rng.LogUniform(time.Millisecond, maxReminder)
	}
	p.call(h, "Do", rng.ClientTimeout(), func(ctx context.Context, process *sim.Process) error {
		_, err := p.do(ctx, process, c)
		return err
	})
	p.readOnce(sim.Pick(rng, p.Hosts()...), rng)
}

func (p *program) sendMany(h *sim.Host, rng sim.RNG) {
	p.doAll(h, rng.ClientTimeout(), 2+rng.IntN(5), 0)
}

// flood fills several batches at once, by their bytes or by their number of commands.
func (p *program) flood(inj sim.Injection) {
	count, size := 4, 200_000
	if inj.RNG.OneIn(4) {
		count, size = 1500, 0
	}
	var callers sync.WaitGroup
	for range 4 {
		callers.Go(func() { p.doAll(inj.Victim, inj.Duration, count, size) })
	}
	callers.Wait()
}

func (p *program) doAll(h *sim.Host, limit time.Duration, count, size int) {
	commands := make([]command, count)
	for i := range commands {
		commands[i] = p.newCommand()
		commands[i].Ballast = strings.Repeat("b", size)
	}
	restores := p.restores.Load()
	p.call(h, "DoAll", limit, func(ctx context.Context, process *sim.Process) error {
		outcomes, err := nodeOf(process).DoAll(ctx, commands)
		var previous digest
		for i, o := range outcomes {
			p.history.answered(commands[i].ID, o.Result, o.Err)
			if o.Err != nil || p.Failed() || p.restoredSince(restores) {
				continue
			}
			if !p.history.includes(o.Result.To, previous) {
				p.Failf("DoAll on %s executed %s out of order", h, commands[i].ID)
			}
			previous = o.Result.To
		}
		return err
	})
}

// restoredSince reports whether a restore has been under way since program.restores had this value.
func (p *program) restoredSince(restores int64) bool {
	return restores%2 == 1 || restores != p.restores.Load()
}

// sendWithKey repeats a command on several nodes. The history notices if it is executed twice.
func (p *program) sendWithKey(h *sim.Host, rng sim.RNG) {
	c := p.newCommand()
	for range 2 {
		p.call(h, "DoWithKey", rng.ClientTimeout(), func(ctx context.Context, process *sim.Process) error {
			t, err := nodeOf(process).DoWithKey(ctx, c.ID, c)
			if err == nil {
				p.history.answered(c.ID, t, nil)
			}
			return err
		})
		p.Sleep(rng.LogUniform(time.Millisecond, 3*time.Second))
		h = sim.Pick(rng, p.Hosts()...)
	}
}
