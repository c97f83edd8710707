package apps

import (
	"encoding/json"
	"fmt"
	"math"
	"net/http"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query/diagnose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/rest/routing"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/sandbox"
)

// This file serves what executors have written to their Mesos sandboxes: their whole output, and the cause of a failure
// as found in stderr.

// executorLogs handles GET /v1/apps/{id}/executors/{executor}/logs.
func executorLogs(x serverExchange) error {
	x.SendOutput(findExecutor(x.ID(), x.Executor()))
	return nil
}

// findExecutor returns a function that locates the sandbox of an application's executor. In fine-grained mode, id can
// be that of a task, or that of an agent for the executor that runs there. The function keeps state between calls, so
// it serves only one request.
func findExecutor(appID, id string) routing.FindTask {
	// A fine-grained executor is removed from the state when it ends. seenOnAgent remembers that it existed, so that a
	// client that follows it gets the rest of its output instead of an error.
	seenOnAgent := false
	return func(v *fsm.View, file string) (routing.Task, error) {
		a, found := v.App(appID)
		if !found || !a.Hosted() {
			return routing.Task{}, &fsm.RefusedError{Code: fsm.CodeNotFound, Message: "no such application"}
		}
		e, found := v.Executor(a.ID, id)
		if running := a.OnAgent(id) != nil; !found && (running || seenOnAgent) {
			seenOnAgent = true
			output := sandbox.File{FrameworkID: a.Framework.ID, AgentID: id, TaskID: id, Name: file}
			return routing.Task{Name: "executor " + id, Output: output, Started: true, Ended: !running}, nil
		}
		if !found {
			return routing.Task{}, &routing.Error{Status: http.StatusNotFound, Message: fmt.Sprintf(
				"%s has no executor %s, or it ended so long ago that it is no longer kept.", a.ID, wording.Truncate(id))}
		}
		executor := e.TaskID()
		if a.FineGrained { // all tasks on an agent share one executor
			executor = e.AgentID
		}
		return routing.Task{
			Name:    "executor " + e.TaskID(),
			Output:  sandbox.File{FrameworkID: e.FrameworkID, AgentID: e.AgentID, TaskID: executor, Name: file},
			Started: e.StartedMs != 0, Ended: e.EndedMs != 0,
		}, nil
	}
}

// executorFailure handles GET /v1/apps/{id}/executors/{executor}/failure. It diagnoses the last page of the executor's
// stderr, with secrets redacted. Any reader may see that for a failed executor. For other executors it is ordinary
// output, which needs credentials, as executorLogs does.
func (s *Service) executorFailure(x serverExchange) error {
	return s.serveRead(x, func(v *fsm.View) (any, error) {
		t, err := findExecutor(x.ID(), x.Executor())(v, "stderr")
		if err != nil {
			return nil, err
		}
		app, _ := v.App(x.ID())
		if !stderrExplainsFailure(v, app, x.Executor()) {
			if err := x.RequireLogin(); err != nil {
				return nil, err
			}
		}
		// A read beyond the end returns only the size.
		_, size, err := s.server.Output(x.Context(), t.Output, math.MaxInt64)
		var tail []byte
		if err == nil {
			tail, _, err = s.server.Output(x.Context(), t.Output, max(0, size-sandbox.PageSize))
		}
		if err != nil {
			return nil, t.ReadError(err)
		}
		secrets, err := s.secretsOf(app)
		if err != nil {
			return nil, err
		}
		cause := diagnose.Stderr(redact.Text(s.server.Redaction(), string(tail), secrets...))
		return api.Failure{Reason: query.Redact(cause.Reason), Stderr: query.Redact(cause.Stderr)}, nil
	})
}

// stderrExplainsFailure reports whether an executor has failed, so that the end of its stderr is about that failure.
// This is never so in fine-grained mode, where a failed task shares its stderr with an executor that may still be
// running.
func stderrExplainsFailure(v *fsm.View, app *fsm.App, id string) bool {
	e, found := v.Executor(app.ID, id)
	return found && !app.FineGrained && e.State == fsm.ExecutorFailed && e.Last != nil && fsm.TaskState(e.Last.State) == fsm.TaskFailed
}

// secretsOf returns the values of an application's secret properties, so that they can be redacted in its output.
func (s *Service) secretsOf(app *fsm.App) ([]string, error) {
	var spec api.Application
	if err := json.Unmarshal(app.Spec, &spec); err != nil {
		return nil, fmt.Errorf("specification of application %s: %w", app.ID, err)
	}
	var d launch.Description
	for key, value := range spec.Properties {
		d.Properties = append(d.Properties, launch.KV{Key: key, Value: value})
	}
	return d.Secrets(s.server.Redaction()), nil
}
