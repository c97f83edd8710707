package api

import (
	"fmt"
	"time"
)

// Summary is a driver as shown in a list.
type Summary struct {
	ID          string     `json:"id"`                   // the submission id
	State       string     `json:"state"`                // QUEUED, LAUNCHING, RUNNING, KILLING, RETRYING, FINISHED, FAILED, KILLED, LOST, ERROR
	SparkState  string     `json:"sparkState"`           // QUEUED, RUNNING, RETRYING, FINISHED
	Name        string     `json:"name"`                 // the application's name
	MainClass   string     `json:"mainClass,omitempty"`  // empty for Python and R
	Queue       string     `json:"queue,omitempty"`      // the queue that it was submitted to
	Priority    float64    `json:"priority"`             // that of its queue; the highest is served first
	Cores       float64    `json:"cores"`                // of the driver itself, without executors
	MemMiB      int64      `json:"memMiB"`               // the driver's heap plus overhead
	Supervise   bool       `json:"supervise"`            // it is launched again after a failure
	User        string     `json:"user,omitempty"`       // who submitted it, if known
	Labels      string     `json:"labels,omitempty"`     // the labels of its task, as in spark.mesos.driver.labels
	SubmittedAt time.Time  `json:"submittedAt"`          // when it was accepted
	ChangedAt   time.Time  `json:"changedAt"`            // the time of its latest change
	FinishedAt  *time.Time `json:"finishedAt,omitempty"` // nil until it has ended
	// AttemptCount includes forgotten attempts.
	AttemptCount int        `json:"attemptCount"`
	Retries      int        `json:"retries"`               // consecutive failed attempts
	NextRetryAt  *time.Time `json:"nextRetryAt,omitempty"` // the earliest time of its next attempt
	AgentID      string     `json:"agentId,omitempty"`     // agent of the latest attempt
	AgentHost    string     `json:"agentHost,omitempty"`   // the host of AgentID
	TaskID       string     `json:"taskId,omitempty"`      // task of the latest attempt
	TaskState    string     `json:"taskState,omitempty"`   // the Mesos state in the latest status update
	Reason       string     `json:"reason,omitempty"`      // why it is in this state, in words
	// Cause is the reason for the driver's latest failure, without the ids, hosts, numbers and times,
	// so that similar failures have the same cause.
	Cause string `json:"cause,omitempty"`
	// TimedOut means that the driver has reached a time limit. It then ends as KILLED, which counts as a failure.
	TimedOut bool `json:"timedOut,omitempty"`
	// Schedule names the schedule that started the driver, and ScheduledFor is the scheduled time of
	// the run.
	Schedule     string     `json:"schedule,omitempty"`
	ScheduledFor *time.Time `json:"scheduledFor,omitempty"`
	// RunKind is "backfill", "again" for a rerun of an earlier time, or empty for a regular run.
	RunKind string `json:"runKind,omitempty"`
	// Held means that a queued run is waiting for its turn under the overlap rule, or for the end of a pause.
	Held bool `json:"held,omitempty"`
	// Replacing means that a queued driver is waiting for the end of those that it replaces.
	Replacing bool `json:"replacing,omitempty"`
	// ResubmissionOf is the driver that this one repeats, and ResubmittedAs the one that has taken over its job.
	ResubmissionOf string `json:"resubmissionOf,omitempty"`
	ResubmittedAs  string `json:"resubmittedAs,omitempty"`
	// RunName is the name of the driver's NamedRun, and RunGeneration the generation that has started the driver. Both
	// are redacted, and truncated to 200 bytes.
	RunName       string `json:"runName,omitempty"`
	RunGeneration string `json:"runGeneration,omitempty"`
	// Forgotten means that the driver's record has been deleted, and that this is from its outcome. It cannot be resubmitted.
	Forgotten bool `json:"forgotten,omitempty"`
}

// Driver is everything known about a driver. Values of properties and environment
// variables that look like secrets are redacted.
type Driver struct {
	Summary
	AppResource       string            `json:"appResource,omitempty"`       // the application's jar or script
	AppArgs           []string          `json:"appArgs"`                     // the application's arguments
	Properties        map[string]string `json:"properties"`                  // the submitted Spark properties
	Environment       map[string]string `json:"environment"`                 // the submitted environment variables
	MaxRetries        int               `json:"maxRetries"`                  // 0: the cluster's policy applies
	WaitSeconds       int               `json:"waitSeconds"`                 // the back-off after the latest retry
	Attempts          []Attempt         `json:"attempts"`                    // oldest first
	AttemptsForgotten int               `json:"attemptsForgotten,omitempty"` // how many attempts are no longer kept
	LastStatus        *TaskStatus       `json:"lastStatus,omitempty"`        // the latest status update, if any
	// MaxRunTimeMs and MaxQueueTimeMs are the time limits, from the submission or the defaults. 0 means no limit.
	MaxRunTimeMs   int64 `json:"maxRunTimeMs,omitempty"`
	MaxQueueTimeMs int64 `json:"maxQueueTimeMs,omitempty"`
	// Waiting says what a driver waits for; nil unless it is QUEUED or RETRYING, or RUNNING without any
	// executor.
	Waiting *Placement `json:"waiting,omitempty"`
	// WebUIURL and HistoryURL are the links of the driver's latest application; see AppStatus.
	WebUIURL   string `json:"webUiUrl,omitempty"`
	HistoryURL string `json:"historyUrl,omitempty"`
	// Cost is nil before the driver's first launch.
	Cost *Cost `json:"cost,omitempty"`
	// Forgotten is as in Summary. It is declared again so that it stays the last field in JSON, which scripts have relied on.
	Forgotten bool `json:"forgotten,omitempty"`
}

// Address is the response to GET /v1/address. It says where a named driver runs.
type Address struct {
	ID    string `json:"id"`    // the driver's id
	State string `json:"state"` // the other fields are set only if this is RUNNING
	Host  string `json:"host,omitempty"`
	// Port is that of Spark Connect or the Thrift server, or else the first that the driver has reserved, or 0.
	Port uint64 `json:"port,omitempty"`
	// Address is Host, with Port if there is one.
	Address string `json:"address,omitempty"`
}

// Cost is the resources that a job has occupied so far, over all of its attempts, whether or not it has used them.
type Cost struct {
	CoreHours float64 `json:"coreHours"` // core-hours of the driver, and of the executors that the nodes have launched
	GiBHours  float64 `json:"gibHours"`  // GiB-hours of driver and executor memory, including overhead
	// DriverCoreHours and DriverGiBHours are the driver's part.
	DriverCoreHours float64 `json:"driverCoreHours"`
	DriverGiBHours  float64 `json:"driverGibHours"`
}

// String returns the cost in words, with the driver's part in parentheses.
func (c Cost) String() string {
	return fmt.Sprintf("%.3f core-hours and %.3f GiB-hours (the driver: %.3f and %.3f)",
		c.CoreHours, c.GiBHours, c.DriverCoreHours, c.DriverGiBHours)
}

// Placement describes how well the agents fit a driver or an application's next executor, based on their latest
// offers to the leader.
type Placement struct {
	Reason   string     `json:"reason"`             // a summary in one sentence
	Agents   int        `json:"agents"`             // agents that have made an offer to this leader
	Fits     int        `json:"fits"`               // agents that have room now
	HeldBack []HeldBack `json:"heldBack,omitempty"` // the other agents, by the rule that they fail
	Ahead    int        `json:"ahead"`              // drivers that are placed first, up to 10,000
	// Never says that no known agent could run the driver or its first executor, even if nothing else ran there.
	Never bool `json:"never,omitempty"`
}

// HeldBack is a rule and the number of agents that fail it. Each agent counts for only one rule.
type HeldBack struct {
	// Rule is maintenance, constraint, gpus, cpus, mem, ports, hold (for another job) or offer (none yet); for an application
	// also excluded, dropped (launches did not arrive), locality (others are preferred) or resources (a custom one is lacking).
	Rule   string `json:"rule"`
	Needs  string `json:"needs,omitempty"` // such as "rack:a" or "2 cpus free"
	Agents int    `json:"agents"`          // how many agents fail the rule
}

// DryRun is the response to POST /v1/drivers/dry-run. It says what would happen to a submission.
type DryRun struct {
	Warnings  []string  `json:"warnings"`  // those that the submission would get
	Placement Placement `json:"placement"` // how well the agents fit the driver
	// Replaces has the ids of the drivers that a replacement would kill. It is nil unless that was requested.
	Replaces []string `json:"replaces,omitzero"`
}

// Resubmission is the response to a request to submit a driver again.
type Resubmission struct {
	ID       string   `json:"id"`                 // ID of the new driver
	Warnings []string `json:"warnings,omitempty"` // as in SubmissionResponse
	// Skipped means that nothing was submitted, because the driver had already been resubmitted as ID.
	Skipped  bool `json:"skipped,omitempty"`
	Repeated bool `json:"repeated,omitempty"` // the response is that of an earlier request; see SubmissionResponse
}

// Attempt is one task of a driver.
type Attempt struct {
	Number      int         `json:"number"`                // counted from 1
	TaskID      string      `json:"taskId"`                // the Mesos task
	AgentID     string      `json:"agentId,omitempty"`     // the agent that it was launched on
	AgentHost   string      `json:"agentHost,omitempty"`   // the host of AgentID
	FrameworkID string      `json:"frameworkId,omitempty"` // the id that the driver itself registers with
	LaunchedAt  *time.Time  `json:"launchedAt,omitempty"`  // when the intent was committed
	StartedAt   *time.Time  `json:"startedAt,omitempty"`   // the time of the first status update
	EndedAt     *time.Time  `json:"endedAt,omitempty"`     // the time of the terminal status update
	Dropped     bool        `json:"dropped,omitempty"`     // Mesos did not start it, or it could not download the plug-in
	Reason      string      `json:"reason,omitempty"`      // one line: why it ended, unless it finished
	Status      *TaskStatus `json:"status,omitempty"`      // the latest status update
	Failure     *Failure    `json:"failure,omitempty"`     // nil if unknown
}

// Failure is the reason why an attempt failed, from its output. Secrets are redacted.
// Only a driver's latest attempts keep Stderr.
type Failure struct {
	Reason string `json:"reason"`           // one line: the exception, or the last line; "" if no error was reported
	Stderr string `json:"stderr,omitempty"` // the exception with the top of its stack, or the last lines; up to 2 KiB
}

// TaskStatus is a Mesos task status.
type TaskStatus struct {
	State   string     `json:"state"`             // such as TASK_RUNNING
	Message string     `json:"message,omitempty"` // Mesos' explanation, in words
	Source  string     `json:"source,omitempty"`  // who sent it: the master, the agent or the executor
	Reason  string     `json:"reason,omitempty"`  // the name of Mesos' reason code
	AgentID string     `json:"agentId,omitempty"` // the agent of the task
	At      *time.Time `json:"at,omitempty"`      // the timestamp of the update
	Healthy *bool      `json:"healthy,omitempty"` // nil if the update has no result of a health check
}

// DriverList is one page of drivers, latest first.
type DriverList struct {
	Drivers []Summary `json:"drivers"`
	// NextCursor continues the list. It is empty on the last page. A page may be
	// short or even empty and still have a successor.
	NextCursor string `json:"nextCursor,omitempty"`
	// Index is the log index of the state that the page shows.
	Index uint64 `json:"index"`
	// Change is the number of the last change included in the page.
	// /v1/events?since= continues from there without a gap.
	Change uint64 `json:"change"`
	Counts Counts `json:"counts"` // counts of all drivers, regardless of the filter
	// CompleteSince is set if the period reaches further back than the history. Drivers submitted before it may be missing.
	CompleteSince *time.Time `json:"completeSince,omitempty"`
}

// Counts is the number of drivers by state.
type Counts struct {
	Waiting  int `json:"waiting"`  // queued
	Active   int `json:"active"`   // launched, and not yet ended
	Retrying int `json:"retrying"` // waiting to be launched again
	Finished int `json:"finished"` // ended in any way, and still retained
}
