package rest

import (
	"log/slog"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/logbuffer"
)

// auditedServer has the token annsToken, which belongs to root.
func auditedServer(t *testing.T, n *node, authReads bool) (*Server, *logbuffer.Buffer) {
	t.Helper()
	cfg := testConfig()
	cfg.Auth.TokenFile, cfg.Auth.Reads = tokenFile(t, "root:"+annsToken), authReads
	out := new(logbuffer.Buffer)
	s, err := New(cfg, n, slog.New(slog.NewTextHandler(out, nil)), nil)
	assert.NoError(t, err)
	t.Cleanup(func() { s.Close() })
	return s, out
}

// auditOf returns the audit lines that a function causes, from their message on.
func auditOf(out *logbuffer.Buffer, f func()) string {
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
