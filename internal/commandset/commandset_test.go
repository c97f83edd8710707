package commandset

import "testing"

// Released nodes have these values. With any other, the nodes of a mixed cluster would compute different states.
func TestReleasedValuesNeverChange(t *testing.T) {
	for want, features := range map[int][]int{
		3: {ClockSince},
		4: {SetSince},
		6: {
			OriginsSince,
		},
		7: {BootstrapSince, ImportedLimitsSince, SharingSince, ScheduleRunsSince, ResubmissionsSince, UnusableFilesSince},
		8: {
			PortableArchivesSince, TaskMemorySince, AgentRestartsSince, LeavingSince, IgnorePauseSince,
			OutcomesSince, AdoptedIdentitySince, QuotaRequestsSince, ProgramsSince, JournalChangesSince, ReplaceSince,
			ImportRecordSince, NodeStorageSince, GuaranteesSince, QueueAccessSince,
		},
		9: {
			PeriodBackfillSince, SkippedNumbersSince, RestoredFromSince, FirmSince, FaultsSince,
			AppOptionsSince, TaskDevicesSince, ForcedStopSince, BundlesSince, CostSince,
		},
		10: {
			TaskUserSince, OwnersSince, DriverOutcomesSince, NamedRunsSince, AnswersSince, BrokenAgentsSince, ExecutorAgentSince,
			FailureReasonsSince, ConflictAdviceSince, RefusedRunsSince,
		},
		11: {RunJobsSince, RejectedLaunchSince, UnconfirmedOwnerSince, FairSharesSince, QueueBacklogSince, SeparateQueuesSince},
		12: {UnknownTasksSince, RetentionGroupsSince, QueueMembersSince},
	} {
		for i, got := range features {
			if got != want {
				t.Errorf("feature %d of command set %d has moved to set %d", i+1, want, got)
			}
		}
	}
	if MaxTaskPorts != 64 {
		t.Errorf("MaxTaskPorts is %d, but released nodes accept 64", MaxTaskPorts)
	}
}
