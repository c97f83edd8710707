package rest

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/spark"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func (n *node) Token(secret string) *fsm.Token {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.lagging {
		return nil
	}
	hash := sha256.Sum256([]byte(secret))
	t, _ := n.state.Token(hash[:])
	return t
}

func (n *node) Tokens(context.Context) ([]*fsm.Token, error) {
	var all []*fsm.Token
	n.state.View().Tokens(func(t *fsm.Token) bool { all = append(all, t); return true })
	return all, n.failure()
}

func (n *node) CreateToken(_ context.Context, t *fsm.Token, validMs int64) (string, error) {
	secret := api.TokenPrefix + "of-" + t.Name
	hash := sha256.Sum256([]byte(secret))
	t.Hash = hash[:]
	return secret, cmp.Or(n.failure(), fsm.ResultError(n.apply("", fsmpb.NumberCreateToken, &fsmpb.CreateToken{Token: t, ValidMs: validMs})))
}

func (n *node) RevokeToken(_ context.Context, name string, r dispatcher.Request) error {
	return cmp.Or(n.failure(), fsm.ResultError(n.apply(r.Key, fsmpb.NumberRevokeToken, &fsmpb.RevokeToken{Name: name})))
}

func TestATokenOfTheClusterHasItsRoleAndItsUser(t *testing.T) {
	doc := document(t)
	cfg := testConfig()
	cfg.Auth.TokenFile, cfg.Auth.AnonymousReads = tokenFile(t, "root:"+annsToken), false
	n := newNode()
	s := newServer(t, cfg, n)
	root := []string{"Authorization", "Bearer " + annsToken}
	create := func(body string) []string {
		t.Helper()
		var created api.CreatedToken
		w := do(s, "POST", "/v1/tokens", body, root...)
		if err := json.Unmarshal(w.Body.Bytes(), &created); err != nil || w.Code != http.StatusCreated {
			t.Fatalf("got %d %s, want 201 and a token", w.Code, w.Body)
		}
		return []string{"Authorization", "Bearer " + created.Secret}
	}
	ci, laptop, monitor := create(`{"name":"ci","role":"submit","user":"ann"}`), create(`{"name":"laptop","role":"submit","user":"ann"}`), create(`{"name":"monitor","role":"read"}`)
	assert.Contains(t, do(s, "POST", "/v1/tokens", `{"name":"monitor","role":"read"}`, root...).Body.String(), "token renew monitor")
	var driver api.SubmissionResponse
	if err := json.Unmarshal(do(s, "POST", "/v1/submissions/create", minimal, ci...).Body.Bytes(), &driver); err != nil || !driver.Success || n.asked[0].User != "ann" {
		t.Fatalf("got %+v %+v %v, want a successful submission by ann", driver, n.asked, err)
	}
	for _, c := range []struct {
		what, method, path, body string
		header                   []string
		status                   int
	}{
		{"a reader reads", "GET", "/v1/drivers", "", monitor, 200},
		{"a reader submits", "POST", "/v1/submissions/create", minimal, monitor, 403},
		{"a submitter creates a token", "POST", "/v1/tokens", `{"name":"x","role":"operate"}`, ci, 403},
		{"a submitter lists tokens", "GET", "/v1/tokens", "", ci, 403},
		{"another token of the same user kills", "POST", "/v1/submissions/kill/" + driver.SubmissionID, "", laptop, 200},
		{"list", "GET", "/v1/tokens", "", root, 200},
		{"a name in use", "POST", "/v1/tokens", `{"name":"ci","role":"read"}`, root, 409},
		{"an unknown role", "POST", "/v1/tokens", `{"name":"x","role":"admin"}`, root, 400},
		{"an unknown field", "POST", "/v1/tokens", `{"name":"x","role":"read","days":1}`, root, 400},
		{"a good name", "POST", "/v1/tokens", `{"name":"x","role":"read","durationMs":1000}`, root, 201},
		{"revoked", "DELETE", "/v1/tokens/ci", "", root, 200},
		{"revoked twice", "DELETE", "/v1/tokens/ci", "", root, 404},
		{"a revoked token", "GET", "/v1/drivers", "", ci, 401},
		{"the name and the secret", "GET", "/v1/drivers", "", []string{"Authorization", basic("laptop", strings.TrimPrefix(laptop[1], "Bearer "))}, 200},
		{"the user and the secret", "GET", "/v1/drivers", "", []string{"Authorization", basic("ann", strings.TrimPrefix(laptop[1], "Bearer "))}, 200},
		{"the name of another token", "GET", "/v1/drivers", "",
			[]string{"Authorization", basic("monitor", strings.TrimPrefix(laptop[1], "Bearer "))}, 200},
	} {
		if got := check(t, doc, s, c.method, c.path, c.body, c.header...); got != c.status {
			t.Errorf("%s: status %d, want %d", c.what, got, c.status)
		}
	}
	if list := do(s, "GET", "/v1/tokens", "", root...).Body.String(); strings.Contains(list, "of-laptop") || !strings.Contains(list, `"createdBy":"root"`) {
		t.Errorf("got %q, want a list with the creator and without the secret", list)
	}
}

// A node that has just started may not know a token yet. It must not tell the client
// that the token is wrong, because the client would give up.
func TestANodeThatLagsBehindDoesNotRefuseAToken(t *testing.T) {
	cfg := testConfig()
	cfg.Auth.TokenFile = tokenFile(t, "root:"+annsToken)
	n := newNode()
	s := newServer(t, cfg, n)
	secret, err := n.CreateToken(t.Context(), &fsm.Token{Name: "ci", Role: "submit"}, 0)
	if err != nil {
		t.Fatal(err)
	}
	n.lagging = true
	submit := func(token string) int {
		return do(s, "POST", "/v1/submissions/create", minimal, "Authorization", "Bearer "+token).Code
	}
	n.fail(raftstore.ErrNoLeader)
	if got := submit(secret); got != http.StatusServiceUnavailable {
		t.Errorf("without a leader: got status %d, want 503", got)
	}
	if got := submit(bobsToken); got != http.StatusUnauthorized { // cannot be one of the cluster's
		t.Errorf("another text, without a leader: status %d", got)
	}
	n.fail(nil)
	if got := submit(secret); got != http.StatusOK {
		t.Errorf("with a leader: got status %d, want 200", got)
	}
	if got := submit(secret + "x"); got != http.StatusUnauthorized {
		t.Errorf("a wrong token: got status %d, want 401", got)
	}
}

func TestAnOpenNodeCreatesNoTokens(t *testing.T) {
	n := newNode()
	w := do(newServer(t, testConfig(), n), "POST", "/v1/tokens", `{"name":"later","role":"operate"}`)
	if w.Code != http.StatusConflict || !strings.Contains(w.Body.String(), "--auth-tokens") {
		t.Errorf("got %d %s, want 409 with %q", w.Code, w.Body, "--auth-tokens")
	}
	if all, err := n.Tokens(t.Context()); len(all) != 0 || err != nil {
		t.Errorf("got the tokens %v, %v, want none", all, err)
	}
}

type losesTokens struct{ *node }

func (losesTokens) CreateToken(context.Context, *fsm.Token, int64) (string, error) {
	return "", errors.Join(raftstore.ErrOutcomeUnknown)
}

func TestTheOutcomeOfATokenMayBeUnknown(t *testing.T) {
	cfg := testConfig()
	cfg.Auth.TokenFile = tokenFile(t, "root:"+annsToken)
	s := newServer(t, cfg, losesTokens{newNode()})
	w := do(s, "POST", "/v1/tokens", `{"name":"ci","role":"read"}`, "Authorization", "Bearer "+annsToken)
	if w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), `"unknown"`) || !strings.Contains(w.Body.String(), "revoke it") {
		t.Errorf("got %d %s, want 503 with %q and %q", w.Code, w.Body, `"unknown"`, "revoke it")
	}
}

func TestAStreamEndsWhenItsTokenBecomesInvalid(t *testing.T) {
	bubble(func(t *testing.T) {
		h := newHost()
		h.app(t, "a", 1)
		id := h.submitNamed("a", "")
		h.launchDriver(id, running())
		h.write(id, "stdout", "x")
		addr := listenPipe(t, guardedHost(t, h))
		secret, err := h.CreateToken(t.Context(), &fsm.Token{Name: "ci", Role: "operate"}, 0)
		assert.NoError(t, err)
		var open []*http.Response
		for _, path := range []string{"/v1/drivers/" + id + "/logs?follow=true", "/v1/events", "/v1/apps/a/events"} {
			r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+addr+path, nil)
			r.Header.Set("Authorization", "Bearer "+secret)
			w, err := http.DefaultClient.Do(r)
			if err != nil || w.StatusCode != http.StatusOK {
				t.Fatalf("%s: got %v, %v, want status 200", path, w, err)
			}
			defer w.Body.Close()
			open = append(open, w)
		}
		time.Sleep(time.Minute)
		began := time.Now()
		assert.NoError(t, h.RevokeToken(t.Context(), "ci", dispatcher.Request{}))
		for _, w := range open {
			time.AfterFunc(time.Hour, func() { w.Body.Close() })
			if _, _ = io.Copy(io.Discard, w.Body); time.Since(began) > time.Minute {
				t.Fatalf("%s ended after %v, want at most a minute", w.Request.URL.Path, time.Since(began))
			}
		}
	})(t)
}

// login creates a token with the name of its user, and returns the header that sends it.
func (n *node) login(t *testing.T, user string, role fsm.Role) []string {
	t.Helper()
	text, err := n.CreateToken(t.Context(), &fsm.Token{Name: user, Role: string(role)}, 0)
	assert.NoError(t, err)
	return []string{"Authorization", "Bearer " + text}
}

// idleTasks sends a driver in fine-grained mode only heartbeats, for an hour.
type idleTasks struct{ *hosted }

func (idleTasks) Tasks(_ context.Context, _ string, _ *spark.TaskConnection, write func(...spark.TaskMessage) error) error {
	for range 60 {
		if err := write(); err != nil {
			return err
		}
		time.Sleep(time.Minute)
	}
	return nil
}

func TestAConnectionForTasksLastsAsLongAsItsCredentials(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost()
		cfg := testConfig()
		cfg.Applications, cfg.Auth.TokenFile = idleTasks{h.apps}, tokenFile(t, "root:"+annsToken)
		cfg.Limits.MaxAppStreams = 1
		s := newServer(t, cfg, h.node)
		const connect = "POST /v1/apps/a/tasks"
		lasts := func(header []string) time.Duration {
			began := time.Now()
			assert.Equal(t, "status", statusOf(s, connect, "{}", header...), 200)
			return time.Since(began)
		}
		driver := h.app(t, "a", 0)
		assert.Equal(t, "with the application's secret", lasts(driver), time.Hour)
		time.AfterFunc(time.Second, func() {
			assert.Equal(t, "a connection beyond the limit", statusOf(s, connect, "{}", driver...), 429)
			h.apply("", fsmpb.NumberRevokeToken, &fsmpb.RevokeToken{Name: "ci"})
		})
		assert.Equal(t, "with a token that is revoked", lasts(h.login(t, "ci", fsm.RoleOperate)), time.Minute)
	})
}

// busyTasks sends a driver in fine-grained mode a message every second, for an hour, and therefore no heartbeat.
type busyTasks struct{ idleTasks }

func (busyTasks) Tasks(_ context.Context, _ string, _ *spark.TaskConnection, write func(...spark.TaskMessage) error) error {
	for range 3600 {
		if err := write(spark.TaskMessage{}); err != nil {
			return err
		}
		time.Sleep(time.Second)
	}
	return nil
}

func TestABusyConnectionForTasksEndsWhenItsTokenIsRevoked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost()
		cfg := testConfig()
		cfg.Applications, cfg.Auth.TokenFile = busyTasks{idleTasks{h.apps}}, tokenFile(t, "root:"+annsToken)
		s := newServer(t, cfg, h.node)
		h.app(t, "a", 0)
		began := time.Now()
		time.AfterFunc(4500*time.Millisecond, func() { h.apply("", fsmpb.NumberRevokeToken, &fsmpb.RevokeToken{Name: "ci"}) })
		assert.Equal(t, "status", statusOf(s, "POST /v1/apps/a/tasks", "{}", h.login(t, "ci", fsm.RoleOperate)...), 200)
		assert.Equal(t, "how long the connection lasts", time.Since(began), 5*time.Second)
	})
}

// hookedResponse calls a function before each write.
type hookedResponse struct {
	http.ResponseWriter
	beforeWrite func()
}

func (w hookedResponse) Write(p []byte) (int, error) {
	w.beforeWrite()
	return w.ResponseWriter.Write(p)
}

func (w hookedResponse) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func TestRotatedOutputEndsWhenItsTokenIsRevoked(t *testing.T) {
	h := newHost()
	id := h.supervised()
	h.begin(id, "later\n")
	h.write(id, "stdout.1", strings.Repeat("x", 3*tailPageBytes)+"\n")
	h.write(id, "stdout.logrotate.conf", "rotate 2\n")
	s, token := guardedHost(t, h), strings.TrimPrefix(h.login(t, "ci", fsm.RoleRead)[1], "Bearer ")
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.ServeHTTP(hookedResponse{w, func() { h.apply("", fsmpb.NumberRevokeToken, &fsmpb.RevokeToken{Name: "ci"}) }}, r)
	}))
	defer server.Close()
	c, err := client.New(client.Config{Servers: []string{server.URL}, Token: token, RetryFor: -1})
	assert.NoError(t, err)
	defer c.Close()
	var out strings.Builder
	if err := c.Logs(t.Context(), &out, id, client.LogOptions{}); err == nil || out.Len() == 0 || strings.Contains(out.String(), "later") {
		t.Errorf("got %d bytes and %v, want only the beginning and an error", out.Len(), err)
	}
}

func TestARevocationNamesOnlyTheSchedulesOfItsUser(t *testing.T) {
	for _, set := range []uint32{0, fsm.CommandVersion} {
		n := newNode()
		n.set = set
		n.login(t, "ann", fsm.RoleSubmit)
		n.login(t, "bob", fsm.RoleSubmit)
		n.scheduleOf(t, "ann")
		s, _ := auditedServer(t, n, false)
		revoke := func(name string) string {
			return do(s, "DELETE", "/v1/tokens/"+name, "", "Authorization", "Bearer "+annsToken, "Idempotency-Key", name).Body.String()
		}
		assert.Contains(t, revoke("ann"), `"schedules":["s"]`)
		assert.Contains(t, revoke("bob"), `"revoked":true}`)
		if set != 0 {
			assert.Contains(t, revoke("ann"), `"schedules":["s"]`) // a retry
		}
	}
}

// deposedByRevocation is a node that loses its leader just after a revocation.
type deposedByRevocation struct{ *node }

func (n deposedByRevocation) RevokeToken(ctx context.Context, name string, r dispatcher.Request) error {
	defer n.fail(raftstore.ErrNoLeader)
	return n.node.RevokeToken(ctx, name, r)
}

func TestARevocationNamesTheSchedulesEvenIfTheLeaderIsThenLost(t *testing.T) {
	n := newNode()
	n.login(t, "ann", fsm.RoleSubmit)
	n.scheduleOf(t, "ann")
	expect(t, deposedByRevocation{n}, []expectation{
		{"DELETE", "/v1/tokens/ann", "", 200, `"schedules":["s"]`},
		{"DELETE", "/v1/tokens/bob", "", 503, "not_executed"},
	})
}

func TestTheListOfTokensShowsWhatEachWasCreatedWith(t *testing.T) {
	cfg := testConfig()
	cfg.Auth.TokenFile = tokenFile(t, "root:"+annsToken)
	s, root := newServer(t, cfg, newNode()), []string{"Authorization", "Bearer " + annsToken}
	do(s, "POST", "/v1/tokens", `{"name":"ci","role":"submit","user":"ann","durationMs":60000}`, root...)
	do(s, "POST", "/v1/tokens", `{"name":"monitor","role":"read"}`, root...)
	var list api.TokenList
	assert.NoError(t, json.Unmarshal(do(s, "GET", "/v1/tokens", "", root...).Body.Bytes(), &list))
	var got []string
	for _, k := range list.Tokens {
		got = append(got, fmt.Sprintf("%s %s %s, expires: %t", k.Name, k.Role, k.User, k.ExpiresAt != nil))
	}
	slices.Sort(got)
	assert.Elements(t, "the tokens", got, []string{"ci submit ann, expires: true", "monitor read monitor, expires: false"})
}

func TestANameThatLooksLikeARenewalNeedsAUser(t *testing.T) {
	cfg := testConfig()
	cfg.Auth.TokenFile = tokenFile(t, "root:"+annsToken)
	n := newNode()
	n.set = fsm.CommandVersion
	s, root := newServer(t, cfg, n), []string{"Authorization", "Bearer " + annsToken}
	create := func(name, user string, want int) string {
		t.Helper()
		w := do(s, "POST", "/v1/tokens", `{"name":"`+name+`","role":"submit","user":"`+user+`"}`, root...)
		assert.Equal(t, "the status for "+name+" of '"+user+"'", w.Code, want)
		return w.Body.String()
	}
	create("ci", "", http.StatusCreated)
	create("laptop", "ann", http.StatusCreated)
	for range 2 { // with the tokens, and after their revocation
		for _, name := range []string{"ci-2", "ci2", "ci_new", "ci-v2", "ci-2027-01"} {
			assert.Contains(t, create(name, "", http.StatusConflict), "--user ci to keep the user, or --user "+name)
		}
		assert.Contains(t, create("laptop", "", http.StatusConflict), "--user ann")
		do(s, "DELETE", "/v1/tokens/ci", "", root...)
		do(s, "DELETE", "/v1/tokens/laptop", "", root...)
	}
	for name, user := range map[string]string{"ci": "", "ci-2": "ci", "ci-3": "ci-3", "cinema": "", "worker-1": "", "worker-2": "", "7": ""} {
		create(name, user, http.StatusCreated)
	}
}
