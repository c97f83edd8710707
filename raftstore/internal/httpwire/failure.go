package httpwire

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/feed"
)

// This file defines how a response reports a failure, and which class each error of a node belongs to.

// The outcomes, which say what has become of the command in one request. They appear in the OutcomeHeader and in a
// Class.
const (
	Executed      = "executed"
	NotExecuted   = "not executed"
	MaybeExecuted = "unknown"
)

// Class is a class of failures. It determines the HTTP status, the outcome of the command, and the code by which
// clients recognize the failure. Several classes may have the same code.
type Class struct {
	Status  int    `json:"-"`       // the HTTP status
	Outcome string `json:"outcome"` // Executed, NotExecuted or MaybeExecuted
	Code    string `json:"code"`    // for programs, such as "too-large"
}

// The classes of failures.
var (
	InvalidRequest  = Class{http.StatusBadRequest, NotExecuted, "invalid-request"}
	InvalidKey      = Class{http.StatusBadRequest, NotExecuted, "invalid-key"}
	Unauthenticated = Class{http.StatusUnauthorized, NotExecuted, "denied"}
	Denied          = Class{http.StatusForbidden, NotExecuted, "denied"}
	NotFound        = Class{http.StatusNotFound, NotExecuted, "invalid-request"}
	WrongMethod     = Class{http.StatusMethodNotAllowed, NotExecuted, "invalid-request"}
	RequestTimeout  = Class{http.StatusRequestTimeout, NotExecuted, "unavailable"} // the request did not arrive in time
	KeyForgotten    = Class{http.StatusConflict, MaybeExecuted, "key-forgotten"}   // an earlier attempt may have been executed
	TooFarBehind    = Class{http.StatusGone, NotExecuted, "too-far-behind"}
	TypesNeeded     = Class{http.StatusPreconditionFailed, NotExecuted, "types-needed"} // see TypesHeader
	TooLarge        = Class{http.StatusRequestEntityTooLarge, NotExecuted, "too-large"}
	Rejected        = Class{http.StatusUnprocessableEntity, Executed, "rejected"} // apply has returned an error
	ResultLost      = Class{http.StatusInternalServerError, Executed, "result-lost"}
	Internal        = Class{http.StatusInternalServerError, MaybeExecuted, "internal"}
	Unsupported     = Class{http.StatusNotImplemented, NotExecuted, "unsupported"}
	Unavailable     = Class{http.StatusServiceUnavailable, NotExecuted, "unavailable"}
	OutcomeUnknown  = Class{http.StatusGatewayTimeout, MaybeExecuted, "unknown"}
)

// ClassOf returns the class for an error of a node, other than a *raftstore.CommandError. An error may match several
// cases, so those in which the command may have been executed come first.
func ClassOf(err error) Class {
	is := func(targets ...error) bool {
		return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
	}
	switch {
	case is(errs.ErrResultLost):
		return ResultLost
	case is(errs.ErrOutcomeUnknown):
		return OutcomeUnknown
	case is(errs.ErrKeyForgotten):
		return KeyForgotten
	case is(errs.ErrNoLeader, errs.ErrNotLeader, errs.ErrClosed, errs.ErrRemoved, errs.ErrNotAdmitted, errs.ErrTooOld),
		is(errs.ErrStateDiffers, errs.ErrTooManyKeys, errs.ErrMemoryFull, errs.ErrKindDisabled, context.DeadlineExceeded, context.Canceled):
		return Unavailable
	case is(errs.ErrInvalidKey):
		return InvalidKey
	case is(errs.ErrDataLoss):
		return InvalidRequest
	case is(errs.ErrTooLarge):
		return TooLarge
	case is(feed.ErrTooFarBehind):
		return TooFarBehind
	}
	return Internal
}

// Failure is the body of a response that reports an error.
type Failure struct {
	Text string `json:"error"` // the message, for people
	Class
	Refusal string   `json:"refusal,omitempty"` // the code of the errs.Refusal that the program has returned
	Causes  []string `json:"causes,omitempty"`  // the texts of the errors that the program's own error wraps
	// RetryAfter is the pause that a rate limiter has asked the client for. It comes from a header, and not from the body.
	RetryAfter time.Duration `json:"-"`
}

// Error implements error.
func (f *Failure) Error() string { return f.Text }

// Errorf returns a failure of this class.
func (c Class) Errorf(format string, args ...any) *Failure {
	return &Failure{Text: fmt.Sprintf(format, args...), Class: c}
}

// FromError returns a failure of this class with the text of err.
func (c Class) FromError(err error) *Failure { return &Failure{Text: err.Error(), Class: c} }

// FromProgram is like FromError for an error that the program has returned. A refusal in err gives the failure its code and its
// status. Clients decide by Class.Code, so that stays.
func (c Class) FromProgram(err error, causes []string) *Failure {
	f := &Failure{Text: err.Error(), Class: c, Causes: causes}
	if code, status := errs.RefusalIn(err); code != "" && c != Unavailable {
		f.Refusal, f.Status = code, status
	}
	return f
}

// Codes lists the codes that a request can fail with. TypesNeeded only prepares one.
func Codes() []string {
	return []string{
		InvalidRequest.Code, InvalidKey.Code, Denied.Code, KeyForgotten.Code, TooFarBehind.Code, TooLarge.Code, Rejected.Code,
		ResultLost.Code, Internal.Code, Unsupported.Code, Unavailable.Code, OutcomeUnknown.Code,
	}
}
