package fsmpb

// The kinds of journal entry, as they are shown to users. Later releases may add kinds without a new
// command set.
const (
	JournalLeaderElected        = "leader elected"
	JournalLeadershipHandedOver = "leadership handed over" // to Node, if a target was chosen
	JournalNodeStarted          = "node started"
	JournalNodeUnhealthy        = "node unhealthy"
	JournalNodeHealthy          = "node healthy again"
	JournalNodeAdded            = "node added"
	JournalNodeRemoved          = "node removed"
	JournalMesosConnected       = "Mesos connected"
	JournalMesosDisconnected    = "Mesos disconnected"
	JournalAgentLost            = "agent lost"
	JournalAgentExcluded        = "agent excluded"
	JournalAgentAdmitted        = "agent admitted" // after it has passed its trial
	JournalAgentPaused          = "agent paused"
	JournalAgentResumed         = "agent resumed"
	JournalFrameworkRemoved     = "framework removed"
	JournalFrameworkReset       = "framework reset"
	JournalClusterRetired       = "cluster retired"
	JournalClusterReinstated    = "cluster reinstated"
	JournalClusterPaused        = "cluster paused"
	JournalClusterResumed       = "cluster resumed"
	JournalQueueFull            = "queue full"
	JournalSnapshotSaved        = "snapshot saved"
	JournalSnapshotRestored     = "snapshot restored"
	JournalDriversImported      = "drivers imported"
	JournalDriverKilled         = "driver killed"
	JournalAppStopped           = "application stopped"
	JournalHostExcluded         = "host excluded"
	JournalHostAdmitted         = "host admitted"
	JournalTokenCreated         = "token created"
	JournalTokenRevoked         = "token revoked"
	JournalScheduleSet          = "schedule set"
	JournalSchedulePaused       = "schedule paused"
	JournalScheduleResumed      = "schedule resumed"
	JournalScheduleDeleted      = "schedule deleted"
	JournalScheduleGiven        = "schedule given" // to another user
	JournalBackfillCancelled    = "backfill cancelled"
	JournalRunsMissed           = "runs missed" // runs of a schedule
	JournalQuotaSet             = "quota set"
	JournalWebhookSet           = "webhook set"
	JournalWebhookRemoved       = "webhook removed"
	JournalPreempted            = "executor preempted"
	JournalFrameworkYielded     = "framework yielded" // to another cluster
)

// The kinds of Notice. The part before the underscore says what its subject is.
const (
	NoticeDriverFailed    = "driver_failed"
	NoticeDriverStuck     = "driver_stuck"
	NoticeAppFailed       = "application_failed"
	NoticeAppStuck        = "application_stuck"
	NoticeScheduleMissed  = "schedule_missed"
	NoticeScheduleSkipped = "schedule_skipped"
)
