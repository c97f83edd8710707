package replica

import (
	"slices"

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
}

// IsHousekeeping reports whether a command neither comes from a user nor launches anything. raftstore asks that when it must
// choose between two clusters.
func (Machine) IsHousekeeping(command []byte) bool {
	var c fsmpb.Command
	return proto.Unmarshal(command, &c) == nil && slices.Contains(housekeeping, fsm.Number(c.Number))
}
