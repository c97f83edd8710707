package node

import (
	"context"
	"errors"
	"time"

	"log/slog"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// This file connects the node to the rules of leader eligibility in package framework. A leader that cannot use Mesos
// hands over to a node that can.

// startEligibility sets n.eligibility, and publishes this node's Mesos setup so that the other nodes can compare it
// with theirs.
func (n *Node) startEligibility() {
	n.eligibility = &framework.Eligibility{
		Peers: n.store, Topic: "mesos", Master: n.cfg.Master, ClientConfig: n.cfg.probeConfig,
		Framework: n.state.Framework, Status: n.LeaderStatus, CheckConfig: n.checkQueueUsers,
	}
	n.eligibility.Announce()
}

// probeConfig returns the configuration with which this node would subscribe now. It has a value receiver, so that it
// can replace the logger.
func (c Config) probeConfig() (scheduler.Config, error) {
	c.Logger = slog.New(slog.DiscardHandler) // otherwise each probe would repeat the startup warnings
	sc, err := c.subscription("", "")
	if err != nil {
		return sc, err
	}
	return c.withConnection(sc)
}

// checkEligibility returns nil if this node could do the leader's work in Mesos. It is the node's raftstore.Config.Fit,
// which the store may call before Start has assembled the node.
func (n *Node) checkEligibility(ctx context.Context) error {
	select {
	case <-n.assembled:
		return n.eligibility.Check(ctx)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// newGuardedClient creates a scheduler client that never subscribes to another Mesos than the cluster's, nor while this node
// cannot run the tasks of all queues as their users.
func (n *Node) newGuardedClient(sc scheduler.Config) (framework.Mesos, error) {
	verifyLeader := sc.Gate
	sc.CheckTarget = n.eligibility.CheckTarget
	sc.Gate = func(ctx context.Context) error {
		if err := n.checkQueueUsers(); err != nil {
			return err
		}
		return verifyLeader(ctx)
	}
	client, err := n.cfg.newSchedulerClient(sc)
	if err != nil {
		return nil, err
	}
	return guardedClient{client, n.checkQueueUsers}, nil
}

// guardedClient is a scheduler client that launches nothing while check fails. The gate only covers new subscriptions, and a
// queue can get its Unix user through another node while this one is subscribed.
type guardedClient struct {
	*scheduler.Client
	check func() error
}

// Accept implements framework.Mesos. An error from check ends the session, and the next one requeues the tasks.
func (c guardedClient) Accept(ctx context.Context, offerIDs []string, tasks []mesos.TaskInfo, refuse time.Duration) error {
	if err := c.check(); err != nil {
		return err
	}
	return c.Client.Accept(ctx, offerIDs, tasks, refuse)
}

// watchEligibility runs while this node leads. It asks for a handover whenever Mesos refuses the node, or the cluster
// uses another Mesos.
func (n *Node) watchEligibility(ctx context.Context, _ uint64) error {
	n.eligibility.Watch(ctx, n.transferLeadership)
	return nil
}

// transferLeadership starts a handover to a node that can use Mesos, which this node cannot for the given reason. A
// handover takes seconds, so it runs on a worker. If it succeeds, it is recorded in the cluster's journal.
func (n *Node) transferLeadership(ctx context.Context, reason error) {
	cause := " cannot reach Mesos"
	switch {
	case errors.Is(reason, framework.ErrOtherMesos):
		cause = " has another Mesos master than the cluster"
	case errors.Is(reason, framework.ErrMisconfigured):
		cause = " has a configuration that does not suit the Unix user of a queue"
	case framework.IsSubscriptionRefused(reason):
		cause = " is refused by Mesos"
	}
	n.workers.Go(func() {
		if n.handover.Try(ctx, reason) {
			n.service.Record(&fsm.ClusterEvent{What: fsmpb.JournalLeadershipHandedOver, Message: n.cfg.ID + cause})
		}
	})
}
