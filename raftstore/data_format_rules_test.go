package raftstore

import (
	"bytes"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

func TestARestoreBringsNoOldDataFormatPastTheSwitch(t *testing.T) {
	withRig(t, func(g *rig) {
		g.config.Peers = g.config.Peers[:1]
		g.openStopwatch(g.config)
		g.awaitOffice()
		g.wantText("a state from before", g.replaceState(g.ctx(), g.Status().Term, format.Data1, new(bytes.Buffer), nil), "try again")
	})
}

// A recovery leaves such a node behind if it had been admitted, but had yet to receive the switch.
func TestALeaderServesOnlyOnceItsDataFormatIsInTheLog(t *testing.T) {
	withRig(t, func(g *rig) {
		g.openStopwatch(g.config)
		g.awaitOffice()
		g.want("the update", g.storage.Dir.Update(func(info *storage.NodeInfo) { info.RaiseDataFormat(format.Data2) }), nil)
		g.Crash()
		slow := storesAfter(func() { time.Sleep(LAN.Heartbeat / 4) })
		slow.hello = func(h *liveness.Hello) { h.Formats.Known = format.Data2 }
		g.play(slow)
		g.openStopwatch(g.config)
		g.awaitOffice()
		g.must(g.applier.metadata.Load().Format() == format.Data2, "it would send commands in format 2 before the switch")
	})
}
