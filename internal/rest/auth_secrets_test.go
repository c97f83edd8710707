package rest

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/secret"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// guardedHost is a server that wants ann's token, even for reads.
func guardedHost(t *testing.T, h *host) *Server {
	cfg := hostConfig(h)
	cfg.Auth.TokenFile, cfg.Auth.AnonymousReads = tokenFile(t, "ann:"+annsToken), false
	return newServer(t, cfg, h.node)
}

func TestTheSecretOfAnApplicationOpensThisApplicationOnly(t *testing.T) {
	h := newHost()
	mine, others := h.app(t, "a", 1), h.app(t, "b", 1)
	h.apply("", fsmpb.NumberHostApp, &fsmpb.HostApp{App: &fsmpb.RegisterApp{AppId: "old"}, FailoverTimeoutMs: 4000})
	h.says("a", h.launch("a"), "hello")
	s := guardedHost(t, h)
	requests := maps.Clone(appWrites)
	for _, path := range appReads[1:] {
		requests["GET "+path] = ""
	}
	delete(requests, "DELETE /v1/apps/a")
	salt, _ := h.state.App("a")
	for name, header := range map[string][]string{
		"nothing":                     nil,
		"that of another application": others,
		"a guess":                     {"Authorization", "Bearer " + secret.OfApp(nil, "")},
		"its hash":                    {"Authorization", "Bearer " + string(salt.SecretHash)},
		"as a password":               {"Authorization", basic("a", strings.TrimPrefix(mine[1], "Bearer "))},
	} {
		for r, body := range requests {
			method, path, _ := strings.Cut(r, " ")
			if w := do(s, method, path, body, header...); w.Code != http.StatusUnauthorized {
				t.Errorf("%s with %s: got status %d, want 401", r, name, w.Code)
			}
		}
	}
	for r, body := range map[string]string{
		"POST /v1/apps": application(""), "GET /v1/apps": "", "GET /v1/apps/b": "", "DELETE /v1/apps/b": "", "DELETE /v1/apps/old": "",
		"POST /v1/submissions/create": minimal, "GET /v1/drivers": "", "GET /v1/events": "", "GET /v1/cluster/snapshot": "",
	} {
		method, path, _ := strings.Cut(r, " ")
		if w := do(s, method, path, body, mine...); w.Code != http.StatusUnauthorized {
			t.Errorf("%s: got status %d, want 401", r, w.Code)
		}
	}
	followPath(t, listen(t, s), "/v1/apps/a/events", mine...).want("executor snapshot 0:LAUNCHING")
	delete(requests, "GET /v1/apps/a/events")
	for r, body := range requests {
		method, path, _ := strings.Cut(r, " ")
		if w := do(s, method, path, body, mine...); w.Code != http.StatusOK {
			t.Errorf("%s with its secret: status %d, %s", r, w.Code, w.Body)
		}
	}
}

func TestTheSecretOutlivesTheApplicationWithoutReopeningIt(t *testing.T) {
	h := newHost()
	header := h.app(t, "a", 1)
	s := guardedHost(t, h)
	h.end("a")
	if w := do(s, "PUT", "/v1/apps/a/totals", `{"totals":[]}`, header...); w.Code != http.StatusGone {
		t.Errorf("after the end: status %d", w.Code)
	}
	if w := do(s, "DELETE", "/v1/apps/a", "", header...); w.Code != http.StatusOK {
		t.Errorf("stopped again: got status %d, want 200", w.Code)
	}
	if w := do(s, "GET", "/v1/apps/forgotten/events", "", header...); w.Code != http.StatusNotFound {
		t.Errorf("an application that is forgotten: status %d", w.Code)
	}
	h.fail(raftstore.ErrNoLeader) // this node may lag behind
	if w := do(s, "PUT", "/v1/apps/new/totals", `{"totals":[]}`, header...); w.Code != http.StatusServiceUnavailable {
		t.Errorf("an application that this node does not know yet: status %d, %s", w.Code, w.Body)
	}
}

func TestARepeatedRegistrationGivesTheSecretToWhoeverKnowsTheKey(t *testing.T) {
	h := newHost()
	s := newServer(t, hostConfig(h), h.node)
	register := func(header ...string) string {
		w := do(s, "POST", "/v1/apps", application(`,"id":"a"`), header...)
		var a api.AppRegistration
		if err := json.Unmarshal(w.Body.Bytes(), &a); err != nil || a.ID != "a" {
			t.Fatalf("got %d %s, want the application a", w.Code, w.Body)
		}
		return a.Secret
	}
	first := register("Idempotency-Key", "k")
	if again := register("Idempotency-Key", "k"); first == "" || again != first {
		t.Errorf("got secret %q, then %q, want the same secret twice", first, again)
	}
	if other := register("Idempotency-Key", "another") + register(); other != "" {
		t.Errorf("other requests got %q, want no secret", other)
	}
	for _, path := range appReads[:3] {
		if text := do(s, "GET", path, "").Body.String(); strings.Contains(text, "secret") || strings.Contains(text, first) {
			t.Errorf("%s: got %s, want no secret", path, text)
		}
	}
}

// A driver in cluster mode has a secret for one purpose: to register its own application.
func TestADriverRegistersItsOwnApplicationOnly(t *testing.T) {
	h := newHost()
	s := guardedHost(t, h)
	h.apply("", fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: "fw"})
	launch := func(name string) (id, framework string, header []string) {
		id = h.submitNamed(name, "")
		text := secret.OfDriver(id)
		h.apply("", fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{
			{DriverId: id, TaskId: id, AgentId: "a", FrameworkId: "fw-" + id, SecretHash: secret.Hash(text)},
		}})
		return id, "fw-" + id, []string{"Authorization", "Bearer " + text}
	}
	id, mine, header := launch("one")
	_, others, _ := launch("another")
	register := func(framework string, header []string) int {
		body := strings.Replace(application(""), `{}`, `{"`+sparkconf.FrameworkID.Name+`":"`+framework+`"}`, 1)
		return do(s, "POST", "/v1/apps", body, header...).Code
	}
	forged := []string{"Authorization", "Bearer " + secret.OfDriver(id)}
	for name, c := range map[string]struct {
		framework string
		header    []string
		want      int
	}{
		"the application of another driver": {others, header, 403},
		"an application without a driver":   {"", header, 403},
		"a later one of another driver":     {others + "-0001", header, 403},
		"an id that only begins alike":      {mine + "-retry-1", header, 403},
		"a forged secret":                   {mine, forged, 401},
	} {
		if code := register(c.framework, c.header); code != c.want {
			t.Errorf("%s: status %d, want %d", name, code, c.want)
		}
	}
	for r, body := range map[string]string{
		"GET /v1/apps": "", "POST /v1/submissions/create": minimal, "POST /v1/submissions/kill/" + id: "", "GET /v1/drivers": "",
	} {
		method, path, _ := strings.Cut(r, " ")
		if w := do(s, method, path, body, header...); w.Code != 401 {
			t.Errorf("%s: got status %d, want 401", r, w.Code)
		}
	}
	if code := register(mine, header); code != 201 {
		t.Errorf("its own application: status %d", code)
	}
	if code := register(mine+"-0001", header); code != 201 {
		t.Errorf("its second application: status %d", code)
	}
	if user := h.apps.users[len(h.apps.users)-1]; user != "ann" {
		t.Errorf("registered by %q, and ann has submitted the driver", user)
	}
	h.apply("", fsmpb.NumberRecordStatuses, &fsmpb.RecordStatuses{Statuses: []*fsm.Status{{TaskId: id, State: int32(fsmpb.TaskFinished)}}})
	if code := register(mine, header); code != 401 {
		t.Errorf("after the end of the driver: status %d", code)
	}
}

// Whoever subscribes with the framework id of a driver cuts off its application.
func TestOnlyOperatorsRegisterApplicationsOfOthersDrivers(t *testing.T) {
	h := newHost()
	cfg := hostConfig(h)
	cfg.Auth.TokenFile = tokenFile(t, "root:"+annsToken)
	s := newServer(t, cfg, h.node)
	token := func(user string, role fsm.Role) string {
		text, err := h.CreateToken(t.Context(), &fsm.Token{Name: user, Role: string(role)}, 0)
		assert.NoError(t, err)
		return "Bearer " + text
	}
	ann, bob, root := token("ann", fsm.RoleSubmit), token("bob", fsm.RoleSubmit), token("root", fsm.RoleOperate)
	id := h.submitNamed("one", "") // by ann
	h.apply("", fsmpb.NumberLaunchDrivers,
		&fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{{DriverId: id, TaskId: id, AgentId: "a", FrameworkId: "fw-" + id}}})
	for _, c := range []struct {
		who, framework string
		want           int
	}{
		{bob, "fw-" + id, 403}, {bob, "fw-of-the-next", 403}, {bob, "", 201}, {ann, "fw-" + id, 201}, {root, "fw-other", 201},
		{bob, "fw-" + id + "-0001", 403}, {ann, "fw-" + id + "-0001", 201},
	} {
		body := strings.Replace(application(""), `{}`, `{"`+sparkconf.FrameworkID.Name+`":"`+c.framework+`"}`, 1)
		if w := do(s, "POST", "/v1/apps", body, "Authorization", c.who); w.Code != c.want {
			t.Errorf("%+v: got %d %s, want %d", c, w.Code, w.Body, c.want)
		}
	}
}

func TestAfterARestoreADriverWaitsUntilItsSecretIsKnown(t *testing.T) {
	h := newHost()
	s := guardedHost(t, h)
	h.apply("", fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: "fw"})
	id := h.submitNamed("waiting", "")
	var data bytes.Buffer
	_, saveErr := h.state.View().WriteTo(&data)
	v, err := fsm.PrepareRestoreAt(&data, fsm.Present{})
	if err := errors.Join(saveErr, err); err != nil {
		t.Fatal(err)
	}
	_, err = v.WriteTo(&data)
	if err := errors.Join(err, h.state.Restore(&data)); err != nil {
		t.Fatal(err)
	}
	body := strings.Replace(application(""), `{}`, `{"`+sparkconf.FrameworkID.Name+`":"fw-`+id+`"}`, 1)
	for text, want := range map[string]int{secret.OfDriver(id): 503, secret.OfDriver("unknown"): 401} {
		if w := do(s, "POST", "/v1/apps", body, "Authorization", "Bearer "+text); w.Code != want {
			t.Errorf("%s: status %d, want %d", text, w.Code, want)
		}
	}
}

func TestUsersStopOnlyTheirOwnApplications(t *testing.T) {
	h := newHost()
	s := guardedHost(t, h)
	token := func(user string, role fsm.Role) string {
		text, err := h.CreateToken(t.Context(), &fsm.Token{Name: user + string(role), User: user, Role: string(role)}, 0)
		assert.NoError(t, err)
		return "Bearer " + text
	}
	eve, reader, bob := token("eve", fsm.RoleSubmit), token("eve", fsm.RoleRead), token("bob", fsm.RoleSubmit)
	for id, user := range map[string]string{"eves": "eve", "nobodys": ""} {
		h.apply("", fsmpb.NumberHostApp, &fsmpb.HostApp{App: &fsmpb.RegisterApp{AppId: id}, FailoverTimeoutMs: 4000, RegisteredBy: user})
	}
	for i, c := range []struct {
		who, id string
		want    int
	}{{"", "eves", 401}, {bob, "eves", 403}, {reader, "eves", 403}, {eve, "nobodys", 403}, {eve, "none", 404}, {eve, "eves", 200}} {
		w := do(s, "DELETE", "/v1/apps/"+c.id, "", "Authorization", c.who)
		if a, found := h.state.App(c.id); w.Code != c.want || found && a.Stopped != (c.want == 200) {
			t.Errorf("case %d: got %d %s and %+v, want %d, and a stop only with 200", i, w.Code, w.Body, a, c.want)
		}
	}
}

func TestOnlyTheCurrentAttemptOfADriverGetsAnApplication(t *testing.T) {
	h := newHost()
	s, owner := guardedHost(t, h), h.login(t, "ann", fsm.RoleSubmit)
	id := h.submitNamed("one", "")
	register := func(task string, header ...string) int {
		body := strings.Replace(application(""), `{}`, `{"`+sparkconf.FrameworkID.Name+`":"fw-`+task+`"}`, 1)
		return statusOf(s, "POST /v1/apps", body, header...)
	}
	first, text, _ := h.launchWithSecrets(id)
	before := h.state.View()
	h.report(first, fsmpb.TaskDropped)
	assert.Equal(t, "its owner, between attempts", register(first, owner...), 403)
	h.launchWithSecrets(id)
	assert.Equal(t, "its owner, during the next attempt", register(first, owner...), 403)
	h.behind = before
	assert.Equal(t, "its secret, at a node that lags", register(first, "Authorization", "Bearer "+text), 401)
	h.state.Recover(time.Now())
	assert.Equal(t, "an attempt that a recovery may have lost", register(fsm.TaskID(id, 2), owner...), 503)
	h.fail(raftstore.ErrNoLeader)
	assert.Equal(t, "its secret, without a leader", register(first, "Authorization", "Bearer "+text), 503)
}

func TestAnApplicationCannotForceItsOwnEnd(t *testing.T) {
	h := newHost()
	assert.Equal(t, "status", statusOf(guardedHost(t, h), "POST /v1/apps/a/force-stop", "", h.app(t, "a", 1)...), 403)
	a, _ := h.state.App("a")
	assert.Equal(t, "stopped", a.Stopped, false)
}

func TestALinkThatContainsASecretIsNotShown(t *testing.T) {
	n := newNode()
	id := n.submitNamed("a", "")
	n.launchDriver(id, running())
	d := withProperties{n, []launch.KV{
		{Key: "spark.db.password", Value: "hunter2222"}, {Key: sparkconf.DriverWebUIURL.Name, Value: "http://h/hunter2222"},
	}}
	if w := do(newServer(t, testConfig(), d), "GET", "/v1/drivers/"+id, ""); w.Code != 200 || strings.Contains(w.Body.String(), "hunter2") {
		t.Errorf("got %d %s, want the driver without its password", w.Code, w.Body)
	}
}
