package rest

import (
	"encoding/json"
	"fmt"
	"math"
	"net/http"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// This file serves what executors have written to their Mesos sandboxes: their whole output, and the cause of a failure
// as found in stderr.

// getExecutorLogs handles GET /v1/apps/{id}/executors/{executor}/logs.
func (x *exchange) getExecutorLogs() error {
	find := findExecutor(x.target, x.executorID)
	x.serveLogs(func(l *logStream, v *fsm.View) (taskOutput, *failure) { return find(v, l.query.file) })
	return nil
}

// findExecutor returns a function that locates the sandbox of an application's executor. In fine-grained mode, id can
// be that of a task, or that of an agent for the executor that runs there. The function keeps state between calls, so
// it serves only one request.
func findExecutor(appID, id string) func(v *fsm.View, file string) (taskOutput, *failure) {
	// A fine-grained executor is removed from the state when it ends. seenOnAgent remembers that it existed, so that a
	// client that follows it gets the rest of its output instead of an error.
	seenOnAgent := false
	return func(v *fsm.View, file string) (taskOutput, *failure) {
		a, found := v.App(appID)
		if !found || !a.Hosted() {
			return taskOutput{}, noSuchApp()
		}
		e, found := v.Executor(a.ID, id)
		if running := a.OnAgent(id) != nil; !found && (running || seenOnAgent) {
			seenOnAgent = true
			output := mesosapi.TaskFile{FrameworkID: a.Framework.ID, AgentID: id, TaskID: id, Name: file}
			return taskOutput{name: "executor " + id, file: output, started: true, ended: !running}, nil
		}
		if !found {
			return taskOutput{}, &failure{status: http.StatusNotFound, message: fmt.Sprintf(
				"%s has no executor %s, or it ended so long ago that it is no longer kept.", a.ID, wording.Truncate(id))}
		}
		executor := e.TaskID()
		if a.FineGrained { // all tasks on an agent share one executor
			executor = e.AgentID
		}
		return taskOutput{
			name:    "executor " + e.TaskID(),
			file:    mesosapi.TaskFile{FrameworkID: e.FrameworkID, AgentID: e.AgentID, TaskID: executor, Name: file},
			started: e.StartedMs != 0, ended: e.EndedMs != 0,
		}, nil
	}
}

// getExecutorFailure handles GET /v1/apps/{id}/executors/{executor}/failure. It diagnoses the last page of the executor's
// stderr, with secrets redacted. Any reader may see that for a failed executor. For other executors it is ordinary
// output, which needs credentials, as getExecutorLogs does.
func (x *exchange) getExecutorFailure() error {
	return x.serveAppRead(func(v *fsm.View) (any, error) {
		t, f := findExecutor(x.target, x.executorID)(v, "stderr")
		if f != nil {
			return nil, f
		}
		app, _ := v.App(x.target)
		if !stderrExplainsFailure(v, app, x.executorID) {
			if f := x.requireLogin(); f != nil {
				return nil, f
			}
		}
		// A read beyond the end returns only the size.
		_, size, err := x.srv.service.Output(x.r.Context(), t.file, math.MaxInt64)
		var tail []byte
		if err == nil {
			tail, _, err = x.srv.service.Output(x.r.Context(), t.file, max(0, size-mesosapi.PageSize))
		}
		if err != nil {
			return nil, t.readFailure(err)
		}
		secrets, err := x.srv.secretsOfApp(app)
		if err != nil {
			return nil, err
		}
		cause := query.Diagnose(redact.Text(x.srv.service.Redaction(), string(tail), secrets...))
		return api.Failure{Reason: query.Redact(cause.Reason), Stderr: query.Redact(cause.Stderr)}, nil
	})
}

// stderrExplainsFailure reports whether an executor has failed, so that the end of its stderr is about that failure.
// This is never so in fine-grained mode, where a failed task shares its stderr with an executor that may still be
// running.
func stderrExplainsFailure(v *fsm.View, app *fsm.App, id string) bool {
	e, found := v.Executor(app.ID, id)
	return found && !app.FineGrained && e.State == fsm.ExecutorFailed && e.Last != nil && fsm.TaskState(e.Last.State) == fsmpb.TaskFailed
}

// secretsOfApp returns the values of an application's secret properties, so that they can be redacted in its output.
func (s *Server) secretsOfApp(app *fsm.App) ([]string, error) {
	var spec api.Application
	if err := json.Unmarshal(app.Spec, &spec); err != nil {
		return nil, fmt.Errorf("specification of application %s: %w", app.ID, err)
	}
	var d launch.Description
	for key, value := range spec.Properties {
		d.Properties = append(d.Properties, launch.KV{Key: key, Value: value})
	}
	return d.Secrets(s.service.Redaction()), nil
}
