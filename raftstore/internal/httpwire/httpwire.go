// Package httpwire has what the packages httpapi and remote agree on. docs/http-api.md describes the protocol.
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

// The headers.
const (
	KeyHeader     = "Idempotency-Key"
	TimeoutHeader = "Raftstore-Timeout" // how long the node may wait for the cluster
	RouteHeader   = "Raftstore-Route"   // the kind of route that the client expects
	OutcomeHeader = "Raftstore-Outcome" // in every response, which tells it from that of a proxy or middleware
	CursorHeader  = "Raftstore-Cursor"
	KeyMarkHeader = "Raftstore-Mark"
)

// The values of RouteHeader.
const (
	RouteKind  = "kind"
	RouteQuery = "query"
	RouteWatch = "watch"
)

// The query parameters.
const (
	AfterParameter  = "after"
	NewKeyParameter = "new-key"
)

// KeyMarkSeparator stands between a key and its mark.
const KeyMarkSeparator = ";since="

// RetrySuffix ends a key whose command may have been executed. Only the client acts on it.
const RetrySuffix = ";retry"

// WatchHeartbeatInterval is the longest time between two lines of a watch.
const WatchHeartbeatInterval = 2 * time.Second

// Line is a line in the response to a watch. One with only a cursor is a heartbeat.
type Line struct {
	Cursor string          `json:"cursor"`
	Event  json.RawMessage `json:"event,omitempty"`
	*Failure
}

const maxKeyBytes = 256

// SplitKey returns the parts of the KeyHeader. The mark is empty if there is none.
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

// ErrInvalidKeyMark is for a key whose mark no node has made.
var ErrInvalidKeyMark = fmt.Errorf("%w: what follows %q is not from a node; pass such a key on unchanged", errs.ErrInvalidKey, KeyMarkSeparator)

var routeName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]*(/[A-Za-z0-9][A-Za-z0-9._-]*)*$`)

// CheckRouteName returns an error unless a name can be the path of a route.
func CheckRouteName(name string) error {
	if !routeName.MatchString(name) {
		return fmt.Errorf("the name %q must consist of [A-Za-z0-9._/-], with a letter or digit at the start and after each slash", name)
	}
	return nil
}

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
