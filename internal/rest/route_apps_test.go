package rest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// application is the smallest registration, with more fields as JSON.
func application(more string) string {
	return `{"name":"a","driverUrl":"spark://CoarseGrainedScheduler@h:1","properties":{}` + more + `}`
}

// appWrites are the routes that change the application "a", with a good body.
var appWrites = map[string]string{
	"PUT /v1/apps/a/totals":     `{"totals":[{"profile":0,"total":2}]}`,
	"POST /v1/apps/a/kill":      `{"executors":["0"]}`,
	"POST /v1/apps/a/exclude":   `{"host":"h"}`,
	"POST /v1/apps/a/admit":     `{"host":"h"}`,
	"POST /v1/apps/a/heartbeat": ``,
	"DELETE /v1/apps/a":         ``,
}

var appReads = []string{"/v1/apps", "/v1/apps/a", "/v1/apps/a/executors", "/v1/apps/a/events", "/v1/apps/a/executors/0/logs", "/v1/apps/a/executors/0/failure"}

func errorOf(t testing.TB, body []byte) (e api.ErrorResponse) {
	t.Helper()
	if err := json.Unmarshal(body, &e); err != nil || e.Action != api.ActionError || e.Message == "" {
		t.Fatalf("got %s (%v), want an ErrorResponse with a message", body, err)
	}
	return e
}

// An unset variable in a script must not turn a request into one for something else.
func TestChangesWithAnEmptySelectorAreRefused(t *testing.T) {
	s := newServer(t, testConfig(), newNode())
	for _, line := range []string{
		"DELETE /v1/apps//totals", "DELETE /v1/apps/a//", "DELETE /v1/schedules//pause", "DELETE /v1/tokens//ci",
		"POST /v1/submissions/kill/", "POST /v1/submissions/kill//driver-1", "POST /v1/drivers/driver-1/resubmit?once=",
	} {
		method, path, _ := strings.Cut(line, " ")
		if w := do(s, method, path, ""); w.Code != 400 {
			t.Errorf("%s: got %d %s, want 400", line, w.Code, w.Body)
		}
	}
}

func TestRoutesMatchAnIDInTheMiddleOfThePath(t *testing.T) {
	s := newServer(t, testConfig(), newNode())
	for path, want := range map[string]string{
		"/v1/apps": "apps ", "/v1/apps/": "apps ", "/v1/apps/a": "app a", "/v1/apps/a/": "app a", "/v1/apps/a/totals": "app-totals a",
		"/v1/apps/a/totals/": "app-totals a", "/v1/apps/totals": "app totals", "/v1/apps//totals": "app totals",
		"/v1/apps/totals/totals": "app-totals totals", "/v1/apps/a/b/totals": "error", "/v1/apps/a/total": "error",
		"/v1/apps/a%2Fb/kill": "app-kill a/b", "/v1/appstotals": "error", "/v1/apps/a/../b": "app b",
		"/v1/drivers/x/y": "error", "/v1/drivers/x": "driver x",
		"/v1/apps/a/executors/3/logs": "executor-logs a 3", "/v1/apps/a/executors//logs": "error", "/v1/apps/executors/3/logs": "error",
		"/v1/apps/a/executors": "app-executors a",
	} {
		r, arg, executor := s.match(path)
		if got := strings.TrimSuffix(r.name+" "+arg+" "+executor, " "); got != want && (want != "error" || r.name != "error") {
			t.Errorf("%s: got %s, want %s", path, got, want)
		}
	}
}

func TestARegistrationIsCreatedOnceAndFoundAgain(t *testing.T) {
	h := newHost()
	s := newServer(t, hostConfig(h), h.node)
	register := func(body string, header ...string) (int, api.AppStatus, string) {
		w := do(s, "POST", "/v1/apps", body, header...)
		var st api.AppStatus
		_ = json.Unmarshal(w.Body.Bytes(), &st)
		return w.Code, st, w.Header().Get("Location")
	}
	if code, st, at := register(application(`,"id":"a"`)); code != 201 || st.ID != "a" || st.State != api.AppStarting || at != "/v1/apps/a" || st.Totals == nil {
		t.Errorf("first: got %d %+v %s, want 201, the starting application a with totals, and /v1/apps/a", code, st, at)
	}
	if code, st, at := register(application(`,"id":"a"`)); code != 200 || st.ID != "a" || at != "/v1/apps/a" {
		t.Errorf("again: got %d %+v %s, want 200, the application a and /v1/apps/a", code, st, at)
	}
	if code, _, _ := register(application(`,"id":"a","sparkHome":"/opt"`)); code != 409 {
		t.Errorf("with another content: got %d, want 409", code)
	}
	_, one, _ := register(application(""), "Idempotency-Key", "k")
	if code, st, _ := register(application(""), "Idempotency-Key", "k"); code != 200 || st.ID != one.ID || one.ID == "" {
		t.Errorf("the same key: got %d, %s and %s, want 200 and the same ID twice", code, st.ID, one.ID)
	}
	if code, st, _ := register(application("")); code != 201 || st.ID == one.ID {
		t.Errorf("without a key: got %d %s, want 201 and a new ID", code, st.ID)
	}
	if code, _, _ := register(application(`,"user":"u"`), "Idempotency-Key", "k"); code != 422 {
		t.Errorf("the key with another content: %d", code)
	}
	h.end("a")
	if code, _, _ := register(application(`,"id":"a"`)); code != 410 {
		t.Errorf("after its end: got %d, want 410", code)
	}
}

func TestChangesAreAcknowledgedAndShown(t *testing.T) {
	h := newHost()
	h.app(t, "a", 1)
	h.launch("a")
	s := newServer(t, hostConfig(h), h.node)
	for r, body := range appWrites {
		method, path, _ := strings.Cut(r, " ")
		if method == http.MethodDelete {
			continue
		}
		w := do(s, method, path, body)
		var got api.AppReceipt
		if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil || w.Code != 200 || got.ID != "a" || !got.Committed {
			t.Errorf("%s: got %d %s, want 200 and a committed change of a", r, w.Code, w.Body)
		}
	}
	do(s, "POST", "/v1/apps/a/exclude", `{"host":"bad.example","reason":"fetch failures"}`)
	st := get[api.AppStatus](t, s, "/v1/apps/a")
	// Another host is excluded and admitted above, in any order.
	shown := func(x api.AppExclusion) bool { return x.Host == "bad.example" && x.Reason == "fetch failures" }
	if st.Totals[0].Total != 2 || !slices.ContainsFunc(st.Exclusions, shown) {
		t.Errorf("got %+v, want a total of 2 and the exclusion", st)
	}
	list := get[api.AppExecutors](t, s, "/v1/apps/a/executors")
	if len(list.Executors) != 1 || list.Executors[0].State != "DRAINING" || list.Change == 0 {
		t.Errorf("got %+v, want one draining executor and a position", list)
	}
	for range 2 {
		if w := do(s, "DELETE", "/v1/apps/a?reason=done", ""); w.Code != 200 {
			t.Errorf("stop: got %d %s, want 200", w.Code, w.Body)
		}
	}
	if st := get[api.AppStatus](t, s, "/v1/apps/a"); st.State != api.AppStopping || st.Reason != "done" {
		t.Errorf("got %+v, want a stopping application with the reason 'done'", st)
	}
	if w := do(s, "DELETE", "/v1/apps/a?reason="+strings.Repeat("r", 1025), ""); w.Code != 400 {
		t.Errorf("a long reason: got %d, want 400", w.Code)
	}
}

// A repetition that arrives behind a newer request must not undo it.
func TestALateRepetitionWithItsKeyChangesNothing(t *testing.T) {
	h := newHost()
	h.app(t, "a", 1)
	s := newServer(t, hostConfig(h), h.node)
	set := func(total int, key string) int {
		return do(s, "PUT", "/v1/apps/a/totals", fmt.Sprintf(`{"totals":[{"profile":0,"total":%d}]}`, total), "Idempotency-Key", key).Code
	}
	if codes := fmt.Sprint(set(5, "k1"), set(3, "k2"), set(5, "k1")); codes != "200 200 200" {
		t.Errorf("got %q, want %q", codes, "200 200 200")
	}
	if st := get[api.AppStatus](t, s, "/v1/apps/a"); st.Totals[0].Total != 3 {
		t.Errorf("got %+v, want a total of 3", st.Totals)
	}
}

func TestAnUnknownApplicationAndAStoppedOneAreToldApart(t *testing.T) {
	h := newHost()
	s := newServer(t, hostConfig(h), h.node)
	for _, id := range []string{"a", "a%2Fb", "..%00", strings.Repeat("i", 300)} {
		for r, body := range appWrites {
			method, path, _ := strings.Cut(r, " ")
			w := do(s, method, strings.Replace(path, "/apps/a", "/apps/"+id, 1), body)
			if e := errorOf(t, w.Body.Bytes()); w.Code != 404 || e.Message != "No application has this id." {
				t.Errorf("%s of %s: got %d %s, want 404 for an unknown application", r, id, w.Code, w.Body)
			}
		}
		for _, path := range []string{"", "/executors", "/events"} {
			if w := do(s, "GET", "/v1/apps/"+id+path, ""); w.Code != 404 {
				t.Errorf("GET %s%s: got status %d, want 404", id, path, w.Code)
			}
		}
	}
	h.app(t, "a", 1)
	h.launch("a")
	h.end("a")
	for r, body := range appWrites {
		method, path, _ := strings.Cut(r, " ")
		want := 410
		if method == http.MethodDelete || strings.HasSuffix(path, "/kill") { // of what is over anyway
			want = 200
		}
		if w := do(s, method, path, body); w.Code != want {
			t.Errorf("%s: got %d %s, want %d", r, w.Code, w.Body, want)
		}
	}
}

func TestNoResponseRevealsAnApplicationsProperties(t *testing.T) {
	h := newHost()
	s := newServer(t, hostConfig(h), h.node)
	secret := `,"id":"a","properties":{"spark.authenticate.secret":"hunter2","spark.ssl.keyPassword":"hunter2","spark.x":"hunter2"}`
	body := strings.Replace(application(secret), `,"properties":{}`, "", 1)
	replies := []string{do(s, "POST", "/v1/apps", body).Body.String(), do(s, "POST", "/v1/apps", body).Body.String()}
	for _, broken := range []string{body[:len(body)-2], body + "x", strings.Replace(body, `"hunter2"`, `["hunter2"]`, 1), strings.Replace(body, "spark.x", "hadoop.x", 1)} {
		w := do(s, "POST", "/v1/apps", broken)
		if w.Code != 400 {
			t.Errorf("got status %d for %s, want 400", w.Code, broken)
		}
		replies = append(replies, w.Body.String())
	}
	for _, path := range appReads[:3] {
		replies = append(replies, do(s, "GET", path, "").Body.String())
	}
	for _, r := range replies {
		if strings.Contains(r, "hunter2") || strings.Contains(r, "spark.x") {
			t.Errorf("got %s, want no property in it", r)
		}
	}
}

func TestARegistrationWaitsForMesosWithoutASlot(t *testing.T) {
	h := newHost()
	s := newServer(t, hostConfig(h), h.node)
	addr := listen(t, s)
	for query, code := range map[string]int{"wait=x": 400, "wait=-1s": 400, "wait=61s": 400, "wait=1ms": 201, "wait=0s": 201} {
		if w := do(s, "POST", "/v1/apps?"+query, application("")); w.Code != code {
			t.Errorf("%s: status %d, want %d: %s", query, w.Code, code, w.Body)
		}
	}
	var wg sync.WaitGroup
	var reply *http.Response
	wg.Go(func() {
		var err error
		if reply, err = http.Post("http://"+addr+"/v1/apps?wait=1m", "application/json", strings.NewReader(application(`,"id":"a"`))); err != nil {
			t.Error(err)
		}
	})
	eventually(t, "the application is registered", func() bool { _, found := h.state.App("a"); return found })
	eventually(t, "no slot is held", func() bool { return s.inFlight.InUse() == 0 })
	for i := range 10 {
		h.submitNamed(fmt.Sprint("other", i), "") // no news of the application
	}
	h.subscribe("a")
	wg.Wait()
	if reply == nil {
		return
	}
	defer reply.Body.Close()
	var st api.AppStatus
	if err := json.NewDecoder(reply.Body).Decode(&st); err != nil || reply.StatusCode != http.StatusCreated || st.State != api.AppRunning {
		t.Errorf("got %d %+v %v, want 201 and a running application", reply.StatusCode, st, err)
	}
}

func TestChangesOfAnApplicationAreValidatedAndStoppingIsRepeatable(t *testing.T) {
	h := newHost()
	h.set = fsm.CommandVersion
	h.app(t, "a", 1)
	s := newServer(t, hostConfig(h), h.node)
	for _, c := range []struct {
		request, body string
		status        int
	}{
		{"PUT /v1/apps/a/totals", `{"excludedHosts":["h"]}`, 200},
		{"PUT /v1/apps/a/totals", `{"excludedHosts":["h"],"hosts":{}}`, 400},
		{"POST /v1/apps/a/admit", `{"host":"h","reason":"repaired"}`, 400},
		{"POST /v1/apps/a/force-stop", "", 200},
		{"POST /v1/apps/a/force-stop", "", 200},
		{"DELETE /v1/apps/a", "", 200},
	} {
		assert.Equal(t, c.request+" "+c.body, statusOf(s, c.request, c.body), c.status)
	}
}

func TestAHeartbeatEndsTheAbsenceOfADriverAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost()
		driver := h.app(t, "a", 1)
		s := newServer(t, hostConfig(h), h.node)
		assert.Equal(t, "the first heartbeat", statusOf(s, "POST /v1/apps/a/heartbeat", "", driver...), 200)
		assert.NoError(t, h.apps.Away(t.Context(), "a")) // as another node does
		assert.Equal(t, "the second heartbeat", statusOf(s, "POST /v1/apps/a/heartbeat", "", driver...), 200)
		assert.Equal(t, "committed heartbeats", h.heardOf("a"), 2)
	})
}

func TestARegistrationWaitsOnlyForItsOwnApplication(t *testing.T) {
	for name, end := range map[string]func(*host, *Server){
		"Mesos knows it":   func(h *host, _ *Server) { h.subscribe("a"); h.submitNamed("later", "") },
		"the server stops": func(_ *host, s *Server) { s.Close() },
	} {
		synctest.Test(t, func(t *testing.T) {
			h := newHost()
			s, status := newServer(t, hostConfig(h), h.node), make(chan int, 1)
			go func() { status <- statusOf(s, "POST /v1/apps?wait=1m", application(`,"id":"a"`)) }()
			synctest.Wait()
			h.submitNamed("other", "")
			synctest.Wait()
			assert.Equal(t, "responses after an unrelated change", len(status), 0)
			began := time.Now()
			end(h, s)
			assert.Equal(t, name+": status", <-status, 201)
			assert.Equal(t, name+": the delay", time.Since(began), 0)
		})
	}
}

func TestWhatAStatusSaysAboutAnApplication(t *testing.T) {
	profiles := &api.AppStatus{Live: 2, Totals: []api.ProfileTotal{{Total: 1}, {Profile: 1, Total: 1}}}
	assert.Equal(t, "with two profiles, it may lack executors", profiles.MayLack(), true)
	assert.Equal(t, "removed by Mesos, it is over", (&api.AppStatus{State: api.AppRemoved}).Over(), false)
	assert.Equal(t, "also stopped, it is over", (&api.AppStatus{State: api.AppRemoved, StoppedAt: new(time.Time)}).Over(), true)
	excluded := &api.AppStatus{Exclusions: []api.AppExclusion{{Host: "*", Reason: "maintenance"}}}
	assert.Equal(t, "with all hosts excluded, its driver is away", excluded.DriverAway(), false)
}

func TestADriversOwnExclusionsAreNotInTheJournal(t *testing.T) {
	h := newHost()
	driver := h.app(t, "a", 1)
	n := &adminNode{node: h.node}
	s := newServer(t, hostConfig(h), n)
	assert.Equal(t, "the driver's request", statusOf(s, "POST /v1/apps/a/exclude", `{"host":"h1"}`, driver...), 200)
	assert.Equal(t, "the operator's request", statusOf(s, "POST /v1/apps/a/exclude", `{"host":"h2"}`), 200)
	assert.Contains(t, n.told, "h2")
	assert.NotContains(t, n.told, "h1")
}

func TestWithoutASecretOnlyTheUserWhoRegisteredCountsAsTheDriver(t *testing.T) {
	h := newHost()
	h.apply("", fsmpb.NumberHostApp, &fsmpb.HostApp{App: &fsmpb.RegisterApp{AppId: "old"}, FailoverTimeoutMs: 4000})
	status := statusOf(guardedHost(t, h), "DELETE /v1/apps/old?reason=enough", "", "Authorization", "Bearer "+annsToken)
	assert.Equal(t, "status", status, 200)
	st, err := h.apps.App(h.state.View(), "old")
	assert.NoError(t, err)
	assert.Contains(t, st.Reason, "enough; ", "ann")
}

func TestAFrameworkIsNotGrantedWhileItsOwnerIsUnknown(t *testing.T) {
	h := newHost()
	bob := h.login(t, "bob", fsm.RoleSubmit)
	s := guardedHost(t, h)
	h.fail(raftstore.ErrNoLeader)
	body := strings.Replace(application(""), "{}", `{"`+sparkconf.FrameworkID.Name+`":"fw-x"}`, 1)
	assert.Equal(t, "status", statusOf(s, "POST /v1/apps", body, bob...), 503)
	assert.Equal(t, "registrations that were passed on", len(h.apps.users), 0)
}
