package replica

import (
	"bytes"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
)

var _ commandset.Housekeeper = Machine{}

// housekeeping lists what nodes write by themselves when they start, subscribe and reconcile.
var housekeeping = []fsm.Number{
	fsm.NumberSetPolicy, fsm.NumberUpsertNode, fsm.NumberRemoveNode, fsm.NumberRecordEvent, fsm.NumberUpdateFiles, fsm.NumberMarkTokens,
	fsm.NumberFrameworkEvent, fsm.NumberSetOwner, fsm.NumberRecordStatuses, fsm.NumberRecordFailure, fsm.NumberConfirmLaunches,
	fsm.NumberRegisterApp, fsm.NumberAppFrameworkEvent, fsm.NumberRecordExecutorStatuses, fsm.NumberEndAgentExecutor, fsm.NumberKeepApp,
	fsm.NumberExpireDrivers, fsm.NumberExpireApp, fsm.NumberAnnounceMaintenance, fsm.NumberEnforceGuarantees,
	fsm.NumberAdvanceSchedule, fsm.NumberSetRetired,
}

// IsHousekeeping reports whether a command neither comes from a user nor launches anything. raftstore asks that when it must
// choose between two clusters. A retired cluster refuses work, so nothing counts there.
func (m Machine) IsHousekeeping(command []byte) bool {
	if m.State.Framework().Retired {
		return true
	}
	var c fsmpb.Command
	return proto.Unmarshal(command, &c) == nil && slices.Contains(housekeeping, fsm.Number(c.Number))
}

// setRetiredPrefix spares other commands the decoding. The number is always the first field.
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
