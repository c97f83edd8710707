package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"hash/fnv"
	"net/http"
	"reflect"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/feed"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/httpwire"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// This file writes the response to a watch, as a stream of events and heartbeats. watch.go declares the routes.

const (
	// recheckInterval is how often a running watch calls Options.Caller and its checks again.
	recheckInterval = 30 * time.Second
	// firstHeartbeatDelay is when the first heartbeat is sent. The first line commits the response to status 200, so
	// the delay leaves time to reject a cursor with a proper status.
	firstHeartbeatDelay = 20 * time.Millisecond
)

// stream is the response to a watch: lines of JSON, each with the cursor from which to resume.
type stream struct {
	*exchange
	topics       []string                    // nil selects all commands
	appendEvents func([]any, Executed) []any // appends the events of one command
	argsChanged  bool                        // a check has changed the arguments
	at           cursor                      // how far the client has been served
}

// run streams events until the client leaves, the server shuts down, or the watch fails. It always returns an error.
func (s *stream) run() (err error) {
	if !canFlush(s.w) {
		return httpwire.Unsupported.Errorf("the service's middleware cannot stream; give its ResponseWriter a Flush method")
	}
	if s.at, err = s.findStart(); err != nil {
		return err
	}
	ctx, cancel := s.untilShutdown(s.r.Context())
	defer cancel()
	checkedAt := time.Now()
	for period := firstHeartbeatDelay; ; period = httpwire.WatchHeartbeatInterval {
		if err := s.follow(ctx, period); err != nil {
			return err
		}
		if time.Since(checkedAt) >= recheckInterval {
			if err := s.recheck(); err != nil {
				return err
			}
			checkedAt = time.Now()
		}
	}
}

// findStart returns the request's cursor, or without one the current end of the log. Either way, it first makes
// a linearizable read, so that a node which lags or is cut off does not accept the watch.
func (s *stream) findStart() (cursor, error) {
	parameters := s.r.URL.Query()
	requested, hasCursor := parsePosition(parameters.Get(httpwire.AfterParameter))
	if !hasCursor && parameters.Has(httpwire.AfterParameter) {
		return cursor{}, httpwire.InvalidRequest.Errorf("the cursor is not valid; use one from a watch, or a query's header %s",
			httpwire.CursorHeader)
	}
	ctx, cancel := s.clusterContext()
	defer cancel()
	if index, err := s.node.Read(ctx, "", func(any) {}); err != nil || !hasCursor {
		return cursor{after: index}, err
	}
	cluster, checksum, _ := strings.Cut(requested.cluster, checksumSeparator)
	if cluster != s.node.Cluster() {
		return cursor{}, httpwire.TooFarBehind.Errorf("the cursor is from cluster %.64q, but this is %q; %s",
			cluster, s.node.Cluster(), readAgainAdvice)
	}
	return cursor{after: requested.major, events: requested.minor, checksum: checksum}, nil
}

// readAgainAdvice ends the errors after which a watch cannot continue from its cursor.
const readAgainAdvice = "read the state again, and watch from the cursor that comes with it"

// follow sends the events of one period, and then a heartbeat. The heartbeat carries the latest cursor, without which
// the watcher of a quiet topic would fall too far behind to resume.
func (s *stream) follow(ctx context.Context, period time.Duration) error {
	periodCtx, cancel := context.WithTimeout(ctx, period)
	defer cancel()
	for c, err := range s.watch(periodCtx, s.at.after, s.topics...) {
		switch {
		case err == nil:
			err = s.send(c)
		case errors.Is(err, feed.ErrTopicsUnknown):
			err = httpwire.TooFarBehind.Errorf("a command after the cursor has made WatchTopics panic; %s", readAgainAdvice)
		case errors.Is(err, raftstore.ErrTooFarBehind):
			err = httpwire.TooFarBehind.Errorf("the node no longer has the events after the cursor; %s", readAgainAdvice)
		case ctx.Err() != nil: // the stream ends; give the client the latest cursor first
			err = cmp.Or(s.heartbeat(c.Index), context.Cause(ctx))
		case errors.Is(err, context.DeadlineExceeded): // only the period has ended
			err = s.heartbeat(c.Index)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// heartbeat advances the cursor to index, up to which all events have been sent, and sends a line with only that
// cursor.
func (s *stream) heartbeat(index uint64) error {
	if index > s.at.after {
		s.at = cursor{after: index}
	}
	if err := s.writeLine(httpwire.Line[any]{Cursor: s.formatCursor(s.at)}); err != nil {
		return err
	}
	return http.NewResponseController(s.w).Flush()
}

// send sends the events of one log entry, except those that the client has seen before it resumed. It fails if a
// command's result is lost, because skipping that could drop events.
func (s *stream) send(c change) error {
	var events []any
	for _, e := range c.Commands {
		if e.Err == nil {
			events = s.appendEvents(events, e)
		} else if errors.Is(e.Err, raftstore.ErrResultLost) && !errors.As(e.Err, new(*raftstore.CommandError)) {
			return httpwire.TooFarBehind.Errorf("the result of a command after the cursor is lost; %s", readAgainAdvice)
		}
	}
	var seen cursor // says which of the entry's events the client already has
	if c.Index == s.at.after+1 {
		seen = s.at
	}
	s.at = cursor{after: c.Index}
	if len(events) == 0 {
		return nil
	}
	count, sum := uint64(len(events)), fnv.New64a()
	needsChecksum := s.argsChanged || seen.checksum != ""
	for i, event := range events {
		next := cursor{after: c.Index - 1, events: uint64(i) + 1}
		if needsChecksum {
			data, err := roundtrip.Marshal(event)
			if err != nil {
				return httpwire.Internal.Errorf("an event cannot be written as JSON: %v", err)
			}
			sum.Write(data)
			next.checksum = strconv.FormatUint(sum.Sum64(), 36)
		}
		if needsChecksum && next.events == min(seen.events, count) && next != seen {
			return httpwire.TooFarBehind.Errorf("the caller's rights or the events have changed since the cursor; %s", readAgainAdvice)
		}
		if next.events <= seen.events {
			continue
		}
		if next.events == count { // the cursor no longer points into the entry
			next = s.at
		}
		if err := s.writeLine(httpwire.Line[any]{Cursor: s.formatCursor(next), Event: event}); err != nil {
			return err
		}
	}
	if seen.events >= count { // a flush before the first line would send the status without its headers
		return nil
	}
	return http.NewResponseController(s.w).Flush()
}

// recheck identifies the caller and runs the checks again, so that a stream does not outlive its caller's rights. If
// they pass with another name or other arguments, it ends the stream with an error on which the client resumes.
func (s *stream) recheck() error {
	caller, err := s.identify()
	if err != nil {
		return err
	}
	args, err := s.checkedArgs()
	if err == nil && (caller != s.caller || !reflect.DeepEqual(args, s.args)) {
		return httpwire.Unavailable.Errorf("the caller's rights have changed; continue from the cursor")
	}
	return err
}

// untilShutdown returns a context that also ends when the request's server shuts down. http.Server.Shutdown would
// otherwise wait for the stream. The caller must call the returned function when it is done.
func (h *handler) untilShutdown(ctx context.Context) (context.Context, func()) {
	server := serverOf(ctx)
	if server == nil {
		return ctx, func() {}
	}
	// A shutdown hook cannot be removed, so register only one for each server, and share its context among the streams.
	running, _ := h.shutdowns.LoadOrStore(server, sync.OnceValue(func() context.Context {
		running, stop := context.WithCancel(context.Background())
		server.RegisterOnShutdown(stop)
		return running
	}))
	ctx, cancel := context.WithCancelCause(ctx)
	stopWaiting := context.AfterFunc(running.(func() context.Context)(), func() {
		cancel(httpwire.Unavailable.Errorf("the node is shutting down; continue from the cursor on another"))
	})
	return ctx, func() {
		stopWaiting()
		cancel(nil)
	}
}

// lineBuffers saves an allocation for each event and watcher. Garbage is costly here, because a collection scans every watcher's stack.
var lineBuffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// writeLine writes one line of a watch, without flushing it. Before the first line, it sends the response's header.
func (x *exchange) writeLine(line httpwire.Line[any]) error {
	buffer := lineBuffers.Get().(*bytes.Buffer)
	defer lineBuffers.Put(buffer)
	buffer.Reset()
	if err := json.NewEncoder(buffer).Encode(&line); err != nil {
		_, err = roundtrip.Marshal(&line) // its error names the field
		return httpwire.Internal.Errorf("an event cannot be written as JSON: %v", err)
	}
	if x.cursor == "" {
		x.w.Header().Set("X-Accel-Buffering", "no") // asks proxies such as nginx not to buffer the stream
		x.writeHeader(http.StatusOK, httpwire.Executed, "application/x-ndjson")
	}
	x.cursor = line.Cursor
	return httpwire.WriteLine(x.w, bytes.TrimSpace(buffer.Bytes()))
}

// canFlush reports whether w, or a ResponseWriter that it wraps, can flush. Trying http.ResponseController.Flush
// instead would send the status.
func canFlush(w http.ResponseWriter) bool {
	switch w := w.(type) {
	case http.Flusher, interface{ FlushError() error }:
		return true
	case interface{ Unwrap() http.ResponseWriter }:
		return canFlush(w.Unwrap())
	}
	return false
}
