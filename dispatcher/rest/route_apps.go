package rest

import (
	"context"
	"net/http"
	"net/url"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/apps"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/internal/routing"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/internal/sse"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// Applications hosts applications in client mode.
type Applications interface{ apps.Host }

// appNode adapts the server for package apps. apps.New mounts the client-mode routes on it.
type appNode struct {
	Dispatcher
	s *Server
}

var (
	_ routing.Server[apps.Exchange] = appNode{}
	_ routing.Exchange              = appExchange{}
)

func (n appNode) Mount(routes []routing.Route[apps.Exchange]) {
	for _, r := range routes {
		methods := make(map[string]func(*exchange))
		for method, handle := range r.Methods {
			methods[method] = n.s.appHandler(handle)
		}
		n.s.appRoutes = append(n.s.appRoutes, &route{
			name: r.Name, path: r.Path, role: r.Role, readable: r.Readable, private: r.Private,
			stream: r.Stream, large: r.Large, noAudit: r.NoAudit, event: r.Event, methods: methods, parameters: r.Parameters,
		})
	}
}

// appHandler adapts a handler of package apps to this server.
func (s *Server) appHandler(handle func(apps.Exchange) error) func(*exchange) {
	if s.cfg.Applications == nil {
		return hostsNone
	}
	return func(x *exchange) {
		if err := handle(appExchange{x}); err != nil {
			x.failApp(err)
		}
	}
}

func hostsNone(x *exchange) {
	x.fail(&failure{
		status: http.StatusNotImplemented, outcome: notExecuted,
		message: "This node was started with --backends=false and hosts no applications in client mode.",
	})
}

// appExchange adapts an exchange for the handlers in package apps.
type appExchange struct{ x *exchange }

func (a appExchange) Context() context.Context { return a.x.r.Context() }
func (a appExchange) Query() url.Values        { return a.x.r.URL.Query() }
func (a appExchange) ID() string               { return a.x.arg }
func (a appExchange) Executor() string         { return a.x.executor }
func (a appExchange) Decode(v any) error       { return a.x.readInto(v).err() }
func (a appExchange) Enter() error             { return a.x.admit().err() }
func (a appExchange) Leave()                   { a.x.releaseSlot() }
func (a appExchange) SetDetail(text string)    { a.x.detail = text }
func (a appExchange) SetChange(text string)    { a.x.changed = text }
func (a appExchange) Reply(v any)              { a.x.replyJSON(v) }

func (a appExchange) RequireLogin() error { return a.x.requireLogin().err() }
func (a appExchange) RequireOwner() error { return a.x.checkAppOwner().err() }

func (a appExchange) BeginRead() (dispatcher.Consistency, error) {
	c, f := a.x.consistency()
	if f == nil {
		f = a.x.admit()
	}
	return c, f.err()
}

func (a appExchange) BeginChange() (api.Request, error) {
	r, f := a.x.admitChange()
	return r, f.err()
}

func (a appExchange) CheckFramework(app *api.Application) error { return a.x.checkFramework(app).err() }
func (a appExchange) FromDriver(app *fsm.App) bool              { return a.x.isDriverOf(app) }

func (a appExchange) ReplyRegistered(app api.AppRegistration, known bool) {
	a.x.arg = app.ID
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

func (a appExchange) Stream(changes sse.Source, v sse.View) (*sse.Stream, func(), error) {
	release, f := a.x.acquireStream(a.x.s.appStreams, "event streams of applications")
	return a.x.stream(changes, v), release, f.err()
}

func (a appExchange) Connect() (routing.Connection, func(), error) {
	x := a.x
	release, f := x.acquireStream(x.s.appStreams, "connections of drivers")
	return routing.Connection{
		ResponseWriter: x.w,
		BeforeWrite:    func() { x.status = http.StatusOK; x.setWriteDeadline() },
		Authenticate:   func() error { return x.reauthenticate().err() },
		Stopping:       x.s.stopping,
	}, release, f.err()
}

func (a appExchange) SendOutput(find routing.FindTask) {
	a.x.logs(func(l *logStream, v *fsm.View) (routing.Task, *failure) {
		t, err := find(v, l.q.file)
		if err != nil {
			return t, classifyApp(err, false)
		}
		return t, nil
	})
}

func noSuchApp() *failure {
	return &failure{status: http.StatusNotFound, message: "No application has this id."}
}

// failApp sends the error response to a request about an application.
func (x *exchange) failApp(err error) {
	f := classifyApp(err, x.changes() && x.r.Method != http.MethodGet)
	if f.status == http.StatusInternalServerError {
		x.s.log.Error("request failed", "route", x.route.name, "request", x.requestID(), "err", err)
	}
	x.fail(f)
}

// classifyApp is classify for a request about an application.
func classifyApp(err error, write bool) *failure {
	f := classify(err, write)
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
	if write && f.outcome == "" {
		f.outcome = notExecuted
	}
	return f
}
