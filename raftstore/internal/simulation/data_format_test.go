package simulation

import (
	"context"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/clustertest"
)

// format1Node is a node of a release that writes data format 1. It has only Do, DoWithKey and Read.
type format1Node struct {
	*clustertest.Format1[state, command, transition]
	missingMethods
}

// missingMethods embeds them one level deeper, so that those of clustertest.Format1 take precedence.
type missingMethods struct{ replicated }

// switchAfterFullStop runs a cluster in data format 1 under load, stops all its nodes, and starts them with Replicate. It then calls
// during, and checks that all nodes complete the switch.
func switchAfterFullStop(t *testing.T, seed uint64, during func(*program)) {
	var p *program
	inFormat1 := func(w *sim.World) sim.Program {
		p = withDefaults(w).(*program)
		p.inFormat1.Store(true)
		return p
	}
	sim.Run(t, seed, sim.DefaultHardware, inFormat1, func(w *sim.World) {
		w.AwaitHealthy()
		w.Sleep(time.Second)
		err := w.OperatorCall(w.Follower(), "snapshot", 5*time.Second, func(ctx context.Context, process *sim.Process) error {
			return process.Store.SaveSnapshot(ctx, io.Discard)
		})
		if err != nil {
			w.Failf("a snapshot in data format 1: %v", err)
		}
		w.Sleep(time.Second)
		end := w.Leader().Store.Status().LastIndex
		restart := w.Stop([]sim.StopMode{sim.Shutdown, sim.Kill}[seed%2], w.Hosts()...)
		p.inFormat1.Store(false)
		restart()
		during(p)
		w.AwaitHealthy()
		w.WaitFor(time.Minute, "the snapshots after the switch", func() error {
			for _, h := range w.Hosts() {
				if process := h.Process(); process == nil || process.Store.Status().SnapshotAt <= end {
					return fmt.Errorf("%s has none", h)
				}
			}
			return nil
		})
	})
}

func TestASwitchOfDataFormatsSurvivesAFaultAtEachStep(t *testing.T) {
	const elected, appends = "entering leader state", "write append"
	// The first leader appends raft's no-op entry, its own, and then the metadata. Each event is awaited on the host of the first.
	for step, events := range [][]string{
		{elected, appends}, {elected, appends, appends}, {elected, appends, appends, appends}, {elected, "raftstore: leading"},
		{"write snapshot"}, {"switched to data format 2"},
	} {
		for i, fault := range []string{"kill", "power", "full-disk", "new-disk"} {
			t.Run(fmt.Sprint(fault, " at step ", step), func(t *testing.T) {
				if i != step%4 { // the sample has each fault and each step
					testutil.Slow(t)
				}
				switchAfterFullStop(t, uint64(step+i), func(p *program) {
					ctx, cancel := p.WithTimeout(10 * time.Second)
					defer cancel()
					var h *sim.Host
					for _, event := range events {
						if h = p.AwaitEvent(ctx, event, h); h == nil {
							p.Failf("%q never came", event)
							return
						}
					}
					p.Inject(fault, h, time.Second)
				})
			})
		}
	}
}

func TestASwitchOfDataFormatsNeedsOnlyAMajority(t *testing.T) {
	switchAfterFullStop(t, 1, func(p *program) {
		absent := p.Hosts()[0]
		restart := p.Stop(sim.Kill, absent)
		p.CheckServing(sim.ServeTimeout, p.Others(absent)...)
		restart()
	})
}
