package raftstore

import (
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"time"
)

// brokenTape is a machine that panics when it gets a snapshot.
type brokenTape struct{ *tape }

func (brokenTape) Restore(io.Reader) error { panic("broken") }

func TestOpenReleasesThePortAndTheFilesIfTheMachinePanics(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.want("a command", g.do("x"), nil)
		g.want("the snapshot", g.SaveSnapshot(g.ctx(), io.Discard), nil)
		g.Crash()

		var recovered any
		func() {
			defer func() { recovered = recover() }()
			_, _ = Open(g.ctx(), g.config, brokenTape{new(tape)})
		}()
		g.must(recovered == "broken", "got the panic %v, want that of the machine", recovered)

		g.open()
		g.wantState("x")
	})
}

func TestANodeThatFailsWhileItOpensWaitsForTheTasksOfItsStart(t *testing.T) {
	withRig(t, func(g *rig) {
		failure := errors.New("the replay has failed")
		var ended atomic.Bool
		s, err := openWithTasks(g.ctx(), g.config, new(tape), func(s *Store) {
			s.stopper.fail(failure)
			time.Sleep(time.Second) // the shutdown gets as far as it can
			s.node.Background.Go(func() {
				time.Sleep(time.Second)
				ended.Store(true)
			})
		})
		g.want("the start", err, nil)
		g.want("Close", s.Close(g.ctx()), nil)
		g.must(ended.Load(), "a task has outlived Close")
		g.want("the failure", s.Err(), failure)
	})
}
