package api

import (
	"slices"
	"time"
)

// This file has the messages of /v1/apps, through which the driver of an application in client mode requests executors
// and follows them. A path that starts with ... is relative to /v1/apps/{id}.

// Application is the registration of an application in client mode. The nodes keep
// the requested number of executors running for it.
type Application struct {
	// ID identifies the application in the cluster: up to 200 letters, digits, '.',
	// '_' and '-', starting with a letter or digit. If empty, the cluster chooses
	// one. Registering the same id with the same content again returns the existing
	// application, so a driver can retry, or continue after a restart.
	ID   string `json:"id,omitempty"`
	Name string `json:"name"`
	// DriverURL is the address that executors connect to, such as
	// spark://CoarseGrainedScheduler@host:port.
	DriverURL string `json:"driverUrl"`
	// SparkVersion, such as "3.5.1", determines the form of the executor's command.
	SparkVersion string `json:"sparkVersion,omitempty"`
	// SparkHome is the directory of Spark on the agents. It isn't needed with
	// spark.executor.uri, spark.mesos.executor.home or a Docker image with Spark.
	SparkHome string `json:"sparkHome,omitempty"`
	// User is the Unix user of the executors. Default: that of the queue, or else the nodes' user for tasks, or else their own.
	User string `json:"user,omitempty"`
	// WebUIURL is the application's web UI, to which the Mesos UI links.
	WebUIURL string `json:"webUiUrl,omitempty"`
	// Properties are the application's spark.* properties.
	Properties map[string]string `json:"properties"`
	// FailoverTimeoutMs is how long the application continues without a heartbeat
	// from its driver before it is torn down. 0 means the cluster's default.
	FailoverTimeoutMs int64 `json:"failoverTimeoutMs,omitempty"`
}

// The states of an application.
const (
	AppStarting     = "STARTING" // not registered with Mesos yet
	AppRunning      = "RUNNING"
	AppDisconnected = "DISCONNECTED" // the application's executors keep running
	AppStopping     = "STOPPING"     // the application's executors are being killed
	AppStopped      = "STOPPED"
	AppRemoved      = "REMOVED" // Mesos has removed its framework and executors; it has to be stopped
)

// AppStatus is the current state of an application.
type AppStatus struct {
	ID            string `json:"id"`                      // see Application.ID
	ApplicationID string `json:"applicationId,omitempty"` // Spark's id for the application, which is its Mesos framework id
	Name          string `json:"name"`                    // as registered
	State         string `json:"state"`                   // one of the App… constants
	User          string `json:"user,omitempty"`          // system user of its executors
	RegisteredBy  string `json:"registeredBy,omitempty"`  // name of the client, if it was known
	Queue         string `json:"queue,omitempty"`         // the queue of its driver or, in client mode, its own
	Reason        string `json:"reason,omitempty"`        // why it was stopped
	// Expired means that it was stopped because its driver was silent for too long. The driver
	// may continue with a new application.
	Expired      bool       `json:"expired,omitempty"`
	RegisteredAt time.Time  `json:"registeredAt"`        // when it was registered
	StoppedAt    *time.Time `json:"stoppedAt,omitempty"` // nil until it is stopped
	HeardAt      time.Time  `json:"heardAt"`             // when a heartbeat from its driver was last committed
	// FailoverTimeoutMs counts from the last heartbeat, which can be later than HeardAt.
	FailoverTimeoutMs int64          `json:"failoverTimeoutMs"`
	Totals            []ProfileTotal `json:"totals"`          // the requested executors, by resource profile
	Hosts             []string       `json:"hosts,omitempty"` // the hosts that the driver prefers
	// Checkpoint means that the executors survive a restart of their agent.
	Checkpoint bool `json:"checkpoint,omitempty"`
	// FineGrained means that the application launches tasks instead of executors, so Live, Running
	// and Draining count tasks.
	FineGrained bool `json:"fineGrained,omitempty"`
	// AgentExecutors counts the executors that run these tasks: one on each agent in use.
	AgentExecutors int            `json:"agentExecutors,omitempty"`
	Live           int            `json:"live"`       // executors that have not ended
	Running        int            `json:"running"`    // live executors that are running
	Draining       int            `json:"draining"`   // live executors that are being killed
	Cores          int64          `json:"cores"`      // cores of all live executors and tasks, rounded up
	GPUs           int64          `json:"gpus"`       // GPUs of all live executors
	Exclusions     []AppExclusion `json:"exclusions"` // where it gets no new executors
	// Nodes are the URLs of the current members of the cluster. A client that runs for a long
	// time needs them, because all nodes that it knows may be replaced. Lists and changes don't
	// include them; the event stream repeats the snapshot of the application when they change.
	Nodes []string `json:"nodes,omitempty"`
	// Leader is the node that launches the executors. Only the leader sets HeldBack
	// and Problem; if another node responds, ask the leader at LeaderURL.
	Leader    string            `json:"leader,omitempty"`
	LeaderURL string            `json:"leaderUrl,omitempty"`
	HeldBack  map[string]uint64 `json:"heldBack,omitempty"` // declined offers by reason, since this node became the leader
	Problem   string            `json:"problem,omitempty"`  // why no executors start, if known
	// Waiting says why the application does not get all the executors that it wants. Any node can
	// report it, by asking the leader. Lists don't include it.
	Waiting *Placement `json:"waiting,omitempty"`
	// DriverID is the submission id of its driver, if that runs in cluster mode.
	DriverID string `json:"driverId,omitempty"`
	// WebUIURL is its Spark UI while it runs, and HistoryURL its page in the History Server once it has ended.
	// Both are http or https addresses, or empty if unknown.
	WebUIURL   string `json:"webUiUrl,omitempty"`
	HistoryURL string `json:"historyUrl,omitempty"`
	// Labels are those of its tasks, and Cost is that of its executors once it has ended. Both are set only in client mode.
	Labels string `json:"labels,omitempty"`
	Cost   *Cost  `json:"cost,omitempty"`
	// Forgotten means that its record has been deleted, and that this is from its outcome.
	Forgotten bool `json:"forgotten,omitempty"`
	// Warnings are about properties that don't have the intended effect. A driver should log them when it registers.
	Warnings []string `json:"warnings,omitempty"`
}

// Lacks reports whether the application wants more executors than it has.
func (s *AppStatus) Lacks() bool {
	wanted := int64(0)
	for _, t := range s.Totals {
		wanted += t.Total
	}
	return s.StoppedAt == nil && wanted > int64(s.Live)
}

// MayLack reports whether the application may lack executors. It is true whenever Lacks is. With several resource
// profiles, it is also true while the application wants any executors, because those that it has may belong to another
// profile. In fine-grained mode, only the leader knows, so it is true until the application stops.
func (s *AppStatus) MayLack() bool {
	wanted := slices.ContainsFunc(s.Totals, func(t ProfileTotal) bool { return t.Total > 0 })
	undecidable := s.FineGrained || (wanted && len(s.Totals) > 1)
	return s.Lacks() || (s.StoppedAt == nil && undecidable)
}

// Over reports whether the application has ended permanently.
func (s *AppStatus) Over() bool {
	return s.State == AppStopped || (s.State == AppRemoved && s.StoppedAt != nil)
}

// DriverAway is the reason for excluding all hosts ("*") after the driver has closed its
// event stream. No executors are launched until its next heartbeat. It serves as a code in stored records and
// in the responses of 0.9.0, and never changes.
const DriverAway = "its driver is away"

// DriverAway reports whether no executors are launched because the driver has
// disconnected.
func (s *AppStatus) DriverAway() bool {
	return slices.ContainsFunc(s.Exclusions, func(x AppExclusion) bool { return x.Host == "*" && x.Reason == DriverAway })
}

// AppRegistration is the response to a registration.
type AppRegistration struct {
	AppStatus
	// Secret authenticates the application's driver, as a bearer token. Only the client that has registered the
	// application gets it. A repeated registration returns it again if it has the same idempotency key, and omits it
	// otherwise.
	Secret string `json:"secret,omitempty"`
}

// ProfileTotal is the requested number of executors with a resource profile. For
// amounts that are zero, and always for profile 0, the application's values apply.
type ProfileTotal struct {
	Profile   uint32 `json:"profile"`             // 0 is the default profile
	Total     int64  `json:"total"`               // the number of executors, including those that it has
	Cores     int64  `json:"cores,omitempty"`     // per executor
	MemoryMiB int64  `json:"memoryMiB,omitempty"` // the size of the heap
	// OverheadMiB is the container's memory in addition to the heap. 0 means the default for the heap's size.
	OverheadMiB int64 `json:"overheadMiB,omitempty"`
	GPUs        int64 `json:"gpus,omitempty"` // per executor
	// Resources are custom resources that agents advertise, in Mesos' notation: fpga:1;nic:2.
	Resources string `json:"resources,omitempty"`
}

// AppTotals is the body of PUT .../totals: the total number of executors requested, the hosts that the
// driver excludes, or both. A nil field leaves the current value unchanged.
type AppTotals struct {
	Totals []ProfileTotal `json:"totals,omitzero"`
	// Hosts maps each preferred host to the number of pending tasks that prefer it. It can only be sent together with
	// Totals.
	Hosts map[string]int `json:"hosts,omitempty"`
	// ProfileHosts are the Hosts of profiles other than 0.
	ProfileHosts map[uint32]map[string]int `json:"profileHosts,omitempty"`
	// ExcludedHosts get no new executors. This does not affect the exclusions of AppExclude.
	ExcludedHosts []string `json:"excludedHosts,omitzero"`
}

// AppKill is the body of POST .../kill.
type AppKill struct {
	Executors []string `json:"executors"` // the ids of the executors to kill
	// Unregistered means that they have never registered with their driver, which counts as a failure on their agents.
	Unregistered bool `json:"unregistered,omitempty"`
}

// AppExclusion is a host on which an application gets no new executors. If failures are the reason, it names an agent
// instead.
type AppExclusion struct {
	Host    string     `json:"host,omitempty"`    // "*" means all hosts; see DriverAway
	AgentID string     `json:"agentId,omitempty"` // set if failures are the reason
	Until   *time.Time `json:"until,omitempty"`   // nil means permanently
	Reason  string     `json:"reason,omitempty"`  // why it is excluded
	// ByDriver means that the driver has excluded the host, or is away. A request to .../admit does not undo such an
	// exclusion.
	ByDriver bool `json:"byDriver,omitempty"`
}

// AppExclude is the body of POST .../exclude, and of .../admit, which undoes it.
type AppExclude struct {
	Host       string `json:"host"`                 // the agent's host name
	DurationMs int64  `json:"durationMs,omitempty"` // 0 means permanently
	Reason     string `json:"reason,omitempty"`     // why it is excluded; not for admit
}

// AppReceipt confirms that a request has been committed by a majority, so it takes
// effect even if a node fails.
type AppReceipt struct {
	ID        string `json:"id"`        // the application's id
	Committed bool   `json:"committed"` // always true
}

// AppList contains the registered applications, in the order of registration, and
// the latest ones that have ended.
type AppList struct {
	Applications []AppStatus `json:"applications"`
	// NextCursor and CompleteSince are as in DriverList. Only the list of a period has them.
	NextCursor    string     `json:"nextCursor,omitempty"`
	CompleteSince *time.Time `json:"completeSince,omitempty"`
}

// AppExecutor describes one executor.
type AppExecutor struct {
	ID         string     `json:"id"`                // Spark's executor id, which is the task id
	State      string     `json:"state"`             // the state in its lifecycle, such as RUNNING
	Profile    uint32     `json:"profile"`           // its resource profile; 0 is the default
	AgentID    string     `json:"agentId,omitempty"` // the agent that it was launched on
	Host       string     `json:"host,omitempty"`    // the host of AgentID
	Cores      int64      `json:"cores"`
	MemMiB     int64      `json:"memMiB"` // the memory of the whole container
	GPUs       int64      `json:"gpus,omitempty"`
	LaunchedAt time.Time  `json:"launchedAt"`          // when its launch was committed
	RunningAt  *time.Time `json:"runningAt,omitempty"` // nil until it has started
	EndedAt    *time.Time `json:"endedAt,omitempty"`   // nil until it has ended
	Reason     string     `json:"reason,omitempty"`    // why it ends or has ended
	// ExitCode is set if the executor exited on its own. It is 128 plus the signal if a signal killed
	// it, or -1 if Mesos does not report it.
	ExitCode *int `json:"exitCode,omitempty"`
	// MaintenanceAt is when Mesos will take the agent down. It is set an hour in advance.
	MaintenanceAt *time.Time `json:"maintenanceAt,omitempty"`
	// LeaveReason is set once the executor must leave its agent, and says why. LeaveBy is the deadline, if known.
	LeaveReason string     `json:"leaveReason,omitempty"`
	LeaveBy     *time.Time `json:"leaveBy,omitempty"`
	// PreemptedBy is the queue whose guarantee makes the executor leave.
	PreemptedBy string `json:"preemptedBy,omitempty"`
	// CausedByApp is true if the application caused the end, and not the cluster or a
	// request. Spark then counts the tasks on the executor as failed.
	CausedByApp bool        `json:"causedByApp,omitempty"`
	Status      *TaskStatus `json:"status,omitempty"` // the latest status update
}

// AppExecutors contains an application's live executors, and the latest ones that
// have ended.
type AppExecutors struct {
	Executors []AppExecutor `json:"executors"` // in fine-grained mode: its tasks
	// AgentExecutors are the live executors of fine-grained mode. Each has the id of its agent.
	AgentExecutors []AppExecutor `json:"agentExecutors,omitempty"`
	Change         uint64        `json:"change"` // the application's event stream continues after this change
}

// AppEventSnapshot is the Event of the events that describe the current state
// instead of a change: one per executor, and finally one for the application.
const AppEventSnapshot = "snapshot"

// AppEvent is an event in an application's stream. Change is the number of the
// change, which is the same on every node, and the id of the server-sent event.
type AppEvent struct {
	Type     string       `json:"type"` // "executor", "app" or "reset"
	Change   uint64       `json:"change"`
	At       time.Time    `json:"at,omitzero"`        // the time of the change
	Event    string       `json:"event,omitempty"`    // what has happened, or AppEventSnapshot
	From     string       `json:"from,omitempty"`     // the state before the change
	To       string       `json:"to,omitempty"`       // the state after the change
	Reason   string       `json:"reason,omitempty"`   // why it has happened, if known
	Executor *AppExecutor `json:"executor,omitempty"` // after the change
	App      *AppStatus   `json:"app,omitempty"`      // after the change
}
