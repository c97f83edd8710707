package fsm

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
)

// CommandVersion is the newest command set that this code supports. A leader must not write a command
// from a set that some member doesn't support; see commands. Set 5 has no new commands, but introduced
// the log entries that restore a backup. From set 6 on, nodes remember the requests of all known
// drivers.
const CommandVersion = 11

// Number identifies a type of command in the log. Numbers are never reused.
type Number uint32

// The numbers in the log. 64 to 127 are reserved for the backends.
const (
	NumberSubmitDriver   Number = 1
	NumberKillDriver     Number = 2
	NumberLaunchDrivers  Number = 3
	NumberRejectDriver   Number = 4
	NumberRecordStatuses Number = 5
	NumberSetPolicy      Number = 6
	NumberFrameworkEvent Number = 7
	NumberUpsertNode     Number = 8
	NumberRemoveNode     Number = 9
	NumberImportDriver   Number = 10
	NumberImportDrivers  Number = 11
	NumberRecordFailure  Number = 12
	NumberCreateToken    Number = 13
	NumberRevokeToken    Number = 14
	NumberRecordEvent    Number = 15

	NumberSetSchedule     Number = 16
	NumberPauseSchedule   Number = 17
	NumberDeleteSchedule  Number = 18
	NumberAdvanceSchedule Number = 19
	NumberRunSchedule     Number = 20
	NumberSetQuota        Number = 21
	NumberExpireDrivers   Number = 22
	NumberCancelBackfill  Number = 23
	NumberGiveSchedule    Number = 24
	NumberConfirmLaunches Number = 25
	NumberSetRetired      Number = 26
	NumberSetOwner        Number = 27

	NumberAddFile     Number = 30
	NumberUpdateFiles Number = 31
	NumberPruneFiles  Number = 32

	NumberMarkTokens Number = 35

	NumberRegisterApp            Number = 64
	NumberAppFrameworkEvent      Number = 65
	NumberSetTotals              Number = 66
	NumberLaunchExecutors        Number = 67
	NumberRecordExecutorStatuses Number = 68
	NumberKillExecutors          Number = 69
	NumberExcludeHost            Number = 70
	NumberStopApp                Number = 71
	NumberHostApp                Number = 72
	NumberKeepApp                Number = 73
	NumberExpireApp              Number = 74
	NumberAnnounceMaintenance    Number = 76
	NumberEnforceGuarantees      Number = 77

	NumberLaunchTasks      Number = 80
	NumberEndAgentExecutor Number = 81
)

// command is a row in the table of commands.
type command struct {
	name  string
	since uint32 // the command set that introduced it
	// remembered means that a repeated request returns the first outcome, which most client commands need.
	// The leader's own commands are idempotent instead: if an outcome is unknown, the leader decides again
	// from the state.
	remembered bool
	handler
}

const (
	remembered = true
	idempotent = false
)

// handler decodes and applies the body of a command.
type handler struct {
	body  func([]byte) (proto.Message, bool)
	apply func(*txn, proto.Message) *fsmpb.Result
}

// handlerOf returns the handler that calls apply.
func handlerOf[M any, P interface {
	*M
	proto.Message
}](apply func(*txn, P) *fsmpb.Result) handler {
	return handler{
		body: func(data []byte) (proto.Message, bool) {
			m := P(new(M))
			return m, decoding.Unmarshal(data, m) == nil
		},
		apply: func(t *txn, m proto.Message) *fsmpb.Result { return apply(t, m.(P)) },
	}
}

// commands is the table of all commands. Every node refuses unknown numbers in the same way.
var commands = map[Number]command{
	NumberSubmitDriver:   {"submit driver", 1, remembered, handlerOf(applySubmitDriver)},
	NumberKillDriver:     {"kill driver", 1, remembered, handlerOf(applyKillDriver)},
	NumberLaunchDrivers:  {"launch drivers", 1, idempotent, handlerOf(applyLaunchDrivers)},
	NumberRejectDriver:   {"reject driver", 1, idempotent, handlerOf(applyRejectDriver)},
	NumberRecordStatuses: {"record statuses", 1, idempotent, handlerOf(applyRecordStatuses)},
	NumberSetPolicy:      {"set policy", 1, idempotent, handlerOf(applySetPolicy)},
	NumberFrameworkEvent: {"framework event", 1, idempotent, handlerOf(applyFrameworkEvent)},
	NumberUpsertNode:     {"upsert node", 1, idempotent, handlerOf(applyUpsertNode)},
	NumberRemoveNode:     {"remove node", 1, idempotent, handlerOf(applyRemoveNode)},
	NumberImportDriver:   {"import driver", 1, idempotent, handlerOf(applyImportDriver)},
	NumberImportDrivers:  {"import drivers", 2, idempotent, handlerOf(applyImportDrivers)},
	NumberRecordFailure:  {"record failure", 3, idempotent, handlerOf(applyRecordFailure)},
	NumberCreateToken:    {"create token", 4, remembered, handlerOf(applyCreateToken)},
	NumberRevokeToken:    {"revoke token", 4, remembered, handlerOf(applyRevokeToken)},
	NumberRecordEvent:    {"record event", 4, remembered, handlerOf(applyRecordEvent)},

	NumberSetSchedule:     {"set schedule", 6, remembered, handlerOf(applySetSchedule)},
	NumberPauseSchedule:   {"pause schedule", 6, remembered, handlerOf(applyPauseSchedule)},
	NumberDeleteSchedule:  {"delete schedule", 6, remembered, handlerOf(applyDeleteSchedule)},
	NumberAdvanceSchedule: {"advance schedule", 6, idempotent, handlerOf(applyAdvanceSchedule)},
	NumberRunSchedule:     {"run schedule", 6, remembered, handlerOf(applyRunSchedule)},
	NumberCancelBackfill:  {"cancel backfill", 7, remembered, handlerOf(applyCancelBackfill)},
	NumberGiveSchedule:    {"give schedule", 7, remembered, handlerOf(applyGiveSchedule)},
	NumberSetQuota:        {"set quota", 6, remembered, handlerOf(applySetQuota)},
	NumberExpireDrivers:   {"expire drivers", 6, idempotent, handlerOf(applyExpireDrivers)},
	NumberConfirmLaunches: {"confirm launches", 8, idempotent, handlerOf(applyConfirmLaunches)},
	NumberSetRetired:      {"set retired", 9, idempotent, handlerOf(applySetRetired)},
	NumberSetOwner:        {"set owner", 10, idempotent, handlerOf(applySetOwner)},

	NumberAddFile:     {"add file", 8, idempotent, handlerOf(applyAddFile)},
	NumberUpdateFiles: {"update files", 8, idempotent, handlerOf(applyUpdateFiles)},
	NumberPruneFiles:  {"prune files", 10, remembered, handlerOf(applyPruneFiles)},

	NumberMarkTokens: {"mark tokens", 8, idempotent, handlerOf(applyMarkTokens)},

	NumberRegisterApp:            {"register app", 1, remembered, handlerOf(applyRegisterApp)},
	NumberAppFrameworkEvent:      {"app framework event", 1, idempotent, handlerOf(applyAppFrameworkEvent)},
	NumberSetTotals:              {"set totals", 1, remembered, handlerOf(applySetTotals)},
	NumberLaunchExecutors:        {"launch executors", 1, idempotent, handlerOf(applyLaunchExecutors)},
	NumberRecordExecutorStatuses: {"record executor statuses", 1, idempotent, handlerOf(applyRecordExecutorStatuses)},
	NumberKillExecutors:          {"kill executors", 1, remembered, handlerOf(applyKillExecutors)},
	NumberExcludeHost:            {"exclude host", 1, remembered, handlerOf(applyExcludeHost)},
	NumberStopApp:                {"stop app", 1, remembered, handlerOf(applyStopApp)},
	NumberHostApp:                {"host app", 2, remembered, handlerOf(applyHostApp)},
	NumberKeepApp:                {"keep app", 2, idempotent, handlerOf(applyKeepApp)},
	NumberExpireApp:              {"expire app", 2, idempotent, handlerOf(applyExpireApp)},
	NumberAnnounceMaintenance:    {"announce maintenance", 4, idempotent, handlerOf(applyAnnounceMaintenance)},
	NumberEnforceGuarantees:      {"enforce guarantees", 8, idempotent, handlerOf(applyEnforceGuarantees)},

	NumberLaunchTasks:      {"launch tasks", 2, idempotent, handlerOf(applyLaunchTasks)},
	NumberEndAgentExecutor: {"end agent executor", 2, idempotent, handlerOf(applyEndAgentExecutor)},
}

// Name returns the command's name, for logs and metrics.
func (n Number) Name() string {
	if c, ok := commands[n]; ok {
		return c.name
	}
	return fmt.Sprintf("unknown command %d", uint32(n))
}

// Since returns the command set that introduced the command, or 0 if it is unknown.
func (n Number) Since() uint32 { return commands[n].since }
