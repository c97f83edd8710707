package raftstore

import (
	"bytes"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

func TestARestoreBringsNoOldDataFormatPastTheSwitch(t *testing.T) {
	withRig(t, func(g *rig) {
		g.config.Peers, g.config.DataFormat = g.config.Peers[:1], format.DataFormat1
		command := g.openStopwatch(g.config)
		command()
		state, err := g.applier.typed.Machine.Snapshot()
		g.want("the snapshot", err, nil)
		switched := *g.applier.metadata.Load()
		switched.DataFormat = format.DataFormat2
		var result any
		for _, l := range []raft.Log{
			entryOfKind(format.EntryRestoreChunk, state), switched.Entry(), format.Restore{DataFormat: format.DataFormat1}.Entry(),
		} {
			result, err = g.node.Commit(g.ctx(), l)
			g.want("an entry", err, nil)
		}
		refused, _ := result.(error)
		g.want("a switch after the last part", refused, errFormatSwitched)
		g.want("a switch before the first", g.restorer.replaceState(g.ctx(), g.Status().Term, format.DataFormat1, bytes.NewReader(state), 0),
			ErrNotLeader)
		command()
	})
}

// A recovery leaves such a node behind if it had been admitted, but had yet to receive the switch.
func TestALeaderServesOnlyOnceItsDataFormatIsInTheLog(t *testing.T) {
	withRig(t, func(g *rig) {
		g.openStopwatch(g.config)
		g.awaitOffice()
		g.want("the update", g.storage.Dir.Update(func(info *storage.NodeInfo) { info.RaiseDataFormat(format.DataFormat2) }), nil)
		g.Crash()
		slow := storesAfter(func() { time.Sleep(LAN.Heartbeat / 4) })
		slow.hello = func(h *liveness.Hello) { h.Formats.MaxSupported = format.DataFormat2 }
		g.play(slow)
		g.openStopwatch(g.config)
		g.awaitOffice()
		g.must(g.applier.metadata.Load().EffectiveDataFormat() == format.DataFormat2, "it would send commands in format 2 before the switch")
	})
}
