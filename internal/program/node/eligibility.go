package node

import (
	"context"
	"errors"
	"log/slog"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// announceSetup lets the other nodes compare their Mesos with this one's.
func (n *Node) announceSetup() {
	if n.cfg.Master == "" { // a test provides its own clients
		return
	}
	n.fitness = &framework.Eligibility{
		Peers: n.store, Topic: "mesos", Master: n.cfg.Master, ClientConfig: n.cfg.probeConfig, Framework: n.state.Framework, Status: n.LeaderStatus,
	}
	n.fitness.Announce()
}

// probeConfig returns the configuration with which this node would subscribe now.
func (c Config) probeConfig() (scheduler.Config, error) {
	c.Logger = slog.New(slog.DiscardHandler) // or each probe would repeat the warnings
	credentials, err := mesosutil.CredentialsFrom(c.Spark.Lookup, c.env)
	if err != nil {
		return scheduler.Config{}, err
	}
	f, err := c.framework("", "")
	if err != nil {
		return scheduler.Config{}, err
	}
	info, err := f.Info()
	if err != nil {
		return scheduler.Config{}, err
	}
	return c.driverConfig(scheduler.Config{Framework: info, Credentials: credentials})
}

// able returns nil if this node could do the leader's work in Mesos.
func (n *Node) able(ctx context.Context) error {
	select {
	case <-n.assembled:
	case <-ctx.Done():
		return ctx.Err()
	}
	if n.fitness == nil {
		return nil
	}
	return n.fitness.Check(ctx)
}

// gate returns the gate for each of this node's subscriptions.
func (n *Node) gate(next func(context.Context) error) func(context.Context) error {
	if n.fitness == nil {
		return next
	}
	return n.fitness.Gate(next)
}

func (n *Node) watchFitness(ctx context.Context, _ uint64) error {
	if n.fitness != nil {
		n.fitness.Watch(ctx, n.transferLeadership)
	}
	return nil
}

// transferLeadership transfers leadership to a node that can use Mesos if this one cannot.
func (n *Node) transferLeadership(ctx context.Context, why error) {
	cause := " cannot reach Mesos"
	switch {
	case errors.Is(why, framework.ErrOtherMesos):
		cause = " has another Mesos master than the cluster"
	case framework.IsSubscriptionRefused(why):
		cause = " is refused by Mesos"
	}
	n.workers.Go(func() error {
		if n.handover.Try(ctx, why) {
			n.service.Record(&fsm.ClusterEvent{What: fsm.JournalLeadershipHandedOver, Message: n.cfg.ID + cause})
		}
		return nil
	})
}
