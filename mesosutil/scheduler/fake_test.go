package scheduler

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/encoding"
	"github.com/mesos/mesos-go/api/v1/lib/encoding/codecs"
	"github.com/mesos/mesos-go/api/v1/lib/recordio"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"
	"go.uber.org/goleak"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m, testutil.IgnoreClosing) }

const waitTimeout = time.Minute // only stops tests that hang; measures nothing

// fakeMaster does what its test tells it; by default it accepts everything. It
// responds in the codec of the request.
type fakeMaster struct {
	*httptest.Server
	streams chan *fakeStream // each subscription, in order
	stopped chan struct{}

	mu          sync.Mutex
	subscribes  []*scheduler.Call
	headers     []http.Header
	calls       []fakeCall
	onSubscribe func(http.ResponseWriter, *http.Request) bool // true: it has responded
	onCall      func(http.ResponseWriter, *scheduler.Call) bool
}

type fakeCall struct {
	streamID string
	call     *scheduler.Call
}

// fakeStream is the master's end of one subscription.
type fakeStream struct {
	t      *testing.T
	id     string
	call   *scheduler.Call
	codec  encoding.Codec
	frames chan []byte
	cut    chan struct{} // closed by the test to end the stream
	ended  chan struct{} // closed once the stream has ended, for whatever reason
}

func startMaster(t *testing.T) *fakeMaster {
	t.Helper()
	m := newMaster(t)
	m.Start()
	return m
}

func newMaster(t *testing.T) *fakeMaster {
	t.Helper()
	m := &fakeMaster{streams: make(chan *fakeStream, 100), stopped: make(chan struct{})}
	m.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { m.serve(t, w, r) }))
	t.Cleanup(func() { close(m.stopped); m.CloseClientConnections(); m.Close() })
	return m
}

func (m *fakeMaster) host() string { return m.Listener.Addr().String() }

func (m *fakeMaster) script(onSubscribe func(http.ResponseWriter, *http.Request) bool, onCall func(http.ResponseWriter, *scheduler.Call) bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.onSubscribe, m.onCall = onSubscribe, onCall
}

func (m *fakeMaster) serve(t *testing.T, w http.ResponseWriter, r *http.Request) {
	codec, known := codecs.ByMediaType[encoding.MediaType(r.Header.Get("Content-Type"))]
	call := new(scheduler.Call)
	if r.URL.Path != schedulerPath || !known || codec.NewDecoder(encoding.SourceReader(r.Body)).Decode(call) != nil {
		http.Error(w, "not a scheduler call", http.StatusBadRequest)
		return
	}
	m.mu.Lock()
	onSubscribe, onCall := m.onSubscribe, m.onCall
	m.headers = append(m.headers, r.Header.Clone())
	if call.Type == scheduler.Call_SUBSCRIBE {
		m.subscribes = append(m.subscribes, call)
	} else {
		m.calls = append(m.calls, fakeCall{streamID: r.Header.Get(streamIDHeader), call: call})
	}
	id := "stream-" + strconv.Itoa(len(m.subscribes))
	m.mu.Unlock()

	switch {
	case call.Type != scheduler.Call_SUBSCRIBE:
		if onCall == nil || !onCall(w, call) {
			w.WriteHeader(http.StatusAccepted)
		}
	case onSubscribe == nil || !onSubscribe(w, r):
		s := &fakeStream{t: t, id: id, call: call, codec: codec, frames: make(chan []byte), cut: make(chan struct{}), ended: make(chan struct{})}
		m.stream(w, r, s)
	}
}

func (m *fakeMaster) stream(w http.ResponseWriter, r *http.Request, s *fakeStream) {
	defer close(s.ended)
	w.Header().Set("Content-Type", string(s.codec.Type))
	w.Header().Set(streamIDHeader, s.id)
	w.WriteHeader(http.StatusOK)
	w.(http.Flusher).Flush()
	m.streams <- s
	for {
		select {
		case frame := <-s.frames:
			_, _ = w.Write(frame)
			w.(http.Flusher).Flush()
		case <-s.cut:
			return
		case <-r.Context().Done():
			return
		case <-m.stopped:
			return
		}
	}
}

// next waits for the next subscription.
func (m *fakeMaster) next(t *testing.T) *fakeStream {
	t.Helper()
	return receive(t, m.streams, "a SUBSCRIBE")
}

func (m *fakeMaster) seen() []fakeCall {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.calls)
}

func (m *fakeMaster) lastCall(t *testing.T) fakeCall {
	t.Helper()
	calls := m.seen()
	if len(calls) == 0 {
		t.Fatal("the master has seen no call")
	}
	return calls[len(calls)-1]
}

func (m *fakeMaster) subscribeCount() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.subscribes)
}

func (s *fakeStream) send(events ...*scheduler.Event) {
	s.t.Helper()
	for _, ev := range events {
		s.raw(record(s.t, s.codec, ev))
	}
}

// record encodes an event as on the wire.
func record(t *testing.T, codec encoding.Codec, ev *scheduler.Event) string {
	t.Helper()
	var frame, body strings.Builder
	assert.NoError(t, codec.NewEncoder(encoding.SinkWriter(&body)).Encode(ev))
	assert.NoError(t, recordio.NewWriter(&frame).WriteFrame([]byte(body.String())))
	return frame.String()
}

func (s *fakeStream) raw(frame string) {
	s.t.Helper()
	select {
	case s.frames <- []byte(frame):
	case <-s.ended: // the client has left, so nothing can arrive any more
	case <-time.After(waitTimeout):
		s.t.Fatal("the stream accepts no more events")
	}
}

func subscribedEvent(id string, heartbeat time.Duration) *scheduler.Event {
	return &scheduler.Event{Type: scheduler.Event_SUBSCRIBED, Subscribed: &scheduler.Event_Subscribed{
		FrameworkID: &mesos.FrameworkID{Value: id}, HeartbeatIntervalSeconds: new(heartbeat.Seconds()),
	}}
}

func offersEvent(ids ...string) *scheduler.Event {
	ev := &scheduler.Event{Type: scheduler.Event_OFFERS, Offers: &scheduler.Event_Offers{}}
	for _, id := range ids {
		ev.Offers.Offers = append(ev.Offers.Offers, mesos.Offer{
			ID: mesos.OfferID{Value: id}, FrameworkID: mesos.FrameworkID{Value: "fw"},
			AgentID: mesos.AgentID{Value: "agent"}, Hostname: "host",
		})
	}
	return ev
}

func errorEvent(message string) *scheduler.Event {
	return &scheduler.Event{Type: scheduler.Event_ERROR, Error: &scheduler.Event_Error{Message: message}}
}

func heartbeatEvent() *scheduler.Event { return &scheduler.Event{Type: scheduler.Event_HEARTBEAT} }

// running is a client under test and its master.
type running struct {
	*Client
	t      *testing.T
	cancel context.CancelFunc
	done   chan error
}

// startDriver runs a client with short timeouts against the masters; change
// adapts the configuration.
func startDriver(t *testing.T, masters string, change func(*Config)) *running {
	t.Helper()
	return run(t, newDriver(t, masters, change))
}

func newDriver(t *testing.T, masters string, change func(*Config)) *Client {
	t.Helper()
	info, err := Framework{Name: "test", FailoverTimeout: time.Hour}.Info()
	assert.NoError(t, err)
	cfg := Config{
		Master: masters, Framework: info, BackoffMin: time.Millisecond, BackoffMax: 5 * time.Millisecond,
		CallTimeout: waitTimeout, Logger: slog.New(slog.DiscardHandler),
	}
	if change != nil {
		change(&cfg)
	}
	d, err := New(cfg)
	assert.NoError(t, err)
	return d
}

func run(t *testing.T, d *Client) *running {
	ctx, cancel := context.WithCancel(context.Background())
	r := &running{Client: d, t: t, cancel: cancel, done: make(chan error, 1)}
	go func() { r.done <- d.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		for range d.Events() { // closed when Run has returned
		}
	})
	return r
}

// subscribed is startDriver plus the first subscription.
func subscribed(t *testing.T, m *fakeMaster, change func(*Config)) (*running, *fakeStream) {
	t.Helper()
	d := startDriver(t, m.host(), change)
	s := m.next(t)
	s.send(subscribedEvent("fw", time.Hour))
	expect[EventSubscribed](d)
	return d, s
}

// expect receives the next event, which must be a T.
func expect[T Event](d *running) T {
	d.t.Helper()
	ev := receive(d.t, d.Events(), "an event")
	got, ok := ev.(T)
	if !ok {
		d.t.Fatalf("got event %#v, want a %T", ev, got)
	}
	return got
}

// end waits for Run to return and for the events to be closed.
func (d *running) end() error {
	d.t.Helper()
	err := receive(d.t, d.done, "the end of Run")
	for ev := range d.Events() {
		d.t.Logf("event at the end: %#v", ev)
	}
	return err
}

// teardown removes the framework, which ends Run.
func (d *running) teardown() {
	d.t.Helper()
	assert.NoError(d.t, d.Teardown(bg))
	assert.NoError(d.t, d.end())
}

func receive[T any](t *testing.T, from <-chan T, what string) T {
	t.Helper()
	select {
	case v, ok := <-from:
		if !ok {
			t.Fatalf("closed while waiting for %s", what)
		}
		return v
	case <-time.After(waitTimeout):
		t.Fatalf("no sign of %s", what)
	}
	panic("unreachable")
}

func answer(status int, text string) func(http.ResponseWriter) {
	return func(w http.ResponseWriter) { w.WriteHeader(status); fmt.Fprint(w, text) }
}

func redirect(w http.ResponseWriter, location string) {
	w.Header().Set("Location", location)
	w.WriteHeader(http.StatusTemporaryRedirect)
}

func taskNamed(name string) []mesos.TaskInfo { return []mesos.TaskInfo{{Name: name}} }
