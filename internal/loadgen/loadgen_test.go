package loadgen_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/ha-dispatcher/ha-dispatcher/internal/loadgen"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m, testutil.IgnoreClosing) }

// server imitates a dispatcher for the load generator. It loses the submissions
// for whose number loses returns true.
type server struct {
	loses func(n int64) bool
	n     atomic.Int64
	conns atomic.Int64
	known sync.Map
	keys  sync.Map
}

func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if id, isStatus := strings.CutPrefix(r.URL.Path, "/v1/submissions/status/"); isStatus {
		_, known := s.known.Load(id)
		state := "QUEUED"
		if !known {
			state = "NOT_FOUND"
		}
		fmt.Fprintf(w, `{"driverState":%q,"success":%t}`, state, known)
		return
	}
	var body struct{ SparkProperties map[string]string }
	if err := json.NewDecoder(r.Body).Decode(&body); err != nil || len(body.SparkProperties) != 25 {
		http.Error(w, fmt.Sprint(err, body), http.StatusBadRequest)
		return
	}
	if key := r.Header.Get("Idempotency-Key"); key != "" {
		s.keys.Store(key, true)
	}
	n := s.n.Add(1)
	id := fmt.Sprintf("driver-20260101000000-%04d", n)
	if s.loses == nil || !s.loses(n) {
		s.known.Store(id, true)
	}
	fmt.Fprintf(w, `{"submissionId":%q,"success":true}`, id)
}

func start(t *testing.T, s *server) string {
	t.Helper()
	h := httptest.NewUnstartedServer(s)
	h.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			s.conns.Add(1)
		}
	}
	h.Start()
	t.Cleanup(h.Close)
	return h.URL
}

func mustRun(t *testing.T, cfg loadgen.Config) *loadgen.Report {
	t.Helper()
	r, err := loadgen.Run(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestEveryRequestIsCountedOnce(t *testing.T) {
	s := &server{}
	url := start(t, s)
	r := mustRun(t, loadgen.Config{Servers: []string{url}, IdempotencyKeys: true, Load: loadgen.Load{Clients: 7, Count: 100}})
	assert.Equal(t, "accepted submissions", r.Submit.OK, 100)
	assert.Equal(t, "the number of IDs", len(r.IDs), 100)
	if r.Status != nil {
		t.Fatalf("the report of status requests: got %+v, want none", r.Status)
	}
	assert.Equal(t, "the requests that arrived", s.n.Load(), 100)
	if got := s.conns.Load(); got > 7 {
		t.Errorf("%d connections for 7 clients", got)
	}
	keys := 0
	s.keys.Range(func(any, any) bool { keys++; return true })
	if keys != 100 {
		t.Errorf("%d different keys", keys)
	}
	if l := r.Submit.Latency; !(l.P50 <= l.P90 && l.P90 <= l.P99 && l.P99 <= l.P999 && l.P999 <= l.Max) {
		t.Errorf("latencies are not in order: %+v", l)
	}
}

func TestWithoutKeepAliveEachRequestHasItsConnection(t *testing.T) {
	s := &server{}
	url := start(t, s)
	mustRun(t, loadgen.Config{Servers: []string{url}, CloseConnections: true, Load: loadgen.Load{Clients: 2, Count: 20}})
	if s.conns.Load() != 20 {
		t.Errorf("%d connections for 20 requests", s.conns.Load())
	}
}

func TestLostSubmissionsAreFound(t *testing.T) {
	s := &server{loses: func(n int64) bool { return n%10 == 0 }}
	cfg := loadgen.Config{Servers: []string{start(t, s)}, Load: loadgen.Load{Clients: 3, Count: 100}}
	r := mustRun(t, cfg)
	v, err := loadgen.Verify(t.Context(), cfg, append(r.IDs, r.IDs[0]))
	if err != nil {
		t.Fatal(err)
	}
	if v.Lost != 10 || v.Known < 90 || v.Duplicates != 1 || v.Failed != 0 {
		t.Errorf("verification = %+v, want 10 lost, at least 90 known, 1 duplicate and none failed", v)
	}
}

func TestMixedAndStatusModesQueryDrivers(t *testing.T) {
	url := start(t, &server{})
	r := mustRun(t, loadgen.Config{Servers: []string{url}, Mode: loadgen.Mixed, StatusShare: 0.5, Load: loadgen.Load{Clients: 2, Count: 200}})
	if r.Submit == nil {
		t.Fatal("mixed mode: got no report of submissions, want one")
	}
	if r.Status == nil {
		t.Fatal("mixed mode: got no report of status requests, want one")
	}
	assert.Equal(t, "successful requests in mixed mode", r.Submit.OK+r.Status.OK, 200)
	r = mustRun(t, loadgen.Config{
		Servers: []string{url}, Mode: loadgen.Status, IDs: []string{r.IDs[0], "driver-0"}, Load: loadgen.Load{Clients: 2, Count: 10},
	})
	assert.Equal(t, "answers with QUEUED", r.States["QUEUED"], 5)
	assert.Equal(t, "answers with NOT_FOUND", r.States["NOT_FOUND"], 5)
	assert.Equal(t, "successful status requests", r.Status.OK, 5)
	assert.Equal(t, "refused status requests", r.Status.Refused, 5)
}

func TestFailedRequestsCountAsRefusedOrUnknown(t *testing.T) {
	for name, c := range map[string]struct {
		answer           http.HandlerFunc
		refused, unknown int
	}{
		"refused in band": {func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, `{"success":false,"message":"full"}`) }, 1, 0},
		"bad request":     {func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "{}", http.StatusBadRequest) }, 1, 0},
		"not executed": {func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusServiceUnavailable)
			io.WriteString(w, `{"outcome":"not_executed"}`)
		}, 1, 0},
		"outcome unknown": {func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusServiceUnavailable)
			io.WriteString(w, `{"outcome":"unknown"}`)
		}, 0, 1},
		"not implemented":    {func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNotImplemented) }, 1, 0},
		"accepted for later": {func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusAccepted) }, 0, 1},
		"no JSON":            {func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, `<html>`) }, 0, 1},
		"cut off":            {func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, 0, 1},
	} {
		t.Run(name, func(t *testing.T) {
			h := httptest.NewServer(c.answer)
			defer h.Close()
			s := mustRun(t, loadgen.Config{Servers: []string{h.URL}, Load: loadgen.Load{Count: 1}}).Submit
			if s.OK != 0 || s.Refused != c.refused || s.Unknown != c.unknown || s.FirstError == "" {
				t.Errorf("submissions = %+v, want none OK, %d refused, %d unknown and the first error", s, c.refused, c.unknown)
			}
		})
	}
}

func TestAClientOfADeadServerGoesOnToTheNext(t *testing.T) {
	r := mustRun(t, loadgen.Config{Servers: []string{"http://" + netutil.ReserveAddr(t), start(t, &server{})},
		Load: loadgen.Load{Clients: 1, Count: 10}})
	if r.Submit.OK != 9 || r.Submit.Refused != 1 {
		t.Errorf("submissions = %+v, want 9 OK and 1 refused", r.Submit)
	}
}

func TestRequestsAreSentAtTheConfiguredRate(t *testing.T) {
	r := mustRun(t, loadgen.Config{Servers: []string{start(t, &server{})}, Load: loadgen.Load{Clients: 8, Rate: 400, Count: 100}})
	assert.Equal(t, "accepted submissions", r.Submit.OK, 100)
	if r.Seconds < 0.125 { // 0.25 s is the mean, and the seed is fixed
		t.Errorf("100 requests at 400 a second: took %v s, want at least 0.125 s", r.Seconds)
	}
}

func TestRunEndsWithItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	h := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		cancel()
		io.Copy(io.Discard, r.Body) // lets the server notice when the client leaves
		<-r.Context().Done()
	}))
	defer h.Close()
	r, err := loadgen.Run(ctx, loadgen.Config{Servers: []string{h.URL}, Load: loadgen.Load{Clients: 3, Duration: time.Minute}})
	if err != nil || r.Submit.OK != 0 {
		t.Errorf("canceled run = %+v, %v; want no successful submission and no error", r, err)
	}
}

func TestInvalidConfigurationsAreRefused(t *testing.T) {
	ok := loadgen.Config{Servers: []string{"http://127.0.0.1:1"}, Load: loadgen.Load{Count: 1}}
	for want, change := range map[string]func(*loadgen.Config){
		"set a server":                           func(c *loadgen.Config) { c.Servers = nil },
		"is not on this machine":                 func(c *loadgen.Config) { c.Servers = []string{"http://192.0.2.1:7077"} },
		"http://host:port":                       func(c *loadgen.Config) { c.Servers = []string{"mesos://127.0.0.1:7077"} },
		`:port": must be`:                        func(c *loadgen.Config) { c.Servers = []string{"http://127.0.0.1:port"} },
		"set a number of requests or a duration": func(c *loadgen.Config) { c.Count = 0 },
		"clients -1":                             func(c *loadgen.Config) { c.Clients = -1 },
		"rate NaN":                               func(c *loadgen.Config) { c.Rate = math.NaN() },
		"status queries need ids":                func(c *loadgen.Config) { c.Mode = loadgen.Status },
		`mode "kill": must be submit, status or mixed`: func(c *loadgen.Config) { c.Mode = "kill" },
		"the token contains a line break":              func(c *loadgen.Config) { c.Token = "a\r\nb" },
		"status share 2: must be between 0 and 1":      func(c *loadgen.Config) { c.StatusShare = 2 },
		"duration in seconds 7200: must be between":    func(c *loadgen.Config) { c.Duration = 2 * time.Hour },
	} {
		cfg := ok
		change(&cfg)
		if _, err := loadgen.Run(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func TestTableAndJSONShowTheSameFigures(t *testing.T) {
	cfg := loadgen.Config{Servers: []string{start(t, &server{})}, Load: loadgen.Load{Count: 25}}
	r := mustRun(t, cfg)
	r.Verified, _ = loadgen.Verify(t.Context(), cfg, r.IDs)
	var table bytes.Buffer
	if err := r.WriteTable(&table); err != nil {
		t.Fatal(err)
	}
	raw, err := json.Marshal(r)
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{table.String(), string(raw)} {
		if !strings.Contains(text, "25") || !strings.Contains(text, "p99") || !strings.Contains(text, "lost") {
			t.Errorf("want 25, p99 and lost in the report, got:\n%s", text)
		}
	}
}

func TestAnInterruptedVerificationCountsWhatItDidNotCheck(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	v, err := loadgen.Verify(ctx, loadgen.Config{Servers: []string{start(t, &server{})}}, []string{"a", "b", "c"})
	if err != nil || v.Failed != 3 || v.Known+v.Lost != 0 {
		t.Errorf("interrupted verification = %+v, %v; want 3 failed, and none known or lost", v, err)
	}
}

func TestAVerificationAsksAgainAfterAFailure(t *testing.T) {
	var asked atomic.Int64
	h := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if asked.Add(1) == 1 {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintf(w, `{"message":%q}`, r.URL.RawQuery)
	}))
	defer h.Close()
	v := assert.Must(loadgen.Verify(t.Context(), loadgen.Config{Servers: []string{h.URL}, Stale: true}, []string{"a"}))
	assert.Equal(t, "known drivers", v.Known, 1)
	assert.Contains(t, v.States, "none (consistency=stale)")
	assert.Equal(t, "failures without IDs", assert.Must(loadgen.Verify(t.Context(), loadgen.Config{Servers: []string{h.URL}}, nil)).Failed, 0)
}

func TestASubmissionOfAShellCommandHasNoJar(t *testing.T) {
	h := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, err := io.ReadAll(r.Body); !strings.Contains(string(body), `"appResource":""`) {
			t.Errorf("got the submission %s (%v), want one with an empty appResource", body, err)
		}
		fmt.Fprint(w, `{"success":true}`)
	}))
	defer h.Close()
	cfg := loadgen.Config{
		Servers: []string{h.URL}, Extra: map[string]string{sparkconf.DriverCommand.Name: "true"}, Load: loadgen.Load{Count: 1},
	}
	assert.Equal(t, "accepted submissions", mustRun(t, cfg).Submit.OK, 1)
}
