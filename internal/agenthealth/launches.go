// Package agenthealth finds the agents on which work keeps failing, and decides when they are taken out of service and
// when they return. It is pure, and reads only the state, so all nodes come to the same result, also after a failover.
//
// It also has the rules for a single driver that has failed on an agent; see [IsFailedLaunch] and [Patience].
package agenthealth

import (
	"cmp"
	"iter"
	"strings"
	"time"
	"unicode"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/specpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/taskfault"
)

// scanBudget is how many finished, retrying and queued drivers Launches examines, of each, and roughly how many ended executors.
// It examines all active drivers and live executors.
const scanBudget = 2000

// Launch is an attempt of a driver, or an executor in the form of one.
type Launch struct {
	*fsm.Attempt
	Job fsm.JobRef
	// ID and Queue are those of the driver or the application.
	ID, Queue string

	failedEarly bool
	submittedMs int64       // 0 for an executor
	driver      *fsm.Driver // nil for an executor
	runs        *program    // nil until the method program needs it
}

// Launches visits the launches that have begun, started or ended since a time.
func Launches(v *fsm.View, since time.Time) iter.Seq[*Launch] {
	sinceMs := since.UnixMilli()
	return func(yield func(*Launch) bool) {
		more := true
		for _, index := range []func(func(*fsm.Driver) bool){v.Finished, v.Retrying, v.Active, v.Waiting} {
			budget := scanBudget
			index(func(d *fsm.Driver) bool {
				for _, a := range d.Attempts {
					more = more && (max(a.LaunchedMs, a.StartedMs, a.EndedMs) <= sinceMs || yield(ofAttempt(d, a)))
				}
				budget--
				// Finished drivers come latest first, so stop at the first one that is too old.
				return more && (budget > 0 || d.State.Active()) && (!d.State.Terminal() || d.FinishedMs > sinceMs)
			})
		}
		budget := scanBudget
		for app := range v.Apps {
			index := v.Live
			if len(app.Exclusions) > 0 && budget > 0 && (!app.Stopped || app.StoppedMs > sinceMs) { // it may have recent failures
				index = v.Executors
			}
			job := app.Ref()
			index(app.ID, func(e *fsm.Executor) bool {
				if e.State.Terminal() {
					budget--
				}
				more = more && (max(e.LaunchedMs, e.StartedMs, e.EndedMs) <= sinceMs || yield(ofExecutor(app, job, e)))
				return more
			})
		}
	}
}

// ofAttempt returns the launch of a driver's attempt.
func ofAttempt(d *fsm.Driver, a *fsm.Attempt) *Launch {
	l := &Launch{Attempt: a, Job: d.Ref(), ID: d.ID, Queue: cmp.Or(d.Queue, "default"), submittedMs: d.SubmittedMs, driver: d}
	l.failedEarly = IsFailedLaunch(a) || l.exitedEarly()
	return l
}

// ofExecutor returns the launch of an executor, or of a fine-grained task. An early exit of such a task does not count, because the
// task runs the application's own code.
func ofExecutor(app *fsm.App, job fsm.JobRef, e *fsm.Executor) *Launch {
	a := &fsm.Attempt{
		AgentID: e.AgentID, AgentHost: e.Host, LaunchedMs: e.LaunchedMs, StartedMs: e.StartedMs, EndedMs: e.EndedMs, Last: e.Last,
	}
	l := &Launch{Attempt: a, Job: job, ID: app.ID, Queue: app.Owner.GetQueue()}
	l.failedEarly = IsFailedLaunch(a) || (e.State == fsm.ExecutorFailed && !app.FineGrained && l.exitedEarly())
	if e.Reason == fsmpb.ReasonUnregistered {
		a.Last = &fsm.Status{State: int32(fsmpb.TaskKilled), Message: "an executor was replaced, because " + e.Reason}
		a.EndedMs = cmp.Or(e.EndedMs, e.StartedMs)
		l.failedEarly = true
	}
	return l
}

// exitedEarly reports whether a task has failed soon after its start, and Mesos has not blamed the job, as for exceeding a limit.
func (l *Launch) exitedEarly() bool {
	cause := taskfault.Of(l.Last, l.StartedMs != 0)
	unexplained := cause.Fault == taskfault.Task && !cause.Explicit
	return l.EndedMs != 0 && unexplained && l.ranMs(l.EndedMs) < EarlyMs
}

// ranMs returns for how long a task has run by nowMs.
func (l *Launch) ranMs(nowMs int64) int64 {
	if l.StartedMs == 0 {
		return 0
	}
	return cmp.Or(l.EndedMs, nowMs) - l.StartedMs
}

// A task has got past the point at which another one failed once it has run twice as long, and for marginMs more. It
// never needs more than maxProofMs, which is longer than an executor may take to register.
const (
	marginMs   = 5_000
	maxProofMs = 180_000
)

// proofMs returns for how long another task must run to get past the point at which l has failed.
func (l *Launch) proofMs() int64 { return min(2*l.ranMs(l.EndedMs)+marginMs, maxProofMs) }

// works reports whether a task has succeeded by nowMs, or has run for proofMs without failing early.
func (l *Launch) works(proofMs, nowMs int64) bool {
	return !l.failedEarly && (fsm.TaskState(l.Last.GetState()) == fsmpb.TaskFinished || l.ranMs(nowMs) >= proofMs)
}

// program is equal for launches that need the same of an agent, as far as that can be told.
type program struct{ team, app, name, class, image, home, uri string }

// program returns what a launch runs. It keeps the result, because each failure is compared with many launches.
func (l *Launch) program() program {
	if l.runs == nil {
		l.runs = new(l.readProgram())
	}
	return *l.runs
}

// readProgram searches a driver's specification. Drivers whose names differ only in their numbers are parts of one batch.
func (l *Launch) readProgram() program {
	d := l.driver
	if d == nil {
		return program{app: l.ID}
	}
	property := func(name string) string {
		value, _ := specpb.Property(d.Spec, name)
		return string(value)
	}
	return program{
		team: l.Job.Team, name: strings.Join(strings.FieldsFunc(d.Name, unicode.IsDigit), ""), class: d.MainClass,
		image: property(sparkconf.DockerImage.Name), home: property(sparkconf.ExecutorHome.Name), uri: property(sparkconf.ExecutorURI.Name),
	}
}
