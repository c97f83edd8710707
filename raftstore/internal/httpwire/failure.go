package httpwire

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/feed"
)

// What a response says about its command.
const (
	Executed    = "executed"
	NotExecuted = "not executed"
	Unknown     = "unknown"
)

// Class is a kind of failure.
type Class struct {
	Status  int    `json:"-"`
	Outcome string `json:"outcome"`
	Code    string `json:"code"`
}

// The classes.
var (
	InvalidRequest  = Class{http.StatusBadRequest, NotExecuted, "invalid-request"}
	InvalidKey      = Class{http.StatusBadRequest, NotExecuted, "invalid-key"}
	Unauthenticated = Class{http.StatusUnauthorized, NotExecuted, "denied"}
	Denied          = Class{http.StatusForbidden, NotExecuted, "denied"}
	NotFound        = Class{http.StatusNotFound, NotExecuted, "invalid-request"}
	WrongMethod     = Class{http.StatusMethodNotAllowed, NotExecuted, "invalid-request"}
	RequestTimeout  = Class{http.StatusRequestTimeout, NotExecuted, "unavailable"}
	KeyForgotten    = Class{http.StatusConflict, Unknown, "key-forgotten"}
	TooFarBehind    = Class{http.StatusGone, NotExecuted, "too-far-behind"}
	TooLarge        = Class{http.StatusRequestEntityTooLarge, NotExecuted, "too-large"}
	Rejected        = Class{http.StatusUnprocessableEntity, Executed, "rejected"}
	ResultLost      = Class{http.StatusInternalServerError, Executed, "result-lost"}
	Internal        = Class{http.StatusInternalServerError, Unknown, "internal"}
	Unsupported     = Class{http.StatusNotImplemented, NotExecuted, "unsupported"}
	Unavailable     = Class{http.StatusServiceUnavailable, NotExecuted, "unavailable"}
	OutcomeUnknown  = Class{http.StatusGatewayTimeout, Unknown, "unknown"}
)

// ClassOf classifies an error of a node, other than a *raftstore.CommandError.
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
		is(context.DeadlineExceeded, context.Canceled):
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
	Text string `json:"error"`
	Class
	Causes []string `json:"causes,omitempty"` // the texts of the errors that the program's own error wraps
}

func (f *Failure) Error() string { return f.Text }

// Errorf returns a failure of this class.
func (c Class) Errorf(format string, args ...any) *Failure {
	return &Failure{Text: fmt.Sprintf(format, args...), Class: c}
}

// FromError returns a failure of this class with the text of err.
func (c Class) FromError(err error) *Failure { return &Failure{Text: err.Error(), Class: c} }
