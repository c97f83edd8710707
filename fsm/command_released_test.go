package fsm

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// Released nodes have these rows. They stop at a command that is written too early, and their snapshots have the remembered requests.
func TestReleasedCommandsNeverChange(t *testing.T) {
	type row struct {
		number     Number
		since      uint32
		remembered bool
	}
	for n, want := range map[Number]row{
		fsmpb.NumberSubmitDriver:           {1, 1, deduplicated},
		fsmpb.NumberKillDriver:             {2, 1, deduplicated},
		fsmpb.NumberLaunchDrivers:          {3, 1, idempotent},
		fsmpb.NumberRejectDriver:           {4, 1, idempotent},
		fsmpb.NumberRecordStatuses:         {5, 1, idempotent},
		fsmpb.NumberSetPolicy:              {6, 1, idempotent},
		fsmpb.NumberFrameworkEvent:         {7, 1, idempotent},
		fsmpb.NumberUpsertNode:             {8, 1, idempotent},
		fsmpb.NumberRemoveNode:             {9, 1, idempotent},
		fsmpb.NumberImportDriver:           {10, 1, idempotent},
		fsmpb.NumberImportDrivers:          {11, 2, idempotent},
		fsmpb.NumberRecordFailure:          {12, 3, idempotent},
		fsmpb.NumberCreateToken:            {13, 4, deduplicated},
		fsmpb.NumberRevokeToken:            {14, 4, deduplicated},
		fsmpb.NumberRecordEvent:            {15, 4, deduplicated},
		fsmpb.NumberSetSchedule:            {16, 6, deduplicated},
		fsmpb.NumberPauseSchedule:          {17, 6, deduplicated},
		fsmpb.NumberDeleteSchedule:         {18, 6, deduplicated},
		fsmpb.NumberAdvanceSchedule:        {19, 6, idempotent},
		fsmpb.NumberRunSchedule:            {20, 6, deduplicated},
		fsmpb.NumberSetQuota:               {21, 6, deduplicated},
		fsmpb.NumberExpireDrivers:          {22, 6, idempotent},
		fsmpb.NumberCancelBackfill:         {23, 7, deduplicated},
		fsmpb.NumberGiveSchedule:           {24, 7, deduplicated},
		fsmpb.NumberConfirmLaunches:        {25, 8, idempotent},
		fsmpb.NumberSetRetired:             {26, 9, idempotent},
		fsmpb.NumberAddFile:                {30, 8, idempotent},
		fsmpb.NumberUpdateFiles:            {31, 8, idempotent},
		fsmpb.NumberMarkTokens:             {35, 8, idempotent},
		fsmpb.NumberRegisterApp:            {64, 1, deduplicated},
		fsmpb.NumberAppFrameworkEvent:      {65, 1, idempotent},
		fsmpb.NumberSetTotals:              {66, 1, deduplicated},
		fsmpb.NumberLaunchExecutors:        {67, 1, idempotent},
		fsmpb.NumberRecordExecutorStatuses: {68, 1, idempotent},
		fsmpb.NumberKillExecutors:          {69, 1, deduplicated},
		fsmpb.NumberExcludeHost:            {70, 1, deduplicated},
		fsmpb.NumberStopApp:                {71, 1, deduplicated},
		fsmpb.NumberHostApp:                {72, 2, deduplicated},
		fsmpb.NumberKeepApp:                {73, 2, idempotent},
		fsmpb.NumberExpireApp:              {74, 2, idempotent},
		fsmpb.NumberAnnounceMaintenance:    {76, 4, idempotent},
		fsmpb.NumberEnforceGuarantees:      {77, 8, idempotent},
		fsmpb.NumberLaunchTasks:            {80, 2, idempotent},
		fsmpb.NumberEndAgentExecutor:       {81, 2, idempotent},
	} {
		assert.Equal(t, CommandName(n), row{n, CommandSince(n), commands[n].deduplicated}, want)
	}
}
