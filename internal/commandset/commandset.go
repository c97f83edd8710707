// Package commandset lists the command set that introduced each feature. A command set is a number that identifies
// the commands and the behavior that a release supports; see "Command sets" in docs/architecture.md.
//
// A feature stays off until every member of the cluster supports its set, because older nodes would compute a
// different state. fsm.State.Apply compares these constants with the set that is stamped on the entry. Code that
// proposes a command compares them with the cluster's set, but only those above Oldest.
//
// A new feature gets the value of fsm.CommandVersion, written as a number. Released values never
// change. Whole commands are not listed here: each has its set in its row of the table in fsm/command.go.
//
// The package also has MaxTaskPorts, a limit that only a new command set may change.
package commandset

// Oldest is the oldest command set that this release writes, and accepts from a peer or as a hold: that of the last release.
const Oldest = 12

// Release 0.2.0.
const (
	ClockSince = 3 // entries carry the log time

	SetSince = 4 // entries carry the command set in use
)

// Release 0.3.0.
const (
	OriginsSince = 6 // drivers and applications remember the request that created them
)

// Release 0.4.0.
const (
	BootstrapSince      = 7 // nodes announce their plug-in's hash, and a driver that cannot download it is requeued
	ImportedLimitsSince = 7 // imported drivers keep their time limits
	// SharingSince: quotas have totals and can be changed in part, Apply enforces them, held drivers have
	// their own allowance, applications have an Owner, and time limits also apply to launches.
	SharingSince = 7
	// ScheduleRunsSince: schedules have backfills, reruns, uncertain times and a record of failures, and their
	// runs follow the queue's priority and share their submission in snapshots.
	ScheduleRunsSince = 7
	// ResubmissionsSince: a driver and its resubmission refer to each other, and SubmitDriver.once is honored.
	ResubmissionsSince = 7
	// UnusableFilesSince: nodes announce the files that they cannot reload.
	UnusableFilesSince = 7
)

// Release 0.5.0.
const (
	// PortableArchivesSince: a fine-grained application cannot get executors, and the runs of a schedule share their submission.
	PortableArchivesSince = 8
	// TaskMemorySince: a fine-grained task can have memory of its own.
	TaskMemorySince = 8
	// AgentRestartsSince: applications can checkpoint, an executor that is lost with its agent is not counted
	// as a failure, and admitting a host also admits its agents.
	AgentRestartsSince = 8
	// LeavingSince: an executor can be told to leave its agent, and then no longer counts toward its total.
	LeavingSince = 8
	// IgnorePauseSince: a backfill can run while its schedule is paused.
	IgnorePauseSince = 8
	// OutcomesSince: a schedule records the outcome of each time, and its runs also give way between attempts.
	OutcomesSince = 8
	// AdoptedIdentitySince: an attempt that is adopted after a restore gets its framework id and its secret back.
	AdoptedIdentitySince = 8
	// QuotaRequestsSince: a repeated SetQuota is recognized, so that it cannot undo a later one.
	QuotaRequestsSince = 8
	// ProgramsSince: a backend can share the log of a program, whose tasks have keys and results.
	ProgramsSince = 8
	// JournalChangesSince: each administrative change has a journal entry of its own, with the values.
	JournalChangesSince = 8
	// ReplaceSince: a submission can replace the drivers that have its name.
	ReplaceSince = 8
	// ImportRecordSince: the state records what another dispatcher had stored when its drivers were imported.
	ImportRecordSince = 8
	// NodeStorageSince: nodes announce whether they encrypt their data, and their latest backup.
	NodeStorageSince = 8
	// GuaranteesSince: a queue can have a guarantee.
	GuaranteesSince = 8
	// QueueAccessSince: a queue can be restricted to some users, and an application in client mode can name a queue.
	QueueAccessSince = 8
)

// Release 0.6.0.
const (
	// PeriodBackfillSince: a backfill of a period uses the current expression and zone, even for times that ran before.
	PeriodBackfillSince = 9
	// SkippedNumbersSince: an application can become fine-grained although a restore has skipped some of its numbers.
	SkippedNumbersSince = 9
	// RestoredFromSince: a schedule remembers the age of the state that it was restored from.
	RestoredFromSince = 9
	// FirmSince: a guarantee can be firm.
	FirmSince = 9
	// FaultsSince: package taskfault decides whether a task has failed or is lost, and what counts against its agent.
	FaultsSince = 9
	// AppOptionsSince: an application can back off instead of excluding agents, can have running tasks reported, and
	// marks its workers with the version of its program.
	AppOptionsSince = 9
	// TaskDevicesSince: a fine-grained task can hold GPUs and ports.
	TaskDevicesSince = 9
	// ForcedStopSince: an operator can end an application without Mesos.
	ForcedStopSince = 9
	// BundlesSince: every node serves many uploaded files as one archive, and serves them to executors.
	BundlesSince = 9
	// CostSince: the state adds up what a driver's executors have held.
	CostSince = 9
)

// Release 0.7.0.
const (
	// TaskUserSince: every leader can set the Unix user of tasks, and a task fails if agents cannot run it as its user.
	TaskUserSince = 10
	// OwnersSince: the state records a framework's generation, and that the cluster has yielded it to another.
	OwnersSince = 10
	// DriverOutcomesSince: a driver's outcome outlives its record.
	DriverOutcomesSince = 10
	// NamedRunsSince: a submission can name its run.
	NamedRunsSince = 10
	// AnswersSince: the state keeps the time of a request, and what the response to its repetition needs.
	AnswersSince = 10
	// BrokenAgentsSince: a task is lost, not failed, if its agent cannot create containers.
	BrokenAgentsSince = 10
	// ExecutorAgentSince: the launch of a driver records where there is room for its first executor.
	ExecutorAgentSince = 10
	// FailureReasonsSince: every failed attempt keeps its reason, not only the latest ones.
	FailureReasonsSince = 10
	// ConflictAdviceSince: a conflicting registration is not told to stop the application, which would not free its id.
	ConflictAdviceSince = 10
	// RefusedRunsSince: a schedule counts the runs that its queue has refused.
	RefusedRunsSince = 10
)

// Release 0.8.0.
const (
	// RunJobsSince: a named run keeps its name, its generation and the fingerprint of its job.
	RunJobsSince = 11
	// RejectedLaunchSince: a task that is alive although Mesos has rejected its launch is killed. A driver whose launch is
	// rejected because a task with the same id is unreachable counts as lost.
	RejectedLaunchSince = 11
	// UnconfirmedOwnerSince: the state records that a cluster has subscribed without knowing who owns the framework, and a
	// reinstatement confirms that it is the owner.
	UnconfirmedOwnerSince = 11
	// FairSharesSince: queues can take turns, by their weights.
	FairSharesSince = 11
	// QueueBacklogSince: other queues cannot use up the waiting drivers that a queue with a guarantee may have.
	QueueBacklogSince = 11
	// SeparateQueuesSince: a queue can be private, and can have its own Unix user. Journal entries and the outcomes of
	// deleted drivers keep their job's queue.
	SeparateQueuesSince = 11
)

// Release 0.9.0.
const (
	// UnknownTasksSince: a driver whose task Mesos reports as unknown waits for its agent.
	UnknownTasksSince = 12
	// RetentionGroupsSince: when too many jobs have ended, a restricted queue keeps its records unless it has the most.
	RetentionGroupsSince = 12
	// QueueMembersSince: single users can be added to a queue or removed from it, and its users can stand in for each other.
	QueueMembersSince = 12
)

// Release 0.10.0.
const (
	// DockerRulesSince: every leader applies the operator's rules to the Docker containers of executors that have a Unix user.
	DockerRulesSince = 13
	// OtherProgramSince: a named run refuses to let its driver count for another program.
	OtherProgramSince = 13
	// DefaultLimitsSince: a user's own limit replaces only the same default limit, and not all of them.
	DefaultLimitsSince = 13
	// TokenUsersSince: the state remembers the user of a token that was revoked or has expired.
	TokenUsersSince = 13
	// RestoreKeepsSince: at a restore, every node carries the present tokens, access to queues and outcomes over into the archive's state.
	RestoreKeepsSince = 13
	// ExitIfThrownSince: the plug-in of every node has the class ExitIfThrown.
	ExitIfThrownSince = 13
	// ClusterPauseSince: every leader obeys the pause that follows a restore or a recovery.
	ClusterPauseSince = 13
	// SilentAgentsSince: a driver that must not run twice waits for a silent agent, until a kill gives it up.
	SilentAgentsSince = 13
	// QueueAllSince: a schedule can run all its times in order.
	QueueAllSince = 13
	// ServersSince: every leader can launch one of Spark's servers without an application's file.
	ServersSince = 13
	// UsageTotalsSince: the state adds up what each user has held in each queue on each day.
	UsageTotalsSince = 13
	// AgentExclusionsSince: an agent can be taken out of service, and an executor that has not registered counts as failed.
	AgentExclusionsSince = 13
	// HistorySince: outcomes have what lists show, cover applications, and last a month. The records of failures last a week.
	HistorySince = 13
)

// MaxTaskPorts is the maximum number of ports that package fsm accepts for a fine-grained task. Nodes with different
// limits would compute different states, so a change needs a new command set.
const MaxTaskPorts = 64
