package api

import "time"

// This file has the messages of /v1/schedules. A schedule submits a driver, called a run, at each time that its cron
// expression matches. A backfill starts runs for earlier times.

// ScheduleTimes says when a schedule runs. Zero values mean the defaults.
type ScheduleTimes struct {
	// Cron has five fields, or is @hourly, @daily, @every 10m and the like.
	Cron     string `json:"cron"`
	Timezone string `json:"timezone,omitempty"` // such as Europe/Berlin; default UTC
	// Overlap is what happens if a run is due while an earlier one is in progress: queue-all (every time runs, in order),
	// forbid (the run is skipped), queue (one run waits), replace (the earlier run is killed) or allow. The default is
	// that of 'ha-dispatcher schedule set'.
	Overlap string `json:"overlap,omitempty"`
	// CatchUpMs is the maximum age of the latest missed run for it to be started after an outage. The
	// default is a day, and the minimum a minute. It has no effect with queue-all.
	CatchUpMs *int64 `json:"catchUpMs,omitempty"`
	// JitterMs spreads out the runs of many schedules. Each schedule gets a fixed delay that is less
	// than JitterMs.
	JitterMs int64 `json:"jitterMs,omitempty"`
	Keep     int   `json:"keep,omitempty"` // how many finished runs are kept; default 10
}

// NewSchedule is the body of PUT /v1/schedules/{id}, which creates a schedule or replaces one.
type NewSchedule struct {
	ScheduleTimes
	Submission CreateRequest `json:"submission"` // what each run submits
}

// Schedule describes a schedule: its settings, its next time, and how its runs have fared.
type Schedule struct {
	Name string `json:"name"` // the {id} in its path
	ScheduleTimes
	Revision  string    `json:"revision"`            // to send in If-Match with a change
	User      string    `json:"user,omitempty"`      // the owner
	ChangedBy string    `json:"changedBy,omitempty"` // who made the latest change
	ChangedAt time.Time `json:"changedAt"`           // the time of the latest change
	Paused    bool      `json:"paused"`              // it starts no regular runs
	Note      string    `json:"note,omitempty"`      // why it is paused
	// NextAt is the next scheduled time. It is missing if the schedule is paused, or new.
	NextAt *time.Time `json:"nextAt,omitempty"`
	// Waiting lists the times of runs that are due or were requested, but could not start yet.
	Waiting []time.Time `json:"waiting,omitempty"`
	// Problems lists everything that needs attention. Problem has the same in one text.
	Problems []string `json:"problems,omitempty"`
	Problem  string   `json:"problem,omitempty"`
	// OwnerRevoked means that the last token of User was revoked. The schedule keeps running.
	OwnerRevoked bool `json:"ownerRevoked,omitempty"`

	// Failures counts the runs that failed, were lost or reached a time limit.
	Failures uint64 `json:"failures,omitempty"`
	// FailedRun is the id of the latest such run outside a backfill, until a run for the same time succeeds or,
	// except with queue-all, a later regular run does.
	FailedRun string            `json:"failedRun,omitempty"`
	Backfill  *BackfillProgress `json:"backfill,omitempty"` // the latest one

	LastSuccessAt *time.Time `json:"lastSuccessAt,omitempty"` // nil if no run has succeeded
	Missed        uint64     `json:"missed"`                  // runs that no node was able to start
	Skipped       uint64     `json:"skipped"`                 // runs skipped because of an earlier one in progress, or refused by their queue
	LastMissedAt  *time.Time `json:"lastMissedAt,omitempty"`  // the latest missed or skipped time
	// Refused counts those of Skipped that their queue refused, since the cluster has had command set 10.
	Refused uint64 `json:"refused,omitempty"`
	// DoubtfulAt is set after a restore. It is the time of a run that may have happened after the
	// backup was made.
	DoubtfulAt *time.Time `json:"doubtfulAt,omitempty"`
	// Uncertain lists all such times, in order. DoubtfulAt is the last of them.
	Uncertain []time.Time `json:"uncertain,omitempty"`
	LatestRun *Summary    `json:"latestRun,omitempty"` // nil if no run is kept

	AppName string `json:"appName,omitempty"` // the name of its drivers
	// The remaining fields are set only in the response for a single schedule. Secrets are redacted.
	AppResource string            `json:"appResource,omitempty"`
	MainClass   string            `json:"mainClass,omitempty"`
	AppArgs     []string          `json:"appArgs,omitempty"`
	Properties  map[string]string `json:"properties,omitempty"` // with the command of a driver that is not a Spark application
	Environment map[string]string `json:"environment,omitempty"`
	Queue       string            `json:"queue,omitempty"`
	Cores       float64           `json:"cores,omitempty"`
	MemMiB      int64             `json:"memMiB,omitempty"`
	Supervise   bool              `json:"supervise,omitempty"`
	MaxRetries  int               `json:"maxRetries,omitempty"` // 0: the cluster's policy applies
	// MaxRunTimeMs and MaxQueueTimeMs are the time limits of each run. 0 means no limit.
	MaxRunTimeMs   int64 `json:"maxRunTimeMs,omitempty"`
	MaxQueueTimeMs int64 `json:"maxQueueTimeMs,omitempty"`
}

// BackfillProgress counts the runs of a backfill. It is in progress until Succeeded, Failed and Cancelled add up
// to Total.
type BackfillProgress struct {
	User      string `json:"user,omitempty"` // who made the latest request
	Total     int    `json:"total"`          // the times that were requested
	Succeeded int    `json:"succeeded"`      // times whose run has finished successfully
	Failed    int    `json:"failed"`         // including runs that were killed
	Cancelled int    `json:"cancelled"`      // times that were dropped before their launch
	Waiting   int    `json:"waiting"`        // times that have no run yet
	// FailedTimes lists the times whose run failed, also in earlier backfills, until they are run again.
	FailedTimes []time.Time `json:"failedTimes,omitempty"`
	IgnorePause bool        `json:"ignorePause,omitempty"` // the backfill runs even while the schedule is paused
}

// ScheduleList is the response to GET /v1/schedules.
type ScheduleList struct {
	Schedules []Schedule `json:"schedules"`
	// NextCursor continues a list that was requested with a limit. It is empty on the last page.
	NextCursor string `json:"nextCursor,omitempty"`
}

// ScheduleChange is the response to a change of a schedule.
type ScheduleChange struct {
	Schedule
	Warnings []string `json:"warnings,omitempty"` // about the submission or the times
	Repeated bool     `json:"repeated,omitempty"` // the response is that of an earlier request; see SubmissionResponse
}

// SchedulePause is the body of POST /v1/schedules/{id}/pause.
type SchedulePause struct {
	Note string `json:"note,omitempty"` // why the schedule is paused
}

// ScheduleBackfill requests a run for each scheduled time between From and To.
type ScheduleBackfill struct {
	From time.Time `json:"from,omitzero"` // the start of the period, inclusive
	To   time.Time `json:"to,omitzero"`   // the end of the period, inclusive
	// Failed selects only the times whose run has failed, either in a backfill or recently. From and To are then
	// optional.
	Failed bool `json:"failed,omitempty"`
	DryRun bool `json:"dryRun,omitempty"` // only report the times
	// Missing selects only the failed, killed, skipped, missed and paused times of the period.
	Missing bool `json:"missing,omitempty"`
	// IgnorePause lets the whole backfill run even while the schedule is paused.
	IgnorePause bool `json:"ignorePause,omitempty"`
}

// ScheduledRuns is the response to a request for runs, or for the next times.
type ScheduledRuns struct {
	// DriverID is the id of the first run. It is omitted if that run is waiting for an earlier one, or
	// for room in the queue.
	DriverID string      `json:"driverId,omitempty"`
	Times    []time.Time `json:"times,omitempty"` // the scheduled times concerned
	// AlreadyRequested is how many of the times get no new run, because the backfill has an unfinished one.
	AlreadyRequested int `json:"alreadyRequested,omitempty"`
	// OlderFailures is how many failed times ScheduleBackfill.Failed has not selected. ScheduleBackfill.Missing selects
	// them.
	OlderFailures int `json:"olderFailures,omitempty"`
	// Uncertain and Unknown are the times that ScheduleBackfill.Missing has left out, because they may have run.
	Uncertain []time.Time `json:"uncertain,omitempty"`
	Unknown   []time.Time `json:"unknown,omitempty"`
	// BeforeRestore lists those of the Times that were selected as failed or missing by an outcome from before a
	// restore or a recovery. They may have been run again since the backup was made.
	BeforeRestore []time.Time `json:"beforeRestore,omitempty"`
	Repeated      bool        `json:"repeated,omitempty"` // the response is that of an earlier request; see SubmissionResponse
}

// DeletedSchedule is the response to the deletion of a schedule.
type DeletedSchedule struct {
	Name     string `json:"name"`               // the schedule's name
	Deleted  bool   `json:"deleted"`            // always true
	Repeated bool   `json:"repeated,omitempty"` // the response is that of an earlier request; see SubmissionResponse
}

// ScheduleUpdate is the body of POST /v1/schedules/{id}/update, which changes parts of a schedule. The fields are those
// of ScheduleTimes and CreateRequest. Whatever is nil stays as it is.
type ScheduleUpdate struct {
	Cron      *string `json:"cron,omitempty"`
	Timezone  *string `json:"timezone,omitempty"`
	Overlap   *string `json:"overlap,omitempty"`
	CatchUpMs *int64  `json:"catchUpMs,omitempty"`
	JitterMs  *int64  `json:"jitterMs,omitempty"`
	Keep      *int    `json:"keep,omitempty"`
	// DropBacklog skips the times that wait because of queue-all, at most 1,000.
	DropBacklog bool `json:"dropBacklog,omitempty"`

	AppResource *string   `json:"appResource,omitempty"`
	MainClass   *string   `json:"mainClass,omitempty"`
	AppArgs     *[]string `json:"appArgs,omitempty"` // replaces all arguments
	// In these maps, a nil value removes its key. Keys that are not listed stay as they are.
	SparkProperties      map[string]*string `json:"sparkProperties,omitempty"`
	EnvironmentVariables map[string]*string `json:"environmentVariables,omitempty"`
}

// ScheduleDiff says what setting a schedule would change.
type ScheduleDiff struct {
	Name     string        `json:"name"`               // the schedule's name
	Revision string        `json:"revision,omitempty"` // the one that was compared; empty if the schedule is new
	Changes  []FieldChange `json:"changes"`            // sorted by field; empty if nothing would change
	Warnings []string      `json:"warnings,omitempty"` // those that setting it would get
	// OtherOwner is the schedule's owner, if that is somebody else than the caller.
	OtherOwner string `json:"otherOwner,omitempty"`
	// OldQueue and NewQueue are the queues of an existing schedule, which may come from the nodes' defaults. Nodes of 0.9.0 omit them.
	OldQueue string `json:"oldQueue,omitempty"`
	NewQueue string `json:"newQueue,omitempty"`
}

// FieldChange is the change of one setting. Secrets are redacted, so Old and New are equal if only a secret changes.
type FieldChange struct {
	Field string  `json:"field"`         // such as cron or sparkProperties.spark.driver.memory
	Old   *string `json:"old,omitempty"` // nil if it is added
	New   *string `json:"new,omitempty"` // nil if it is removed
}

// ScheduleOwner is the body of POST /v1/schedules/{id}/give, which makes User the owner of a schedule.
type ScheduleOwner struct {
	User string `json:"user"`
}

// The outcomes of a scheduled time.
const (
	TimeWaiting   = "waiting" // it is due or was requested, and no attempt is running
	TimeRunning   = "running"
	TimeSucceeded = "succeeded"
	TimeFailed    = "failed"    // also if its run was lost or reached a time limit
	TimeKilled    = "killed"    // by a user, or by the overlap rule
	TimeSkipped   = "skipped"   // usually by the overlap rule
	TimeMissed    = "missed"    // no node was able to start it
	TimePaused    = "paused"    // it fell due during a pause
	TimeUncertain = "uncertain" // it may have run after a restored backup was made
	TimeUnknown   = "unknown"   // the schedule has no record of it
)

// TimeOutcome says what has become of a scheduled time.
type TimeOutcome struct {
	Time    time.Time `json:"time"`    // in the schedule's zone
	Outcome string    `json:"outcome"` // TimeWaiting and so on
	// DriverID is the id of the latest run for this time, for as long as that run is kept.
	DriverID string `json:"driverId,omitempty"`
	// ScheduledDate is the date that runs for this time get. It is set only if it differs from the date of Time,
	// because the schedule's zone has changed.
	ScheduledDate string `json:"scheduledDate,omitempty"`
	// Extra means that somebody has started the run by hand, for no scheduled time. Such a time never counts as
	// missing.
	Extra bool `json:"extra,omitempty"`
}

// ScheduleOutcomes is the response to GET /v1/schedules/{id}/outcomes.
type ScheduleOutcomes struct {
	Timezone string        `json:"timezone"` // the schedule's zone
	Times    []TimeOutcome `json:"times"`    // oldest first
	// Earlier is the latest time of the period that the limit has left out, if any. Pass it as "to" to continue.
	Earlier *time.Time `json:"earlier,omitempty"`
}
