package rest

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// frame is one event of an application as it came.
type frame struct {
	api.AppEvent
	id string // empty: none
}

func (f frame) String() string {
	what := ""
	if f.Executor != nil {
		what = f.Executor.ID + ":" + f.Executor.State
	}
	if f.App != nil {
		what = f.App.State
	}
	return fmt.Sprintf("%s %s %s", f.Type, f.Event, what)
}

// appEvent is the next event; false: the stream ended.
func (r *reader) appEvent() (f frame, ok bool) {
	r.t.Helper()
	fields := r.fields("AppEvent")
	if fields == nil {
		return f, false
	}
	d := json.NewDecoder(strings.NewReader(fields["data"]))
	d.DisallowUnknownFields()
	err := d.Decode(&f.AppEvent)
	if err != nil {
		r.t.Fatalf("the frame %v: got the error %v, want none", fields, err)
	}
	assert.Equal(r.t, "the type in the frame's data", f.Type, fields["event"])
	f.id = fields["id"]
	return f, true
}

func (r *reader) want(frames ...string) (last frame) {
	r.t.Helper()
	for _, want := range frames {
		f, ok := r.appEvent()
		if !ok || f.String() != want {
			r.t.Fatalf("event %q (%t, %v), want %q", f, ok, r.lines.Err(), want)
		}
		last = f
	}
	return last
}

func (r *reader) wantEnd() {
	r.t.Helper()
	if f, ok := r.appEvent(); ok {
		r.t.Fatalf("event %q, and the stream is to end", f)
	}
}

func TestEventsOfAnApplicationBeginWithItsExecutorsAndEndWithIt(t *testing.T) {
	h := newHost()
	h.app(t, "a", 3)
	h.app(t, "b", 3)
	h.launch("a")
	h.status("a", h.launch("a"), fsmpb.TaskFailed, "exit 1")
	h.status("a", h.launch("a"), fsmpb.TaskRunning, "")
	addr := listen(t, newServer(t, hostConfig(h), h.node))
	r := followPath(t, addr, "/v1/apps/a/events")
	if f := r.want("executor snapshot 0:LAUNCHING", "executor snapshot 2:RUNNING"); f.id != "" {
		t.Errorf("an event in the middle of the snapshot has the id %s: its reader would miss the rest", f.id)
	}
	if f := r.want("app snapshot RUNNING"); f.id != fmt.Sprint(h.state.Feed().Next()-1) || f.App.Totals[0].Total != 3 {
		t.Errorf("got %+v, want the latest position and a total of 3", f)
	}
	h.launch("b")
	h.submitNamed("driver", "")
	h.status("a", "0", fsmpb.TaskFailed, "exit 137")
	f := r.want("executor failed 0:FAILED")
	assert.Equal(t, "Reason", f.Reason, "exit 137")
	assert.Equal(t, "From", f.From, "LAUNCHING")
	assert.Equal(t, "To", f.To, "FAILED")
	assert.Equal(t, "id", f.id, fmt.Sprint(f.Change))
	assert.Equal(t, "Executor.Status.State", f.Executor.Status.State, "TASK_FAILED")
	h.end("a")
	r.want("app exclude RUNNING", "app stop STOPPING", "executor kill 2:DRAINING", "executor ended 2:KILLED", "app tear_down STOPPED")
	r.wantEnd()
	late := followPath(t, addr, "/v1/apps/a/events")
	late.want("app snapshot STOPPED", "app snapshot STOPPED")
	late.wantEnd()
	behind := followPath(t, addr, "/v1/apps/a/events", "Last-Event-ID", fmt.Sprint(h.state.Feed().Next()-1))
	behind.want("app snapshot STOPPED")
	behind.wantEnd()
}

// A driver learns of new nodes before the old ones are gone.
func TestAReaderLearnsOfANewNode(t *testing.T) {
	h := newHost()
	h.app(t, "a", 3)
	h.launch("a")
	r := followPath(t, listen(t, newServer(t, hostConfig(h), h.node)), "/v1/apps/a/events")
	r.want("executor snapshot 0:LAUNCHING", "app snapshot RUNNING")
	h.apply("", fsmpb.NumberUpsertNode, &fsmpb.UpsertNode{Node: &fsmpb.Node{Id: "n4", RestUrl: "https://h4:7077"}})
	f := r.want("app snapshot RUNNING")
	if !slices.Contains(f.App.Nodes, "https://h4:7077") || f.id != fmt.Sprint(h.state.Feed().Next()-1) {
		t.Errorf("got %+v, want the node h4 and the latest position", f)
	}
}

func TestAReaderResumesAtAnotherNode(t *testing.T) {
	h := newHost()
	h.app(t, "a", 3)
	h.launch("a")
	position := h.state.Feed().Next() - 1
	h.launch("a")
	h.fail(raftstore.ErrNoLeader) // while the cluster elects
	h.behind = h.state.View()
	addr := listen(t, newServer(t, hostConfig(h), h.node))
	for _, r := range []*reader{
		followPath(t, addr, "/v1/apps/a/events", "Last-Event-ID", fmt.Sprint(position)),
		followPath(t, addr, fmt.Sprintf("/v1/apps/a/events?since=%d", position)),
	} {
		r.want("executor launch 1:LAUNCHING")
	}
	h.fail(nil)
	h.app(t, "new", 1)
	r := followPath(t, addr, fmt.Sprintf("/v1/apps/new/events?since=%d", position))
	r.want("app register STARTING") // the node lags behind, and does not take the application for unknown
}

func TestAReaderThatMissedChangesLearnsAlsoWhatEnded(t *testing.T) {
	h := newHost()
	h.app(t, "a", 3)
	h.launch("a")
	h.status("a", h.launch("a"), fsmpb.TaskLost, "agent gone")
	for i := range 8300 { // more than the feed keeps
		h.apply("", fsmpb.NumberUpsertNode, &fsmpb.UpsertNode{Node: &fsmpb.Node{Id: "n2", Version: fmt.Sprint(i)}})
	}
	addr := listen(t, newServer(t, hostConfig(h), h.node))
	r := followPath(t, addr, "/v1/apps/a/events", "Last-Event-ID", "3")
	r.want("reset  ", "executor snapshot 0:LAUNCHING")
	if f := r.want("executor snapshot 1:LOST"); f.Reason != "agent gone" || f.id != "" {
		t.Errorf("got %+v, want the reason 'agent gone' and no position", f)
	}
	if f := r.want("app snapshot RUNNING"); f.id == "" {
		t.Error("the end of the snapshot has no id")
	}
	h.launch("a")
	r.want("executor launch 2:LAUNCHING")
}

// The position of a quiet application in a busy cluster must not be forgotten.
func TestHeartbeatsAdvanceTheStreamPosition(t *testing.T) {
	h := newHost()
	h.app(t, "a", 3)
	cfg := hostConfig(h)
	cfg.Limits.EventHeartbeat = 10 * time.Millisecond
	r := followPath(t, listen(t, newServer(t, cfg, h.node)), "/v1/apps/a/events")
	r.want("app snapshot RUNNING")
	for range 10 {
		h.submitNamed("driver", "")
	}
	want := fmt.Sprint("id: ", h.state.Feed().Next()-1)
	for r.lines.Scan() && r.lines.Text() != want {
	}
	if r.lines.Text() != want {
		t.Errorf("the stream ended at %q, without %q", r.lines.Text(), want)
	}
}

func TestADriversOpenStreamCountsAsAHeartbeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost()
		secret, other := h.app(t, "a", 1), h.app(t, "b", 1)
		h.apply("", fsmpb.NumberHostApp, &fsmpb.HostApp{App: &fsmpb.RegisterApp{AppId: "quick"}, FailoverTimeoutMs: 4000})
		addr := listenPipe(t, newServer(t, hostConfig(h), h.node))
		followPath(t, addr, "/v1/apps/a/events").want("app snapshot RUNNING")
		followPath(t, addr, "/v1/apps/a/events", other...).want("app snapshot RUNNING")
		synctest.Wait()
		if n := h.heardOf("a"); n != 0 {
			t.Errorf("others are heard %d times", n)
		}
		followPath(t, addr, "/v1/apps/a/events", secret...).want("app snapshot RUNNING")
		eventually(t, "the driver is heard", func() bool { return h.heardOf("a") == 1 })
		// An application that an older release has registered has no secret.
		followPath(t, addr, "/v1/apps/quick/events").want("app snapshot STARTING")
		time.Sleep(10*time.Second + 1)
		synctest.Wait()
		if n := h.heardOf("quick"); n != 11 { // at once, and each quarter of the timeout
			t.Errorf("got %d heartbeats, want 11", n)
		}
	})
}

// Executors that were launched for a dead driver would only fail, again and again.
func TestNothingIsLaunchedForADisconnectedDriver(t *testing.T) {
	h := newHost()
	secret := h.app(t, "a", 1)
	addr := listen(t, newServer(t, hostConfig(h), h.node))
	observer := followPath(t, addr, "/v1/apps/a/events")
	observer.want("app snapshot RUNNING")
	t.Run("driver", func(t *testing.T) { followPath(t, addr, "/v1/apps/a/events", secret...).want("app snapshot RUNNING") })
	if away := observer.want("app exclude RUNNING"); !away.App.DriverAway() {
		t.Errorf("got %+v, want its driver to be away", away.App)
	}
	followPath(t, addr, "/v1/apps/a/events", secret...)
	if back := observer.want("app admit RUNNING"); back.App.DriverAway() {
		t.Errorf("got %+v, want its driver to be back", back.App)
	}
}

// A reader at a node that is cut off must look for another one before its
// application is given up.
func TestANodeThatIsCutOffEndsItsStreams(t *testing.T) {
	for name, breakIt := range map[string]func(h *host){
		"it cannot commit":   func(h *host) { h.deafen(raftstore.ErrNoLeader) },
		"it knows no leader": func(h *host) { h.mu.Lock(); h.leader = ""; h.mu.Unlock() },
	} {
		t.Run(name, bubble(func(t *testing.T) {
			h := newHost()
			h.apply("", fsmpb.NumberHostApp, &fsmpb.HostApp{App: &fsmpb.RegisterApp{AppId: "quick"}, FailoverTimeoutMs: 400})
			addr := listenPipe(t, newServer(t, hostConfig(h), h.node))
			r := followPath(t, addr, "/v1/apps/quick/events")
			r.want("app snapshot STARTING")
			breakIt(h)
			r.wantEnd()
		}))
	}
}

func TestAStalledReaderIsDisconnectedWithoutBlockingOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost()
		h.app(t, "a", 3)
		cfg := hostConfig(h)
		cfg.Limits.WriteTimeout = 100 * time.Millisecond
		s := newServer(t, cfg, h.node)
		addr := listenPipe(t, s)
		followPath(t, addr, "/v1/apps/a/events").want("app snapshot RUNNING") // and reads no more
		good := followPath(t, addr, "/v1/apps/a/events")
		good.want("app snapshot RUNNING")
		reason := strings.Repeat("x", 4000)
		eventually(t, "the stream is cut", func() bool {
			for range 100 {
				h.apply("", fsmpb.NumberExcludeHost, &fsmpb.ExcludeHost{AppId: "a", Host: "h", Reason: reason})
				h.apply("", fsmpb.NumberExcludeHost, &fsmpb.ExcludeHost{AppId: "a", Host: "h", Lift: true})
			}
			for range 100 {
				good.want("app exclude RUNNING", "app admit RUNNING")
			}
			return s.appStreams.InUse() == 1
		})
	})
}

func TestOnlyItsOwnStreamDecidesWhetherADriverIsAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost()
		secret := h.app(t, "a", 1)
		cfg := hostConfig(h)
		cfg.Limits.WriteTimeout = time.Second
		addr := listenPipe(t, newServer(t, cfg, h.node))
		wantAway := func(when string, after time.Duration, want bool) {
			time.Sleep(after)
			st, err := h.apps.App(h.state.View(), "a")
			assert.NoError(t, err)
			if st.DriverAway() != want {
				t.Fatalf("%s, DriverAway is %t", when, !want)
			}
		}
		followPath(t, addr, "/v1/apps/a/events").want("app snapshot RUNNING")
		wantAway("after an observer was cut off", time.Minute, false)

		followPath(t, addr, "/v1/apps/a/events").want("app snapshot RUNNING")
		assert.NoError(t, h.apps.Away(t.Context(), "a"))
		wantAway("with an observer", time.Minute, true)

		followPath(t, addr, "/v1/apps/a/events", secret...).want("app snapshot RUNNING", "app admit RUNNING")
		synctest.Wait()
		assert.NoError(t, h.apps.Away(t.Context(), "a"))
		wantAway("after its previous node has noticed its move", 100*time.Millisecond, false)
	})
}

func TestAReaderThatResumesJustAfterTheEndGetsTheLastChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost()
		h.app(t, "a", 1)
		addr := listenPipe(t, newServer(t, hostConfig(h), h.node))
		followPath(t, addr, "/v1/apps/a/events").want("app snapshot RUNNING")
		h.submitNamed("driver", "")
		synctest.Wait() // the node now pauses before it passes on more changes
		position := h.state.Feed().Next() - 1
		h.end("a")
		followPath(t, addr, "/v1/apps/a/events", "Last-Event-ID", fmt.Sprint(position)).want("app stop STOPPING")
	})
}

func TestAnObserverOfAnApplicationIsNotTakenForItsDriver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost()
		h.app(t, "a", 1)
		cfg := hostConfig(h)
		cfg.Limits.MaxAppStreams, cfg.Limits.MaxInFlight = 1, 1
		s := newServer(t, cfg, h.node)
		observe := func(meanwhile func()) {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
			defer cancel()
			time.AfterFunc(time.Second, meanwhile)
			s.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, http.MethodGet, "/v1/apps/a/events", nil))
			assert.Equal(t, "why the stream has ended", ctx.Err(), context.DeadlineExceeded)
			synctest.Wait()
		}
		before := h.state.Index()
		observe(func() { assert.Equal(t, "another request", statusOf(s, "GET /v1/apps", ""), 200) })
		assert.Equal(t, "entries for its arrival and its departure", h.state.Index()-before, 0)
		observe(func() { assert.Equal(t, "the driver leaves", h.apps.Away(t.Context(), "a"), nil) })
		assert.Equal(t, "heartbeats", h.heardOf("a"), 0)
	})
}
