package apps

import (
	"encoding/json"
	"fmt"
	"math"
	"net/http"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/diagnose"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/internal/routing"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/sandbox"
)

// executorLogs handles GET /v1/apps/{id}/executors/{executor}/logs.
func executorLogs(x serverExchange) error {
	x.SendOutput(findExecutor(x.ID(), x.Executor()))
	return nil
}

// findExecutor returns a function that looks up an executor of an application, for one request.
func findExecutor(appID, id string) routing.FindTask {
	onAgent := false // a fine-grained executor, which is removed from the state when it ends
	return func(v *fsm.View, file string) (routing.Task, error) {
		a, found := v.App(appID)
		if !found || !a.Hosted() {
			return routing.Task{}, &fsm.RefusedError{Code: fsm.CodeNotFound, Message: "no such application"}
		}
		e, found := v.Executor(a.ID, id)
		if running := a.OnAgent(id) != nil; !found && (running || onAgent) {
			onAgent = true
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

// executorFailure handles GET /v1/apps/{id}/executors/{executor}/failure.
func (s *Service) executorFailure(x serverExchange) error {
	return s.read(x, func(v *fsm.View) (any, error) {
		t, err := findExecutor(x.ID(), x.Executor())(v, "stderr")
		if err != nil {
			return nil, err
		}
		app, _ := v.App(x.ID())
		if !failed(v, app, x.Executor()) {
			if err := x.RequireLogin(); err != nil {
				return nil, err
			}
		}
		_, size, err := s.server.Output(x.Context(), t.Output, math.MaxInt64)
		var end []byte
		if err == nil {
			end, _, err = s.server.Output(x.Context(), t.Output, max(0, size-sandbox.PageSize))
		}
		if err != nil {
			return nil, t.Unreadable(err)
		}
		secrets, err := s.secretsOf(app)
		if err != nil {
			return nil, err
		}
		why := diagnose.Stderr(redact.Text(s.server.Redaction(), string(end), secrets...))
		return api.Failure{Reason: query.Redact(why.Reason), Stderr: query.Redact(why.Stderr)}, nil
	})
}

// failed reports whether the end of an executor's stderr explains a failure. Otherwise, it is ordinary output.
// In fine-grained mode, a failed task shares its stderr with an executor that may still be running.
func failed(v *fsm.View, app *fsm.App, id string) bool {
	e, found := v.Executor(app.ID, id)
	return found && !app.FineGrained && e.State == fsm.ExecutorFailed && e.Last != nil && fsm.TaskState(e.Last.State) == fsm.TaskFailed
}

// secretsOf returns the secrets in the properties of an application.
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
