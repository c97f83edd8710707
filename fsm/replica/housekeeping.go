package replica

import (
	"bytes"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// After a recovery, two clusters may claim to continue the same log. To choose between them, raftstore asks the machine
// whether the commands that a cluster has committed are real work, or only what any running cluster writes by itself.

var _ commandset.Housekeeper = Machine{}

// housekeeping lists the commands that nodes write by themselves when they start, subscribe and reconcile. Any command
// that is not listed counts as work.
var housekeeping = []fsm.Number{
	fsm.NumberSetPolicy, fsm.NumberUpsertNode, fsm.NumberRemoveNode, fsm.NumberRecordEvent, fsm.NumberUpdateFiles, fsm.NumberMarkTokens,
	fsm.NumberFrameworkEvent, fsm.NumberSetOwner, fsm.NumberRecordStatuses, fsm.NumberRecordFailure, fsm.NumberConfirmLaunches,
	fsm.NumberRegisterApp, fsm.NumberAppFrameworkEvent, fsm.NumberRecordExecutorStatuses, fsm.NumberEndAgentExecutor, fsm.NumberKeepApp,
	fsm.NumberExpireDrivers, fsm.NumberExpireApp, fsm.NumberAnnounceMaintenance, fsm.NumberEnforceGuarantees,
	fsm.NumberAdvanceSchedule, fsm.NumberSetRetired, fsm.NumberUpdateWebhook,
}

// IsHousekeeping reports whether a command neither comes from a user nor launches anything. raftstore asks this when it
// must choose between two clusters. A retired cluster refuses work, so all of its commands count as housekeeping.
func (m Machine) IsHousekeeping(command []byte) bool {
	if m.State.Framework().Retired {
		return true
	}
	var c fsmpb.Command
	return proto.Unmarshal(command, &c) == nil && slices.Contains(housekeeping, fsm.Number(c.Number))
}

// setRetiredPrefix is how every encoded SetRetired command begins, because fsm.Encode writes the number first. It lets
// IsReinstatement reject other commands without decoding them.
var setRetiredPrefix = protowire.AppendVarint(protowire.AppendTag(nil, 1, protowire.VarintType), uint64(fsm.NumberSetRetired))

// IsReinstatement reports whether a command is an operator's choice of this cluster over its copies. raftstore then ignores
// all earlier recoveries.
func (Machine) IsReinstatement(command []byte) bool {
	if !bytes.HasPrefix(command, setRetiredPrefix) {
		return false
	}
	var c fsmpb.Command
	var body fsmpb.SetRetired
	return proto.Unmarshal(command, &c) == nil && proto.Unmarshal(c.Body, &body) == nil && !body.Retired
}
