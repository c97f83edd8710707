package replica

import (
	"bytes"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// After a recovery, two clusters may claim to continue the same log. To choose between them, raftstore asks the machine
// whether the commands that a cluster has committed are real work, or only what any running cluster writes by itself.

// housekeeping lists the commands that nodes write by themselves when they start, subscribe and reconcile. Any command
// that is not listed counts as work.
var housekeeping = []fsmpb.Number{
	fsmpb.NumberSetPolicy, fsmpb.NumberUpsertNode, fsmpb.NumberRemoveNode, fsmpb.NumberRecordEvent, fsmpb.NumberUpdateFiles,
	fsmpb.NumberMarkTokens,
	fsmpb.NumberFrameworkEvent, fsmpb.NumberSetOwner, fsmpb.NumberRecordStatuses, fsmpb.NumberRecordFailure, fsmpb.NumberConfirmLaunches,
	fsmpb.NumberRegisterApp, fsmpb.NumberAppFrameworkEvent, fsmpb.NumberRecordExecutorStatuses, fsmpb.NumberEndAgentExecutor,
	fsmpb.NumberKeepApp,
	fsmpb.NumberExpireDrivers, fsmpb.NumberExpireApp, fsmpb.NumberAnnounceMaintenance, fsmpb.NumberEnforceGuarantees,
	fsmpb.NumberAdvanceSchedule, fsmpb.NumberSetRetired, fsmpb.NumberUpdateWebhook, fsmpb.NumberChangeAgentExclusion,
}

// isHousekeeping reports whether a command neither comes from a user nor launches anything. raftstore asks this when it
// must choose between two clusters. A retired cluster refuses work, so all of its commands count as housekeeping.
func (m Machine) isHousekeeping(command []byte) bool {
	if m.State.Framework().Retired {
		return true
	}
	var c fsmpb.Command
	return proto.Unmarshal(command, &c) == nil && slices.Contains(housekeeping, fsmpb.Number(c.Number))
}

// setRetiredPrefix is how every encoded SetRetired command begins, because fsm.Encode writes the number first. It lets
// isReinstatement reject other commands without decoding them.
var setRetiredPrefix = protowire.AppendVarint(protowire.AppendTag(nil, 1, protowire.VarintType), uint64(fsmpb.NumberSetRetired))

// isReinstatement reports whether a command is an operator's choice of this cluster over its copies. raftstore then ignores
// all earlier recoveries.
func isReinstatement(command []byte) bool {
	if !bytes.HasPrefix(command, setRetiredPrefix) {
		return false
	}
	var c fsmpb.Command
	var body fsmpb.SetRetired
	return proto.Unmarshal(command, &c) == nil && proto.Unmarshal(c.Body, &body) == nil && !body.Retired
}
