package remote

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"iter"
	"math/rand/v2"
	"net/http"
	"net/url"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/httpwire"
)

// Watch is the name of a route that streams events of type E, which arguments of type A select.
type Watch[A, E any] string

// Cursor is a position in the history of one cluster. You can store it, and use it with any of that cluster's nodes.
// One from an Event belongs to that watch and its arguments.
type Cursor string

// Event is an event, and the cursor with which to continue after it.
type Event[E any] struct {
	Value  E
	Cursor Cursor
}

// Watch yields the events after a cursor, each once and in order. With an empty cursor, it starts when it reaches a node.
// If that node fails or is cut off, it continues on another. It waits for one until ctx ends.
//
// Unless the caller stops it, the sequence ends with an error, such as ErrTooFarBehind. The Event that comes with
// the error has the latest cursor.
func (w Watch[A, E]) Watch(ctx context.Context, c *Client, after Cursor, args A) iter.Seq2[Event[E], error] {
	return func(yield func(Event[E], error) bool) {
		s := stream[E]{call: call{Client: c, route: httpwire.RouteWatch, name: string(w)}, cursor: after}
		defer s.disconnect()
		if f := s.prepare(&args, new(E)); f != nil {
			yield(Event[E]{Cursor: after}, errorOf(f, nil))
			return
		}
		for {
			var value E
			if err := s.next(ctx, &value); err != nil {
				yield(Event[E]{Cursor: s.cursor}, err)
				return
			}
			if !yield(Event[E]{Value: value, Cursor: s.cursor}, nil) {
				return
			}
		}
	}
}

// maxReconnectDelay is the longest random pause before a watch reconnects. It spreads out the watchers of a node that has
// failed.
const maxReconnectDelay = 100 * time.Millisecond

// stream is a call of a Watch. It reads lines of JSON from one node at a time, and resumes on another from its cursor.
type stream[E any] struct {
	call
	cursor Cursor // the cursor of the latest line that next has consumed

	resp   *response     // nil while the stream is disconnected
	lines  *bufio.Reader // reads the body of resp
	server int           // the index of the server that has sent resp
}

// next decodes the next event into dst, and advances the cursor past it. It skips heartbeats, which only advance the
// cursor.
func (s *stream[E]) next(ctx context.Context, dst *E) error {
	for {
		line, err := s.nextLine(ctx)
		if err != nil {
			return err
		}
		if line.value != nil {
			*dst = *line.value
		} else if line.Event != nil {
			if err := json.Unmarshal(line.Event, dst); err != nil {
				return decodeError(s.name, err)
			}
		}
		s.cursor = Cursor(line.Cursor)
		if line.value != nil || line.Event != nil {
			return nil
		}
	}
}

// nextLine returns the next line, and reconnects after any failure of the stream. It need not tell permanent failures
// from others there: a permanent one recurs before the first line of the new stream, where retry classifies it.
func (s *stream[E]) nextLine(ctx context.Context) (line watchLine[E], _ error) {
	if s.resp != nil && ctx.Err() == nil {
		if line, f := s.readLine(); f == nil {
			return line, nil
		}
		if retry.Sleep(ctx, rand.N(maxReconnectDelay)) {
			s.skipServer(s.server)
		}
	}
	if err := ctx.Err(); err != nil { // not a failure of any node
		return line, errorOf(&httpwire.Failure{Text: err.Error()}, err)
	}
	f, ctxErr := s.retry(ctx, func(a attempt) (f *httpwire.Failure) {
		query := url.Values{}
		if s.cursor != "" {
			query.Set(httpwire.AfterParameter, string(s.cursor))
		}
		if s.resp, f = a.open(ctx, request{method: http.MethodPost, query: query.Encode()}); f != nil {
			return f
		}
		s.resp.timeout = s.attemptTimeout + httpwire.WatchHeartbeatInterval // a quiet watch sends only heartbeats
		s.lines = bufio.NewReader(s.resp)
		s.server = a.server
		line, f = s.readLine()
		return f
	})
	if f != nil {
		return line, errorOf(f, ctxErr)
	}
	return line, nil
}

// readLine reads one line from the current connection. It disconnects if the line is a failure or the stream has
// broken.
func (s *stream[E]) readLine() (line watchLine[E], f *httpwire.Failure) {
	err := line.readFrom(s.lines)
	f = line.Failure
	if err != nil || line.Cursor == "" {
		f = httpwire.Unavailable.Errorf("the stream has broken off: %v", cmp.Or(err, io.ErrUnexpectedEOF))
	}
	if f != nil {
		s.disconnect()
	}
	return line, f
}

// watchLine is a line of a watch. Its event is either decoded in value, or still JSON in Event.
type watchLine[E any] struct {
	httpwire.Line[json.RawMessage]
	value *E
}

// readFrom reads the next line. It decodes an event of a simple type in one pass, where encoding/json takes four.
func (l *watchLine[E]) readFrom(r *bufio.Reader) error {
	data, err := r.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) {
		start := bytes.Clone(data)
		data, err = r.ReadBytes('\n')
		data = append(start, data...)
	}
	if err != nil {
		return err
	}
	var simple struct {
		Cursor string `json:"cursor"`
		Event  *E     `json:"event"` // nil for a heartbeat, but also for an event that is null
	}
	if decodeSimple(data, &simple) && simple.Event != nil {
		l.Cursor, l.value = simple.Cursor, simple.Event
		return nil
	}
	return json.Unmarshal(data, &l.Line)
}

// disconnect closes the current connection, if there is one.
func (s *stream[E]) disconnect() {
	if s.resp != nil {
		s.resp.close()
		s.resp = nil
	}
}
