package httpapi

import (
	"encoding/json"
	"errors"
	"net/http"
	"strconv"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/httpwire"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/remote"
)

// ownFailure reports an error of one of the program's functions.
func ownFailure(class httpwire.Class, err error) *httpwire.Failure {
	return &httpwire.Failure{Text: err.Error(), Class: class, Causes: typed.CausesOf(err)}
}

// refusal reports an error of Options.Caller or a Check.
func refusal(class httpwire.Class, err error) *httpwire.Failure {
	switch {
	case errors.Is(err, remote.ErrInvalidRequest):
		class = httpwire.InvalidRequest
	case errors.Is(err, remote.ErrUnavailable), httpwire.ClassOf(err) == httpwire.Unavailable: // it may have read the state
		class = httpwire.Unavailable
	}
	return ownFailure(class, err)
}

func (h *handler) failureOf(err error) *httpwire.Failure {
	if f, ok := errors.AsType[*httpwire.Failure](err); ok {
		return f
	}
	if e, ok := errors.AsType[*raftstore.CommandError](err); ok {
		return &httpwire.Failure{Text: e.Text, Class: httpwire.Rejected, Causes: h.node.CausesOf(e)}
	}
	return httpwire.ClassOf(err).FromError(err)
}

func (x *exchange) fail(err error) {
	f := x.failureOf(err)
	if x.cursor != "" {
		_ = x.writeLine(httpwire.Line{Cursor: x.cursor, Failure: f}) // the client may have gone
		return
	}
	if f.Class == httpwire.Unavailable {
		x.w.Header().Set("Retry-After", "1")
	}
	if x.body == nil && x.r.ContentLength != 0 && x.r.ProtoMajor == 1 { // or else net/http waits for the body before it responds
		x.w.Header().Set("Connection", "close")
	}
	data, _ := json.Marshal(f) // can't fail: strings
	x.writeHeader(f.Status, f.Outcome, "application/json")
	x.w.Write(append(data, '\n'))
}

func (x *exchange) succeed(result []byte) {
	x.w.Header().Set("Content-Length", strconv.Itoa(len(result)+1)) // a number that is cut off would still be JSON
	x.writeHeader(http.StatusOK, httpwire.Executed, "application/json")
	x.w.Write(append(result, '\n'))
}

func (x *exchange) writeHeader(status int, outcome, contentType string) {
	header := x.w.Header()
	header.Set(httpwire.OutcomeHeader, outcome)
	header.Set("Content-Type", contentType)
	header.Set("Cache-Control", "no-store")
	header.Set("X-Content-Type-Options", "nosniff")
	x.w.WriteHeader(status)
}

// writeLine writes a line of a watch, but doesn't flush it.
func (x *exchange) writeLine(line httpwire.Line) error {
	// This replaces the server's WriteTimeout. A ResponseWriter of middleware may have no deadlines.
	_ = http.NewResponseController(x.w).SetWriteDeadline(time.Now().Add(transferLimit))
	if x.cursor == "" {
		x.w.Header().Set("X-Accel-Buffering", "no") // for proxies
		x.writeHeader(http.StatusOK, httpwire.Executed, "application/x-ndjson")
	}
	x.cursor = line.Cursor
	return json.NewEncoder(x.w).Encode(line)
}

// canFlush reports whether http.ResponseController could, without sending the status.
func canFlush(w http.ResponseWriter) bool {
	switch w := w.(type) {
	case http.Flusher, interface{ FlushError() error }:
		return true
	case interface{ Unwrap() http.ResponseWriter }:
		return canFlush(w.Unwrap())
	}
	return false
}
