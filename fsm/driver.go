package fsm

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// Driver is a submission and everything that has happened to it. It is immutable: every transition creates a new one,
// so a View can return it without copying. Times are Unix milliseconds from the proposers' clocks, unless they are said
// to be in log time.
type Driver struct {
	ID         string
	Seq        uint64 // order of acceptance in the log
	State      DriverState
	Name       string
	MainClass  string
	Queue      string  // empty: the default queue
	Priority   float64 // higher is launched first
	Cores      float64
	MemMiB     int64
	Supervise  bool   // it is retried if it fails
	MaxRetries int32  // 0: the policy's limit; negative: no limit
	Spec       []byte // what to launch; opaque to this package
	User       string // who submitted it, if known

	SubmittedMs int64
	ChangedMs   int64  // last transition
	FinishedMs  int64  // 0 until terminal
	FinishSeq   uint64 // order of ending; 0 until terminal

	Attempts          []*Attempt // oldest first; the last one is current while Active
	AttemptsForgotten uint32     // how many attempts are missing from Attempts
	NextAttempt       uint32     // the number of the next attempt
	Retries           int32      // consecutive failed attempts
	WaitSeconds       int32      // the backoff after the latest retry
	NotBeforeMs       int64      // earliest next launch, only for display; 0: at once
	Drops             int32      // consecutive launches that never reached an agent
	Reason            string     // why it ended or is being killed

	// DueMs is NotBeforeMs in log time, or 0 if an earlier release wrote the record; see Due. WaitingMs is the log time
	// at which the driver began to wait for a launch; see WaitingSince.
	DueMs     int64 `json:",omitempty"`
	WaitingMs int64 `json:",omitempty"`

	// ExecutorCores and ExecutorMemMiB are the size of the executor for which room is left at its launch, if any.
	ExecutorCores  float64 `json:",omitempty"`
	ExecutorMemMiB int64   `json:",omitempty"`

	// Files has the SHA-256 of each uploaded file that Spec refers to; since command set 8.
	Files []string `json:",omitempty"`

	Origin Origin `json:",omitzero"` // zero if it was imported, or an earlier release wrote it
	Run    Run    `json:",omitzero"` // zero if no schedule submitted it

	TimeLimits      *TimeLimits `json:",omitempty"` // nil: none
	FinishedClockMs int64       `json:",omitempty"` // FinishedMs in log time, if TimeLimits.KeepMs is set or it has failed
	TimedOut        bool        `json:",omitempty"` // it was killed at a time limit; since command set 7

	// ResubmissionOf is the driver that this one repeats, and ResubmittedAs the one that has taken over its job.
	// Either may have been forgotten. Both are set since command set 7.
	ResubmissionOf string `json:",omitempty"`
	ResubmittedAs  string `json:",omitempty"`

	// Exclusive means that the driver was submitted as a replacement, was replaced, or repeats such a driver. It
	// cannot be resubmitted while another of the same user and name has not ended.
	Exclusive bool `json:",omitempty"`
	// Replacing means that the driver is queued until its predecessors have ended; see View.Predecessors.
	Replacing bool `json:",omitempty"`

	// Unconfirmed means that the driver comes from an archive, and may run with a framework id and a secret that
	// this record lacks. That lasts until it is launched, or until Mesos has said how its task was launched.
	Unconfirmed bool `json:",omitempty"`

	// Spent is the sum of App.Spent for its applications that are no longer kept.
	Spent *fsmpb.Cost `json:",omitempty"`

	// NamedRun is nil unless its submission, or the one that it repeats, had a run name.
	NamedRun *fsmpb.NamedRun `json:",omitempty"`

	// Labels are the labels in Spec without its secrets, for the outcome; since command set 13.
	Labels []byte `json:",omitempty"`
	// KeptAsFailure means that the record is still there only because the driver has failed; see keepFailure.
	KeptAsFailure bool `json:",omitempty"`
	// IsOutcome means that this is only what is left of a deleted record; see View.Outcome.
	IsOutcome bool `json:",omitempty"`
	// OwnCost is what the attempts have cost. Only an outcome has it, because that lacks the attempts.
	OwnCost *fsmpb.Cost `json:",omitempty"`
}

// DriverState is the state of a driver.
type DriverState string

// The states of a driver.
const (
	DriverQueued    DriverState = "QUEUED"    // accepted, waiting for an offer
	DriverLaunching DriverState = "LAUNCHING" // intent committed, no status yet
	DriverRunning   DriverState = "RUNNING"   // Mesos reported that the attempt is alive
	DriverKilling   DriverState = "KILLING"   // kill committed; KILL is repeated until a terminal status arrives
	DriverRetrying  DriverState = "RETRYING"  // supervised and failed; waiting for its backoff
	DriverFinished  DriverState = "FINISHED"  // TASK_FINISHED
	DriverFailed    DriverState = "FAILED"    // TASK_FAILED
	DriverKilled    DriverState = "KILLED"    // killed on request or by Mesos
	DriverLost      DriverState = "LOST"      // the driver's agent or task is gone
	DriverError     DriverState = "ERROR"     // Mesos or the dispatcher can't run it
)

// DriverStates lists all states in the order of a driver's life.
var DriverStates = []DriverState{
	DriverQueued, DriverLaunching, DriverRunning, DriverKilling, DriverRetrying,
	DriverFinished, DriverFailed, DriverKilled, DriverLost, DriverError,
}

// Terminal reports whether the state is final.
func (s DriverState) Terminal() bool {
	switch s {
	case DriverFinished, DriverFailed, DriverKilled, DriverLost, DriverError:
		return true
	}
	return false
}

// Active reports whether an attempt may be running in Mesos.
func (s DriverState) Active() bool {
	return s == DriverLaunching || s == DriverRunning || s == DriverKilling
}

// Spark returns the state in terms of Spark's protocol and pages, which have only four states.
func (s DriverState) Spark() string {
	switch {
	case s.Active():
		return "RUNNING"
	case s.Terminal():
		return "FINISHED"
	}
	return string(s) // QUEUED, RETRYING
}

// Run identifies the scheduled run that a driver belongs to.
type Run struct {
	Schedule string
	TimeMs   int64 // the scheduled time

	// The other fields are set since command set 7.

	Kind RunKind `json:",omitempty"`
	// Cron and Timezone are those of the schedule when the run was submitted, so that all attempts agree on
	// its date and on the previous time.
	Cron, Timezone string `json:",omitempty"`
	// Held means that a queued or retrying run must not be launched yet, because of the overlap rule or a pause.
	Held bool `json:",omitempty"`
	// Detached means that the schedule was deleted. The run only keeps its times.
	Detached bool `json:",omitempty"`
	// Uncertain means that the run had not ended in a restored archive, and that Mesos has not reported its task since.
	// It is never launched.
	Uncertain bool `json:",omitempty"`
}

// scheduled reports whether the driver is a run of a schedule that exists.
func (d *Driver) scheduled() bool { return d.Run.Schedule != "" && !d.Run.Detached }

// Held reports whether a queued or retrying driver must not be launched yet, because it is Replacing or its Run is Held
// or Uncertain. A change with EventRelease announces that the driver may be launched.
func (d *Driver) Held() bool {
	return d.Replacing || d.Run.Held || (d.Run.Uncertain && d.awaitsLaunch())
}

// awaitsLaunch reports whether the driver is queued or between two attempts.
func (d *Driver) awaitsLaunch() bool { return d.State == DriverQueued || d.State == DriverRetrying }

// Failed reports whether the driver has ended without success, other than by a kill on request. An uncertain run has not failed.
func (d *Driver) Failed() bool {
	return d.State.Terminal() && d.State != DriverFinished && (d.State != DriverKilled || d.TimedOut) && !d.Run.Uncertain
}

// Due returns the earliest launch time, in log time. 0 means at once.
func (d *Driver) Due() int64 { return cmp.Or(d.DueMs, d.NotBeforeMs) }

// WaitingSince returns when the driver started to wait, in log time.
func (d *Driver) WaitingSince() int64 { return max(cmp.Or(d.WaitingMs, d.ChangedMs), d.Due()) }

// Attempt is one task of a driver. It is immutable.
type Attempt struct {
	Number      uint32 // 0 for the first
	TaskID      string
	AgentID     string
	AgentHost   string
	FrameworkID string  // the framework id that the driver itself registers with
	LaunchedMs  int64   // when the intent was committed
	StartedMs   int64   // first status; 0 if none yet
	EndedMs     int64   // terminal status; 0 if none yet
	Last        *Status // the latest status; nil if none yet
	Dropped     bool    // see EventDropped

	LaunchedClockMs int64    `json:",omitempty"` // LaunchedMs in log time; 0 before command set 7
	StartedClockMs  int64    `json:",omitempty"` // StartedMs in log time
	Failure         *Failure `json:",omitempty"` // from stderr; nil if unknown
	SecretHash      []byte   `json:",omitempty"` // hash of the credential for the driver's application, or nil
	FetchHash       []byte   `json:",omitempty"` // hash of the token for the driver's uploaded files, or nil
	// Restored means that it was running during a restore, so it may have had applications that the state lacks.
	Restored bool `json:",omitempty"`
	// ExecutorAgentID is the agent that had room for its first executor at the launch, if any. A new leader keeps that room.
	ExecutorAgentID string `json:",omitempty"`
	// TaskUser is the Unix user that its queue had at the launch, if any. The attempt and its executors run as that user.
	TaskUser string `json:",omitempty"`
	// UnknownClockMs is the log time since which Mesos has reported the task as TASK_UNKNOWN, or 0.
	UnknownClockMs int64 `json:",omitempty"`
}

// Current returns the latest attempt, or nil.
func (d *Driver) Current() *Attempt {
	if len(d.Attempts) == 0 {
		return nil
	}
	return d.Attempts[len(d.Attempts)-1]
}

// LastStatus returns the latest status of the latest attempt that has one, or nil.
func (d *Driver) LastStatus() *Status {
	for i := len(d.Attempts) - 1; i >= 0; i-- {
		if st := d.Attempts[i].Last; st != nil {
			return st
		}
	}
	return nil
}

// Attempt returns the index of the attempt with this task id and the attempt itself, or -1 and nil.
func (d *Driver) Attempt(taskID string) (int, *Attempt) {
	for i := len(d.Attempts) - 1; i >= 0; i-- {
		if d.Attempts[i].TaskID == taskID {
			return i, d.Attempts[i]
		}
	}
	return -1, nil
}

// withAttempt returns a copy of d.Attempts with a at index i. Earlier versions of the driver share the slice, so it
// must not be written to.
func (d *Driver) withAttempt(i int, a *Attempt) []*Attempt {
	next := slices.Clone(d.Attempts)
	next[i] = a
	return next
}

// maxAttempts is how many attempts of a driver are kept: the first one and the
// latest ones. A driver that fails once a minute reaches it after 16 hours.
const maxAttempts = 1000

// appendAttempt makes a the current attempt, and clears the backoff and the reason. d must be a copy that is not stored yet.
func (d *Driver) appendAttempt(a *Attempt) {
	// Limiting the capacity makes append copy the slice, which earlier versions of the driver share.
	d.Attempts = append(d.Attempts[:len(d.Attempts):len(d.Attempts)], a)
	if len(d.Attempts) > maxAttempts { // drop the second attempt, so that the first one is kept
		d.Attempts = append([]*Attempt{d.Attempts[0]}, d.Attempts[2:]...)
		d.AttemptsForgotten++
	}
	d.NextAttempt = a.Number + 1
	d.Unconfirmed = a.Restored
	d.NotBeforeMs, d.DueMs = 0, 0
	d.Reason = ""
}

// retrySuffix separates the submission id from the attempt number in the task id of a retry, as in Spark since 2.3.
const retrySuffix = "-retry-"

// TaskID returns the task id of an attempt: the submission id, with -retry-N
// appended for retries.
func TaskID(driverID string, attempt uint32) string {
	if attempt == 0 {
		return driverID
	}
	return driverID + retrySuffix + strconv.FormatUint(uint64(attempt), 10)
}

// DriverOfTask returns the submission id in a task id.
func DriverOfTask(taskID string) string {
	if i := strings.LastIndex(taskID, retrySuffix); i > 0 {
		return taskID[:i]
	}
	return taskID
}

// newDriver returns a driver with the fields that submissions and imports have in common.
func (t *txn) newDriver(c *fsmpb.SubmitDriver, state DriverState) *Driver {
	d := &Driver{
		State: state, Name: c.Name, MainClass: c.MainClass, Queue: c.Queue, Priority: c.Priority,
		Cores: c.Cores, MemMiB: c.MemMib, Supervise: c.Supervise, MaxRetries: c.MaxRetries,
		ExecutorCores: c.ExecutorCores, ExecutorMemMiB: c.ExecutorMemMib,
		Spec: c.Spec, Files: c.Files, User: c.User, SubmittedMs: cmp.Or(c.SubmittedMs, t.timeMs), ChangedMs: t.timeMs,
	}
	if t.keepsHistory() && len(c.Labels) <= maxText {
		d.Labels = c.Labels
	}
	return d
}

// driverToPB converts a driver for a snapshot. It and driverFromPB must copy every field, or a node that restores a
// snapshot would differ from one that applied the log.
func driverToPB(d *Driver) *fsmpb.Driver {
	p := &fsmpb.Driver{
		Id: d.ID, Seq: d.Seq, State: string(d.State), Name: d.Name, MainClass: d.MainClass,
		Queue: d.Queue, Priority: d.Priority, Cores: d.Cores, MemMib: d.MemMiB,
		ExecutorCores: d.ExecutorCores, ExecutorMemMib: d.ExecutorMemMiB,
		Supervise: d.Supervise, MaxRetries: d.MaxRetries, Spec: d.Spec, Files: d.Files, User: d.User,
		SubmittedMs: d.SubmittedMs, ChangedMs: d.ChangedMs, FinishedMs: d.FinishedMs, FinishSeq: d.FinishSeq,
		AttemptsForgotten: d.AttemptsForgotten, NextAttempt: d.NextAttempt, Retries: d.Retries,
		WaitS: d.WaitSeconds, NotBeforeMs: d.NotBeforeMs, Drops: d.Drops, Reason: d.Reason,
		Exclusive: d.Exclusive, Replacing: d.Replacing, Spent: d.Spent, NamedRun: d.NamedRun,
		DueMs: d.DueMs, WaitingMs: d.WaitingMs, Origin: originToPB(d.Origin),
		Schedule: d.Run.Schedule, ScheduledMs: d.Run.TimeMs, TimeLimits: d.TimeLimits, FinishedClockMs: d.FinishedClockMs,
		RunKind: string(d.Run.Kind), RunCron: d.Run.Cron, RunTimezone: d.Run.Timezone,
		RunHeld: d.Run.Held, RunDetached: d.Run.Detached, TimedOut: d.TimedOut,
		ResubmissionOf: d.ResubmissionOf, ResubmittedAs: d.ResubmittedAs, Unconfirmed: d.Unconfirmed, RunUncertain: d.Run.Uncertain,
		Labels: d.Labels, KeptAsFailure: d.KeptAsFailure, OwnCost: d.OwnCost,
	}
	for _, a := range d.Attempts {
		p.Attempts = append(p.Attempts, &fsmpb.Attempt{
			Number: a.Number, TaskId: a.TaskID, AgentId: a.AgentID, AgentHost: a.AgentHost,
			FrameworkId: a.FrameworkID, LaunchedMs: a.LaunchedMs, StartedMs: a.StartedMs,
			EndedMs: a.EndedMs, Last: a.Last, Dropped: a.Dropped, StartedClockMs: a.StartedClockMs, Failure: a.Failure,
			SecretHash: a.SecretHash, FetchHash: a.FetchHash, LaunchedClockMs: a.LaunchedClockMs, Restored: a.Restored,
			ExecutorAgentId: a.ExecutorAgentID, TaskUser: a.TaskUser, UnknownClockMs: a.UnknownClockMs,
		})
	}
	return p
}

// driverFromPB is the inverse of driverToPB.
func driverFromPB(p *fsmpb.Driver) *Driver {
	d := &Driver{
		ID: p.Id, Seq: p.Seq, State: DriverState(p.State), Name: p.Name, MainClass: p.MainClass,
		Queue: p.Queue, Priority: p.Priority, Cores: p.Cores, MemMiB: p.MemMib,
		ExecutorCores: p.ExecutorCores, ExecutorMemMiB: p.ExecutorMemMib,
		Supervise: p.Supervise, MaxRetries: p.MaxRetries, Spec: p.Spec, Files: p.Files, User: p.User,
		SubmittedMs: p.SubmittedMs, ChangedMs: p.ChangedMs, FinishedMs: p.FinishedMs, FinishSeq: p.FinishSeq,
		AttemptsForgotten: p.AttemptsForgotten, NextAttempt: p.NextAttempt, Retries: p.Retries,
		WaitSeconds: p.WaitS, NotBeforeMs: p.NotBeforeMs, Drops: p.Drops, Reason: p.Reason,
		Exclusive: p.Exclusive, Replacing: p.Replacing, Spent: p.Spent, NamedRun: p.NamedRun,
		DueMs: p.DueMs, WaitingMs: p.WaitingMs, Origin: originFromPB(p.Origin),
		Run:        Run{p.Schedule, p.ScheduledMs, RunKind(p.RunKind), p.RunCron, p.RunTimezone, p.RunHeld, p.RunDetached, p.RunUncertain},
		TimeLimits: p.TimeLimits, FinishedClockMs: p.FinishedClockMs, TimedOut: p.TimedOut,
		ResubmissionOf: p.ResubmissionOf, ResubmittedAs: p.ResubmittedAs, Unconfirmed: p.Unconfirmed,
		Labels: p.Labels, KeptAsFailure: p.KeptAsFailure, OwnCost: p.OwnCost,
	}
	for _, a := range p.Attempts {
		d.Attempts = append(d.Attempts, &Attempt{
			Number: a.Number, TaskID: a.TaskId, AgentID: a.AgentId, AgentHost: a.AgentHost,
			FrameworkID: a.FrameworkId, LaunchedMs: a.LaunchedMs, StartedMs: a.StartedMs,
			EndedMs: a.EndedMs, Last: a.Last, Dropped: a.Dropped, StartedClockMs: a.StartedClockMs, Failure: a.Failure,
			SecretHash: a.SecretHash, FetchHash: a.FetchHash, LaunchedClockMs: a.LaunchedClockMs, Restored: a.Restored,
			ExecutorAgentID: a.ExecutorAgentId, TaskUser: a.TaskUser, UnknownClockMs: a.UnknownClockMs,
		})
	}
	return d
}
