package client

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

var (
	full     = reply{429, `{"action":"ErrorResponse","message":"too many event streams","outcome":"not_executed"}`}
	stranger = reply{401, `{"action":"ErrorResponse","message":"Authentication is required","outcome":"not_executed"}`}
	broken   = reply{500, `{"action":"ErrorResponse","message":"Internal server error"}`}
	driver   = reply{200, `{"id":"d-1","attempts":[{"number":1}]}`}
)

// One node is full, one has no leader, one lacks the token, one has a fault and one is down, but the last one is well.
func TestEveryKindOfCallFailsOverToAWorkingNode(t *testing.T) {
	good := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case strings.HasSuffix(r.URL.Path, "/events"):
			fmt.Fprint(w, frame(7))
		case strings.HasSuffix(r.URL.Path, "/logs"):
			w.Header().Set("Content-Type", api.LogChunksType)
			fmt.Fprint(w, chunksOf("output"))
		default:
			fmt.Fprint(w, `{"id":"d-1","finishedAt":"2026-12-23T00:00:00Z","attempts":[{"number":1}]}`)
		}
	}))
	defer good.Close()
	servers := []string{netutil.ReserveAddr(t)}
	for _, bad := range []reply{full, noLeader, stranger, broken} {
		servers = append(servers, serve(t, bad).URL)
	}
	connect := func() *Client { return connect(t, Config{Servers: append(servers, good.URL), RetryFor: -1}) }
	if d, err := connect().Get(t.Context(), "d-1"); err != nil || d.ID != "d-1" {
		t.Errorf("a read: got %+v, %v, want the driver d-1", d, err)
	}
	if err := connect().StopApp(t.Context(), "a", ""); err != nil {
		t.Errorf("a change: %v", err)
	}
	for e, err := range connect().Events(t.Context(), 6) {
		if err != nil || e.Change != 7 {
			t.Errorf("events: got %+v, %v, want change 7", e, err)
		}
		break
	}
	for e, err := range connect().AppEvents(t.Context(), "a", 6) {
		if err != nil || e.Change != 7 {
			t.Errorf("events of an application: got %+v, %v, want change 7", e, err)
		}
		break
	}
	var out bytes.Buffer
	if err := connect().Logs(t.Context(), &out, "d-1", LogOptions{Follow: true}); err != nil || out.String() != "output" {
		t.Errorf("output: got %q, %v, want %q", &out, err, "output")
	}
}

func TestAWrongTokenIsReportedOnceNoNodeAcceptsIt(t *testing.T) {
	c := connect(t, Config{Servers: []string{serve(t, stranger).URL, netutil.ReserveAddr(t), serve(t, noLeader).URL}})
	_, err := c.Get(t.Context(), "d-1")
	var refused *APIError
	if !errors.As(err, &refused) || refused.Status != 401 {
		t.Errorf("got %v, want status 401", err)
	}
}

// All nodes are replaced while somebody follows the events.
func TestAStreamDiscoversNewNodes(t *testing.T) {
	var seen []string
	later := streams(t, &seen, frame(8))
	first := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/cluster" {
			fmt.Fprintf(w, `{"nodes":[{"id":"n4","rest":%q}]}`, later.URL)
			return
		}
		fmt.Fprint(w, ": changes from 7\n\n"+frame(7))
	}))
	want := uint64(7)
	for e, err := range connect(t, Config{Servers: []string{first.URL}}).Events(t.Context(), FromNow) {
		if err != nil || e.Change != want {
			t.Fatalf("%+v, %v; want %d", e, err, want)
		}
		if want == 8 {
			break
		}
		want++
		first.Listener.Close()
	}
	first.Close()
}

// A node that was cut off does not know the latest events yet, and one that got a snapshot knows only those
// since. Both would start anew.
func TestEventsResumeAtANodeThatHasThem(t *testing.T) {
	reset := func(n int) string {
		return fmt.Sprintf("id: %d\nevent: reset\ndata: {\"type\":\"reset\",\"change\":%[1]d}\n\n", n) + frame(n+1)
	}
	for name, c := range map[string]struct{ second, third, want string }{
		"one lags":                      {reset(3), frame(9), "driver 8 driver 9 "},
		"one got a snapshot":            {reset(20), frame(9), "driver 8 driver 9 "},
		"an earlier state was restored": {reset(3), reset(3), "driver 8 reset 3 driver 4 "},
	} {
		t.Run(name, func(t *testing.T) {
			var servers []string
			for _, script := range []string{frame(8), c.second, c.third} {
				s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, script) }))
				defer s.Close()
				servers = append(servers, s.URL)
			}
			got := ""
			for e, err := range connect(t, Config{Servers: servers}).Events(t.Context(), 7) {
				if err != nil {
					t.Fatal(err)
				}
				got += fmt.Sprint(e.Type, " ", e.Change, " ")
				if len(got) >= len(c.want) {
					break
				}
			}
			if got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

// Most nodes are down, so nobody knows whether the state is current. The output is there nevertheless.
func TestLogsContinueWithoutALeader(t *testing.T) {
	begun := false
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		q := r.URL.Query()
		stale := q.Get("consistency") == "stale"
		switch {
		case !strings.HasSuffix(r.URL.Path, "/logs") && (stale || !begun):
			fmt.Fprint(w, driver.body)
		case !begun, stale && r.Header.Get(api.HeaderPosition) == "after first":
			w.Header().Set("Content-Type", api.LogChunksType)
			w.Header().Set(api.HeaderAttempt, "1")
			if !begun {
				begun = true
				fmt.Fprint(w, strings.TrimSuffix(chunksOf("first<"), "<"))
				_ = http.NewResponseController(w).Flush()
				panic(http.ErrAbortHandler)
			}
			fmt.Fprint(w, chunksOf(" and last"))
		default:
			w.WriteHeader(noLeader.status)
			fmt.Fprint(w, noLeader.body)
		}
	}))
	defer s.Close()
	var out bytes.Buffer
	c := connect(t, Config{Servers: []string{netutil.ReserveAddr(t), s.URL, netutil.ReserveAddr(t)}, RetryFor: time.Second})
	err := c.Logs(t.Context(), &out, "d-1", LogOptions{Attempt: 1, Follow: true})
	if err != nil || out.String() != "first and last" {
		t.Errorf("got %q, %v, want %q", &out, err, "first and last")
	}
}

func TestAFeatureThatTheClusterLacksIsNotBlamedOnMissingServers(t *testing.T) {
	state := fake.NewState()
	held := &fsm.Node{Id: "n1", CommandVersion: 9, Warnings: []string{propose.HoldWarningPrefix}}
	state.Apply(fsmpb.NumberUpsertNode, &fsmpb.UpsertNode{Node: held})
	for _, blockers := range []propose.Blockers{{}, propose.BlockersOf(10, state.State, []raftstore.Member{{ID: "n1"}})} {
		message := blockers.Refusal("for weights")
		refusal := reply{503, `{"action":"ErrorResponse","code":"needs_upgrade","message":"` + message + `","outcome":"not_executed"}`}
		c := connect(t, Config{Servers: []string{netutil.ReserveAddr(t), serve(t, refusal).URL}, RetryFor: -1})
		_, err := c.SetQuota(t.Context(), api.QuotaChange{Queue: "etl"})
		assert.ErrorIs(t, "the error", err, ErrUnavailable)
		if !strings.HasPrefix(err.Error(), message) {
			t.Errorf("got %q, want it to begin with %q", err, message)
		}
	}
}

// A full queue has room again as soon as a driver is launched, but a limit or a pause may last for days.
func TestAFullQueueIsTriedAgainUnlessALimitHoldsItsDriversBack(t *testing.T) {
	const resubmit, queueIsFull = "/v1/drivers/d-1/resubmit", "Already reached maximum submission size"
	t.Run("full", func(t *testing.T) {
		c, _ := scripted(t, Config{},
			refuses("POST a"+resubmit, 503, queueIsFull), step{request: "POST b" + resubmit, status: 200, body: "{}"})
		_, err := c.Resubmit(t.Context(), "d-1", "key")
		assert.NoError(t, err)
	})
	t.Run("held back", func(t *testing.T) {
		c, _ := scripted(t, Config{}, refuses("POST a"+resubmit, 503, queueIsFull+": the pause of queue 'etl' holds back 2 drivers"))
		_, err := c.Resubmit(t.Context(), "d-1", "key")
		assert.ErrorContains(t, err, "the pause of queue 'etl'")
	})
}
