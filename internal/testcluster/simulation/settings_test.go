package simulation

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

var credentials = map[string]string{"spark": "new"}

// configure adds the credentials for Mesos to a node's configuration, and its operator's mistake.
func (p *program) configure(h *sim.Host, c node.Config) node.Config {
	c.Spark = c.Spark.With(map[string]string{"spark.mesos.principal": "spark", "spark.mesos.secret": credentials["spark"]})
	if mistake, found := p.misconfigurations.Load(h); found {
		mistake.(func(*node.Config))(&c)
	}
	return c
}

func (p *program) oldSecret(inj sim.Injection) {
	p.misconfigure(inj, "secret", func(c *node.Config) { c.Spark = c.Spark.With(map[string]string{"spark.mesos.secret": "old"}) })
}

func (p *program) otherMaster(inj sim.Injection) {
	other := localmesos.ForTest(p.T, localmesos.Options{Network: p.mesosNet, Program: func(*localmesos.Process) int { return 0 }})
	p.misconfigure(inj, other.Addr(), func(c *node.Config) { c.Master = other.Addr() })
	if all := other.Frameworks(); len(all) > 0 {
		p.Failf("%s has subscribed at another Mesos: %v", inj.Victim, all)
	}
}

// misconfigure restarts a node with a wrong setting, and makes it the leader. It must hand over, and health must name the cause.
func (p *program) misconfigure(inj sim.Injection, cause string, mistake func(*node.Config)) {
	h := inj.Victim
	if leader := p.Leader(); leader == nil || !leader.Store.ShouldVote(h.ID) { // only voters check whether they could lead
		h = p.LeadingHost()
	}
	p.misconfigurations.Store(h, mistake)
	p.Stop(sim.Shutdown, h)()
	reported := func(m raftstore.Member) bool { return m.ID == h.ID && strings.Contains(m.CannotLead, cause) }
	noticed := func() error {
		if leader := p.Leader(); leader == nil || leader.Host == h || !slices.ContainsFunc(leader.Store.Status().Members, reported) {
			return errors.New("no other node leads and reports it")
		}
		return nil
	}
	p.WaitFor(5*time.Minute, "health to name "+cause, noticed)
	elect := func(ctx context.Context, process *sim.Process) error { return process.Store.Transfer(ctx, h.ID) }
	p.Logf("the transfer has returned %v", p.Call(h, "transfer", 5*time.Second, elect))
	p.Sleep(time.Second)
	p.WaitFor(5*time.Minute, h.ID+" to hand over", noticed)
	p.misconfigurations.Delete(h)
	p.Stop(sim.Shutdown, h)()
}
