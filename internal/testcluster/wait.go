package testcluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// WaitReady waits for a leader that is subscribed to Mesos and that a majority confirms, and returns it.
func (c *Cluster) WaitReady() (leader *Node) {
	c.t.Helper()
	c.Try("a leader that is subscribed", func(ctx context.Context) error {
		for _, n := range c.Running() {
			if n.Leads() && n.Store().VerifyLeader(ctx) == nil {
				leader = n
				return nil
			}
		}
		return errors.New("there is no subscribed leader")
	})
	return leader
}

// WaitDriver waits until the driver with this ID satisfies ok, and returns it. Any running node will do, because some
// may be cut off.
func (c *Cluster) WaitDriver(id string, ok func(*fsm.Driver) bool) (d *fsm.Driver) {
	c.t.Helper()
	c.Try("driver "+id, func(context.Context) error {
		for _, n := range c.Running() {
			if latest, found := n.State().Driver(id); found {
				if d = latest; ok(d) {
					return nil
				}
			}
		}
		if d == nil {
			return errors.New("no node knows it")
		}
		return fmt.Errorf("it is %s (%s) after %d attempts", d.State, d.Reason, len(d.Attempts))
	})
	return d
}
