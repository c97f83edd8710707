package rest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/internal/routing"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/internal/sparkwire"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

const (
	statusUnknownProtocol = api.StatusUnknownProtocol
	malformedPrefix       = "Malformed request: "
	notExecuted           = api.OutcomeNotExecuted
	outcomeUnknown        = api.OutcomeUnknown
)

// failure is an ErrorResponse to send.
type failure struct {
	status     int
	message    string
	highest    string // highestProtocolVersion
	outcome    api.Outcome
	retryAfter string // in seconds
}

func (f *failure) Error() string { return f.message }

// err returns the failure as an error, and nil if there is none.
func (f *failure) err() error {
	if f == nil {
		return nil
	}
	return f
}

func (x *exchange) fail(f *failure) {
	x.outcome = f.outcome
	h := x.w.Header()
	if f.retryAfter != "" {
		h.Set("Retry-After", f.retryAfter)
	}
	if f.status == http.StatusUnauthorized {
		// Chromium prompts for a password only if a header begins with this scheme. Scripts that identify
		// themselves with X-Requested-With handle the login themselves.
		if x.r.Header.Get("X-Requested-With") == "" {
			h.Add("WWW-Authenticate", `Basic realm="ha-dispatcher", charset="UTF-8"`)
		}
		h.Add("WWW-Authenticate", `Bearer realm="ha-dispatcher"`)
	}
	x.replySpark(f.status, api.ActionError, func(o *sparkwire.Response) {
		o.Optional("highestProtocolVersion", f.highest)
		o.Text("message", f.message)
		o.Optional("outcome", string(f.outcome))
		o.Text("serverSparkVersion", sparkVersion)
	})
}

// failWith sends the error response for err.
func (x *exchange) failWith(err error) {
	f := classify(err, x.changes())
	if f.status == http.StatusInternalServerError {
		x.s.log.Error("request failed", "route", x.route.name, "request", x.requestID(), "err", err)
	}
	x.fail(f)
}

// failChange is failWith for commands that the state machine validates.
func (x *exchange) failChange(err error) {
	if isRefusal(err, fsm.CodeMalformed) {
		x.fail(&failure{status: http.StatusBadRequest, outcome: notExecuted, message: malformedPrefix + err.Error()})
		return
	}
	x.failWith(err)
}

// failAfterChange is failWith for an error that follows a committed change. Clients know no outcome for a change that
// was executed without a response, so it counts as unknown.
func (x *exchange) failAfterChange(err error) {
	if classify(err, true).status == http.StatusInternalServerError {
		x.failWith(err)
		return
	}
	x.fail(&failure{
		status: http.StatusServiceUnavailable, outcome: outcomeUnknown, retryAfter: "1",
		message: "The change was made, but this node cannot show its result: " + err.Error() + ". Read it again shortly.",
	})
}

func badRequest(format string, args ...any) *failure {
	return &failure{status: http.StatusBadRequest, message: malformedPrefix + fmt.Sprintf(format, args...)}
}

func tryAgain(why string) *failure {
	return &failure{
		status: http.StatusServiceUnavailable, outcome: notExecuted, retryAfter: "1",
		message: "The request was not executed: " + why + "; try again shortly.",
	}
}

// cannotDetermine is tryAgain for a question that needs a current view, which err prevented.
func cannotDetermine(question string, err error) *failure {
	f := tryAgain("this node cannot tell at the moment " + question)
	if why := noClusterReason(err); why != "" {
		f.message = "The request was not executed" + why
	} else if errors.Is(err, raftstore.ErrRemoved) {
		f.message = "The request was not executed: " + err.Error()
	}
	return f
}

func tooLarge(limit int64) *failure {
	return &failure{
		status: http.StatusRequestEntityTooLarge, outcome: notExecuted,
		message: fmt.Sprintf("The request body exceeds this server's limit of %d bytes.", limit),
	}
}

func notImplemented(message string) *failure {
	return &failure{status: http.StatusNotImplemented, message: message, outcome: notExecuted}
}

// classify returns the error response for an error. A request to change state
// must never look unexecuted if it may have been executed, so any error not known
// to be harmless means an unknown outcome.
func classify(err error, write bool) *failure {
	var (
		known    *failure
		plain    *routing.Error
		refused  *fsm.RefusedError
		invalid  *launch.InvalidError
		bad      *sparkwire.MalformedError
		notOwner *notOwnerError
	)
	switch {
	case errors.As(err, &known):
		return known
	case errors.As(err, &plain):
		return &failure{status: plain.Status, message: plain.Message}
	case errors.As(err, &bad):
		return &failure{status: http.StatusBadRequest, message: malformedPrefix + query.Redact(bad.Error())}
	case errors.As(err, &invalid):
		return &failure{status: http.StatusBadRequest, message: malformedPrefix + invalid.Error()}
	case errors.As(err, &notOwner):
		return &failure{status: http.StatusForbidden, outcome: notExecuted, message: notOwner.Error()}
	case errors.As(err, &refused):
		return classifyRefusal(refused)
	case errors.Is(err, dispatcher.ErrNotFound):
		return &failure{status: http.StatusNotFound, message: notFoundText(dispatcher.Linearizable)}
	case errors.Is(err, raftstore.ErrTooLarge):
		return &failure{
			status: http.StatusRequestEntityTooLarge, outcome: notExecuted,
			message: "The submission is too large for the replicated log.",
		}
	case !write:
		return classifyRead(err)
	}
	return classifyWrite(err)
}

func classifyRefusal(r *fsm.RefusedError) *failure {
	f := &failure{outcome: notExecuted, message: r.Error()}
	switch r.Code {
	case fsm.CodeRequestMismatch:
		f.status = http.StatusUnprocessableEntity
		f.message = "The Idempotency-Key was already used for a different request; use a new key for each request."
	case fsm.CodeNotFound:
		f.status = http.StatusNotFound
	case fsm.CodeForbidden:
		f.status = http.StatusForbidden
	case fsm.CodeNotReady, fsm.CodeQueueFull:
		f.status, f.retryAfter = http.StatusServiceUnavailable, "1"
	case fsm.CodeTerminated, fsm.CodeIllegal, fsm.CodeConflict:
		f.status = http.StatusConflict
	default:
		f.status = http.StatusInternalServerError
		f.message = "Internal server error: " + r.Error()
	}
	return f
}

func classifyWrite(err error) *failure {
	switch {
	case errors.Is(err, raftstore.ErrRemoved) && !errors.Is(err, raftstore.ErrOutcomeUnknown):
		return &failure{
			status: http.StatusServiceUnavailable, outcome: notExecuted, retryAfter: "1",
			message: "The request was not executed: " + err.Error(),
		}
	case errors.Is(err, raftstore.ErrOutcomeUnknown), errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return &failure{
			status: http.StatusServiceUnavailable, outcome: outcomeUnknown, retryAfter: "1",
			message: "The outcome is unknown: leadership or the connection to the leader was lost after the request was " +
				"sent, so it may have been executed. Check /v1/drivers before you retry. Requests with an " +
				"Idempotency-Key are safe to retry.",
		}
	case errors.Is(err, raftstore.ErrNotTransferred):
		return tryAgain(err.Error())
	case errors.Is(err, raftstore.ErrNoLeader), errors.Is(err, raftstore.ErrNotLeader), errors.Is(err, raftstore.ErrClosed):
		return &failure{
			status: http.StatusServiceUnavailable, outcome: notExecuted, retryAfter: "1",
			message: "The request was not executed" + cmp.Or(noClusterReason(err), ": the cluster has no leader at the moment; try again shortly."),
		}
	}
	return &failure{
		status: http.StatusInternalServerError, outcome: outcomeUnknown,
		message: "Internal server error: " + err.Error(),
	}
}

func classifyRead(err error) *failure {
	if errors.Is(err, raftstore.ErrRemoved) {
		return &failure{status: http.StatusServiceUnavailable, retryAfter: "1", message: err.Error()}
	}
	for _, transient := range []error{
		raftstore.ErrNoLeader, raftstore.ErrNotLeader, raftstore.ErrClosed, raftstore.ErrOutcomeUnknown,
		context.Canceled, context.DeadlineExceeded,
	} {
		if errors.Is(err, transient) {
			return &failure{
				status: http.StatusServiceUnavailable, retryAfter: "1",
				message: "The cluster has no leader at the moment, so this node cannot tell whether its data is current" +
					cmp.Or(noClusterReason(err), "; try again shortly, or use ?consistency=stale to read what this node has."),
			}
		}
	}
	return &failure{status: http.StatusInternalServerError, message: "Internal server error: " + err.Error()}
}

// noClusterReason returns why this node does not belong to a cluster yet, or "" if it does.
func noClusterReason(err error) string {
	if _, why, found := strings.Cut(err.Error(), raftstore.ErrNotAdmitted.Error()); found {
		return ": this node does not belong to a cluster yet" + why + "."
	}
	return ""
}

func isRefusal(err error, code fsm.Code) bool {
	var refused *fsm.RefusedError
	return errors.As(err, &refused) && refused.Code == code
}
