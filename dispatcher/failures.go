package dispatcher

import (
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/diagnose"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/sandbox"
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

// endOf returns the end of a file, retrying until the agent responds.
func (s *Service) endOf(ctx context.Context, file sandbox.File) (string, error) {
	for {
		_, size, err := s.Output(ctx, file, math.MaxInt64)
		var end []byte
		if err == nil {
			end, _, err = s.Output(ctx, file, max(0, size-sandbox.PageSize))
		}
		if err == nil || errors.Is(err, sandbox.ErrNotFound) || !retry.Sleep(ctx, failureRetryDelay) {
			return string(end), err
		}
	}
}

// ErrNoOutput means that Mesos does not have the output of a task: it has not started, its
// sandbox was deleted, or its agent is gone.
var ErrNoOutput = sandbox.ErrNotFound

// FileOf locates a file of an attempt, such as its stdout. framework is the id of the dispatcher's
// current framework.
func FileOf(a *fsm.Attempt, framework, name string) sandbox.File {
	return sandbox.File{FrameworkID: query.LaunchedBy(a, framework), AgentID: a.AgentID, TaskID: a.TaskID, Name: name}
}

// Output returns what a file of a task contains from offset on, at most 64 KiB, and the size of the
// file. Errors: ErrNoOutput, or why the agent did not respond in time.
func (s *Service) Output(ctx context.Context, f sandbox.File, offset int64) (data []byte, size int64, err error) {
	if s.cfg.ReadFile == nil {
		return nil, 0, errors.New("this node is not configured to read the output of tasks")
	}
	if s.stillFetching(f.TaskID) { // the fetcher logs its token, which is still valid
		return nil, 0, ErrNoOutput
	}
	return s.cfg.ReadFile(ctx, f, offset)
}
