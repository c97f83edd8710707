// Package httpwire defines the HTTP protocol that the server in package httpapi and the client in package remote share:
// its headers, the syntax of idempotency keys, and the classes of failures. It does not import Raft, so clients need
// not link it. docs/http-api.md describes the protocol for users.
package httpwire

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/feed"
)

// The names of the headers.
const (
	KeyHeader     = "Idempotency-Key"   // request: the command's idempotency key; see SplitKey
	TimeoutHeader = "Raftstore-Timeout" // request: how long the node may wait for the cluster
	RouteHeader   = "Raftstore-Route"   // request: the type of route that the client expects
	OutcomeHeader = "Raftstore-Outcome" // in every response of a node, which tells it from that of a proxy or middleware
	CursorHeader  = "Raftstore-Cursor"  // response to a query: where a watch continues after it
	KeyMarkHeader = "Raftstore-Mark"    // response: the node's latest key mark; see typed.KeyMark
)

// The values of RouteHeader.
const (
	RouteKind  = "kind"
	RouteQuery = "query"
	RouteWatch = "watch"
)

// The names of the query parameters.
const (
	AfterParameter  = "after"   // the cursor at which a watch starts
	NewKeyParameter = "new-key" // asks the route of a kind for a new key with a key mark
)

// KeyMarkSeparator stands between an idempotency key and its key mark in the KeyHeader.
const KeyMarkSeparator = ";since="

// RetrySuffix ends a marked key whose command may already have been executed. Only the client acts on it; a node strips
// it.
const RetrySuffix = ";retry"

// WatchHeartbeatInterval is the longest time between two lines of a watch, so that a client can tell a quiet watch from
// a dead connection.
const WatchHeartbeatInterval = 2 * time.Second

// Line is one line of JSON in the response to a watch. A line with only a cursor is a heartbeat, and one with a Failure
// is the last.
type Line struct {
	Cursor string          `json:"cursor"`
	Event  json.RawMessage `json:"event,omitempty"`
	*Failure
}

// maxKeyBytes limits the length of an idempotency key, without its key mark.
const maxKeyBytes = 256

// SplitKey splits the value of the KeyHeader into the idempotency key and its key mark, which is empty if there is
// none. An error wraps errs.ErrInvalidKey.
func SplitKey(header string) (key, mark string, err error) {
	key, mark, marked := strings.Cut(header, KeyMarkSeparator)
	mark = strings.TrimSuffix(mark, RetrySuffix)
	fitsHeader := utf8.ValidString(header) && !strings.ContainsFunc(header, unicode.IsControl) && header == strings.Trim(header, " ")
	switch {
	case header == "":
		err = fmt.Errorf("%w: the header %s is missing or empty; give each command a unique key", errs.ErrInvalidKey, KeyHeader)
	case key == "" || len(key) > maxKeyBytes || !fitsHeader:
		err = fmt.Errorf("%w: the header %s must have 1 to %d bytes of UTF-8, without control characters or spaces around them",
			errs.ErrInvalidKey, KeyHeader, maxKeyBytes)
	case marked && mark == "":
		err = ErrInvalidKeyMark
	}
	return key, mark, err
}

// ErrInvalidKeyMark is the error for a key mark that no node has issued.
var ErrInvalidKeyMark = fmt.Errorf("%w: what follows %q is not from a node; pass such a key on unchanged",
	errs.ErrInvalidKey, KeyMarkSeparator)

var routeName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]*(/[A-Za-z0-9][A-Za-z0-9._-]*)*$`)

// CheckRouteName returns an error unless name can be the path of a route.
func CheckRouteName(name string) error {
	if !routeName.MatchString(name) {
		return fmt.Errorf("the name %q must consist of [A-Za-z0-9._/-], with a letter or digit at the start and after each slash", name)
	}
	return nil
}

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
	Status  int    `json:"-"`
	Outcome string `json:"outcome"`
	Code    string `json:"code"`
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

// Error implements error.
func (f *Failure) Error() string { return f.Text }

// Errorf returns a failure of this class.
func (c Class) Errorf(format string, args ...any) *Failure {
	return &Failure{Text: fmt.Sprintf(format, args...), Class: c}
}

// FromError returns a failure of this class with the text of err.
func (c Class) FromError(err error) *Failure { return &Failure{Text: err.Error(), Class: c} }
