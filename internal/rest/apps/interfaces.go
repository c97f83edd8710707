package apps

import (
	"context"
	"net/url"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/rest/sse"
)

// This file has the interfaces on which Service depends. A Host carries out the requests, an Exchange is one request,
// and a Node gives access to the replicated state.

// Host hosts applications. *host.Host of package backend/host implements it. All methods may be called
// concurrently. As in requests about drivers, propose.Request.Key makes a request safe to repeat.
//
// As with rest.Dispatcher, an error is a *fsm.RefusedError or comes from the log. fsm.CodeMalformed
// means that the request is invalid, fsm.CodeTerminated that the application is stopped, and
// fsm.CodeNotFound that the application is unknown or, in Kill, never had the executor.
type Host interface {
	// Register registers an application, or returns the existing one and sets known. It returns once
	// the registration is committed; Mesos may not know the application yet.
	Register(ctx context.Context, a api.Application, r propose.Request) (registration api.AppRegistration, known bool, err error)
	// SetTotals, Kill, Exclude, Admit and Stop return once the request is committed; from then on, it
	// takes effect even if a node fails. Stopping a stopped application is not an error.
	SetTotals(ctx context.Context, id string, t api.AppTotals, r propose.Request) error
	Kill(ctx context.Context, id string, executors []string, r propose.Request) error
	// KillUnregistered is like Kill, but counts the executors as failed.
	KillUnregistered(ctx context.Context, id string, executors []string, r propose.Request) error
	Exclude(ctx context.Context, id string, e api.AppExclude, r propose.Request) error
	Admit(ctx context.Context, id, host string, r propose.Request) error
	Stop(ctx context.Context, id, reason string, r propose.Request) error
	// Heard commits a heartbeat of the application's driver. The server calls it for heartbeats, for
	// the writes above and for open event streams, but at most a few times per application within its
	// failover timeout.
	Heard(ctx context.Context, id string) error
	// Away prevents launches until the next call of Heard; see api.DriverAway. The
	// server calls it when a driver closes its event stream.
	Away(ctx context.Context, id string) error

	// App, Apps and Executors read from a view of the state.
	App(v *fsm.View, id string) (api.AppStatus, error)
	Apps(v *fsm.View) api.AppList
	Executors(v *fsm.View, id string) (api.AppExecutors, error)
	// Event converts a change to an event for its application's stream, or returns false if there is
	// none. It must not block.
	Event(c *fsm.Change) (api.AppEvent, bool)
}

// Exchange is a request and its response. The server in dispatcher/rest implements it, so that applications share its
// authentication, limits and encoding with drivers in cluster mode. The request is authenticated before a handler gets
// it. A handler either responds or returns an error, which the server converts to a response.
type Exchange interface {
	// Context and Query return the context and the query parameters of the HTTP request.
	Context() context.Context
	Query() url.Values
	// ID returns the id of the application in the path.
	ID() string
	// Decode decodes the body, which must be a JSON object without unknown fields.
	Decode(v any) error

	// BeginRead, BeginChange and Enter take one of the slots for requests in progress, or fail if none is free. The
	// slot is released after the response, or by Leave. BeginRead also returns the requested consistency, and
	// BeginChange the client's idempotency key, user and address.
	BeginRead() (dispatcher.Consistency, error)
	BeginChange() (propose.Request, error)
	Enter() error
	Leave()

	// CheckFramework returns an error if the client may not register an application with this
	// framework id.
	CheckFramework(a *api.Application) error
	// FromDriver reports whether the request comes from the driver of the application.
	FromDriver(a *fsm.App) bool
	// SetDetail sets the description of the change for the journal, and SetChange its new values.
	SetDetail(text string)
	SetChange(text string)

	// Reply responds with v as JSON.
	Reply(v any)
	// ReplyRegistered responds to a registration. known means that the application already existed.
	ReplyRegistered(a api.AppRegistration, known bool)
	// Stream takes a slot for an event stream. The caller must call leave when the stream has ended.
	Stream(changes StreamSource, v StreamView) (st *Stream, leave func(), err error)
	// Position returns the number of the change after the last one that the reader has seen. given is false if the
	// request names none.
	Position() (next uint64, given bool, err error)
}

// The types of Exchange.Stream.
type (
	// Stream sends changes to one reader, as server-sent events. An Exchange fills in its fields
	// Response, Feed and View.
	Stream = sse.Stream
	// StreamResponse is where a Stream writes. All of its fields are required.
	StreamResponse = sse.Response
	// StreamSource provides the changes of a Stream. *fsm.Feed implements it.
	StreamSource = sse.Source
	// StreamView determines what a Stream shows of the changes.
	StreamView = sse.View
)

// Node is what the handlers need to know about their node.
type Node interface {
	// View returns a read-only view of the replicated state. With the context of an Exchange, it lacks the jobs that the
	// client may not see.
	View(ctx context.Context, c dispatcher.Consistency) (*fsm.View, error)
	// Feed returns the latest changes of the replicated state.
	Feed() *fsm.Feed
	// WaitingApp returns why an application gets no more executors.
	WaitingApp(ctx context.Context, id string) *api.Placement
	// Leader returns the id of the leader as far as this node knows, or "".
	Leader() string
}
