package remote

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/feed"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/httpwire"
)

// Every error of a Kind is exactly one of these three, for errors.Is.
var (
	// ErrRejected: the service's own function has run, and returned this error. A Query may return it too.
	ErrRejected = errors.New("remote: the service returned an error")
	// ErrNotExecuted: this call has not executed the command, and never will.
	ErrNotExecuted = errors.New("remote: not executed")
	// ErrOutcomeUnknown: the command may have been executed, or still may be. It equals raftstore.ErrOutcomeUnknown.
	ErrOutcomeUnknown = errs.ErrOutcomeUnknown
)

// These come with ErrOutcomeUnknown, and mean that another retry would not help.
var (
	// ErrResultLost: the command was executed, but its result is gone, or encoding/json cannot decode it into the client's type.
	ErrResultLost = errs.ErrResultLost
	// ErrKeyForgotten: the cluster can no longer tell whether an earlier attempt was executed.
	ErrKeyForgotten = errs.ErrKeyForgotten
)

// These say why a request was not executed.
var (
	// ErrUnavailable: no node could serve it in time.
	ErrUnavailable = errors.New("remote: the service is unavailable")
	// ErrDenied: the caller is unknown, or may not make it.
	ErrDenied = errors.New("remote: access denied")
	// ErrInvalidRequest: the service has no such route, or cannot accept the arguments.
	ErrInvalidRequest = errors.New("remote: invalid request")
	// ErrInvalidKey: the idempotency key is malformed, or was used for a different command.
	ErrInvalidKey = errs.ErrInvalidKey
	// ErrTooLarge: it exceeds the service's limit.
	ErrTooLarge = errs.ErrTooLarge
	// ErrTooFarBehind: a watch cannot continue from its cursor. Get a new one from ReadWithCursor.
	ErrTooFarBehind = feed.ErrTooFarBehind
)

// sentinels maps the code of a httpwire.Failure to the error of this package that it matches.
var sentinels = map[string]error{
	httpwire.Rejected.Code: ErrRejected, httpwire.OutcomeUnknown.Code: ErrOutcomeUnknown,
	httpwire.ResultLost.Code: ErrResultLost, httpwire.KeyForgotten.Code: ErrKeyForgotten,
	httpwire.Unavailable.Code: ErrUnavailable, httpwire.Denied.Code: ErrDenied, httpwire.InvalidRequest.Code: ErrInvalidRequest,
	httpwire.InvalidKey.Code: ErrInvalidKey, httpwire.TooLarge.Code: ErrTooLarge, httpwire.TooFarBehind.Code: ErrTooFarBehind,
}

// Error is the type of all errors of a Kind, a Query or a Watch. errors.Is matches the errors of this package, and that of a
// context that has ended. It also matches the service's own errors: a Refusal by its code, and others by their texts.
type Error struct {
	// Text is the message, which may come from the service.
	Text string
	// Key is set with ErrOutcomeUnknown. To learn the outcome later, pass it to DoWithKey with the same arguments.
	Key string

	refusal *Refusal // may be nil
	wrapped []error  // see Unwrap
	causes  []string // the texts of the service's error and of those that it wrapped; see Is
}

// Error returns Text.
func (e *Error) Error() string { return e.Text }

// Unwrap returns the errors of this package that apply, the Refusal, and the error of the context.
func (e *Error) Unwrap() []error { return e.wrapped }

// Is reports whether target has the text of the service's error, or of one that it wrapped.
func (e *Error) Is(target error) bool {
	// The errors of this package match only through Unwrap. The service's error may repeat a user's text, which must
	// not pass for an outcome.
	isOwn := target == ErrNotExecuted || slices.Contains(slices.Collect(maps.Values(sentinels)), target)
	// The conversion through runes replaces invalid UTF-8, as the encoding of the causes as JSON has done.
	return !isOwn && errs.MatchesByText(e.refusal, target) && slices.Contains(e.causes, string([]rune(target.Error())))
}

// errorOf converts a failure into an Error. ctxErr is the error of the context that has ended the call, or nil.
func errorOf(f *httpwire.Failure, ctxErr error) *Error {
	e := &Error{Text: f.Text, causes: append(slices.Clip(f.Causes), f.Text)}
	if sentinel := sentinels[f.Code]; sentinel != nil {
		e.wrapped = append(e.wrapped, sentinel)
	}
	if f.Refusal != "" {
		e.refusal = errs.NewRefusal(0, f.Refusal, f.Text)
		e.wrapped = append(e.wrapped, e.refusal)
	}
	if ctxErr != nil {
		e.wrapped = append(e.wrapped, ctxErr)
	}
	return e
}

// decodeError returns the error for a result or an event of the named route that the client's type cannot hold.
func decodeError(name string, err error) error {
	return &Error{Text: fmt.Sprintf("remote: the response to %q doesn't fit the client's type: %v", name, err)}
}
