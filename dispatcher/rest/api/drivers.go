package api

import (
	"fmt"
	"time"
)

// Headers of a response with the output of a driver or an executor.
const (
	HeaderAttempt = "X-Ha-Dispatcher-Attempt" // of the driver, starting at 1
	HeaderOffset  = "X-Ha-Dispatcher-Offset"  // of the first byte in its file
	// HeaderIncomplete says why a raw response may lack output. It is a trailer if the body has already begun.
	HeaderIncomplete = "X-Ha-Dispatcher-Incomplete"
)

// A request for output that accepts LogChunksType gets one LogChunk per line instead of raw bytes, and
// includes the rotated files. To resume, it sends the latest chunk's position in HeaderPosition.
const (
	LogChunksType  = "application/x-ndjson"
	HeaderPosition = "X-Ha-Dispatcher-Position"
)

// LogChunk is a piece of a task's output.
type LogChunk struct {
	Gap      string `json:"gap,omitempty"` // says that output may be missing before Data, and why
	Data     []byte `json:"data,omitempty"`
	Position string `json:"position"` // after Data; opaque
	Offset   int64  `json:"offset"`   // after Data, in the current file; 0 if Data is from a rotated one
	// ModifiedAt is the time of the last write, by the agent's clock. Only the first chunk of a tail has it.
	ModifiedAt time.Time `json:"modifiedAt,omitzero"`
}

// Summary is a driver as shown in a list.
type Summary struct {
	ID          string     `json:"id"`
	State       string     `json:"state"`      // QUEUED, LAUNCHING, RUNNING, KILLING, RETRYING, FINISHED, FAILED, KILLED, LOST, ERROR
	SparkState  string     `json:"sparkState"` // QUEUED, RUNNING, RETRYING, FINISHED
	Name        string     `json:"name"`
	MainClass   string     `json:"mainClass,omitempty"`
	Queue       string     `json:"queue,omitempty"`
	Priority    float64    `json:"priority"`
	Cores       float64    `json:"cores"`
	MemMiB      int64      `json:"memMiB"`
	Supervise   bool       `json:"supervise"`
	User        string     `json:"user,omitempty"`
	Labels      string     `json:"labels,omitempty"` // of its task, as in spark.mesos.driver.labels
	SubmittedAt time.Time  `json:"submittedAt"`
	ChangedAt   time.Time  `json:"changedAt"`
	FinishedAt  *time.Time `json:"finishedAt,omitempty"`
	// AttemptCount includes forgotten attempts.
	AttemptCount int        `json:"attemptCount"`
	Retries      int        `json:"retries"` // consecutive failed attempts
	NextRetryAt  *time.Time `json:"nextRetryAt,omitempty"`
	AgentID      string     `json:"agentId,omitempty"` // of the latest attempt
	AgentHost    string     `json:"agentHost,omitempty"`
	TaskID       string     `json:"taskId,omitempty"`
	TaskState    string     `json:"taskState,omitempty"` // of the latest status
	Reason       string     `json:"reason,omitempty"`
	// Cause is the reason for the driver's latest failure, without the ids, hosts, numbers and times,
	// so that similar failures have the same cause.
	Cause string `json:"cause,omitempty"`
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
}

// Driver is everything known about a driver. Values of properties and environment
// variables that look like secrets are redacted.
type Driver struct {
	Summary
	AppResource       string            `json:"appResource,omitempty"`
	AppArgs           []string          `json:"appArgs"`
	Properties        map[string]string `json:"properties"`
	Environment       map[string]string `json:"environment"`
	MaxRetries        int               `json:"maxRetries"`  // 0: the cluster's policy applies
	WaitSeconds       int               `json:"waitSeconds"` // the back-off after the latest retry
	Attempts          []Attempt         `json:"attempts"`    // oldest first
	AttemptsForgotten int               `json:"attemptsForgotten,omitempty"`
	LastStatus        *TaskStatus       `json:"lastStatus,omitempty"`
	// MaxRunTimeMs and MaxQueueTimeMs are the time limits, from the submission or the defaults. 0 means no limit.
	MaxRunTimeMs   int64 `json:"maxRunTimeMs,omitempty"`
	MaxQueueTimeMs int64 `json:"maxQueueTimeMs,omitempty"`
	// Waiting says what a driver waits for; nil unless it is QUEUED or RETRYING, or RUNNING without any
	// executor.
	Waiting *Placement `json:"waiting,omitempty"`
	// WebUIURL and HistoryURL are those of its latest application; see AppStatus.
	WebUIURL   string `json:"webUiUrl,omitempty"`
	HistoryURL string `json:"historyUrl,omitempty"`
	// Cost is nil before its first launch.
	Cost *Cost `json:"cost,omitempty"`
	// Forgotten means that the driver's record has been deleted, and that this is only its outcome: the id, the user, the states, the
	// times, the number of attempts, the reason and the cause.
	Forgotten bool `json:"forgotten,omitempty"`
}

// Cost is what a job has held so far, over all of its attempts, whether or not it has used it.
type Cost struct {
	CoreHours float64 `json:"coreHours"` // of the driver, and of the executors that the nodes have launched
	GiBHours  float64 `json:"gibHours"`  // likewise, for memory with its overhead
	// DriverCoreHours and DriverGiBHours are the driver's part.
	DriverCoreHours float64 `json:"driverCoreHours"`
	DriverGiBHours  float64 `json:"driverGibHours"`
}

func (c Cost) String() string {
	return fmt.Sprintf("%.3f core-hours and %.3f GiB-hours (the driver: %.3f and %.3f)",
		c.CoreHours, c.GiBHours, c.DriverCoreHours, c.DriverGiBHours)
}

// Placement describes how well the agents fit a driver or an application's next executor, based on their latest
// offers to the leader.
type Placement struct {
	Reason   string     `json:"reason"`             // one sentence
	Agents   int        `json:"agents"`             // that have made an offer to this leader
	Fits     int        `json:"fits"`               // agents that have room now
	HeldBack []HeldBack `json:"heldBack,omitempty"` // the others
	Ahead    int        `json:"ahead"`              // drivers that are placed first, up to 10,000
	// Never says that no known agent could run the driver, even if nothing else ran there.
	Never bool `json:"never,omitempty"`
}

// HeldBack is a rule and the number of agents that fail it. Each agent counts for only one rule.
type HeldBack struct {
	// Rule is maintenance, constraint, gpus, cpus, mem, ports, hold (for another driver) or offer (none yet); for an
	// application also excluded, dropped (launches did not arrive) or locality (others are preferred).
	Rule   string `json:"rule"`
	Needs  string `json:"needs,omitempty"` // such as "rack:a" or "2 cpus free"
	Agents int    `json:"agents"`
}

// DryRun is what would happen to a submission.
type DryRun struct {
	Warnings  []string  `json:"warnings"`
	Placement Placement `json:"placement"`
	// Replaces has the ids of the drivers that a replacement would kill. It is nil unless that was requested.
	Replaces []string `json:"replaces,omitzero"`
}

// Resubmission is the response to a request to submit a driver again.
type Resubmission struct {
	ID       string   `json:"id"` // of the new driver
	Warnings []string `json:"warnings,omitempty"`
	// Skipped means that nothing was submitted, because the driver had already been resubmitted as ID.
	Skipped  bool `json:"skipped,omitempty"`
	Repeated bool `json:"repeated,omitempty"` // see SubmissionResponse
}

// Attempt is one task of a driver.
type Attempt struct {
	Number      int         `json:"number"` // from 1
	TaskID      string      `json:"taskId"`
	AgentID     string      `json:"agentId,omitempty"`
	AgentHost   string      `json:"agentHost,omitempty"`
	FrameworkID string      `json:"frameworkId,omitempty"` // the id that the driver itself registers with
	LaunchedAt  *time.Time  `json:"launchedAt,omitempty"`  // when the intent was committed
	StartedAt   *time.Time  `json:"startedAt,omitempty"`   // first status
	EndedAt     *time.Time  `json:"endedAt,omitempty"`     // terminal status
	Dropped     bool        `json:"dropped,omitempty"`     // Mesos did not start it, or it could not download the plug-in
	Reason      string      `json:"reason,omitempty"`      // one line: why it ended, unless it finished
	Status      *TaskStatus `json:"status,omitempty"`      // the latest one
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
	State   string     `json:"state"`
	Message string     `json:"message,omitempty"`
	Source  string     `json:"source,omitempty"`
	Reason  string     `json:"reason,omitempty"`
	AgentID string     `json:"agentId,omitempty"`
	At      *time.Time `json:"at,omitempty"`
	Healthy *bool      `json:"healthy,omitempty"`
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
	Counts Counts `json:"counts"` // of all drivers, regardless of the filter
}

// Counts is the number of drivers by state.
type Counts struct {
	Waiting  int `json:"waiting"`
	Active   int `json:"active"`
	Retrying int `json:"retrying"`
	Finished int `json:"finished"`
}

// The event types.
const (
	EventDriver    = "driver"
	EventFramework = "framework"
	EventPolicy    = "policy"
	EventNode      = "node"
	EventApp       = "app"      // an application in client mode
	EventExecutor  = "executor" // one of its executors
	EventCluster   = "cluster"  // any other event of the Journal
	EventSchedule  = "schedule" // a schedule was changed or became due
	// EventReset means that changes were missed: read the lists again. The stream
	// continues after the change in this event.
	EventReset = "reset"
)

// Event is a change of the replicated state. Numbers are the same on every node.
type Event struct {
	Type   string    `json:"type"`
	Change uint64    `json:"change"`
	Index  uint64    `json:"index,omitempty"`
	At     time.Time `json:"at,omitzero"`
	ID     string    `json:"id,omitempty"` // of the driver, the node or the framework
	Event  string    `json:"event,omitempty"`
	From   string    `json:"from,omitempty"`
	To     string    `json:"to,omitempty"`
	TaskID string    `json:"taskId,omitempty"`
	Reason string    `json:"reason,omitempty"`
	Driver *Summary  `json:"driver,omitempty"` // after the change
}

// Cluster is the cluster as seen by the answering node.
type Cluster struct {
	// ID is random. It is empty while some node runs a release without cluster ids.
	ID           string        `json:"id,omitempty"`
	Leader       string        `json:"leader"` // id, or empty if unknown
	Term         uint64        `json:"term"`
	CommitIndex  uint64        `json:"commitIndex"`
	AppliedIndex uint64        `json:"appliedIndex"`
	Nodes        []ClusterNode `json:"nodes"`
	Framework    Framework     `json:"framework"`
	QueueFull    string        `json:"queueFull,omitempty"` // why no more drivers are accepted at the moment
	Problem      string        `json:"problem,omitempty"`   // why the answering node is not part of the cluster
	Certificates []Certificate `json:"certificates,omitempty"`
	Deadlocks    []Deadlock    `json:"deadlocks,omitempty"`
	// Backups has an entry for each member that saves automatic backups.
	Backups []Backup `json:"backups,omitempty"`
	// ExpiringTokens are in the order in which they expire.
	ExpiringTokens []ExpiringToken `json:"expiringTokens,omitempty"`
	// ConfiguredMaster is the answering node's --master, without a password.
	ConfiguredMaster string `json:"configuredMaster,omitempty"`
	// ImportSettings is set only while the cluster waits for an import.
	ImportSettings *ImportSettings `json:"importSettings,omitempty"`
	// Checked means that the members were asked whether they could lead. Release 0.6.0 does not ask.
	Checked bool `json:"checked,omitempty"`
}

// ImportSettings are the settings of the answering node that must suit the dispatcher that it takes over from.
type ImportSettings struct {
	Node string `json:"node"`
	// The node subscribes to Mesos with these.
	Principal string `json:"principal,omitempty"`
	Role      string `json:"role"`
	User      string `json:"user"`
	// MaxDrivers limits the queued drivers or, with CountLaunched, the launched ones.
	MaxDrivers    int64 `json:"maxDrivers"`
	CountLaunched bool  `json:"countLaunched,omitempty"`
}

// Deadlock is a group of running drivers that wait for executors, and hold the room for them themselves.
type Deadlock struct {
	Drivers      []string `json:"drivers,omitempty"`      // in cluster mode
	Applications []string `json:"applications,omitempty"` // in client mode
	// Probable means that some of them have executors, and so may only be slow.
	Probable bool   `json:"probable,omitempty"`
	Problem  string `json:"problem"`
	Remedy   string `json:"remedy"`
}

// Framework is the cluster's registration with Mesos.
type Framework struct {
	ID     string `json:"id,omitempty"`
	State  string `json:"state"` // NEW, SUBSCRIBED, DISCONNECTED, TORN_DOWN, REMOVED
	Master string `json:"master,omitempty"`
	// RefusesDrivers means that no driver can be submitted: Mesos has never answered or has removed
	// the framework, or the cluster is retired.
	RefusesDrivers bool `json:"refusesDrivers,omitempty"`
	// Problem says why the leader is not subscribed, if the leader responds.
	Problem string `json:"problem,omitempty"`
	// Retired means that the cluster leaves its framework to another dispatcher or cluster.
	Retired bool `json:"retired,omitempty"`
}

// ClusterNode is a member of the cluster.
type ClusterNode struct {
	ID      string `json:"id"`
	Raft    string `json:"raft"`
	REST    string `json:"rest"`
	WebUI   string `json:"webui,omitempty"`
	Version string `json:"version,omitempty"`
	Voter   bool   `json:"voter"`
	Healthy bool   `json:"healthy"`
	// LastContact is when the answering node last heard from this one. It is omitted
	// if it never has.
	LastContact time.Time `json:"lastContact,omitzero"`
	Problem     string    `json:"problem,omitempty"` // what is wrong with the node
	Warning     string    `json:"warning,omitempty"` // a problem that needs attention although the node is healthy
	Differs     bool      `json:"differs,omitempty"` // its state was found to differ from that of the others
	// LacksFiles is how many uploaded files it lacks that another node has.
	LacksFiles int `json:"lacksFiles,omitempty"`
	// CannotLead is why it could not take over as the leader now. It does not affect Healthy, which is only about Raft.
	CannotLead string `json:"cannotLead,omitempty"`
}

// Backup describes a node's latest automatic backup. Failures are reported in ClusterNode.Warning.
type Backup struct {
	Node            string    `json:"node"`
	Latest          time.Time `json:"latest,omitzero"` // zero if it has none
	File            string    `json:"file,omitempty"`  // on the host of the node
	IntervalSeconds int64     `json:"intervalSeconds"`
}

// Certificate is a file with a certificate.
type Certificate struct {
	Node    string    `json:"node"`
	File    string    `json:"file"` // on the host of the node
	Expires time.Time `json:"expires"`
	// Warning says how to renew the certificate, if it expires soon or has expired.
	Warning string `json:"warning,omitempty"`
}

// ClusterChangeLimit is how long a server works on a ClusterChange. A joining node has to catch up
// in this time.
const ClusterChangeLimit = 2 * time.Minute

// ClusterChange is an operator's request. Which fields are used depends on the route.
type ClusterChange struct {
	ID       string `json:"id,omitempty"`       // join, remove
	Raft     string `json:"raft,omitempty"`     // join: the node's host:port for the other nodes
	NonVoter bool   `json:"nonVoter,omitempty"` // join: the node gets the log but no vote
	To       string `json:"to,omitempty"`       // transfer; empty: preferably a node that could lead
	// Force removes a node although it has the only copy of a file, or retires a cluster although it is connected to Mesos.
	Force bool `json:"force,omitempty"`
}
