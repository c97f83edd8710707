// Package routing connects the routes of package apps to the server in package rest. It has what
// the two share beyond the public interfaces apps.Node and apps.Exchange, which cannot be extended
// because other modules may implement them.
package routing

import (
	"context"
	"errors"
	"net/http"
	"regexp"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/sandbox"
)

// Route describes one resource to the server. Its handlers take an X, which is the request and its response. X is a
// type parameter because package apps, which declares that type, imports this package.
type Route[X any] struct {
	Name     string                   // the label in metrics and logs
	Path     string                   // "{id}" and "{executor}" match one segment each
	Role     fsm.Role                 // the role that a client needs
	Readable bool                     // GET and HEAD require only fsm.RoleRead
	Private  bool                     // requires credentials even if other reads don't: it may show secrets
	Stream   bool                     // the response streams indefinitely
	Large    bool                     // the body may have four times the usual size
	NoAudit  bool                     // requests are left out of the audit log
	Event    string                   // recorded in the journal if the request succeeds
	Methods  map[string]func(X) error // the handlers, by HTTP method

	Parameters []string // the query parameters that writes accept; they reject all others
}

// Server is what the server of package rest offers in addition to apps.Node.
type Server[X any] interface {
	// Mount adds routes to the server. The X that it passes to their handlers is also an Exchange.
	Mount(routes []Route[X])
	// Output returns a page of a task's file from offset onward, and the size of the whole file.
	Output(ctx context.Context, f sandbox.File, offset int64) (data []byte, size int64, err error)
	// Redaction matches the names of secret properties; nil hides nothing.
	Redaction() *regexp.Regexp
}

// Exchange is what a request to a Server offers in addition to apps.Exchange.
type Exchange interface {
	// Executor returns the ID of the executor in the path.
	Executor() string
	// Connect takes a slot for a driver's long-lived connection. The caller must call leave when
	// the connection has ended.
	Connect() (c Connection, leave func(), err error)
	// RequireLogin rejects a client without credentials, as a Private route does.
	RequireLogin() error
	// RequireOwner rejects all clients but the application's driver, its user, that user's stand-ins and operators.
	RequireOwner() error
	// SendOutput responds with the part of a task's output that the query selects, or with an error.
	SendOutput(find FindTask)
}

// Connection is a response that a handler writes piece by piece.
type Connection struct {
	http.ResponseWriter
	BeforeWrite  func()          // sets the write deadline; must be called before each write
	Authenticate func() error    // checks that the client's credentials are still valid
	Stopping     <-chan struct{} // closed when the server stops
}

// FindTask looks up the task whose file, stdout or stderr, is to be read. While a client follows
// the file, it is called again with each new view.
type FindTask func(v *fsm.View, file string) (Task, error)

// Task is what the state says about a task whose output is read.
type Task struct {
	Name    string       // for error messages, such as "attempt 2"
	Output  sandbox.File // the file to read; zero if the task has not been launched
	Started bool         // the task has started, so it has a sandbox
	Ended   bool         // the task writes no more output
	Failure string       // why the task never had any output, if that is known
}

// ReadError returns the *Error for a read of the task's output that has failed with err. Its status is 410 if the
// output is gone for good, and 504 if a later read may work.
func (t Task) ReadError(err error) error {
	what := t.Output.Name + " of " + t.Name
	if t.Failure != "" && errors.Is(err, dispatcher.ErrNoOutput) {
		return &Error{Status: http.StatusGone, Message: "There is no " + what + ": " + t.Failure + "."}
	}
	if t.Ended && errors.Is(err, dispatcher.ErrNoOutput) {
		return &Error{Status: http.StatusGone, Message: "There is no " + what + " any more: " + err.Error() +
			". Mesos deletes sandboxes after a while, and they are lost with their agent."}
	}
	return &Error{Status: http.StatusGatewayTimeout, Message: "The " + what + " cannot be read now: " + err.Error()}
}

// Error is an error that the server sends as it is, with this HTTP status.
type Error struct {
	Status  int
	Message string
}

func (e *Error) Error() string { return e.Message }
