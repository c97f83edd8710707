package query

import (
	"cmp"
	"math"
	"strings"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/agenthealth"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// Summary converts d to the short form that lists show, with its texts redacted. r hides the secrets of the submission
// in the labels, and may be nil.
func Summary(d *fsm.Driver, r Redactor) api.Summary {
	d = RedactedDriver(d)
	s := api.Summary{
		ID: d.ID, State: string(d.State), SparkState: d.State.Spark(), Name: d.Name, MainClass: d.MainClass,
		Queue: d.Queue, Priority: d.Priority, Cores: d.Cores, MemMiB: d.MemMiB, Supervise: d.Supervise, User: d.User,
		Labels:      JoinLabels(Labels(d, r)),
		SubmittedAt: Time(d.SubmittedMs), ChangedAt: Time(d.ChangedMs), FinishedAt: OptionalTime(d.FinishedMs),
		AttemptCount: int(d.NextAttempt), Retries: int(d.Retries), NextRetryAt: OptionalTime(d.NotBeforeMs),
		Reason: Reason(d), Cause: FailureCause(d), ScheduledFor: OptionalTime(d.Run.TimeMs), RunKind: string(d.Run.Kind),
		Held:           d.Run.Held && !d.State.Terminal(),
		ResubmissionOf: d.ResubmissionOf, ResubmittedAs: d.ResubmittedAs, Replacing: d.Replacing, TimedOut: d.TimedOut,
		Forgotten: d.IsOutcome,
	}
	s.RunName, s.RunGeneration = NamedRun(d)
	if d.State == fsm.DriverQueued && len(agenthealth.FailedLaunches(d)) > 0 { // the next launch depends on another agent, not on that time
		s.NextRetryAt = nil
	}
	if !d.Run.Detached {
		s.Schedule = d.Run.Schedule
	}
	if a := d.Current(); a != nil {
		s.AgentID, s.AgentHost, s.TaskID = a.AgentID, a.AgentHost, a.TaskID
		if a.Last != nil {
			s.TaskState = Status(a.Last).State
		}
	}
	return s
}

// Driver converts d to its full API form, with all attempts that are kept. It leaves out the submission, which the
// caller decodes from d.Spec. r is as for Summary.
func Driver(d *fsm.Driver, r Redactor) api.Driver {
	out := api.Driver{
		Summary: Summary(d, r), MaxRetries: int(d.MaxRetries), WaitSeconds: int(d.WaitSeconds),
		Attempts: make([]api.Attempt, 0, len(d.Attempts)), AttemptsForgotten: int(d.AttemptsForgotten),
		MaxRunTimeMs: d.TimeLimits.GetRunMs(), MaxQueueTimeMs: d.TimeLimits.GetQueueMs(),
		LastStatus: Status(d.LastStatus()),
	}
	for _, a := range d.Attempts {
		reason := ""
		if a.EndedMs != 0 && isEndReported(a) && fsm.TaskState(a.Last.State) != fsmpb.TaskFinished {
			reason = Redact(describeEnd(a))
		}
		out.Attempts = append(out.Attempts, api.Attempt{
			Number: int(a.Number) + 1, TaskID: a.TaskID, AgentID: a.AgentID, AgentHost: a.AgentHost,
			FrameworkID: a.FrameworkID, LaunchedAt: OptionalTime(a.LaunchedMs), StartedAt: OptionalTime(a.StartedMs),
			EndedAt: OptionalTime(a.EndedMs), Dropped: a.Dropped, Reason: reason, Status: Status(a.Last),
			Failure: toAPIFailure(a.Failure),
		})
	}
	return out
}

// Outcome converts the result of fsm.View.Outcome, which is what remains of a driver after its record was deleted. The
// lists and maps are empty rather than nil, so that they are not encoded as null.
func Outcome(v *fsm.View, d *fsm.Driver) api.Driver {
	out := api.Driver{
		Summary: Summary(d, nil), Forgotten: true, AttemptsForgotten: int(d.NextAttempt),
		AppArgs: []string{}, Properties: map[string]string{}, Environment: map[string]string{}, Attempts: []api.Attempt{},
	}
	if d.OwnCost != nil {
		out.Cost = Cost(v, d, Time(d.FinishedMs))
	}
	return out
}

// toAPIFailure converts and redacts the diagnosis of a failed attempt. It returns nil for nil.
func toAPIFailure(f *fsm.Failure) *api.Failure {
	if f == nil {
		return nil
	}
	return &api.Failure{Reason: Redact(f.Reason), Stderr: Redact(f.Stderr)}
}

// Status converts a task status to its API form, using Mesos' names. It returns nil for nil.
func Status(st *fsm.Status) *api.TaskStatus {
	if st == nil {
		return nil
	}
	out := &api.TaskStatus{
		State: mesos.TaskState(st.State).String(), Message: Redact(st.Message), AgentID: st.AgentId,
	}
	const year10000 = 253402300800 // in Unix seconds; a time.Time from then on cannot be encoded as JSON
	if st.Timestamp > 0 && st.Timestamp < year10000 {
		out.At = OptionalTime(int64(st.Timestamp * 1000))
	}
	if st.HasSource {
		out.Source = mesos.TaskStatus_Source(st.Source).String()
	}
	if st.HasReason {
		out.Reason = mesos.TaskStatus_Reason(st.Reason).String()
	}
	if st.HasHealthy {
		out.Healthy = new(st.Healthy)
	}
	return out
}

// Cost returns the cores and the memory that a driver and its executors have held until now, multiplied by time. The
// values are rounded to six decimal places.
func Cost(v *fsm.View, d *fsm.Driver, now time.Time) *api.Cost {
	return toAPICost(v.Cost(d, now.UnixMilli()))
}

// AppCost returns what the ended executors of an application in client mode have cost, or nil if that is unknown.
func AppCost(a *fsm.App) *api.Cost {
	if a.Summary == nil {
		return nil
	}
	return toAPICost(new(fsmpb.Cost), cmp.Or(a.Spent, new(fsmpb.Cost)))
}

// toAPICost converts costs to hours.
func toAPICost(driver, executors *fsmpb.Cost) *api.Cost {
	return &api.Cost{
		CoreHours:       hours(driver.CoreMs + executors.CoreMs),
		GiBHours:        hours((driver.MibMs + executors.MibMs) / mibPerGiB),
		DriverCoreHours: hours(driver.CoreMs), DriverGiBHours: hours(driver.MibMs / mibPerGiB),
	}
}

const mibPerGiB = 1024

// hours converts milliseconds, and rounds the result to six decimal places.
func hours(ms float64) float64 { return math.Round(ms/3_600_000*1e6) / 1e6 }

// LaunchedBy returns the ID of the dispatcher's framework that launched the attempt a. That differs from current, the
// present ID, if the framework has been reset since. The attempt's own framework ID consists of that ID and its task
// ID; if it has another form, LaunchedBy returns current.
func LaunchedBy(a *fsm.Attempt, current string) string {
	if id, found := strings.CutSuffix(a.FrameworkID, "-"+a.TaskID); found {
		return id
	}
	return current
}

// Queue returns the queue of d, which is "default" if the submission named none.
func Queue(d *fsm.Driver) string { return cmp.Or(d.Queue, defaultQueue) }

// Time converts a timestamp from the state, in Unix milliseconds, to a time in UTC.
func Time(ms int64) time.Time { return time.UnixMilli(ms).UTC() }

// OptionalTime is like Time, but returns nil for 0.
func OptionalTime(ms int64) *time.Time {
	if ms == 0 {
		return nil
	}
	return new(Time(ms))
}
