package rest

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/logbuffer"
)

func TestEachChangeIsInTheAuditLogWithoutSecrets(t *testing.T) {
	cfg := testConfig()
	cfg.Auth.TokenFile, cfg.Auth.TrustedNetworks = tokenFile(t, "root:"+annsToken), anywhere
	n := newNode()
	secret, err := n.CreateToken(t.Context(), &fsm.Token{Name: "ci", User: "ann", Role: "submit"}, 0)
	assert.NoError(t, err)
	var out logbuffer.Buffer
	s, err := New(cfg, n, slog.New(slog.NewTextHandler(&out, nil)), nil)
	assert.NoError(t, err)
	defer s.Close()
	hidden := strings.Replace(minimal, `"sparkProperties":{`, `"sparkProperties":{"spark.my.password":"hunter2",`, 1)
	for _, c := range []struct{ method, path, body, token, want string }{
		{"POST", "/v1/submissions/create", hidden, secret, `action="POST /v1/submissions/create" target=driver-20261122112319-0001 user=ann auth="token ci" from=192.0.2.1:1234 outcome=done status=200`},
		{"POST", "/v1/submissions/create", "hunter2", "", `action="POST /v1/submissions/create" target="" user="" auth=network from=192.0.2.1:1234 outcome=not_executed status=400`},
		{"POST", "/v1/submissions/kill/driver-20261122112319-0001", "", "", `action="POST /v1/submissions/kill/{id}" target=driver-20261122112319-0001 user="" auth=network from=192.0.2.1:1234 outcome=not_executed status=403`},
		{"POST", "/v1/submissions/kill/none", "", annsToken, `action="POST /v1/submissions/kill/{id}" target=none user=root auth="token root" from=192.0.2.1:1234 outcome=not_executed status=200`},
		{"POST", "/v1/tokens", `{"name":"new","role":"read"}`, annsToken, `action="POST /v1/tokens" target=new user=root auth="token root" from=192.0.2.1:1234 outcome=done status=201`},
		{"GET", "/v1/cluster/snapshot", "", bobsToken, `action="GET /v1/cluster/snapshot" target="" user="" auth=none from=192.0.2.1:1234 outcome=not_executed status=401`},
		{"POST", "/v1/drivers/dry-run", minimal, secret, ""},
		{"GET", "/v1/drivers", "", secret, ""},
		{"GET", "/v1/apps/a/events", "", annsToken, ""},
		{"GET", "/v1/submissions/create", "", secret, ""},
	} {
		before := len(out.String())
		r := httptest.NewRequest(c.method, c.path, strings.NewReader(c.body))
		if c.token != "" {
			r.Header.Set("Authorization", "Bearer "+c.token)
		}
		w := httptest.NewRecorder()
		s.ServeHTTP(w, r)
		_, got, _ := strings.Cut(strings.TrimSpace(out.String()[before:]), "msg=audit ")
		if c.want != "" {
			c.want += " request=" + w.Header().Get("X-Request-Id")
		}
		if diff := cmp.Diff(c.want, got); diff != "" {
			t.Errorf("%s %s (-want +got):\n%s", c.method, c.path, diff)
		}
	}
	for given, want := range map[string]string{"from-proxy/7": "from-proxy/7", "a b": "", strings.Repeat("x", 200): ""} {
		w := do(s, "POST", "/v1/submissions/kill/none", "", "X-Request-Id", given)
		if got := w.Header().Get("X-Request-Id"); got == "" || want != "" && got != want || want == "" && got == given {
			t.Errorf("got request id %q for %q, want %q, or a generated one if that is empty", got, given, want)
		}
	}
	for _, s := range []string{"hunter2", annsToken, bobsToken, secret} {
		if out.Contains(s) {
			t.Errorf("%s is in the log", s)
		}
	}
}

// watchedResponse calls a function before the response begins.
type watchedResponse struct {
	*httptest.ResponseRecorder
	before func()
}

func (w watchedResponse) WriteHeader(status int) {
	w.before()
	w.ResponseRecorder.WriteHeader(status)
}

// A response that is larger than net/http's buffer reaches the client before the handler returns.
func TestTheAuditLineIsWrittenBeforeTheResponse(t *testing.T) {
	var out logbuffer.Buffer
	s, err := New(testConfig(), newNode(), slog.New(slog.NewTextHandler(&out, nil)), nil)
	assert.NoError(t, err)
	defer s.Close()
	logged := false
	w := watchedResponse{httptest.NewRecorder(), func() { logged = out.Contains("msg=audit") }}
	s.ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/v1/submissions/create", strings.NewReader(minimal)))
	if !logged || strings.Count(out.String(), "msg=audit") != 1 {
		t.Errorf("logged before the response: %t, want true, and one audit line in:\n%s", logged, out.String())
	}
}

func TestABackupIsInTheAuditLog(t *testing.T) {
	out := new(logbuffer.Buffer)
	s, err := New(testConfig(), &adminNode{node: newNode(), text: "archive"}, slog.New(slog.NewTextHandler(out, nil)), nil)
	assert.NoError(t, err)
	defer s.Close()
	assert.Equal(t, "status", statusOf(s, "GET /v1/cluster/snapshot", ""), 200)
	assert.Equal(t, "it is logged", out.Contains(`msg=audit action="GET /v1/cluster/snapshot"`), true)
}

func TestTheAuditLineOfAQuotaNamesItsQueueOrUser(t *testing.T) {
	var out logbuffer.Buffer
	s, err := New(testConfig(), newNode(), slog.New(slog.NewTextHandler(&out, nil)), nil)
	assert.NoError(t, err)
	defer s.Close()
	for body, target := range map[string]string{`{"queue":"etl","cores":1}`: "etl", `{"user":"ann","cores":-1}`: "ann"} {
		do(s, "POST", "/v1/quotas", body)
		assert.Equal(t, "the target "+target+" is logged", out.Contains(`action="POST /v1/quotas" target=`+target), true)
	}
}
