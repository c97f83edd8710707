package simulation

import (
	"log/slog"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// mistakenRecovery recovers a node while the others serve, and then restarts those. None of them may stop. The
// recovered node has no clients.
func (p *program) mistakenRecovery(inj sim.Injection) {
	h, others := inj.Victim, p.Others(inj.Victim)
	defer p.Stop(sim.Shutdown, h)()
	defer p.Inject("new-disk", h, 0)
	net := p.Net.Start(h.ID)
	defer net.Kill()
	cfg := raftstore.Config{
		NodeID: h.ID, DataDir: h.DataDir(), Peers: []raftstore.Peer{h.Peer}, Transport: net, Logger: slog.New(slog.DiscardHandler),
	}
	p.tune(&cfg)
	apply := func(s *state, c command) (transition, error) { return s.apply(c), nil }
	if err := raftstore.RecoverPeers(cfg.DataDir, p.keyFile, raftstore.MachineFor(cfg, apply), cfg.Peers); err != nil {
		p.Failf("the recovery of %s: %v", h, err)
	}
	restart := func() {}
	if inj.RNG.OneIn(2) { // they hear of it only after an outage
		p.Sleep(sim.ServeTimeout)
		restart = p.Stop(sim.Kill, others...)
	}
	node, err := raftstore.Replicate(p.T.Context(), cfg, apply)
	inj.SleepThenHeal(restart)
	if err != nil {
		p.Failf("the start of %s: %v", h, err)
		return
	}
	defer node.Crash()
	p.Sleep(sim.ServeTimeout)
	inj.SleepThenHeal(p.Stop(sim.Pick(inj.RNG, sim.Shutdown, sim.PowerLoss), others...))
	p.CheckServing(2*sim.ServeTimeout, others...)
}

func TestOneClusterRemainsAfterAnOperatorsMistake(t *testing.T) {
	for _, mistake := range []string{"emptied", "old-nodes", "sole-founder", "mistaken-recovery"} {
		scenario(t, mistake, func(w *sim.World) {
			for _, victim := range []func() *sim.Host{w.LeadingHost, w.Follower}[:testutil.Sample(1, 2)] {
				w.Inject(mistake, victim(), time.Second)
				w.AwaitHealthy()
			}
		})
	}
}

func TestARepairThatIsUndoneLosesNothing(t *testing.T) {
	scenario(t, "undone-repair", func(w *sim.World) {
		for _, h := range w.Hosts() {
			w.Inject("undone-repair", h, time.Second)
			w.AwaitHealthy()
		}
	})
}
