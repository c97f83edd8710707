package simulation

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestANodeWithAnEarlierVersionOfItsLogDoesNotVote(t *testing.T) {
	for store, file := range map[raftstore.LogStore]string{raftstore.WAL: firstSegment, raftstore.Bolt: "log.db"} {
		for _, missing := range []int{1, 3} {
			t.Run(fmt.Sprint(store, ",missing=", missing), func(t *testing.T) { startFromACopy(t, store, file, missing) })
		}
	}
}

const firstSegment = "wal/00000000000000000001-0000000000000000.wal"

func startFromACopy(t *testing.T, store raftstore.LogStore, file string, missing int) {
	withStore := func(w *sim.World) sim.Program {
		p := withDefaults(w).(*program)
		p.tune = func(cfg *raftstore.Config) { cfg.LogStore = store }
		return idle{p}
	}
	sim.Run(t, 1, sim.DefaultHardware, withStore, func(w *sim.World) {
		w.AwaitHealthy()
		leader, victim := w.LeadingHost(), w.Follower()
		startBehind := w.Stop(sim.Kill, w.Others(leader, victim)...)
		goBack := victim.SaveLogCopy(file)
		for range missing {
			w.CheckServing(sim.ServeTimeout, leader)
		}
		startLeader, startVictim := w.Stop(sim.Kill, leader), w.Stop(sim.Kill, victim)
		goBack()
		startBehind()
		startVictim()
		w.Sleep(5 * time.Second)
		startLeader()
		w.AwaitHealthy()
	})
}

func TestANodeWithoutALogOrASnapshotCannotBeRecovered(t *testing.T) {
	sim.Run(t, 1, sim.DefaultHardware, withoutClients, func(w *sim.World) {
		w.AwaitHealthy()
		h, dir := w.Follower(), t.TempDir()
		defer w.Stop(sim.Shutdown, h)()
		if err := errors.Join(os.CopyFS(dir, os.DirFS(h.DataDir())), os.RemoveAll(filepath.Join(dir, "wal"))); err != nil {
			w.Failf("%v", err)
		}
		machine := raftstore.MachineFor(raftstore.Config{}, func(s *state, c command) (transition, error) { return s.apply(c), nil })
		if err := raftstore.RecoverPeers(dir, "", machine, []raftstore.Peer{h.Peer}); !strings.Contains(fmt.Sprint(err), "restore a backup") {
			w.Failf("got %v, want the advice to restore a backup", err)
		}
	})
}
