package dispatcher

import (
	"context"
	"slices"
	"strings"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/spark"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file finds the reasons why drivers have failed.
//
// After an attempt's failure is committed, the leader reads the end of its output, and commits the reason as a separate
// command. Separate goroutines do this, so an unresponsive agent delays nothing else. The queue of failures is not
// replicated, so a new leader searches the state for recent failures that have no reason yet.

const (
	maxQueuedFailures   = 1024                   // the capacity of Leader.failedTasks
	numDiagnosisWorkers = 4                      // goroutines that run diagnoseFailures
	diagnosisTimeout    = 6 * time.Minute        // for one failure, including the commit; longer than any request to Mesos
	readRetryTime       = 15 * time.Second       // how long reads are begun again; longer than the first timeout for a master
	readRetryDelay      = 500 * time.Millisecond // between attempts to read from an agent
	maxFailureAge       = time.Hour              // how far back a leader looks for failures that were missed
)

// queueFailure queues a failed task for diagnosis. It never blocks: if the queue is full, it leaves the task to a
// search.
func (l *Leader) queueFailure(task string) {
	select {
	case l.failedTasks <- task:
	default:
		l.requestFailureSearch()
	}
}

// requestFailureSearch asks for a search for failures that the previous leader left undiagnosed, or that did not fit in
// the queue. It never blocks, and requests that arrive before the search begins are merged.
func (l *Leader) requestFailureSearch() {
	select {
	case l.searchFailures <- struct{}{}:
	default:
	}
}

// diagnoseMissedFailures serves requestFailureSearch until ctx is done. It bypasses the queue, so that old failures on
// agents that are gone do not delay new ones.
func (l *Leader) diagnoseMissedFailures(ctx context.Context, w *framework.Writer) {
	for {
		select {
		case <-l.searchFailures:
			for _, task := range missedFailures(l.svc.state.View()) {
				l.tryDiagnose(ctx, w, task)
			}
		case <-ctx.Done():
			return
		}
	}
}

// missedFailures returns the tasks that failed within maxFailureAge and have no reason on record. Their drivers may be
// in any state, since a supervised driver is launched again.
func missedFailures(v *fsm.View) (tasks []string) {
	since := v.TimeMs() - maxFailureAge.Milliseconds()
	collect := func(d *fsm.Driver) bool {
		for _, a := range slices.Backward(d.Attempts) {
			if a.EndedMs >= since && isUndiagnosed(a) {
				tasks = append(tasks, a.TaskID)
			}
		}
		return true
	}
	v.Retrying(collect)
	v.Finished(func(d *fsm.Driver) bool { return d.FinishedMs >= since && collect(d) })
	v.Active(collect)
	v.Waiting(collect)
	return tasks
}

// isUndiagnosed reports whether an attempt has failed and has no reason on record. That includes a launch after which
// the driver has returned to the queue, because only its stderr says why a file could not be fetched.
func isUndiagnosed(a *fsm.Attempt) bool {
	failed := a.Last != nil && (fsm.TaskState(a.Last.State) == fsmpb.TaskFailed || hasReason(a.Last, mesos.REASON_CONTAINER_LAUNCH_FAILED))
	return a.EndedMs != 0 && failed && a.Failure == nil
}

// diagnoseFailures is a worker that diagnoses queued failures until ctx is done.
func (l *Leader) diagnoseFailures(ctx context.Context, w *framework.Writer) {
	for {
		select {
		case task := <-l.failedTasks:
			l.tryDiagnose(ctx, w, task)
		case <-ctx.Done():
			return
		}
	}
}

// tryDiagnose is diagnoseFailure, but only logs an error. The failure then keeps the message of its status.
func (l *Leader) tryDiagnose(ctx context.Context, w *framework.Writer, task string) {
	if ctx.Err() != nil {
		return
	}
	if err := l.diagnoseFailure(ctx, w, task); err != nil && ctx.Err() == nil {
		l.logger.Info("the reason of a failure was not found", "task", task, "error", err)
	}
}

// diagnoseFailure reads the end of a failed task's output, and commits the reason that package query finds there. The
// output is redacted first, because the reason is stored in the log. It does nothing if the task needs no diagnosis, so
// a task may be passed more than once.
func (l *Leader) diagnoseFailure(ctx context.Context, w *framework.Writer, task string) error {
	if l.svc.cfg.ReadFile == nil {
		return nil
	}
	d, found := l.svc.state.Driver(fsm.DriverOfTask(task))
	if !found {
		return nil
	}
	_, a := d.Attempt(task)
	if a == nil || !isUndiagnosed(a) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, diagnosisTimeout)
	defer cancel()
	desc, err := l.svc.Description(d)
	if err != nil {
		return err
	}
	pattern := l.svc.Redaction()
	defaults := launch.Description{Properties: sortedPairs(l.svc.cfg.Launch.DriverDefaults)} // the driver gets these too
	secrets := append(desc.Secrets(pattern), redact.KnownSecrets(defaults.Secrets(pattern))...)
	redactedTail := func(name string) (string, error) {
		text, err := l.svc.readTail(ctx, FileOf(a, l.svc.state.Framework().ID, name))
		return redact.Text(pattern, text, secrets...), err
	}
	stderr, err := redactedTail("stderr")
	if err != nil {
		return err
	}
	failure := query.Diagnose(stderr)
	// A PySpark driver's traceback is in stdout.
	if failure.Reason == "" || strings.HasSuffix(desc.AppResource, ".py") {
		stdout, err := redactedTail("stdout")
		if err != nil {
			return err
		}
		failure = query.DiagnoseBoth(stderr, stdout)
	}
	if warning := spark.UnreadableSandbox(stderr, failure.Reason); warning != "" && l.svc.needsSandbox(desc, failure.Reason) {
		failure.Reason = warning
	}
	if err := l.svc.cfg.failpoint(ctx, FailFailureRead); err != nil {
		return err
	}
	return w.Do(ctx, fsmpb.NumberRecordFailure, &fsmpb.RecordFailure{TaskId: task, Failure: failure})
}

// needsSandbox reports whether the agent of a driver fetches the application's own file, or one that reason names.
func (s *Service) needsSandbox(d *launch.Description, reason string) bool {
	task, err := launch.Task(s.cfg.Launch, d, launch.Placement{})
	return err == nil && slices.ContainsFunc(task.Command.URIs, func(uri mesos.CommandInfo_URI) bool {
		return slices.ContainsFunc([]string{uri.GetOutputFile(), mesosutil.URIFileName(uri.Value)}, func(name string) bool {
			return name != "" && (name == mesosutil.URIFileName(d.AppResource) || strings.Contains(reason, name))
		})
	})
}
