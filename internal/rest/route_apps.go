package rest

import (
	"context"
	"net/http"
	"net/url"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/refusal"
	"github.com/ha-dispatcher/ha-dispatcher/internal/rest/apps"
	"github.com/ha-dispatcher/ha-dispatcher/internal/rest/routing"
	"github.com/ha-dispatcher/ha-dispatcher/internal/rest/sse"
)

// The handlers of /v1/apps are in package apps, which cannot import this package. This file connects the two: appNode
// presents the server to that package, and appExchange presents a request.

// Applications hosts applications in client mode.
type Applications interface{ apps.Host }

// appNode adapts the server to apps.Node and routing.Server. apps.New mounts the routes of client mode on it.
type appNode struct {
	Dispatcher
	srv *Server
}

var (
	_ routing.Server[apps.Exchange] = appNode{}
	_ routing.Exchange              = appExchange{}
)

// Mount implements routing.Server. It converts the routes and stores them in Server.appRoutes, for the route table.
func (n appNode) Mount(routes []routing.Route[apps.Exchange]) {
	for _, r := range routes {
		methods := make(map[string]func(*exchange))
		for method, handle := range r.Methods {
			methods[method] = n.srv.appHandler(handle)
		}
		n.srv.appRoutes = append(n.srv.appRoutes, &route{
			name: r.Name, path: r.Path, role: r.Role, readable: r.Readable, private: r.Private,
			stream: r.Stream, large: r.Large, noAudit: r.NoAudit, journalEvent: r.Event, methods: methods, parameters: r.Parameters,
		})
	}
}

// appHandler adapts a handler of package apps to this server, and sends the error that the handler returns. On a node
// that hosts no applications, the routes still exist, so that clients learn why they don't work.
func (s *Server) appHandler(handle func(apps.Exchange) error) func(*exchange) {
	if s.cfg.Applications == nil {
		return rejectAppRequest
	}
	return func(x *exchange) {
		if err := handle(appExchange{x}); err != nil {
			x.failApp(err)
		}
	}
}

// rejectAppRequest is the handler of all routes of client mode if Config.Applications is nil.
func rejectAppRequest(x *exchange) {
	x.fail(notImplemented("This node was started with --backends=false and hosts no applications in client mode."))
}

// appExchange adapts an exchange to apps.Exchange and routing.Exchange, which document its methods.
type appExchange struct{ x *exchange }

func (a appExchange) Context() context.Context { return a.x.r.Context() }
func (a appExchange) Query() url.Values        { return a.x.r.URL.Query() }
func (a appExchange) ID() string               { return a.x.target }
func (a appExchange) Executor() string         { return a.x.executorID }
func (a appExchange) Decode(v any) error       { return a.x.decodeBody(v).asError() }
func (a appExchange) Enter() error             { return a.x.admit().asError() }
func (a appExchange) Leave()                   { a.x.releaseSlot() }
func (a appExchange) SetDetail(text string)    { a.x.journalDetail = text }
func (a appExchange) Reply(v any)              { a.x.replyJSON(v) }
func (a appExchange) SetChange(text string)    { a.x.journalChange = text }

func (a appExchange) RequireLogin() error { return a.x.requireLogin().asError() }
func (a appExchange) RequireOwner() error { return a.x.checkAppOwner().asError() }

func (a appExchange) BeginRead() (dispatcher.Consistency, error) {
	c, f := a.x.consistency()
	if f == nil {
		f = a.x.admit()
	}
	return c, f.asError()
}

func (a appExchange) BeginChange() (dispatcher.Request, error) {
	r, f := a.x.admitChange()
	return r, f.asError()
}

func (a appExchange) CheckFramework(app *api.Application) error {
	return a.x.checkFramework(app).asError()
}
func (a appExchange) FromDriver(app *fsm.App) bool { return a.x.isDriverOf(app) }

// ReplyRegistered responds with status 201 for a new application, and 200 for a known one.
func (a appExchange) ReplyRegistered(app api.AppRegistration, known bool) {
	a.x.target = app.ID // for the audit log, since the path has no id
	a.x.w.Header().Set("Location", "/v1/apps/"+url.PathEscape(app.ID))
	status := http.StatusCreated
	if known {
		status = http.StatusOK
	}
	a.x.replyJSONStatus(status, app)
}

func (a appExchange) Position() (next uint64, given bool, err error) {
	if next, given, err = sse.Position(a.x.r); err != nil {
		err = badRequest("%s", err)
	}
	return next, given, err
}

// Stream takes a slot of Limits.MaxAppStreams. The function that it returns releases the slot.
func (a appExchange) Stream(changes sse.Source, v sse.View) (*sse.Stream, func(), error) {
	release, f := a.x.acquireStream(a.x.srv.appStreams, "event streams of applications")
	return a.x.newEventStream(changes, v), release, f.asError()
}

// Connect takes its slot from the same limit as Stream, Limits.MaxAppStreams.
func (a appExchange) Connect() (routing.Connection, func(), error) {
	x := a.x
	release, f := x.acquireStream(x.srv.appStreams, "connections of drivers")
	return routing.Connection{
		ResponseWriter: x.w,
		BeforeWrite:    func() { x.status = http.StatusOK; x.setWriteDeadline() },
		Authenticate:   func() error { return x.reauthenticate().asError() },
		Stopping:       x.srv.stopping,
	}, release, f.asError()
}

// SendOutput serves an executor's output with the code that serves a driver's.
func (a appExchange) SendOutput(find routing.FindTask) {
	a.x.serveLogs(func(l *logStream, v *fsm.View) (routing.Task, *failure) {
		t, err := find(v, l.query.file)
		if err != nil {
			return t, classifyApp(err, false)
		}
		return t, nil
	})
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
