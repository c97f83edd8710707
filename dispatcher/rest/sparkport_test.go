package rest

import (
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/logbuffer"
)

// sparkPort serves the port for spark-submit on loopback, for one trusted network.
// It returns its log and a function that sends a request with ann's token to it.
func sparkPort(t *testing.T, network string) (*Server, *logbuffer.Buffer, func(method, path, body string) (int, string)) {
	cfg := testConfig()
	cfg.Auth.TokenFile = tokenFile(t, "ann:"+annsToken)
	cfg.Auth.TrustedNetworks = []netip.Prefix{netip.MustParsePrefix(network)}
	var log logbuffer.Buffer
	s, err := New(cfg, newNode(), slog.New(slog.NewTextHandler(&log, nil)), nil)
	assert.NoError(t, err)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	assert.NoError(t, err)
	done := make(chan error, 1)
	go func() { done <- s.ServeSpark(ln) }()
	client := &http.Client{Transport: &http.Transport{}}
	t.Cleanup(func() {
		client.CloseIdleConnections()
		s.Close()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return s, &log, func(method, path, body string) (int, string) {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), method, "http://"+ln.Addr().String()+path, strings.NewReader(body))
		assert.NoError(t, err)
		r.Header.Set("Authorization", "Bearer "+annsToken)
		reply, err := client.Do(r)
		assert.NoError(t, err)
		defer reply.Body.Close()
		text, _ := io.ReadAll(reply.Body)
		return reply.StatusCode, string(text)
	}
}

// The port for spark-submit takes submissions, and refuses every other route of the
// server, even with a token: it has come over plain HTTP.
func TestTheSparkPortServesSubmissionsAndNothingElse(t *testing.T) {
	s, _, ask := sparkPort(t, "127.0.0.0/8")
	var created api.SubmissionResponse
	code, text := ask("POST", "/v1/submissions/create", minimal)
	if err := json.Unmarshal([]byte(text), &created); err != nil || !created.Success {
		t.Fatalf("submission: got %d %s, want success", code, text)
	}
	anns := do(s, "POST", "/v1/submissions/create", minimal, "Authorization", "Bearer "+annsToken)
	var hers api.SubmissionResponse
	if err := json.Unmarshal(anns.Body.Bytes(), &hers); err != nil || !hers.Success {
		t.Fatalf("ann's submission: got %s, want success", anns.Body)
	}
	for path, want := range map[string]int{
		"POST /v1/submissions/kill/" + hers.SubmissionID:    403, // only her credentials may
		"GET /v1/submissions/status/" + hers.SubmissionID:   200,
		"POST /v1/submissions/kill/" + created.SubmissionID: 200,
		"GET /v1/submissions/status/../../drivers":          403,
		"GET /v1/submissions/%2e%2e/drivers":                403,
		"GET /":                                             403,
	} {
		method, path, _ := strings.Cut(path, " ")
		if code, text := ask(method, path, ""); code != want {
			t.Errorf("%s %s: status %d, want %d: %s", method, path, code, want, text)
		}
	}
	refused := 0
	for _, r := range s.routes {
		for method := range r.methods {
			if r.spark {
				continue
			}
			refused++
			if code, text := ask(method, strings.Replace(r.path, "{id}", "x", 1), minimal); code != 403 {
				t.Errorf("%s %s: got %d %s, want 403", method, r.path, code, text)
			}
		}
	}
	if refused < 10 {
		t.Errorf("only %d routes were tried", refused)
	}
}

func TestTheSparkPortServesOnlyTrustedNetworks(t *testing.T) {
	_, log, ask := sparkPort(t, "10.0.0.0/8")
	for _, path := range []string{"POST /v1/submissions/create", "GET /v1/submissions/status/x", "GET /v1/drivers"} {
		method, path, _ := strings.Cut(path, " ")
		if code, text := ask(method, path, minimal); code != 403 {
			t.Errorf("%s: got %d %s, want 403", path, code, text)
		}
	}
	const want = `msg=audit action="POST /v1/submissions/create"`
	if text := log.String(); strings.Count(text, want) != 1 || !strings.Contains(text, "outcome=not_executed status=403") {
		t.Errorf("got the log %s, want one line with %q, refused with status 403", text, want)
	}
}
