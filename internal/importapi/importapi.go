// Package importapi defines the JSON messages with which 'ha-dispatcher migrate' hands the drivers of Spark's dispatcher to the nodes.
package importapi

// Request is the body of POST /v1/admin/import, which imports drivers from another dispatcher. It may be
// repeated.
type Request struct {
	// FrameworkID is the other dispatcher's framework id. The first import sets it
	// for the cluster.
	FrameworkID string `json:"frameworkId"`
	// DryRun changes nothing and reports the expected outcome for each driver.
	DryRun bool `json:"dryRun,omitempty"`
	// Complete ends the import, unless a driver in this request was refused. The
	// cluster then subscribes to Mesos, launches drivers and accepts no more
	// imports.
	Complete bool     `json:"complete,omitempty"`
	Drivers  []Driver `json:"drivers,omitempty"` // at most MaxDrivers
	// LeftOut lists drivers that are not imported.
	LeftOut *LeftOut `json:"leftOut,omitempty"`
}

// MaxDrivers is the maximum number of drivers per request.
const MaxDrivers = 1000

// Driver is a driver in the state in which the other dispatcher left it.
// Queued drivers are queued in the order in which they are imported.
type Driver struct {
	ID          string     `json:"id"`          // its submission id, which it keeps
	SubmittedMs int64      `json:"submittedMs"` // Unix milliseconds
	Submission  Submission `json:"submission"`
	// Cores and MemoryMiB are the other dispatcher's values. They are used only for
	// a running driver whose submission is not valid here.
	Cores     float64 `json:"cores,omitempty"`
	MemoryMiB int64   `json:"memoryMiB,omitempty"`
	Supervise bool    `json:"supervise,omitempty"` // it is launched again after a failure
	State     string  `json:"state"`               // QUEUED, RUNNING or RETRYING

	// The following fields describe the latest attempt. Their times are in Unix milliseconds.
	Attempt     uint32  `json:"attempt,omitempty"` // 0 for the first
	TaskID      string  `json:"taskId,omitempty"`
	AgentID     string  `json:"agentId,omitempty"`
	FrameworkID string  `json:"frameworkId,omitempty"` // the id that the driver itself registers with
	LaunchedMs  int64   `json:"launchedMs,omitempty"`
	Retries     int32   `json:"retries,omitempty"`     // consecutive failed attempts
	WaitSeconds int32   `json:"waitSeconds,omitempty"` // the back-off after the latest retry
	NotBeforeMs int64   `json:"notBeforeMs,omitempty"` // earliest next launch
	Last        *Status `json:"last,omitempty"`        // the latest task status

	// Digest identifies what the other dispatcher has stored, in up to 32 bytes.
	Digest string `json:"digest,omitempty"`
}

// Submission is the original submission.
type Submission struct {
	AppResource          string            `json:"appResource"`
	MainClass            string            `json:"mainClass"`
	AppArgs              []string          `json:"appArgs"`
	SparkProperties      map[string]string `json:"sparkProperties"`
	EnvironmentVariables map[string]string `json:"environmentVariables"`
	ClientSparkVersion   string            `json:"clientSparkVersion,omitempty"`
}

// Status is the latest task status of an attempt. State, Source and Reason are the numbers of the enums in
// mesos.proto.
type Status struct {
	State      int32   `json:"state"`
	Message    string  `json:"message,omitempty"`
	Source     *int32  `json:"source,omitempty"`
	Reason     *int32  `json:"reason,omitempty"`
	AgentID    string  `json:"agentId,omitempty"`
	ExecutorID string  `json:"executorId,omitempty"`
	Timestamp  float64 `json:"timestamp,omitempty"` // Unix seconds
	UUID       []byte  `json:"uuid,omitempty"`
}

// The outcomes for an imported driver.
const (
	Imported = "imported" // or would be, in a dry run
	Known    = "known"    // it already existed
	Refused  = "refused"
)

// DriverOutcome is the outcome for one driver.
type DriverOutcome struct {
	ID       string   `json:"id"`                 // the driver's id
	Outcome  string   `json:"outcome"`            // Imported, Known or Refused
	Reason   string   `json:"reason,omitempty"`   // why the driver was refused
	Warnings []string `json:"warnings,omitempty"` // such as properties that have no effect
}

// Response is the response to a Request, with its drivers in the
// same order.
type Response struct {
	FrameworkID string          `json:"frameworkId"`
	Complete    bool            `json:"complete"`
	Drivers     []DriverOutcome `json:"drivers"`
}

// LeftOut lists drivers that the other dispatcher has stored, but that are not imported.
type LeftOut struct {
	Digests map[string]string `json:"digests,omitempty"` // by driver id; at most MaxDrivers
	// Last means that every stored driver has now been either imported or listed.
	Last bool `json:"last,omitempty"`
}

// Record is the response to GET /v1/admin/import/record. It says what the other dispatcher had stored when its
// drivers were imported.
type Record struct {
	Supported         bool    `json:"supported"`         // always true; the command line of 0.9.0 asks for it
	Whole             bool    `json:"whole"`             // every stored driver has an entry
	RetainsAllDrivers bool    `json:"retainsAllDrivers"` // the cluster has never forgotten a driver
	Entries           []Entry `json:"entries"`
}

// Entry is one driver in a Record, with the values that its Driver had. A driver that was left out
// has no State or Attempt.
type Entry struct {
	ID      string `json:"id"`
	State   string `json:"state,omitempty"`
	Attempt uint32 `json:"attempt,omitempty"`
	Digest  string `json:"digest,omitempty"`
	LeftOut bool   `json:"leftOut,omitempty"`
}
