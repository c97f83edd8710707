package rest

import (
	"context"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/spark"
)

// Applications hosts applications in client mode. *apphost.Host implements it. All methods may be called concurrently.
// As in requests about drivers, propose.Request.Key makes a request safe to repeat.
//
// As with Dispatcher, an error is a *fsm.RefusedError or comes from the log. fsm.CodeMalformed
// means that the request is invalid, fsm.CodeTerminated that the application is stopped, and
// fsm.CodeNotFound that the application is unknown or, in Kill, never had the executor.
type Applications interface {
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

	// Tasks calls write with the messages for a driver in fine-grained mode, or without any as a heartbeat. It returns
	// when ctx ends, write fails, another node leads or the application has ended.
	Tasks(ctx context.Context, id string, c *spark.TaskConnection, write func(...spark.TaskMessage) error) error
	// AnswerTasks processes the driver's reply to those messages.
	AnswerTasks(ctx context.Context, id string, a *spark.TaskAnswer) (spark.TaskReceipt, error)
}
