package backend

import (
	"context"
	"strings"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// newFitness returns nil for a program with its own NewMesos, which alone knows the master and the credentials.
func (c *application) newFitness(topic string) *framework.Eligibility {
	peers, ok := c.cfg.Log.(framework.Peers)
	if !ok || c.customMesos {
		return nil
	}
	state := func() (fw fsm.Framework) {
		if a, found := c.app(); found {
			fw = a.Framework
		}
		return fw
	}
	f := &framework.Eligibility{
		Peers: peers, Topic: topic, Master: c.cfg.Master, Framework: state, Status: c.engine.Status,
		ClientConfig: sync.OnceValues(func() (scheduler.Config, error) {
			return c.cfg.driverConfig(c.settings.Framework, c.cfg.Log.VerifyLeader)
		}),
	}
	f.Announce()
	return f
}

// gate returns the gate for each of the application's subscriptions.
func (c *application) gate(next func(context.Context) error) func(context.Context) error {
	if d := c.duty.Load(); d != nil && d.fitness != nil {
		return d.fitness.Gate(next)
	}
	return next
}

func (c *application) watchFitness(ctx context.Context) {
	if d := c.duty.Load(); d != nil && d.fitness != nil {
		d.fitness.Watch(ctx, c.unreachable)
	}
}

// sharedSettings returns the settings that should be equal on all nodes.
func (c *application) sharedSettings() map[string]string {
	all := map[string]string{"Context.User": c.cfg.Context.User}
	for name, value := range c.cfg.Context.Conf {
		// These describe the node itself, or have a check of their own.
		own := strings.Contains(name, ".driver.") || name == sparkconf.Master.Name ||
			name == sparkconf.PrincipalFile.Name || strings.HasPrefix(name, sparkconf.MesosSecret.Name)
		if !own {
			all[name] = value
		}
	}
	all[sparkconf.Principal.Name] = c.cfg.Credentials.Principal()
	return all
}
