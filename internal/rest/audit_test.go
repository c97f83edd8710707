package rest

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/logging"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func TestEachChangeIsInTheAuditLogWithoutSecrets(t *testing.T) {
	cfg := testConfig()
	cfg.Auth.TokenFile, cfg.Auth.TrustedNetworks = tokenFile(t, "root:"+annsToken), anywhere
	n := newNode()
	secret, err := n.CreateToken(t.Context(), &fsm.Token{Name: "ci", User: "ann", Role: "submit"}, 0)
	assert.NoError(t, err)
	var out testutil.LogBuffer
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
	var out testutil.LogBuffer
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
	out := new(testutil.LogBuffer)
	cfg := testConfig()
	cfg.Admin = &adminNode{text: "archive"}
	s, err := New(cfg, newNode(), slog.New(slog.NewTextHandler(out, nil)), nil)
	assert.NoError(t, err)
	defer s.Close()
	assert.Equal(t, "status", statusOf(s, "GET /v1/cluster/snapshot", ""), 200)
	assert.Equal(t, "it is logged", out.Contains(`msg=audit action="GET /v1/cluster/snapshot"`), true)
}

func TestTheAuditLineOfAQuotaNamesItsQueueOrUser(t *testing.T) {
	var out testutil.LogBuffer
	s, err := New(testConfig(), newNode(), slog.New(slog.NewTextHandler(&out, nil)), nil)
	assert.NoError(t, err)
	defer s.Close()
	for body, target := range map[string]string{`{"queue":"etl","cores":1}`: "etl", `{"user":"ann","cores":-1}`: "ann"} {
		do(s, "POST", "/v1/quotas", body)
		assert.Equal(t, "the target "+target+" is logged", out.Contains(`action="POST /v1/quotas" target=`+target), true)
	}
}

// auditedServer has the token annsToken, which belongs to root.
func auditedServer(t *testing.T, n *node, authReads bool) (*Server, *testutil.LogBuffer) {
	t.Helper()
	cfg := testConfig()
	cfg.Auth.TokenFile, cfg.Auth.AnonymousReads = tokenFile(t, "root:"+annsToken), !authReads
	out := new(testutil.LogBuffer)
	s, err := New(cfg, n, slog.New(slog.NewTextHandler(out, nil)), nil)
	assert.NoError(t, err)
	t.Cleanup(func() { s.Close() })
	return s, out
}

// auditOf returns the audit lines that a function causes, from their message on.
func auditOf(out *testutil.LogBuffer, f func()) string {
	before := len(out.String())
	f()
	return strings.TrimSpace(regexp.MustCompile(`(?m)^.*? msg=`).ReplaceAllString(out.String()[before:], ""))
}

func TestRejectedTokensAndRefusedDownloadsAreInTheAuditLog(t *testing.T) {
	n := newNode()
	revoked, err := n.CreateToken(t.Context(), &fsm.Token{Name: "old", Role: "read"}, 0)
	assert.NoError(t, err)
	assert.NoError(t, n.RevokeToken(t.Context(), "old", dispatcher.Request{}))
	s, out := auditedServer(t, n, true)
	pages := http.NewServeMux()
	pages.Handle("/", s.GuardReads(http.NotFoundHandler()))
	pages.Handle("/login", s.Login())
	hash := strings.Repeat("a", 64)
	const (
		nobody = ` user="" auth=none from=192.0.2.1:1234 outcome=not_executed status=`
		id     = ` request="a\"b"`
		token  = id + " kind=rejected_token"
		basic  = "Basic aHVudGVyMjpodW50ZXIy" // hunter2:hunter2
		wrong  = "Bearer " + bobsToken
	)
	for _, c := range []struct {
		to                     http.Handler
		request, sends, logged string
	}{
		{s, "GET /v1/drivers", wrong, `action="GET /v1/drivers" target=""` + nobody + "401" + token},
		{s, "GET /v1/drivers/" + revoked, "Bearer " + revoked, `action="GET /v1/drivers/{id}" target=""` + nobody + "401" + token},
		{s, "POST /v1/drivers/dry-run", basic, `action="POST /v1/drivers/dry-run" target=""` + nobody + "401" + token},
		{s, "hunter2 /v1/tokens", wrong, `action="other /v1/tokens" target=""` + nobody + "401" + token},
		{pages, "GET /hunter2", basic, `action="GET (pages)" target=""` + nobody + "401" + token},
		{pages, "GET /login", basic, `action="GET (login)" target=""` + nobody + "401" + token},
		{s, "GET /v1/files/" + hash, wrong, `action="GET /v1/files/{id}" target=` + hash + nobody + "401" + token},
		{s, "GET /v1/files/bundle/fetch?token=fetch_a.hunter2", "", `action="GET /v1/files/{id}/fetch" target=bundle` + nobody + "404" + token},
		{s, "GET /v1/files/hunter2", "", `action="GET /v1/files/{id}" target=""` + nobody + "401" + id + " kind=refused_download"},
		{s, "POST /v1/cluster/verify", wrong, `action="POST /v1/cluster/verify" target=""` + nobody + "401" + id},
		{s, "GET /v1/drivers", "", ""},
		{pages, "GET /", "", ""},
		{pages, "GET /", "Bearer " + annsToken, ""},
	} {
		method, path, _ := strings.Cut(c.request, " ")
		got := auditOf(out, func() { do(c.to, method, path, "", "Authorization", c.sends, "X-Request-Id", `a"b`) })
		want := c.logged
		if strings.Contains(want, " kind=") {
			want = "access " + want // scripts take every line with msg=audit for a change
		} else if want != "" {
			want = "audit " + want
		}
		assert.Equal(t, c.request, got, want)
	}
	for _, secret := range []string{"hunter2", "aHVudGVy", annsToken, bobsToken, revoked} {
		if out.Contains(secret) {
			t.Errorf("%s is in the log", secret)
		}
	}
}

func TestAWrongTokenIsInTheAuditLogEvenIfTheRequestNeedsNone(t *testing.T) {
	s, out := auditedServer(t, newNode(), false)
	got := auditOf(out, func() {
		w := do(s, "GET", "/v1/drivers", "", "Authorization", "Bearer "+bobsToken, "X-Request-Id", "1")
		assert.Equal(t, "status", w.Code, http.StatusOK)
	})
	assert.Equal(t, "line", got,
		`access action="GET /v1/drivers" target="" user="" auth=none from=192.0.2.1:1234 `+
			`outcome=token_ignored status=0 request=1 kind=rejected_token`)
}

func TestATokenOfTheFileInPlaceOfAnIDIsNotInTheAuditLog(t *testing.T) {
	s, out := auditedServer(t, newNode(), true)
	do(s, "DELETE", "/v1/tokens/"+annsToken, "", "Authorization", "Bearer "+annsToken)
	do(s, "POST", "/v1/submissions/kill/"+annsToken, "")
	assert.Equal(t, "lines", strings.Count(out.String(), "msg=audit"), 2)
	assert.Equal(t, "the token is in the log", out.Contains(annsToken), false)
}

func TestAStreamThatLosesItsTokenIsInTheAuditLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode()
		secret, err := n.CreateToken(t.Context(), &fsm.Token{Name: "ci", Role: "read"}, 0)
		assert.NoError(t, err)
		s, out := auditedServer(t, n, true)
		go do(s, "GET", "/v1/events", "", "Authorization", "Bearer "+secret)
		time.Sleep(time.Minute)
		assert.Equal(t, "lines while the token is valid", strings.Count(out.String(), "msg=access"), 0)
		assert.NoError(t, n.RevokeToken(t.Context(), "ci", dispatcher.Request{}))
		time.Sleep(time.Minute)
		assert.Equal(t, "lines after the revocation", strings.Count(out.String(), "kind=rejected_token"), 1)
	})
}

func TestAFloodIsCountedAndHidesNoOtherAuditLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, out := auditedServer(t, newNode(), true)
		flood := func(requests int) {
			for range requests {
				do(s, "GET", "/v1/drivers", "", "Authorization", "Bearer "+bobsToken)
			}
		}
		written := func() int { return strings.Count(out.String(), "kind=rejected_token") }
		omitted := func() (sum int) {
			for _, m := range regexp.MustCompile(`msg=access kind=omitted of=rejected_token lines=(\d+)`).FindAllStringSubmatch(out.String(), -1) {
				lines, _ := strconv.Atoi(m[1])
				sum += lines
			}
			return sum
		}
		flood(500)
		assert.Equal(t, "lines of a burst", written(), 100)
		do(s, "GET", "/v1/files/x", "")
		do(s, "POST", "/v1/submissions/create", minimal, "Authorization", "Bearer "+annsToken)
		assert.Equal(t, "the download is logged", out.Contains("kind=refused_download"), true)
		assert.Equal(t, "the change is logged", out.Contains("outcome=done"), true)

		time.Sleep(11 * time.Second) // no later request is needed
		assert.Equal(t, "omitted lines", omitted(), 400)

		for range 60 {
			flood(50)
			time.Sleep(time.Second)
		}
		flood(50)
		assert.NoError(t, s.Close())
		assert.Equal(t, "lines after 71 seconds", written(), 171)
		assert.Equal(t, "written and omitted lines", written()+omitted(), 500+61*50)
		if summaries := strings.Count(out.String(), "kind=omitted"); summaries > 8 {
			t.Errorf("got %d summaries, want at most one in ten seconds, and one at the end", summaries)
		}
	})
}

// blockedAuditLog is a log in which the lines of changes wait until resumed is closed.
type blockedAuditLog struct {
	slog.Handler
	resumed chan struct{}
}

func (l blockedAuditLog) Handle(ctx context.Context, r slog.Record) error {
	if r.Message == logging.AuditChange {
		<-l.resumed
	}
	return l.Handler.Handle(ctx, r)
}

func TestChangesThatWaitForTheLogAreLimitedAndLeaveRoomForReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out testutil.LogBuffer
		log := blockedAuditLog{slog.NewTextHandler(&out, nil), make(chan struct{})}
		n, cfg := newNode(), testConfig()
		cfg.Limits.MaxInFlight = 4
		s, err := New(cfg, n, slog.New(log), nil)
		assert.NoError(t, err)
		defer s.Close()
		var succeeded, aborted atomic.Int32
		submit := func() {
			go func() {
				defer func() {
					if p := recover(); p != nil {
						assert.Equal[any](t, "panic", p, http.ErrAbortHandler)
						aborted.Add(1)
					}
				}()
				if statusOf(s, "POST /v1/submissions/create", minimal) == http.StatusOK {
					succeeded.Add(1)
				}
			}()
			synctest.Wait()
		}
		const burst = maxAuditBacklog + 10
		for range burst {
			submit()
		}
		assert.Equal(t, "requests of a burst that were aborted", aborted.Load(), 0)
		time.Sleep(time.Second)
		before := n.state.View().Index()
		submit()
		assert.Equal(t, "later requests that were aborted", aborted.Load(), 1)
		assert.Equal(t, "the index of the latest command", n.state.View().Index(), before)
		assert.Equal(t, "the status of a read", statusOf(s, "GET /v1/drivers", ""), http.StatusOK)
		assert.Equal(t, "responses while the log is blocked", succeeded.Load(), 0)

		close(log.resumed)
		synctest.Wait()
		submit()
		assert.Equal(t, "responses", succeeded.Load(), burst+1)
		assert.Equal(t, "audit lines", strings.Count(out.String(), "msg=audit"), burst+1)
		assert.Equal(t, "slots in use", s.inFlight.InUse(), 0)
	})
}

func TestTheResponseToAChangeHoldsASlot(t *testing.T) {
	s, held := newServer(t, testConfig(), newNode()), 0
	w := watchedResponse{httptest.NewRecorder(), func() { held = s.inFlight.InUse() }}
	s.ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/v1/submissions/create", strings.NewReader(minimal)))
	assert.Equal(t, "slots in use", held, 1)
}

func TestADryRunIsNotRecordedAsAChange(t *testing.T) {
	const period = `"from":"2023-01-01T00:00:00Z","to":"2023-01-01T02:00:00Z"`
	for path, fields := range map[string]string{importPath: `"frameworkId":"fw"`, "/v1/schedules/s/backfill": period} {
		for dryRun, outcome := range map[string]string{"true": "outcome=not_executed", "false": "outcome=done"} {
			n := &importing{node: newNode()}
			n.scheduleOf(t, "")
			var out testutil.LogBuffer
			s, err := New(testConfig(), n, slog.New(slog.NewTextHandler(&out, nil)), nil)
			assert.NoError(t, err)
			t.Cleanup(func() { s.Close() })
			do(s, "POST", path, `{`+fields+`,"dryRun":`+dryRun+`}`)
			assert.Equal(t, "events in the journal after "+path+" with dryRun "+dryRun, n.events > 0, path == importPath && dryRun == "false")
			assert.Contains(t, out.String(), outcome+" status=20")
		}
	}
}
