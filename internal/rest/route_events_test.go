package rest

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// reader reads an event stream.
type reader struct {
	t     *testing.T
	lines *bufio.Scanner
	read  int // events
}

func follow(t *testing.T, addr, query string, header ...string) *reader {
	t.Helper()
	return followPath(t, addr, "/v1/events"+query, header...)
}

func followPath(t *testing.T, addr, path string, header ...string) *reader {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	t.Cleanup(cancel)
	req, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+path, nil)
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	r, err := http.DefaultClient.Do(req)
	assert.NoError(t, err)
	t.Cleanup(func() { r.Body.Close() })
	if r.StatusCode != http.StatusOK || r.Header.Get("Content-Type") != "text/event-stream" {
		t.Fatalf("got %d %s, want 200 and an event stream", r.StatusCode, r.Header)
	}
	lines := bufio.NewScanner(r.Body)
	lines.Buffer(nil, 1<<20)
	return &reader{t: t, lines: lines}
}

// fields returns those of the next event, whose data must conform to the schema. At the end
// of the stream, there are none.
func (r *reader) fields(schema string) map[string]string {
	r.t.Helper()
	fields := map[string]string{}
	for r.lines.Scan() {
		line := r.lines.Text()
		if line == "" && fields["data"] != "" {
			if r.read++; r.read <= 20 { // some tests read thousands
				conforms(r.t, document(r.t).Components.Schemas[schema].Value, []byte(fields["data"]))
			}
			return fields
		}
		if line == "" {
			clear(fields)
		}
		if name, value, found := strings.Cut(line, ": "); found && name != "" {
			fields[name] = value
		}
	}
	return nil
}

// next returns the next event and checks that its id and type match its data.
func (r *reader) next() api.Event {
	r.t.Helper()
	fields := r.fields("Event")
	var e api.Event
	if err := json.Unmarshal([]byte(fields["data"]), &e); err != nil {
		r.t.Fatalf("%v in %v (%v)", err, fields, r.lines.Err())
	}
	assert.Equal(r.t, "the frame's event", fields["event"], e.Type)
	assert.Equal(r.t, "the frame's ID", fields["id"], fmt.Sprint(e.Change))
	return e
}

func TestEventsFollowTheChanges(t *testing.T) {
	n := newNode() // the first change is the framework's
	addr := listen(t, newServer(t, testConfig(), n))
	all := follow(t, addr, "?since=0")
	if e := all.next(); e.Type != api.EventFramework || e.Change != 1 || e.To != "SUBSCRIBED" {
		t.Errorf("got first event %+v, want the framework's subscription as change 1", e)
	}
	id := n.submitNamed("a", "")
	if e := all.next(); e.Type != api.EventDriver || e.ID != id || e.To != "QUEUED" || e.Driver == nil || e.Driver.Name != "a" {
		t.Errorf("got event %+v, want the queued driver %s, named a", e, id)
	}
	n.apply("", fsmpb.NumberUpsertNode, &fsmpb.UpsertNode{Node: &fsmpb.Node{Id: "n2"}})
	if e := all.next(); e.Type != api.EventNode || e.ID != "n2" || e.Driver != nil {
		t.Errorf("got event %+v, want one about node n2, without a driver", e)
	}
	resumed := follow(t, addr, "?since=0", "Last-Event-ID", "2")
	if e := resumed.next(); e.Change != 3 {
		t.Errorf("resuming after change 2: got %+v, want change 3", e)
	}
}

func TestAnInvalidStreamPositionIsRefused(t *testing.T) {
	h := newHost()
	h.app(t, "a", 1)
	s := newServer(t, hostConfig(h), h.node)
	for _, path := range []string{"/v1/events", "/v1/apps/a/events"} {
		for _, since := range []string{"x", "-1", "1e3"} {
			if w := do(s, "GET", path+"?since="+since, ""); w.Code != 400 {
				t.Errorf("%s since %s: got status %d, want 400", path, since, w.Code)
			}
		}
	}
}

func TestWithoutAPositionEventsBeginNow(t *testing.T) {
	n := newNode()
	addr := listen(t, newServer(t, testConfig(), n))
	r := follow(t, addr, "")
	n.submitNamed("a", "")
	if e := r.next(); e.Change != 2 {
		t.Errorf("got first event %+v, want change 2", e)
	}
}

func TestAReaderThatFellBehindGetsAReset(t *testing.T) {
	n := newNode()
	for i := range 8300 { // more than the feed holds
		n.apply("", fsmpb.NumberUpsertNode, &fsmpb.UpsertNode{Node: &fsmpb.Node{Id: "n2", Version: fmt.Sprint(i)}})
	}
	addr := listen(t, newServer(t, testConfig(), n))
	last := n.state.Feed().Next() - 1
	if e := follow(t, addr, "?since=0").next(); e.Type != api.EventNode || e.Change >= last {
		t.Errorf("first of all that are kept: got %+v, want a node event before change %d", e, last)
	}
	r := follow(t, addr, "?since=1")
	if e := r.next(); e.Type != api.EventReset || e.Change != last {
		t.Fatalf("first event %+v, want a reset to %d", e, last)
	}
	n.apply("", fsmpb.NumberUpsertNode, &fsmpb.UpsertNode{Node: &fsmpb.Node{Id: "n3"}})
	if e := r.next(); e.Change != last+1 || e.Type != api.EventNode {
		t.Errorf("after the reset: got %+v, want a node event as change %d", e, last+1)
	}
}

// A reader that comes from a node ahead of this one waits for this one to catch up.
func TestAReaderAheadOfTheNodeMissesNothing(t *testing.T) {
	n := newNode()
	addr := listen(t, newServer(t, testConfig(), n))
	r := follow(t, addr, "", "Last-Event-ID", "3")
	for range 4 {
		n.submitNamed("a", "")
	}
	if e := r.next(); e.Change != 4 || e.Type != api.EventDriver {
		t.Errorf("event %+v, want change 4", e)
	}
}

func TestHeartbeatsKeepAStreamAlive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := testConfig()
		cfg.Limits.EventHeartbeat = 5 * time.Millisecond
		cfg.Limits.ReadTimeout = 50 * time.Millisecond // must not end the stream
		n := newNode()
		addr := listenPipe(t, newServer(t, cfg, n))
		r := follow(t, addr, "")
		for beats := 0; beats < 30; {
			if !r.lines.Scan() {
				t.Fatalf("the stream ended after %d heartbeats: %v", beats, r.lines.Err())
			}
			if r.lines.Text() == ":" {
				beats++
			}
		}
		n.submitNamed("a", "")
		if e := r.next(); e.Type != api.EventDriver {
			t.Errorf("got event %+v, want a driver event", e)
		}
		n.mu.Lock()
		n.leader = "" // another node may know more
		n.mu.Unlock()
		for r.lines.Scan() {
		}
	})
}

func TestStreamsAreLimitedAndEndWithTheServer(t *testing.T) {
	h := newHost()
	h.app(t, "a", 3)
	cfg := hostConfig(h)
	cfg.Limits.MaxEventStreams, cfg.Limits.MaxAppStreams = 1, 1
	s := newServer(t, cfg, h.node)
	addr := listen(t, s)
	var open []*reader
	for _, path := range []string{"/v1/events", "/v1/apps/a/events"} { // each has a limit of its own
		open = append(open, followPath(t, addr, path))
		if w := do(s, "GET", path, ""); w.Code != 429 || w.Header().Get("Retry-After") == "" {
			t.Errorf("%s, second stream: got status %d with %v, want 429 with Retry-After", path, w.Code, w.Header())
		}
	}
	if err := s.Shutdown(context.Background()); err != nil {
		t.Errorf("Shutdown with open streams: %v", err)
	}
	for _, r := range open {
		for r.lines.Scan() {
		}
	}
	if n := s.eventStreams.InUse() + s.appStreams.InUse(); n != 0 {
		t.Errorf("got %d open streams, want none", n)
	}
}

// The state only says why a driver has ended for good.
func TestARetryHasItsReason(t *testing.T) {
	last := &fsm.Status{State: int32(fsmpb.TaskFailed), Message: "exited"}
	d := &fsm.Driver{State: fsm.DriverRetrying, Attempts: []*fsm.Attempt{{Last: last}}, NextAttempt: 1}
	if e := eventOf(&fsm.Change{Kind: fsm.ChangeDriver, Event: fsm.EventRetry, Driver: d}, nil); e.Reason != "exited" {
		t.Errorf("got %+v, want the reason 'exited'", e)
	}
}
