package node

import (
	"errors"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/hold"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// A node holds the cluster at an older command set by reporting that set as its raftstore.Config.Version. The other
// members cannot tell it from an older release, so the hold needs nothing in the log.

// checkHold refuses a set above this release's, too: it would hold nothing, and that mistake cannot be undone.
func (c *Config) checkHold() error {
	oldest, _ := sparkconf.HoldCommandSet.Range()
	r := sparkconf.Reader{Conf: c.Spark}
	r.NamedInt(sparkconf.HoldCommandSet.Name, fsm.CommandVersion, oldest, fsm.CommandVersion)
	return errors.Join(r.Errors...)
}

// reportedCommandSet returns the command set that this node reports to the others.
func (c *Config) reportedCommandSet() uint32 {
	if c.checkHold() != nil { // the node does not start
		return fsm.CommandVersion
	}
	set, _ := sparkconf.HoldCommandSet.GetOr(c.Spark, fsm.CommandVersion)
	return uint32(set)
}

func (c *Config) holds() bool { return c.reportedCommandSet() < fsm.CommandVersion }

// holdWarnings returns the warning that a node with a hold announces. Because it is in the state, it also shows
// while that node is down, and on nodes of older releases.
func (c *Config) holdWarnings() []string {
	if !c.holds() {
		return nil
	}
	return []string{fmt.Sprintf(hold.Warning+" %d, so newer features are off; "+
		"once you no longer need to roll back, remove %s and restart it", c.reportedCommandSet(), sparkconf.HoldCommandSet.Name)}
}

// explainLateHold adds advice to the error with which a node stops if the cluster has already passed its hold.
func (c *Config) explainLateHold(err error) error {
	if !errors.Is(err, raftstore.ErrTooOld) || !c.holds() {
		return err
	}
	return fmt.Errorf("%w, because of %s=%d. A hold cannot take a cluster back: "+
		"remove the property and start the node again. No data is lost", err, sparkconf.HoldCommandSet.Name, c.reportedCommandSet())
}

// explainHeldRestore adds advice to the error of a restore that a hold may have prevented.
func (n *Node) explainHeldRestore(err error) error {
	if !errors.Is(err, raftstore.ErrTooOld) {
		return err
	}
	name := sparkconf.HoldCommandSet.Name
	if n.cfg.holds() {
		return fmt.Errorf("%w; nothing has changed. This node has %s=%d: restore an older backup, or end the hold on all nodes first",
			err, name, n.cfg.reportedCommandSet())
	}
	for _, m := range n.store.Status().Members {
		announced, _ := n.state.Node(m.ID)
		if hold.Announced(announced) {
			return fmt.Errorf("%w; nothing has changed. %s has %s, but the leader does not: "+
				"run 'ha-dispatcher cluster transfer %s', or end the hold first", err, m.ID, name, m.ID)
		}
	}
	return err
}
