package fsm

import (
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
)

// Code is the outcome of a command. Codes are stored with request ids and so are
// part of the log's contract: numbers are never reused.
type Code uint32

// The outcomes. From 100 on, they are refusals, which change nothing.
const (
	CodeOK              Code = 0
	CodeKillingRunning  Code = 1 // a launched driver is being killed
	CodeKilledQueued    Code = 2 // a queued driver was removed
	CodeKilledRetrying  Code = 3 // a driver between two attempts was removed
	CodeStale           Code = 4 // a status of an old attempt: recorded but not acted on
	CodeDuplicate       Code = 5 // this status is already recorded
	CodeUnknownTask     Code = 6 // a status of a task that belongs to no known driver
	CodeUnchanged       Code = 7 // the request was already satisfied
	CodeAttached        Code = 8 // the named run has a live driver
	CodeSucceeded       Code = 9 // the named run has succeeded
	CodeNotReady        Code = 100
	CodeQueueFull       Code = 101
	CodeNotFound        Code = 102
	CodeTerminated      Code = 103
	CodeIllegal         Code = 104 // the lifecycle has no such transition
	CodeConflict        Code = 105 // the state has changed since the command was created
	CodeMalformed       Code = 106
	CodeUnknownCommand  Code = 107
	CodeRequestMismatch Code = 108 // the request id was used for a different request
	CodeFrameworkID     Code = 109 // not the committed framework id
	CodeForbidden       Code = 110 // the user may not use the queue
)

var codeNames = map[Code]string{
	CodeOK: "ok", CodeKillingRunning: "killing_running", CodeKilledQueued: "killed_queued",
	CodeKilledRetrying: "killed_retrying", CodeStale: "stale", CodeDuplicate: "duplicate",
	CodeUnknownTask: "unknown_task", CodeUnchanged: "unchanged", CodeNotReady: "not_ready",
	CodeQueueFull: "queue_full", CodeNotFound: "not_found", CodeTerminated: "terminated",
	CodeIllegal: "illegal", CodeConflict: "conflict", CodeMalformed: "malformed",
	CodeUnknownCommand: "unknown_command", CodeRequestMismatch: "request_mismatch",
	CodeFrameworkID: "framework_id", CodeForbidden: "forbidden", CodeAttached: "attached", CodeSucceeded: "succeeded",
}

func (c Code) String() string {
	if n, ok := codeNames[c]; ok {
		return n
	}
	return fmt.Sprintf("code_%d", uint32(c))
}

// Refused reports whether the command was refused and so changed nothing.
func (c Code) Refused() bool { return c >= 100 }

// RefusedError is a refusal as an error.
type RefusedError struct {
	Code    Code
	Message string
}

func (e *RefusedError) Error() string {
	if e.Message == "" {
		return e.Code.String()
	}
	return e.Message
}

// ResultError returns a *RefusedError if the result is a refusal, or else nil.
func ResultError(r *fsmpb.Result) error {
	if c := Code(r.Code); c.Refused() {
		return &RefusedError{Code: c, Message: r.Message}
	}
	return nil
}

func ok() *fsmpb.Result { return &fsmpb.Result{} }

func refuse(c Code, format string, args ...any) *fsmpb.Result {
	return &fsmpb.Result{Code: uint32(c), Message: fmt.Sprintf(format, args...)}
}
