package simulation

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// cursor is what a client keeps between two watches.
type cursor struct {
	index uint64
	state digest
}

// cursors has all that clients have held. They outlive restores and recoveries.
type cursors struct {
	mu     sync.Mutex
	list   []cursor
	states map[uint64]digest
}

// keepCursor also checks that an index never stands for two states.
func (p *program) keepCursor(c cursor) {
	all := &p.cursors
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.states == nil {
		all.states = make(map[uint64]digest)
	}
	if state, known := all.states[c.index]; !known {
		all.list, all.states[c.index] = append(all.list, c), c.state
	} else if state != c.state {
		p.Failf("watchers got index %d for two different states", c.index)
	}
}

func (c *cursors) pick(rng sim.RNG) cursor {
	c.mu.Lock()
	defer c.mu.Unlock()
	return sim.Pick(rng, c.list...)
}

// watch follows a node for a while, from its current state or from where any watcher has been.
func (p *program) watch(h *sim.Host, rng sim.RNG) {
	p.call(h, "Watch", rng.LogUniform(100*time.Millisecond, 5*time.Second), func(ctx context.Context, process *sim.Process) (err error) {
		var at cursor
		check := p.history.beginRead(h.ID)
		if at.index, err = nodeOf(process).ReadWithIndex(ctx, func(s *state) { at.state = s.Digest }); err != nil {
			return err
		}
		check(at.state)
		p.keepCursor(at)
		if rng.OneIn(2) {
			at = p.cursors.pick(rng)
		}
		return p.follow(ctx, process, at, rng.OneIn(2))
	})
}

// follow must see every command after a cursor once and in order, or get an error.
func (p *program) follow(ctx context.Context, process *sim.Process, at cursor, withLeader bool) error {
	watch := nodeOf(process).Watch
	if withLeader {
		watch = nodeOf(process).WatchWithLeader
	}
	for change, err := range watch(ctx, at.index) {
		for _, e := range change.Commands {
			if e.Result.From != at.state {
				p.Failf("a watcher on %s missed or repeated a command before %s", process.Host, e.Command.ID)
			}
			p.history.answered(e.Command.ID, e.Result, e.Err)
			at.state = e.Result.To
		}
		at.index = change.Index
		p.keepCursor(at)
		if errors.Is(err, raftstore.ErrTooFarBehind) || (withLeader && errors.Is(err, raftstore.ErrNoLeader)) {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return errors.New("the watch ended without an error")
}

func TestNoWatcherIsMisledByARecovery(t *testing.T) {
	scenario(t, "recovery", func(w *sim.World) {
		for range testutil.Sample(1, 3) {
			w.Inject("recovery", w.Follower(), 3*time.Second)
			w.AwaitHealthy()
			w.Sleep(3 * time.Second)
		}
	})
}
