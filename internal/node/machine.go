package node

import (
	"iter"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/replica"
	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// Machine is the state machine of a dispatcher node. It adds the interfaces of package commandset to replica.Machine,
// which tell raftstore that the node's version is a command set. Other programs use replica.Machine directly, so the
// format of their data directories does not depend on their version.
type Machine struct{ replica.Machine }

var _ commandset.Dispatcher = Machine{}

// EmptyMachine returns a machine with an empty state, for the commands that replay the data of a stopped node.
func EmptyMachine() Machine { return Machine{replica.Machine{State: fsm.New()}} }

// DrillMachine is the machine of 'cluster recover --drill'.
type DrillMachine struct{ Machine }

var _ commandset.Drill = DrillMachine{}

// StartDrill implements commandset.Drill.
func (m DrillMachine) StartDrill() { m.State.RetireForDrill() }

// NewestCommandSet implements commandset.Dispatcher.
func (Machine) NewestCommandSet() uint32 { return fsm.CommandVersion }

// CommandSetOf implements commandset.Dispatcher.
func (Machine) CommandSetOf(command []byte) uint32 {
	var c fsmpb.Command
	if proto.Unmarshal(command, &c) != nil {
		return 0
	}
	return c.CommandSet
}

var _ commandset.WorkHolder = Machine{}

// HasWork implements commandset.WorkHolder.
func (m Machine) HasWork() bool { return hasWork(m.State.View()) }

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
