package testcluster

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Must fails the test on an error.
func (c *Cluster) Must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// WaitReady waits for a leader that is subscribed to Mesos.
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

// Submit submits a driver to n, with an idempotency key, and returns its id. It waits while the node refuses.
func (c *Cluster) Submit(n *Node, s Submission) string {
	c.t.Helper()
	if s.Command == "" {
		s.Command = c.Journal.RunUntilEnd(s.Key)
	}
	s.IdempotencyKey = s.Key
	var a Response
	c.Try("an acknowledgement of "+s.Key, func(ctx context.Context) error {
		a = n.Submit(ctx, s)
		if a.Outcome == Unknown && c.Mesos != nil { // in virtual time
			c.t.Fatal(fmt.Sprintf("the outcome of %s on %s is unknown: %+v", s.Key, n.ID, a))
		}
		if a.Outcome != Acked {
			return fmt.Errorf("%s: %+v", n.ID, a)
		}
		return nil
	})
	return a.SubmissionID
}

// Kill kills a driver through n, which must accept the request.
func (c *Cluster) Kill(n *Node, id string) {
	c.t.Helper()
	if a := n.Kill(c.Ctx(), id); a.Outcome != Acked {
		c.t.Fatal(fmt.Sprintf("kill %s by %s: %+v", id, n.ID, a))
	}
}

// WaitState waits until the state of this node satisfies ok.
func (n *Node) WaitState(what string, ok func(*fsm.State) bool) {
	n.c.t.Helper()
	n.c.Until(what+" on "+n.ID, func() bool { return ok(n.State()) })
}

// WaitDriver waits until a driver satisfies ok on any running node, because one may
// be cut off. It returns the driver.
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

// WaitDriverState waits until a driver is in this state.
func (c *Cluster) WaitDriverState(id string, state fsm.DriverState) *fsm.Driver {
	c.t.Helper()
	return c.WaitDriver(id, func(d *fsm.Driver) bool { return d.State == state })
}

// End makes a driver exit with code.
func (c *Cluster) End(keyOrTask string, code int) {
	c.Journal.End(keyOrTask, code)
}

// WaitRuns waits until a driver has been started n times.
func (c *Cluster) WaitRuns(key string, n int) (runs []Run) {
	c.t.Helper()
	c.Until("a process of "+key, func() bool {
		runs = c.Journal.RunsOf(key)
		return len(runs) >= n
	})
	return runs
}

// CheckConsistent checks that all running nodes have byte-identical state, and that clients, state and journal agree.
func (c *Cluster) CheckConsistent() {
	c.t.Helper()
	c.Same()
	c.Try("the nodes to compare their states", func(ctx context.Context) error {
		v, err := c.Running()[0].Store().Verify(ctx)
		if slices.ContainsFunc(v.Members, func(m raftstore.MemberChecksum) bool { return m.Differs }) {
			c.t.Fatal("the nodes found a difference between equal states: ", v)
		}
		return err
	})
	c.Must(c.Check(c.Running()[0], false))
}

// WaitTriggered waits until a trap has caught a node, and returns it. With ActionCrash, the node is down by then.
func (c *Cluster) WaitTriggered(trap *Failpoint) *Node {
	c.t.Helper()
	c.Until("a node to reach "+trap.name, trap.triggered)
	return trap.node
}

// WaitOnlyDriver waits for the driver with this key on n, and checks that there is no
// other.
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
