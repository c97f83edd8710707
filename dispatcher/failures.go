package dispatcher

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/diagnose"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
)

// After an attempt's failure is committed, its cause is read from the sandbox. Separate goroutines do this,
// so an unresponsive agent delays nothing else.
const (
	maxQueuedFailures = 1024
	failuresAtOnce    = 4
	failureLimit      = 10 * time.Second // timeout for explaining one failure
	failureRetryDelay = 500 * time.Millisecond
	failureAge        = time.Hour // how far back a leader looks for failures that were missed
)

// noteFailure queues a failure to be explained. It never blocks.
func (l *Leader) noteFailure(task string) {
	select {
	case l.failed <- task:
	default:
		l.findFailures()
	}
}

// findFailures starts a search for failures that the previous leader left unexplained, or that did not fit in the queue.
// It never blocks.
func (l *Leader) findFailures() {
	select {
	case l.missed <- struct{}{}:
	default:
	}
}

// explainMissedFailures carries out those searches until ctx is done. It bypasses the queue, so that old failures on
// agents that are gone do not delay new ones.
func (l *Leader) explainMissedFailures(ctx context.Context, w *framework.Writer) {
	for {
		select {
		case <-l.missed:
			for _, task := range missedFailures(l.svc.state.View(), l.svc.commandSet()) {
				l.tryToExplain(ctx, w, task)
			}
		case <-ctx.Done():
			return
		}
	}
}

// missedFailures returns the tasks of recent failures that have no reason. Their drivers may be running again.
func missedFailures(v *fsm.View, set uint32) (tasks []string) {
	since := v.TimeMs() - failureAge.Milliseconds()
	forgets := set < commandset.FailureReasonsSince
	collect := func(d *fsm.Driver) bool {
		for _, a := range slices.Backward(d.Attempts) {
			if forgets && a.Failure != nil {
				break // earlier reasons may have been dropped on purpose
			}
			if a.EndedMs >= since && unexplained(a) {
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

func unexplained(a *fsm.Attempt) bool {
	return a.EndedMs != 0 && a.Last != nil && fsm.TaskState(a.Last.State) == fsm.TaskFailed && a.Failure == nil
}

// explainFailures processes queued failures until ctx is done.
func (l *Leader) explainFailures(ctx context.Context, w *framework.Writer) {
	for {
		select {
		case task := <-l.failed:
			l.tryToExplain(ctx, w, task)
		case <-ctx.Done():
			return
		}
	}
}

func (l *Leader) tryToExplain(ctx context.Context, w *framework.Writer, task string) {
	if ctx.Err() != nil {
		return
	}
	if err := l.explainFailure(ctx, w, task); err != nil && ctx.Err() == nil {
		l.logger.Info("the reason of a failure was not found", "task", task, "error", err)
	}
}

func (l *Leader) explainFailure(ctx context.Context, w *framework.Writer, task string) error {
	if l.svc.cfg.ReadFile == nil || l.svc.log.Status().MinVersion < fsm.NumberRecordFailure.Since() {
		return nil
	}
	d, found := l.svc.state.Driver(fsm.DriverOfTask(task))
	if !found {
		return nil
	}
	_, a := d.Attempt(task)
	if a == nil || !unexplained(a) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, failureLimit)
	defer cancel()
	desc, err := l.svc.Description(d)
	if err != nil {
		return err
	}
	secret := l.svc.Redaction()
	end := func(name string) (string, error) {
		text, err := l.svc.endOf(ctx, FileOf(a, l.svc.state.Framework().ID, name))
		return redact.Text(secret, text, desc.Secrets(secret)...), err
	}
	stderr, err := end("stderr")
	if err != nil {
		return err
	}
	why := diagnose.Stderr(stderr)
	if why.Reason == "" || strings.HasSuffix(desc.AppResource, ".py") {
		stdout, err := end("stdout")
		if err != nil {
			return err
		}
		why = diagnose.Both(stderr, stdout)
	}
	if err := l.svc.cfg.failpoint(ctx, FailFailureRead); err != nil {
		return err
	}
	return w.Do(ctx, fsm.NumberRecordFailure, &fsmpb.RecordFailure{TaskId: task, Failure: why})
}
