package client

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// FromNow makes Events start with the next change.
const FromNow = ^uint64(0)

const (
	// eventIdleTimeout is how long a stream may be silent before it counts as broken;
	// servers send a heartbeat every 15 s.
	eventIdleTimeout = time.Minute
	// maxLineBytes is the maximum length of a line in a stream.
	maxLineBytes = 4 << 20
)

// Events yields all changes after the number since (FromNow: only new ones; 0:
// all that are kept) until ctx ends or the caller stops. If a server fails, it
// continues at another one without a gap. An event of type api.EventReset means
// that changes were missed anyway, because the reader was too slow or an earlier
// state was restored: read the lists again.
//
// An error is the last value: ctx.Err(), an *APIError that retrying does not
// solve, or ErrUnavailable if no server was reachable for Config.RetryFor.
func (c *Client) Events(ctx context.Context, since uint64) iter.Seq2[api.Event, error] {
	return func(yield func(api.Event, error) bool) {
		r := &eventReader[api.Event]{c: c, path: "/v1/events", clusterWide: true, lastID: since}
		r.yield = func(e api.Event) bool { return yield(e, nil) }
		if err := r.run(ctx); err != nil {
			yield(api.Event{}, err)
		}
	}
}

// eventReader reads one sequence of server-sent events over any number of connections, and decodes each event into a T.
type eventReader[T any] struct {
	c    *Client
	path string
	// clusterWide is false for an application's stream, which starts with a snapshot that must be read completely before
	// the stream can be resumed.
	clusterWide bool
	// lastID is the id of the last event, after which a new connection resumes, or FromNow. Events without an id belong
	// to a group that must be read again together.
	lastID        uint64
	yield         func(T) bool // passes an event to the caller; false ends the stream
	serversBehind int          // how many servers in a row lacked the changes after lastID
}

// errCallerStopped ends a connection after yield has returned false.
var errCallerStopped = errors.New("the caller stopped")

// run follows the stream, and reconnects to the next server whenever it breaks. It returns nil once the caller stops,
// and an error if ctx ends or the failover gives up.
func (r *eventReader[T]) run(ctx context.Context) error {
	for fo := r.c.newFailover(); ; {
		served, err := r.follow(ctx, fo.server())
		if errors.Is(err, errCallerStopped) {
			return nil
		}
		if served {
			fo.reset()
			fo.backoff.Wait(ctx) // so that servers that end their streams at once don't cause a busy loop
		}
		if err = fo.next(ctx, err); ctx.Err() != nil {
			return ctx.Err()
		} else if err != nil {
			return err
		}
	}
}

// follow reads from one server until the connection breaks or the caller stops, so it always returns an error. served
// reports whether the server has delivered anything. A watchdog cancels the request if the server sends nothing for
// Config.AttemptTimeout at first, and for eventIdleTimeout later.
func (r *eventReader[T]) follow(ctx context.Context, server string) (served bool, _ error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watchdog := time.AfterFunc(r.c.cfg.AttemptTimeout, cancel)
	defer watchdog.Stop()
	position := ""
	if r.lastID != FromNow {
		position = strconv.FormatUint(r.lastID, 10)
	}
	resp, err := r.c.send(ctx, &request{method: http.MethodGet, path: r.path}, server, position)
	if err != nil {
		return false, fmt.Errorf("%s: %w", server, err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		body, _ := io.ReadAll(io.LimitReader(resp.Body, maxErrorBytes))
		return false, parseAPIError(server, resp, body)
	}
	lines := bufio.NewScanner(resp.Body)
	lines.Buffer(make([]byte, 0, 16<<10), maxLineBytes)
	var id, kind, data string
	for lines.Scan() {
		watchdog.Reset(eventIdleTimeout)
		line := lines.Text()
		switch name, value, _ := strings.Cut(line, ": "); {
		case r.clusterWide && strings.HasPrefix(line, ": changes from "):
			r.recordStart(strings.TrimPrefix(line, ": changes from "))
			r.c.discoverMembers(ctx, server)
		case line == ":": // by the first heartbeat, the server has had time to catch up
			r.serversBehind = 0
		case name == "id":
			id = value
		case name == "event":
			kind = value
		case name == "data":
			data = value
		case line == "": // the end of an event or a comment
			if kind == api.EventReset && r.shouldTryAnotherServer() {
				return served, fmt.Errorf("%s: the node cannot resume the event stream after event %d", server, r.lastID)
			}
			if kind == api.EventNode {
				r.c.discoverMembers(ctx, server)
			}
			served = true
			if err := r.deliver(id, data); err != nil {
				return served, err
			}
			id, kind, data = "", "", ""
		}
	}
	if err := lines.Err(); err != nil {
		return served, fmt.Errorf("%s: %w", server, err)
	}
	return served, fmt.Errorf("%s: the stream ended", server)
}

// recordStart records the number of the first change, which the server announces, so that the stream can be resumed
// even if it breaks before its first event.
func (r *eventReader[T]) recordStart(first string) {
	if n, err := strconv.ParseUint(first, 10, 64); err == nil && n > 0 && r.lastID == FromNow {
		r.lastID = n - 1
	}
}

// shouldTryAnotherServer counts a server that has sent a reset, because it does not have the changes after lastID yet
// or has dropped them. It reports whether to ask another server for them. Once most of the configured servers lack
// them, they count as gone, and the caller gets the reset.
func (r *eventReader[T]) shouldTryAnotherServer() bool {
	if r.lastID == FromNow {
		return false
	}
	r.serversBehind++
	return 2*r.serversBehind <= len(r.c.servers)
}

// deliver decodes a complete event, advances lastID and passes the event to the caller. An id without data only
// advances lastID.
func (r *eventReader[T]) deliver(id, data string) error {
	var e T
	if data != "" {
		if err := json.Unmarshal([]byte(data), &e); err != nil {
			return fmt.Errorf("client: event cannot be read: %w", err)
		}
	}
	if n, err := strconv.ParseUint(id, 10, 64); err == nil {
		r.lastID, r.serversBehind = n, 0
	}
	if data != "" && !r.yield(e) {
		return errCallerStopped
	}
	return nil
}
