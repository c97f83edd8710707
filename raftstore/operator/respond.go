package operator

import (
	"encoding/json"
	"errors"
	"net/http"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/httpwire"
)

// HTTPStatus returns the status code for an error of Do, DoWithKey, Read, Wait or Watch.
//
//	200  no error
//	422  *CommandError: executed, and apply has returned the error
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
	switch {
	case err == nil:
		return http.StatusOK, executed
	case errors.As(err, new(*raftstore.CommandError)): // first, because errors.Is matches its text against other errors
		return http.StatusUnprocessableEntity, executed
	}
	class := httpwire.ClassOf(err)
	return class.Status, class.Outcome
}

// Respond writes a result as JSON. If err is not nil, it writes the HTTPStatus of that instead, with a body such as
//
//	{"error": "insufficient funds", "outcome": "executed"}
//
// The outcome is "executed", "not executed" or "unknown". The text of err may name nodes and their addresses.
// The client has 30 seconds for each MiB of the response, which replaces the server's WriteTimeout.
func Respond(w http.ResponseWriter, result any, err error) {
	if err != nil {
		status, outcome := classify(err)
		writeJSON(w, status, errorBody{err.Error(), outcome})
		return
	}
	writeJSON(w, http.StatusOK, result)
}

// errorBody is the body of a response that reports an error.
type errorBody struct {
	Error   string `json:"error"`
	Outcome string `json:"outcome"`
}

// writeJSON responds with status and with body as JSON. If body cannot be encoded, it reports that as an error of a
// command that was executed.
func writeJSON(w http.ResponseWriter, status int, body any) {
	data, err := json.Marshal(body)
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
