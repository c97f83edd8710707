package simulation

import (
	"context"
	"io"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// blockingHandler is a logger that a fault can block. The simulation's handler gets each line first, because checks and events
// depend on that. Debug lines never wait, as in a program that does not print them.
type blockingHandler struct {
	slog.Handler
	process *sim.Process
}

func (h blockingHandler) WithAttrs([]slog.Attr) slog.Handler { return h }
func (h blockingHandler) WithGroup(string) slog.Handler      { return h }

func (h blockingHandler) Handle(ctx context.Context, r slog.Record) error {
	err := h.Handler.Handle(ctx, r)
	if r.Level >= slog.LevelInfo {
		h.process.WaitIfBlocked(sim.InLogger)
	}
	return err
}

// beginApply is the part of apply in which it can get stuck. It logs a quarter of the commands.
func beginApply(process *sim.Process, log *slog.Logger, state digest) {
	process.WaitIfBlocked(sim.InApply)
	if state%4 == 0 {
		log.Info("applying a command")
	}
}

// electBesideStuckFollower restarts the leader once a follower is known to be stuck. The others are a majority, so one of them
// must win. A wrong winner would give way again in time, so the checks of serving would miss it.
func (p *program) electBesideStuckFollower(sim.Injection) {
	leader := p.Leader()
	if leader == nil {
		return
	}
	mayWin := func(h *sim.Host) bool { return leader.Store.ShouldVote(h.ID) }
	followers := p.Others(leader.Host)
	stuck := followers[slices.IndexFunc(followers, mayWin)] // of equal logs, the smallest id wins
	defer stuck.Block(sim.InApply)()
	p.CheckServing(sim.ServeTimeout, leader.Host)
	p.Sleep(6 * time.Second)
	reported := func(m raftstore.Member) bool { return m.ID == stuck.ID && !m.Healthy }
	if !slices.ContainsFunc(stuck.Process().Store.Status().Members, reported) {
		p.Failf("%s is stuck in apply, but calls itself healthy", stuck)
	}
	restart := p.Stop(sim.Kill, leader.Host)
	restart()
	ctx, cancel := p.WithTimeout(sim.ServeTimeout)
	defer cancel()
	if p.AwaitEvent(ctx, "entering leader state", nil) == stuck {
		p.Failf("%s has won an election, although it knows that it is stuck", stuck)
	}
	p.CheckServing(sim.ServeTimeout, p.Others(stuck)...)
}

// freezeLeaders freezes the file system of one leader after another, each time at a later call, and until the others serve.
func (p *program) freezeLeaders(sim.Injection) {
	for grace := range sim.MaxGrace {
		h := p.LeadingHost()
		p.Logf("%s stays on a file system that freezes after %d calls", h, grace)
		thaw := h.FreezeFiles(grace)
		for range 3 { // the first requests may be served before the freeze
			p.CheckServing(afterOverlappingFaults, p.Others(h)...)
		}
		thaw()
		p.AwaitHealthy()
	}
}

func TestALeaderGivesWayWhicheverCallToAFileHangs(t *testing.T) {
	sim.Run(t, 1, sim.DefaultHardware, withoutClients, func(w *sim.World) {
		w.AwaitHealthy()
		w.Inject("frozen-leaders", w.LeadingHost(), 0)
	})
}

// No write to the log hangs, but the node cannot close its other files. The simulation fails if a node does not stop.
func TestANodeStopsOnAFrozenFileSystem(t *testing.T) {
	sim.Run(t, 1, sim.DefaultHardware, withoutClients, func(w *sim.World) {
		w.AwaitHealthy()
		h := w.Follower()
		thaw := h.FreezeFiles(0)
		restart := w.Stop(sim.Shutdown, h)
		thaw()
		restart()
		w.AwaitHealthy()
	})
}

// The simulation fails if a call outlasts its context.
func TestABackupEndsWithItsContextWhicheverCallToAFileHangs(t *testing.T) {
	sim.Run(t, 1, sim.DefaultHardware, withoutClients, func(w *sim.World) {
		w.AwaitHealthy()
		h := w.Follower()
		save := func(ctx context.Context, p *sim.Process) error { return p.Store.SaveSnapshot(ctx, io.Discard) }
		for grace, saved := 0, false; !saved && !w.Failed(); grace++ {
			w.CheckServing(sim.ServeTimeout, h)
			thaw := h.FreezeFiles(grace)
			time.AfterFunc(200*time.Millisecond, thaw)
			saved = w.OperatorCall(h, "backup", 100*time.Millisecond, save) == nil
			w.Sleep(300 * time.Millisecond)
		}
	})
}

func TestATransferEndsWithItsContextAlthoughTheLoggerIsBlocked(t *testing.T) {
	sim.Run(t, 1, sim.DefaultHardware, withoutClients, func(w *sim.World) {
		w.AwaitHealthy()
		h := w.LeadingHost()
		defer h.Block(sim.InLogger)()
		transfer := func(ctx context.Context, p *sim.Process) error { return p.Store.Transfer(ctx, "") }
		if err := w.OperatorCall(h, "transfer", 100*time.Millisecond, transfer); err != nil {
			w.Failf("the transfer has failed: %v", err)
		}
	})
}

func TestAStuckFollowerLetsTheOthersWin(t *testing.T) {
	scenario(t, "stuck-follower", func(w *sim.World) { w.Inject("stuck-follower", w.Follower(), 0) })
}
