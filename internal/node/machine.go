package node

import (
	"iter"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/replica"
	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/statemachine"
)

// Machine is the state machine of a dispatcher node. Its traits tell raftstore that the node's version is a command set. Other
// programs use replica.Machine directly, so the format of their data directories does not depend on their version.
type Machine struct{ replica.Machine }

// EmptyMachine returns a machine with an empty state, for the commands that replay the data of a stopped node.
func EmptyMachine() Machine { return Machine{replica.Machine{State: fsm.New()}} }

// Traits implements statemachine.Describer.
func (m Machine) Traits() statemachine.Traits {
	t := m.Machine.Traits()
	t.NewestVersion = fsm.CommandVersion
	t.PausesSince = commandset.ClusterPauseSince
	t.VersionOf = commandSetOf
	t.HasUserData = func() bool { return hasWork(m.State.View()) }
	return t
}

// DrillMachine is the machine of 'cluster recover --drill'.
type DrillMachine struct{ Machine }

// Traits implements statemachine.Describer.
func (m DrillMachine) Traits() statemachine.Traits {
	t := m.Machine.Traits()
	t.StartDrill = m.State.RetireForDrill
	return t
}

// commandSetOf returns the set that the leader has stamped on a command, or 0.
func commandSetOf(command []byte) uint32 {
	var c fsmpb.Command
	if proto.Unmarshal(command, &c) != nil {
		return 0
	}
	return c.CommandSet
}

// hasWork reports whether users have ever used the cluster, as far as the state shows. Unlike hasUserRecords, it also
// counts uploaded files and drivers that have been forgotten.
func hasWork(v *fsm.View) bool { return hasUserRecords(v) || !v.RetainsAllDrivers() || hasAny(v.Files) }

// hasUserRecords reports whether the state has a driver, quota, schedule, application or token.
func hasUserRecords(v *fsm.View) bool {
	return v.Len() > 0 || v.HasQuotas() || v.HasSchedules() || hasAny(v.Apps) || hasAny(v.Tokens)
}

// hasAny reports whether records yields anything.
func hasAny[T any](records iter.Seq[T]) bool {
	for range records {
		return true
	}
	return false
}
