package rest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/refusal"
	"github.com/ha-dispatcher/ha-dispatcher/internal/rest/sparkwire"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// This file turns errors into responses. Besides a status and a message, the response to a failed write carries an
// outcome, from which the client learns whether it can safely retry.

// Constants that many error responses use.
const (
	statusUnknownProtocol = api.StatusUnknownProtocol
	malformedPrefix       = "Malformed request: "
	notExecuted           = api.OutcomeNotExecuted
	outcomeUnknown        = api.OutcomeUnknown
)

// failure is an api.ErrorResponse that has yet to be sent, with its HTTP status. Helpers return a nil *failure for
// success. It is also an error, so that it can pass through code that returns errors; classify unwraps it again.
type failure struct {
	status         int
	message        string
	code           string      // the Code of a refusal.Kind; may be empty
	highestVersion string      // the field highestProtocolVersion; only with statusUnknownProtocol
	outcome        api.Outcome // whether a write may have been executed; may be empty
	retryAfter     string      // the Retry-After header, in seconds; may be empty
}

func (f *failure) Error() string { return f.message }

// fail sends f as Spark's ErrorResponse, which all routes use for their errors, or to a person as a page.
func (x *exchange) fail(f *failure) {
	x.outcome = f.outcome
	if x.isSparkSubmission() {
		x.failSparkSubmit(f)
		return
	}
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
	if x.isNavigation() {
		x.replyErrorPage(f)
		return
	}
	x.replySpark(f.status, api.ActionError, func(resp *sparkwire.Response) {
		resp.Optional("code", f.code)
		resp.Optional("highestProtocolVersion", f.highestVersion)
		resp.Text("message", f.message)
		resp.Optional("outcome", string(f.outcome))
		resp.Text("serverSparkVersion", sparkVersion)
	})
}

// failWith classifies err and sends the error response. It also logs internal errors.
func (x *exchange) failWith(err error) {
	f := classify(err, x.mayChangeState())
	if f.status == http.StatusInternalServerError {
		x.srv.log.Error("request failed", "route", x.route.name, "request", x.requestID(), "err", err)
	}
	x.fail(f)
}

// failChange is like failWith, for commands whose arguments the state machine validates. fsm.CodeMalformed then means a
// mistake of the client and gets status 400, where failWith would report an internal error.
func (x *exchange) failChange(err error) {
	if isRefusal(err, fsm.CodeMalformed) {
		x.fail(refuse(http.StatusBadRequest, malformedPrefix+err.Error()))
		return
	}
	x.failWith(err)
}

// failAfterChange is like failWith, for an error that occurs after the change was committed. The response must not say
// that the request was not executed. The protocol has no outcome for a change that was made but cannot be shown, so the
// outcome is reported as unknown.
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

// badRequest returns a failure with status 400 and a formatted message.
func badRequest(format string, args ...any) *failure {
	return &failure{status: http.StatusBadRequest, message: malformedPrefix + fmt.Sprintf(format, args...)}
}

// refuse returns the failure of a request that was certainly not executed.
func refuse(status int, message string) *failure {
	return &failure{status: status, outcome: notExecuted, message: message}
}

// unavailable returns the failure of a request that was not executed, and may be retried. The details continue the
// message's first sentence, so they begin with a colon.
func unavailable(details string) *failure {
	return &failure{
		status: http.StatusServiceUnavailable, outcome: notExecuted, retryAfter: "1",
		message: "The request was not executed" + details,
	}
}

// tryAgain returns a failure with status 503, for a request that was not executed and that the client should retry.
func tryAgain(reason string) *failure {
	return unavailable(": " + reason + "; try again shortly.")
}

// cannotDetermine is like tryAgain, for a request that depends on a linearizable read that has failed with err.
// question says what the read was to find out, such as "whether the token is valid".
func cannotDetermine(question string, err error) *failure {
	if reason := noClusterReason(err); reason != "" {
		return unavailable(reason)
	}
	if errors.Is(err, raftstore.ErrRemoved) {
		return unavailable(": " + err.Error())
	}
	return tryAgain("this node cannot tell at the moment " + question)
}

// bodyTooLarge returns the failure for a body of more than limit bytes.
func bodyTooLarge(limit int64) *failure {
	return refuse(http.StatusRequestEntityTooLarge, fmt.Sprintf("The request body exceeds this server's limit of %d bytes.", limit))
}

// notImplemented returns a failure with status 501, for a request that needs a part which this node lacks.
func notImplemented(message string) *failure {
	return refuse(http.StatusNotImplemented, message)
}

// classify returns the error response for err. isWrite says whether the request may change state. A write must never look
// unexecuted if it may have been executed, so any error that is not known to be harmless has an unknown outcome.
func classify(err error, isWrite bool) *failure {
	var (
		failed    *failure
		refused   *fsm.RefusedError
		invalid   *launch.InvalidError
		malformed *sparkwire.MalformedError
	)
	switch {
	case errors.As(err, &failed):
		return failed
	case errors.As(err, &malformed):
		return &failure{status: http.StatusBadRequest, message: malformedPrefix + query.Redact(malformed.Error())}
	case errors.As(err, &invalid):
		return &failure{status: http.StatusBadRequest, message: malformedPrefix + invalid.Error()}
	case errors.As(err, &refused):
		return classifyRefusal(refused)
	case errors.Is(err, dispatcher.ErrNotFound):
		return &failure{status: http.StatusNotFound, message: notFoundText(dispatcher.Linearizable)}
	case errors.Is(err, raftstore.ErrTooLarge):
		return refuse(http.StatusRequestEntityTooLarge, "The submission is too large for the replicated log.")
	case !isWrite:
		return classifyRead(err)
	}
	return classifyWrite(err)
}

// classifyRefusal returns the response to a command that was refused, and so has changed nothing.
func classifyRefusal(r *fsm.RefusedError) *failure {
	f := &failure{outcome: notExecuted, code: r.Subcode, message: r.Error()}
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

// classifyWrite returns the response to a write that has failed in the replicated log. An error can wrap several
// causes, so the cases in which the command may have been committed precede those for a missing leader.
func classifyWrite(err error) *failure {
	switch {
	case errors.Is(err, raftstore.ErrRemoved) && !errors.Is(err, raftstore.ErrOutcomeUnknown):
		return unavailable(": " + err.Error())
	case errors.Is(err, raftstore.ErrOutcomeUnknown), errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return &failure{
			status: http.StatusServiceUnavailable, outcome: outcomeUnknown, retryAfter: "1",
			message: "The outcome is unknown: leadership or the connection to the leader was lost after the request was " +
				"sent, so it may have been executed. Check /v1/drivers before you retry. Requests with an " +
				"Idempotency-Key are safe to retry.",
		}
	case errors.Is(err, raftstore.ErrMemoryFull):
		return unavailable(": " + err.Error())
	case errors.Is(err, raftstore.ErrNotTransferred):
		return tryAgain(err.Error())
	case errors.Is(err, raftstore.ErrNoLeader), errors.Is(err, raftstore.ErrNotLeader), errors.Is(err, raftstore.ErrClosed):
		return unavailable(cmp.Or(noClusterReason(err), ": the cluster has no leader at the moment; try again shortly."))
	}
	return &failure{
		status: http.StatusInternalServerError, outcome: outcomeUnknown,
		message: "Internal server error: " + err.Error(),
	}
}

// classifyRead returns the response to a read that has failed in the replicated log. It has no outcome, because a read
// changes nothing.
func classifyRead(err error) *failure {
	if errors.Is(err, raftstore.ErrRemoved) {
		return &failure{status: http.StatusServiceUnavailable, retryAfter: "1", message: err.Error()}
	}
	for _, transient := range []error{
		raftstore.ErrNoLeader, raftstore.ErrNotLeader, raftstore.ErrClosed, raftstore.ErrOutcomeUnknown,
		context.Canceled, context.DeadlineExceeded,
	} {
		if errors.Is(err, transient) {
			code, rest := "", noClusterReason(err)
			if rest == "" {
				code, rest = refusal.NoLeader.Code, "; try again shortly, or use ?consistency=stale to read what this node has."
			}
			return &failure{
				status: http.StatusServiceUnavailable, retryAfter: "1", code: code,
				message: "The cluster has no leader at the moment, so this node cannot tell whether its data is current" + rest,
			}
		}
	}
	return &failure{status: http.StatusInternalServerError, message: "Internal server error: " + err.Error()}
}

// noClusterReason returns the end of a sentence that says why this node does not belong to a cluster yet, or "" if err
// is about something else. Only the wording depends on the text of err: raftstore has no field for the details, so they are
// quoted from what follows raftstore.ErrNotAdmitted there.
func noClusterReason(err error) string {
	if !errors.Is(err, raftstore.ErrNotAdmitted) {
		return ""
	}
	_, details, _ := strings.Cut(err.Error(), raftstore.ErrNotAdmitted.Error())
	return ": this node does not belong to a cluster yet" + details + "."
}

// isRefusal reports whether err is a *fsm.RefusedError with the given code.
func isRefusal(err error, code fsm.Code) bool {
	var refused *fsm.RefusedError
	return errors.As(err, &refused) && refused.Code == code
}
