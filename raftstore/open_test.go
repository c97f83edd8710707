package raftstore

import (
	"io"
	"testing"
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
