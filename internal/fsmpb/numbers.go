package fsmpb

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

	NumberSetWebhook           Number = 45
	NumberUpdateWebhook        Number = 46
	NumberChangeAgentExclusion Number = 54
	NumberPauseAgent           Number = 55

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
