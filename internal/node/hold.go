package node

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// A hold keeps the cluster at an older command set, so that a rollback stays possible. A node with a hold reports that
// set as its raftstore.Config.Version. The other members cannot tell such a node from one that runs an older release,
// so a hold needs no command in the log. This file validates the property, and explains the errors that a hold causes.

// checkHold validates sparkconf.HoldCommandSet. It also rejects a set above this release's: such a hold would have no
// effect, and a cluster that has moved to a higher set cannot go back.
func (c *Config) checkHold() error {
	key := sparkconf.HoldCommandSet.Name
	set, err := c.Spark.Int(key, fsm.CommandVersion)
	if err != nil || (set >= commandset.Oldest && set <= fsm.CommandVersion) {
		return err
	}
	return &sparkconf.ValueError{Key: key, Value: strconv.FormatInt(set, 10), Allowed: fmt.Sprintf(
		"%d, the command set of the last release; finish the upgrade to that release first, or remove the property and follow %s",
		commandset.Oldest, "'Skip releases' in docs/runbooks.md")}
}

// A hold at this release's own set holds nothing. It cannot simply be refused, because a rollback from the next release leaves it in
// the configuration. But in an upgrade to this release, it would end the way back. Only the data tells the two cases apart.

// idleHoldAdvice is the remedy for a hold at this release's own set.
var idleHoldAdvice = fmt.Sprintf("to be able to roll back, set it to %d, the command set of the last release; otherwise remove it",
	commandset.Oldest)

// hasIdleHold reports whether this node has a hold at its release's own set, although it could keep an older one.
func (c *Config) hasIdleHold() bool {
	set, _ := sparkconf.HoldCommandSet.GetOr(c.Spark, 0)
	return set == fsm.CommandVersion && set > commandset.Oldest
}

// checkIdleHold refuses a hold at this release's own set if the node's data has an older one.
func (c *Config) checkIdleHold() error {
	if !c.hasIdleHold() {
		return nil
	}
	info, _ := raftstore.Inspect(c.DataDir, c.EncryptionKeyFile) // there may be no data yet, and raftstore.Open reports other errors
	if info.Version == 0 || info.Version >= fsm.CommandVersion {
		return nil
	}
	return console.Usagef("%s=%d would not keep this node's data at command set %d: %s",
		sparkconf.HoldCommandSet.Name, fsm.CommandVersion, info.Version, idleHoldAdvice)
}

// reportedCommandSet returns the command set that this node reports to the others: that of its hold, or else that of
// its release.
func (c *Config) reportedCommandSet() uint32 {
	if c.checkHold() != nil { // Start rejects this configuration anyway
		return fsm.CommandVersion
	}
	set, _ := sparkconf.HoldCommandSet.GetOr(c.Spark, fsm.CommandVersion)
	return uint32(set)
}

// hasHold reports whether this node holds the cluster below the command set of its release.
func (c *Config) hasHold() bool { return c.reportedCommandSet() < fsm.CommandVersion }

// holdWarnings returns the warning that a node with a hold announces. Because the warning is in the state, it also
// shows while that node is down, and on nodes of older releases.
func (c *Config) holdWarnings() []string {
	if !c.hasHold() {
		return nil
	}
	return []string{fmt.Sprintf(propose.HoldWarningPrefix+" %d, so newer features are off; "+
		"once you no longer need to roll back, remove %s and restart it", c.reportedCommandSet(), sparkconf.HoldCommandSet.Name)}
}

// explainLateHold adds advice to the error with which a node stops if the cluster has already moved beyond the node's
// hold. It returns other errors unchanged.
func (c *Config) explainLateHold(err error) error {
	if !errors.Is(err, raftstore.ErrTooOld) || !c.hasHold() {
		return err
	}
	return fmt.Errorf("%w, because of %s=%d. A hold cannot take a cluster back: "+
		"remove the property and start the node again. No data is lost", err, sparkconf.HoldCommandSet.Name, c.reportedCommandSet())
}

// explainHeldRestore adds advice to the error of a restore that a hold on this node, or on another member, may have
// prevented. It returns other errors unchanged.
func (n *Node) explainHeldRestore(err error) error {
	if !errors.Is(err, raftstore.ErrTooOld) {
		return err
	}
	name := sparkconf.HoldCommandSet.Name
	if n.cfg.hasHold() {
		return fmt.Errorf("%w; nothing has changed. This node has %s=%d: restore an older backup, or end the hold on all nodes first",
			err, name, n.cfg.reportedCommandSet())
	}
	for _, m := range n.store.Status().Members {
		announced, _ := n.state.Node(m.ID)
		if propose.AnnouncedHold(announced) {
			return fmt.Errorf("%w; nothing has changed. %s has %s, but the leader does not: "+
				"run 'ha-dispatcher cluster transfer %s', or end the hold first", err, m.ID, name, m.ID)
		}
	}
	return err
}
