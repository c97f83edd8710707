package testcluster

import (
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// WaitState waits until the state of this node satisfies ok. what describes the condition in the failure message.
func (n *Node) WaitState(what string, ok func(*fsm.State) bool) {
	n.c.t.Helper()
	n.c.Until(what+" on "+n.ID, func() bool { return ok(n.State()) })
}

// WaitDriverState waits until a driver is in the given state, and returns it.
func (c *Cluster) WaitDriverState(id string, state fsm.DriverState) *fsm.Driver {
	c.t.Helper()
	return c.WaitDriver(id, func(d *fsm.Driver) bool { return d.State == state })
}

// WaitRuns waits until the journal has at least n processes of the driver with this key, and returns them all.
func (c *Cluster) WaitRuns(key string, n int) (runs []Run) {
	c.t.Helper()
	c.Until("a process of "+key, func() bool {
		runs = c.Journal.RunsOf(key)
		return len(runs) >= n
	})
	return runs
}

// WaitOnlyDriver waits until n knows a driver with this key, and returns its ID. It fails the test if there are
// several.
func (c *Cluster) WaitOnlyDriver(n *Node, key string) string {
	c.t.Helper()
	var ids []string
	n.WaitState("driver "+key, func(s *fsm.State) bool {
		ids = ids[:0]
		s.View().After(0, func(d *fsm.Driver) bool {
			if d.Name == key {
				ids = append(ids, d.ID)
			}
			return true
		})
		return len(ids) > 0
	})
	if len(ids) > 1 {
		c.t.Fatal(fmt.Sprintf("%d drivers for %s: %q", len(ids), key, ids))
	}
	return ids[0]
}

// WaitAcknowledged waits until Mesos has no unacknowledged updates.
func (c *Cluster) WaitAcknowledged() {
	c.t.Helper()
	c.Until("all updates to be acknowledged", func() bool {
		for _, v := range c.Mesos.Tasks() {
			if v.Unacked > 0 {
				return false
			}
		}
		return true
	})
}
