package rest

import (
	"cmp"
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/refusal"
)

// The files route_apps*.go serve applications in client mode: everything under /v1/apps. Their drivers request executors
// and follow a stream of events or, in fine-grained mode, exchange offers and tasks. Config.Applications carries out the
// requests, and docs/reference/applications-api.md describes them for clients. This file has the routes, the reads and
// the error responses.

// appRoutes returns the routes below /v1/apps.
//
// An application's secret opens every route below its own /v1/apps/{id}, whatever the role. So fsm.RoleOperate here
// means that only the driver and operators may use the route. force-stop is the exception: its handler rejects the
// driver.
func appRoutes() []*route {
	get := func(h func(*exchange) error) map[string]func(*exchange) { return onGet(appHandler(h)) }
	post := func(h func(*exchange) error) map[string]func(*exchange) { return onPost(appHandler(h)) }
	only := func(method string, h func(*exchange) error) map[string]func(*exchange) {
		return map[string]func(*exchange){method: appHandler(h)}
	}
	return []*route{
		{
			name: "apps", path: "/v1/apps", role: fsm.RoleSubmit, readable: true, parameters: []string{"consistency", "wait"},
			methods: withMethod(get((*exchange).listApps), http.MethodPost, appHandler((*exchange).registerApp)),
		},
		{
			name: "app", path: "/v1/apps/{id}", role: fsm.RoleSubmit, readable: true, parameters: []string{"reason"},
			methods:      withMethod(get((*exchange).getApp), http.MethodDelete, appHandler((*exchange).stopApp)),
			journalEvent: fsmpb.JournalAppStopped,
		},
		{
			name: "app-force-stop", path: "/v1/apps/{id}/force-stop", role: fsm.RoleOperate, parameters: []string{"reason"},
			methods: post((*exchange).forceStopApp), journalEvent: fsmpb.JournalAppStopped,
		},
		{name: "app-executors", path: "/v1/apps/{id}/executors", role: fsm.RoleRead, methods: get((*exchange).listExecutors)},
		{
			name: "executor-logs", path: "/v1/apps/{id}/executors/{executor}/logs", role: fsm.RoleRead, private: true, stream: true,
			methods: only(http.MethodGet, (*exchange).getExecutorLogs),
		},
		{
			name: "executor-failure", path: "/v1/apps/{id}/executors/{executor}/failure", role: fsm.RoleRead,
			methods: get((*exchange).getExecutorFailure),
		},
		{
			name: "app-events", path: "/v1/apps/{id}/events", role: fsm.RoleOperate, stream: true,
			methods: only(http.MethodGet, (*exchange).streamAppEvents), noAudit: true,
		},
		{name: "app-totals", path: "/v1/apps/{id}/totals", role: fsm.RoleOperate, methods: only(http.MethodPut, (*exchange).setAppTotals)},
		{name: "app-kill", path: "/v1/apps/{id}/kill", role: fsm.RoleOperate, methods: post((*exchange).killExecutors)},
		{
			name: "app-exclude", path: "/v1/apps/{id}/exclude", role: fsm.RoleOperate,
			methods: post((*exchange).excludeHost), journalEvent: fsmpb.JournalHostExcluded,
		},
		{
			name: "app-admit", path: "/v1/apps/{id}/admit", role: fsm.RoleOperate,
			methods: post((*exchange).admitHost), journalEvent: fsmpb.JournalHostAdmitted,
		},
		{
			name: "app-tasks", path: "/v1/apps/{id}/tasks", role: fsm.RoleOperate, stream: true,
			methods: post((*exchange).streamTasks), noAudit: true,
		},
		{
			name: "app-tasks-answer", path: "/v1/apps/{id}/tasks/answer", role: fsm.RoleOperate,
			methods: post((*exchange).answerTasks), noAudit: true, large: true,
		},
		{
			name: "app-heartbeat", path: "/v1/apps/{id}/heartbeat", role: fsm.RoleOperate,
			methods: post((*exchange).commitAppHeartbeat), noAudit: true,
		},
	}
}

// appHandler returns a handler that calls handle, which either responds or returns an error for failApp. On a node that
// hosts no applications, the routes still exist, so that clients learn why they don't work.
func appHandler(handle func(*exchange) error) func(*exchange) {
	return func(x *exchange) {
		if x.srv.apps == nil {
			x.fail(notImplemented("This node was started with --backends=false and hosts no applications in client mode."))
			return
		}
		if err := handle(x); err != nil {
			x.failApp(err)
		}
	}
}

// serveAppRead admits a read, calls find with the state at the requested consistency, and responds with its result.
func (x *exchange) serveAppRead(find func(*fsm.View) (any, error)) error {
	c, f := x.admitRead()
	if f != nil {
		return f
	}
	v, err := x.srv.service.View(x.r.Context(), c)
	if err != nil {
		return err
	}
	reply, err := find(v)
	if err != nil {
		return err
	}
	x.replyJSON(reply)
	return nil
}

// listApps handles GET /v1/apps. With a period, it also searches the history.
func (x *exchange) listApps() error {
	var q query.AppQuery
	var err error
	if q.Period, err = query.ParsePeriod(x.r.URL.Query(), time.UTC); err != nil {
		return malformedError(err.Error())
	}
	if q.Before, err = strconv.ParseUint(cmp.Or(x.r.URL.Query().Get("cursor"), "0"), 10, 64); err != nil {
		return malformedError("invalid cursor")
	}
	return x.serveAppRead(func(v *fsm.View) (any, error) { return q.Page(v, x.srv.apps.Apps(v)), nil })
}

// getApp handles GET /v1/apps/{id}. If the application may lack executors, the response also says why.
func (x *exchange) getApp() error {
	return x.serveAppRead(func(v *fsm.View) (any, error) {
		st, err := x.srv.apps.App(v, x.target)
		if err == nil && (st.MayLack() || query.DescribePreemption(v, st.ID) != "") {
			st.Waiting = x.srv.service.WaitingApp(x.r.Context(), st.ID)
		}
		return st, err
	})
}

// listExecutors handles GET /v1/apps/{id}/executors.
func (x *exchange) listExecutors() error {
	return x.serveAppRead(func(v *fsm.View) (any, error) { return x.srv.apps.Executors(v, x.target) })
}

// appStatus returns the status of an application.
func (s *Server) appStatus(ctx context.Context, id string, c dispatcher.Consistency) (api.AppStatus, error) {
	v, err := s.service.View(ctx, c)
	if err != nil {
		return api.AppStatus{}, err
	}
	return s.apps.App(v, id)
}

// malformedError returns the error for an invalid request, which the server sends with status 400.
func malformedError(message string) error {
	return &fsm.RefusedError{Code: fsm.CodeMalformed, Message: message}
}

// noSuchApp returns the failure for an application that doesn't exist.
func noSuchApp() *failure {
	return &failure{status: http.StatusNotFound, code: refusal.UnknownApp.Code, message: "No application has this id."}
}

// failApp sends the error response to a request about an application.
func (x *exchange) failApp(err error) {
	f := classifyApp(err, x.mayChangeState() && x.r.Method != http.MethodGet)
	if f.status == http.StatusInternalServerError {
		x.srv.log.Error("request failed", "route", x.route.name, "request", x.requestID(), "err", err)
	}
	x.fail(f)
}

// classifyApp is like classify, for a request about an application. Some refusals have other statuses here: for
// example, a stopped application is gone (410). The response to a write always has an outcome.
func classifyApp(err error, isWrite bool) *failure {
	f := classify(err, isWrite)
	switch {
	case isRefusal(err, fsm.CodeNotFound):
		f = noSuchApp()
	case isRefusal(err, fsm.CodeTerminated):
		f.status = http.StatusGone
	case isRefusal(err, fsm.CodeMalformed):
		f = badRequest("%s", err)
	case isRefusal(err, fsm.CodeFrameworkID):
		f.status, f.message = http.StatusConflict, err.Error()
	case f.outcome == outcomeUnknown && f.status == http.StatusServiceUnavailable:
		f.message = "The outcome is unknown: leadership or the connection to the leader was lost after the request was " +
			"handed over, so it may have been carried out. Send it again with the same Idempotency-Key, or look at " +
			"/v1/apps before sending it again."
	}
	if isWrite && f.outcome == "" {
		f.outcome = notExecuted
	}
	return f
}
