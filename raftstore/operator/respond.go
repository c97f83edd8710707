package operator

import (
	"errors"
	"net/http"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/httpwire"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// HTTPStatus returns the status code for an error of Do, DoWithKey, Read, Wait or Watch.
//
//	200  no error
//	422  *CommandError: executed, and apply has returned the error
//	4xx  a remote.Refusal with that status
//	400  ErrInvalidKey, ErrDataLoss: not executed, and a repetition would fail too
//	413  ErrTooLarge: not executed, and a repetition would fail too
//	410  ErrTooFarBehind: the watcher must read the state again
//	503  ErrNoLeader, ErrClosed, ErrRemoved, ErrTooOld, or the context has ended: not executed; try again, also on another node
//	504  ErrOutcomeUnknown: maybe executed; only a repetition with the same key is safe
//	500  ErrResultLost: executed; or an error that is not from package raftstore
func HTTPStatus(err error) int {
	status, _ := classify(err)
	return status
}

// The outcomes in an errorBody, which tell a client whether its request has taken effect.
const (
	executed    = httpwire.Executed
	notExecuted = httpwire.NotExecuted
	unknown     = httpwire.MaybeExecuted
)

// classify returns the status code and the outcome for err; see HTTPStatus.
func classify(err error) (status int, outcome string) {
	if err == nil {
		return http.StatusOK, executed
	}
	class := httpwire.ClassOf(err)
	switch code, _ := errs.RefusalIn(err); {
	case errors.As(err, new(*raftstore.CommandError)): // first, because errors.Is matches its text against other errors
		class = httpwire.Rejected
	case code != "" && class == httpwire.Internal: // the handler itself has refused
		class = httpwire.InvalidRequest
	default:
		return class.Status, class.Outcome
	}
	return class.FromProgram(err, nil).Status, class.Outcome
}

// Respond writes a result as JSON. If err is not nil, it writes the HTTPStatus of that instead, with a body such as
//
//	{"error": "insufficient funds", "outcome": "executed"}
//
// The outcome is "executed", "not executed" or "unknown". A remote.Refusal adds its code as "refusal".
// The text of err may name nodes and their addresses.
// The client has 30 seconds for each MiB of the response, which replaces the server's WriteTimeout.
func Respond(w http.ResponseWriter, result any, err error) {
	if err != nil {
		status, outcome := classify(err)
		code, _ := errs.RefusalIn(err)
		writeJSON(w, status, refusalBody{errorBody{err.Error(), outcome}, code})
		return
	}
	writeJSON(w, http.StatusOK, result)
}

// errorBody is the body of a response that reports an error.
type errorBody struct {
	Error   string `json:"error"`
	Outcome string `json:"outcome"`
}

// refusalBody adds the code of a remote.Refusal, if there is one.
type refusalBody struct {
	errorBody
	Refusal string `json:"refusal,omitempty"`
}

// writeJSON responds with status and with body as JSON. If body cannot be encoded, it reports that as an error of a
// command that was executed.
func writeJSON(w http.ResponseWriter, status int, body any) {
	data, err := roundtrip.Marshal(body)
	if err != nil {
		writeJSON(w, http.StatusInternalServerError, errorBody{"the result cannot be written as JSON: " + err.Error(), executed})
		return
	}
	if status == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", "1")
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = httpwire.WriteLine(w, data) // the client may have gone
}
