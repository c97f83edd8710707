package localmesos

import (
	"bytes"
	"encoding/json"
	"maps"
	"net/http"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/mesos/mesos-go/api/v1/lib/encoding"
	"github.com/mesos/mesos-go/api/v1/lib/encoding/codecs"
	execproto "github.com/mesos/mesos-go/api/v1/lib/executor"
	"github.com/mesos/mesos-go/api/v1/lib/recordio"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"
)

// event is an event of the scheduler API or of the executor API.
type event interface {
	Marshal() ([]byte, error)
	MarshalJSON() ([]byte, error)
}

// stream is the event stream of one subscription, of a scheduler or an executor. It is a queue that the HTTP handler of
// the SUBSCRIBE call drains, so code that holds Mesos.mu never waits for a client to read.
type stream struct {
	id        string // the Mesos-Stream-Id; empty for an executor's stream
	media     encoding.MediaType
	heartbeat event // the HEARTBEAT event of its API

	// mu guards the fields below. It may be taken while Mesos.mu is held, but not the other way around.
	mu     sync.Mutex
	queue  []event
	state  streamState
	silent bool          // hold back events and send no heartbeats; see Mesos.Silence
	wake   chan struct{} // capacity 1: tells serve that something has changed
}

// streamState says whether a stream still accepts and sends events. It only ever moves toward streamBroken.
type streamState int

const (
	streamOpen    streamState = iota // events are queued and sent
	streamClosing                    // queued events are still sent, then the response ends
	streamBroken                     // nothing more is sent, and the connection is cut
)

// newStream returns the stream of a scheduler, with a new stream ID.
func newStream(media encoding.MediaType) *stream {
	return &stream{
		id: uuid.NewString(), media: media, wake: make(chan struct{}, 1),
		heartbeat: &scheduler.Event{Type: scheduler.Event_HEARTBEAT},
	}
}

// newExecutorStream returns the stream of an executor.
func newExecutorStream(media encoding.MediaType) *stream {
	return &stream{media: media, wake: make(chan struct{}, 1), heartbeat: &execproto.Event{Type: execproto.Event_HEARTBEAT}}
}

// update runs f with s.mu held, and then wakes serve.
func (s *stream) update(f func()) {
	s.mu.Lock()
	f()
	s.mu.Unlock()
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// push queues an event, which must not be modified afterward. It breaks the stream if the client has fallen more than
// maxStreamEvents behind.
func (s *stream) push(e event) {
	s.update(func() {
		if s.state != streamOpen {
			return
		}
		if s.queue = append(s.queue, e); len(s.queue) > maxStreamEvents {
			s.state = streamBroken
		}
	})
}

// pushAs is like push, for an event that a hook may have dropped or duplicated.
func (s *stream) pushAs(action Action, e event) {
	if action != Drop {
		s.push(e)
	}
	if action == Duplicate {
		s.push(e)
	}
}

// finish ends the stream cleanly, once the queued events have been sent.
func (s *stream) finish() {
	s.update(func() {
		if s.state == streamOpen {
			s.state = streamClosing
		}
	})
}

// cut breaks the stream at once, as a network failure would. Queued events are lost.
func (s *stream) cut() { s.update(func() { s.state = streamBroken }) }

// setSilent holds back all events and heartbeats, or resumes them.
func (s *stream) setSilent(on bool) { s.update(func() { s.silent = on }) }

func (s *stream) isSilent() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.silent
}

func (s *stream) isOpen() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state == streamOpen
}

// take empties the queue, and returns its events and the stream's state. While an open stream is silent, the events
// stay queued.
func (s *stream) take() ([]event, streamState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.silent && s.state == streamOpen {
		return nil, streamOpen
	}
	q := s.queue
	s.queue = nil
	return q, s.state
}

// serve writes events and heartbeats as RecordIO until the stream ends or the client disconnects. If the stream was
// cut, it panics with http.ErrAbortHandler, so that the client sees a broken connection rather than a clean close.
func (s *stream) serve(w http.ResponseWriter, clientGone <-chan struct{}, heartbeatInterval time.Duration) {
	w.Header().Set("Content-Type", string(s.media))
	if s.id != "" {
		w.Header().Set("Mesos-Stream-Id", s.id)
	}
	w.WriteHeader(http.StatusOK)
	flush := http.NewResponseController(w).Flush
	records := recordio.NewWriter(w)
	ticker := time.NewTicker(heartbeatInterval)
	defer ticker.Stop()
	for {
		queue, state := s.take()
		if state == streamBroken {
			panic(http.ErrAbortHandler)
		}
		for _, e := range queue {
			b, err := marshalEvent(e, s.media)
			if err != nil || records.WriteFrame(b) != nil {
				return
			}
		}
		if flush() != nil || state == streamClosing {
			return
		}
		select {
		case <-clientGone:
			return
		case <-s.wake:
		case <-ticker.C:
			if !s.isSilent() {
				s.push(s.heartbeat)
			}
		}
	}
}

// marshalEvent encodes an event in the stream's media type.
func marshalEvent(e event, media encoding.MediaType) ([]byte, error) {
	if media == codecs.MediaTypeProtobuf {
		return e.Marshal()
	}
	b, err := e.MarshalJSON()
	if err != nil {
		return nil, err
	}
	return withoutNulls(b)
}

// withoutNulls removes the members that are null from a JSON document. mesos-go encodes empty lists as null, whereas
// Mesos omits them.
func withoutNulls(b []byte) ([]byte, error) {
	if !bytes.Contains(b, []byte("null")) {
		return b, nil
	}
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber() // float64 would round large integers
	var v any
	if err := d.Decode(&v); err != nil {
		return nil, err
	}
	dropNulls(v)
	return json.Marshal(v)
}

// dropNulls removes the null members from a decoded JSON value, recursively and in place.
func dropNulls(v any) {
	switch v := v.(type) {
	case map[string]any:
		maps.DeleteFunc(v, func(_ string, x any) bool { return x == nil })
		for _, x := range v {
			dropNulls(x)
		}
	case []any:
		for _, x := range v {
			dropNulls(x)
		}
	}
}
