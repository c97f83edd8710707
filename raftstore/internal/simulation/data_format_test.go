package simulation

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/slow"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// switchDataFormat restarts each node with Config.DataFormat 2, the victim last. All must then complete the switch.
func (p *program) switchDataFormat(inj sim.Injection) {
	p.dataFormat.Store(2)
	for _, h := range append(p.Others(inj.Victim), inj.Victim) {
		p.Sleep(min(inj.Duration, time.Second))
		p.Stop(sim.Shutdown, h)()
	}
	p.WaitFor(5*time.Minute, "the switch of data formats", func() error {
		for _, h := range p.Hosts() {
			process := h.Process()
			if process == nil {
				return sim.ErrDown
			}
			if st := process.Store.Status(); st.DataFormat != 2 || st.DataFormatWaiting != "" {
				return fmt.Errorf("%s has format %d: %s", h, st.DataFormat, st.DataFormatWaiting)
			}
		}
		return nil
	})
}

func inFormat1(w *sim.World) sim.Program {
	p := withDefaults(w).(*program)
	p.dataFormat.Store(1)
	return p
}

func TestASwitchOfDataFormatsSurvivesAFaultAtEachStep(t *testing.T) {
	for step, moment := range []string{"switching to data format 2", "write snapshot", "switched to data format 2"} {
		for seed, fault := range []string{"kill", "power", "full-disk", "new-disk"} {
			t.Run(fault+" at "+moment, func(t *testing.T) {
				if seed%3 != step { // the sample has each fault and each moment
					slow.Require(t)
				}
				sim.Run(t, uint64(seed), sim.DefaultHardware, inFormat1, func(w *sim.World) {
					w.AwaitHealthy()
					var procedure sync.WaitGroup
					procedure.Go(func() { w.Inject("data-format", w.Follower(), 300*time.Millisecond) })
					ctx, cancel := w.WithTimeout(10 * time.Second)
					defer cancel()
					if h := w.AwaitEvent(ctx, moment, nil); h != nil {
						w.Inject(fault, h, time.Second)
					} else {
						w.Failf("the moment never came")
					}
					procedure.Wait()
					w.AwaitHealthy()
					for _, h := range w.Hosts() {
						if p := h.Process(); p != nil && p.Store.Status().SnapshotAt == 0 {
							w.Failf("%s has no snapshot", h)
						}
					}
				})
			})
		}
	}
}

// lateSwitch is the log of a node. It holds back a switch of data formats until the node has begun another write.
type lateSwitch struct {
	slog.Handler
	awaitWrite func()
}

func (l lateSwitch) WithAttrs([]slog.Attr) slog.Handler { return l }

func (l lateSwitch) Handle(ctx context.Context, r slog.Record) error {
	if strings.Contains(r.Message, "switching to data format 2") {
		l.awaitWrite()
	}
	return l.Handler.Handle(ctx, r)
}

func TestARestoreThatRacesTheSwitchIsRefused(t *testing.T) {
	racing := func(w *sim.World) sim.Program {
		p := inFormat1(w).(*program)
		p.tune = func(cfg *raftstore.Config) {
			cfg.Logger = slog.New(lateSwitch{cfg.Logger.Handler(), func() {
				for _, h := range w.Hosts() {
					if h.ID == cfg.NodeID {
						w.Emit(h, "about to switch")
						w.AwaitEventOn(h, "^write ", time.Second)
					}
				}
			}})
		}
		return p
	}
	sim.Run(t, 1, sim.DefaultHardware, racing, func(w *sim.World) {
		w.AwaitHealthy()
		ctx, cancel := w.WithTimeout(time.Minute)
		defer cancel()
		var archive bytes.Buffer
		if err := w.Follower().Process().Store.SaveSnapshot(ctx, &archive); err != nil {
			w.Failf("the backup: %v", err)
		}
		var procedure sync.WaitGroup
		procedure.Go(func() { w.Inject("data-format", w.Follower(), time.Second) })
		if h := w.AwaitEvent(ctx, "about to switch", nil); h == nil {
			w.Failf("the moment never came")
		} else {
			w.Sleep(time.Microsecond) // until the node waits for the write
			if err := h.Process().Store.RestoreSnapshot(ctx, &archive); err == nil || !strings.Contains(err.Error(), "switched") {
				w.Failf("RestoreSnapshot returned %v, want a refusal because of the switch", err)
			}
		}
		procedure.Wait()
		w.AwaitHealthy()
	})
}
