package rest

import (
	"encoding/base64"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

const (
	annsToken = "anns-token-0123456789"
	bobsToken = "bobs-token-0123456789"
)

func tokenFile(t testing.TB, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "tokens")
	assert.NoError(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

func basic(name, password string) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(name+":"+password))
}

func TestStateChangesNeedAToken(t *testing.T) {
	cfg := testConfig()
	cfg.Auth.TokenFile = tokenFile(t, "# people\n\nann: "+annsToken+"\nbob:"+bobsToken+"\n")
	for name, c := range map[string]struct {
		header string
		status int
		user   string
	}{
		"none":                    {"", 401, ""},
		"bearer":                  {"Bearer " + annsToken, 200, "ann"},
		"bearer in small letters": {"bearer " + bobsToken, 200, "bob"},
		"wrong token":             {"Bearer " + annsToken + "x", 401, ""},
		"prefix of a token":       {"Bearer " + annsToken[:10], 401, ""},
		"empty bearer":            {"Bearer ", 401, ""},
		"basic":                   {basic("ann", annsToken), 200, "ann"},
		"basic with another name": {basic("ann", bobsToken+" "), 200, "bob"},
		"unknown scheme":          {"Digest x", 401, ""},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode()
			s := newServer(t, cfg, n)
			w := do(s, "POST", "/v1/submissions/create", minimal, "Authorization", c.header)
			if w.Code != c.status {
				t.Fatalf("status %d, want %d; body %s", w.Code, c.status, w.Body)
			}
			if c.status == 401 && (!strings.HasPrefix(w.Header().Get("WWW-Authenticate"), "Basic ") || !strings.Contains(w.Body.String(), "ErrorResponse")) {
				t.Errorf("got headers %v, body %s, want a Basic challenge and an ErrorResponse", w.Header(), w.Body)
			}
			if c.status == 200 && n.asked[0].User != c.user {
				t.Errorf("user %q, want %q", n.asked[0].User, c.user)
			}
			if w := do(s, "GET", "/v1/drivers", ""); w.Code != 200 {
				t.Errorf("a read without a token: status %d", w.Code)
			}
		})
	}
}

// A script gets no challenge, because the browser would ask for a password at once. Its page leads to the login instead.
func TestAPageLeadsToTheLogin(t *testing.T) {
	cfg := testConfig()
	cfg.Auth.TokenFile = tokenFile(t, "ann:"+annsToken)
	s := newServer(t, cfg, newNode())
	w := do(s, "GET", "/v1/drivers/a/logs", "", "X-Requested-With", "XMLHttpRequest")
	if got := w.Header().Values("WWW-Authenticate"); w.Code != 401 || len(got) != 1 || !strings.HasPrefix(got[0], "Bearer ") {
		t.Errorf("got status %d, %q, want 401 and only a Bearer challenge", w.Code, got)
	}
	pages := http.NewServeMux()
	pages.Handle("GET /login", s.Login())
	for _, c := range []struct {
		next, header string
		status       int
		location     string
	}{
		{"driver?id=a", "", 401, ""},
		{"driver?id=a", basic("ann", annsToken), 303, "./driver?id=a"},
		{"./", basic("ann", annsToken), 303, "./"},
		{"https://elsewhere.example/", basic("ann", annsToken), 400, ""},
		{"//elsewhere.example/", basic("ann", annsToken), 400, ""},
		{`\\elsewhere.example`, basic("ann", annsToken), 303, "./%5C%5Celsewhere.example"},
	} {
		w := do(pages, "GET", "/login?next="+url.QueryEscape(c.next), "", "Authorization", c.header)
		if got := w.Header().Get("Location"); w.Code != c.status || got != c.location {
			t.Errorf("%s with %q: got status %d, %q, want %d and %q", c.next, c.header, w.Code, got, c.status, c.location)
		}
		if asks := strings.HasPrefix(w.Header().Get("WWW-Authenticate"), "Basic "); asks != (w.Code == 401) {
			t.Errorf("%s: got status %d with %v, want a Basic challenge if and only if it is 401", c.next, w.Code, w.Header())
		}
	}
}

func TestTokensAreReadAgainWhenTheFileChanges(t *testing.T) {
	cfg := testConfig()
	cfg.Auth.TokenFile = tokenFile(t, "ann:"+annsToken)
	s := newServer(t, cfg, newNode())
	submit := func(token string) int {
		return do(s, "POST", "/v1/submissions/create", minimal, "Authorization", "Bearer "+token).Code
	}
	if got := submit(bobsToken); got != 401 {
		t.Fatalf("status %d before the change", got)
	}
	eventually(t, "the new token is accepted", func() bool {
		assert.NoError(t, os.WriteFile(cfg.Auth.TokenFile, []byte("bob:"+bobsToken+"\n"), 0o600))
		return submit(bobsToken) == 200
	})
	if got := submit(annsToken); got != 401 {
		t.Errorf("status %d for a token that was taken away", got)
	}
	assert.NoError(t, os.WriteFile(cfg.Auth.TokenFile, []byte("broken"), 0o600))
	eventually(t, "the broken file is noticed", func() bool { return s.TokenFileError(s.cfg.Auth.TokenFile) != nil })
	if got := submit(bobsToken); got != 200 {
		t.Errorf("status %d after the file was broken; the tokens must stay", got)
	}
}

// A file that changes while it is read may have the same size and time afterwards.
func TestATokenIsRevokedWhateverTheTimeOfItsFile(t *testing.T) {
	cfg := testConfig()
	cfg.Auth.TokenFile = tokenFile(t, "ann:"+annsToken)
	s := newServer(t, cfg, newNode())
	old, err := os.Stat(cfg.Auth.TokenFile)
	assert.NoError(t, err)
	assert.NoError(t, os.WriteFile(cfg.Auth.TokenFile, []byte("bob:"+bobsToken), 0o600))
	assert.NoError(t, os.Chtimes(cfg.Auth.TokenFile, old.ModTime(), old.ModTime()))
	eventually(t, "the old token is refused", func() bool {
		return do(s, "POST", "/v1/submissions/create", minimal, "Authorization", "Bearer "+annsToken).Code == 401
	})
}

func TestATokenMayContainCommentCharacters(t *testing.T) {
	cfg := testConfig()
	for _, token := range []string{"0123456789#abcdef", "#0123456789abcdef", "0123:456789:abcdef", "0123456789 abcdef", "correct horse #1 battery"} {
		cfg.Auth.TokenFile = tokenFile(t, "ann:"+token)
		if w := do(newServer(t, cfg, newNode()), "POST", "/v1/submissions/create", minimal, "Authorization", basic("ann", token)); w.Code != 200 {
			t.Errorf("%s: got status %d, want 200", token, w.Code)
		}
	}
}

func TestTokenFilesThatCannotBeUsedAreRefused(t *testing.T) {
	for _, content := range []string{"", "# none\n", "ann", "ann:short", ":" + annsToken, "ann:" + annsToken + " # laptop"} {
		cfg := testConfig()
		cfg.Auth.TokenFile = tokenFile(t, content)
		if _, err := New(cfg, newNode(), nil, nil); err == nil || strings.Contains(err.Error(), annsToken) {
			t.Errorf("%q: got error %v, want one that does not reveal the token", content, err)
		}
	}
	cfg := testConfig()
	cfg.Auth.TokenFile = filepath.Join(t.TempDir(), "none")
	if _, err := New(cfg, newNode(), nil, nil); err == nil {
		t.Error("a missing file is accepted")
	}
}

func TestNetworksDecideWhoIsServedAndWhoNeedsNoToken(t *testing.T) {
	cfg := testConfig()
	cfg.Auth.TokenFile = tokenFile(t, "ann:"+annsToken)
	cfg.Auth.AllowedNetworks = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8"), netip.MustParsePrefix("fd00::/8")}
	cfg.Auth.TrustedNetworks = []netip.Prefix{netip.MustParsePrefix("10.1.0.0/16")}
	s := newServer(t, cfg, newNode())
	for source, want := range map[string]int{
		"192.168.0.1:5": 403, "10.2.0.1:5": 401, "10.1.0.1:5": 200, "[::ffff:10.1.0.1]:5": 200, "[fd00::1]:5": 401, "[fe80::1%eth0]:5": 403, "x": 403,
	} {
		r := httptest.NewRequest(http.MethodPost, "/v1/submissions/create", strings.NewReader(minimal))
		r.RemoteAddr = source
		w := httptest.NewRecorder()
		s.ServeHTTP(w, r)
		if w.Code != want {
			t.Errorf("%s: status %d, want %d", source, w.Code, want)
		}
	}
}

func TestATrustedNetworkDoesNotMakeUpForAWrongToken(t *testing.T) {
	cfg := testConfig()
	cfg.Auth.TokenFile = tokenFile(t, "ann:"+annsToken)
	cfg.Auth.TrustedNetworks = []netip.Prefix{netip.MustParsePrefix("0.0.0.0/0")}
	s := newServer(t, cfg, newNode())
	for header, want := range map[string]int{"": 200, "Bearer " + annsToken: 200, "Bearer " + annsToken + "x": 401} {
		if w := do(s, "POST", "/v1/submissions/create", minimal, "Authorization", header); w.Code != want {
			t.Errorf("%q: status %d, want %d", header, w.Code, want)
		}
	}
}

func TestPagesOfOtherOriginsCannotSubmit(t *testing.T) {
	n := newNode()
	s := newServer(t, testConfig(), n)
	for _, header := range [][]string{
		{"Sec-Fetch-Site", "cross-site"}, {"Sec-Fetch-Site", "same-site"}, {"Origin", "https://elsewhere.example"}, {"Origin", "null"},
	} {
		for _, r := range s.routes {
			for method := range r.methods {
				if method == http.MethodGet || method == http.MethodHead {
					continue
				}
				w := do(s, method, strings.Replace(r.path, "{id}", "x", 1), minimal, append(header, "Content-Type", "text/plain")...)
				if w.Code != 403 || errorOf(t, w.Body.Bytes()).Outcome != notExecuted {
					t.Errorf("%s %s, %v: got %d %s, want 403 and not_executed", method, r.path, header, w.Code, w.Body)
				}
			}
		}
	}
	if len(n.asked) != 0 {
		t.Errorf("got %d submissions, want none", len(n.asked))
	}
	if w := do(s, "POST", "/v1/submissions/create", minimal, "Sec-Fetch-Site", "same-origin"); w.Code != 200 {
		t.Errorf("same origin: got status %d, want 200", w.Code)
	}
}

func TestAnUnauthenticatedPortMustBeAllowedExplicitly(t *testing.T) {
	withRoles := AuthConfig{CertificateRoles: map[string]fsm.Role{"*": fsm.RoleRead}}
	withCA := TLSConfig{CertFile: "c", KeyFile: "k", ClientCAFile: "a"}
	for name, c := range map[string]struct {
		cfg  Config
		want string
	}{
		"loopback":            {Config{Addr: "127.0.0.1:7077"}, ""},
		"loopback by name":    {Config{Addr: "localhost:7077"}, ""},
		"loopback of IPv6":    {Config{Addr: "[::1]:7077"}, ""},
		"all interfaces":      {Config{Addr: ":7077"}, "run commands"},
		"an address":          {Config{Addr: "10.0.0.1:7077"}, "run commands"},
		"tokens in the clear": {Config{Addr: ":7077", Auth: AuthConfig{TokenFile: "f"}}, "can read the tokens"},
		"meant to be so":      {Config{Addr: ":7077", Auth: AuthConfig{TokenFile: "f", AllowPlainHTTP: true}}, ""},
		"with tokens":         {Config{Addr: ":7077", Auth: AuthConfig{TokenFile: "f"}, TLS: TLSConfig{CertFile: "c", KeyFile: "k"}}, ""},
		"meant":               {Config{Addr: ":7077", Auth: AuthConfig{AllowUnauthenticated: true}}, ""},
		"with a client CA":    {Config{Addr: ":7077", TLS: withCA, Auth: withRoles}, ""},
		"no roles":            {Config{Addr: ":7077", TLS: withCA}, "--rest-client-role"},
		"TLS alone":           {Config{Addr: ":7077", TLS: TLSConfig{CertFile: "c", KeyFile: "k"}}, "run commands"},
		"no key":              {Config{Addr: "127.0.0.1:1", TLS: TLSConfig{CertFile: "c"}}, "key file"},
		"client CA alone":     {Config{Addr: "127.0.0.1:1", TLS: TLSConfig{ClientCAFile: "c"}}, "server certificate"},
		"only for metrics":    {Config{Addr: "127.0.0.1:1", Auth: AuthConfig{MetricsTokenFile: "f"}}, "protects nothing"},
		"one file for both":   {Config{Addr: "127.0.0.1:1", Auth: AuthConfig{TokenFile: "f", MetricsTokenFile: "f"}}, "a file of their own"},
		"no address":          {Config{}, "host:port"},
		"negative limit":      {Config{Addr: "127.0.0.1:1", Limits: Limits{MaxInFlight: -1}}, "MaxInFlight"},
	} {
		err := c.cfg.Validate()
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: error %v, want one with %q", name, err, c.want)
		}
	}
}

var anywhere = []netip.Prefix{netip.MustParsePrefix("0.0.0.0/0")}

var eventually = testutil.WaitUntil

func TestTheLoginLeadsOnlyToThePages(t *testing.T) {
	login := guarded(t).Login()
	for next, want := range map[string]int{"queues": 303, "mailto:a": 400, "//example.com": 400, "/other": 400, "%zz": 400} {
		assert.Equal(t, next, statusOf(login, "GET /login?next="+url.QueryEscape(next), "", "Authorization", "Bearer "+annsToken), want)
	}
	for _, next := range []string{"queues?a=b", "./queues?a=b"} {
		w := do(&struct{ http.Handler }{login}, "GET", "/login?next="+url.QueryEscape(next), "", "Authorization", "Bearer "+annsToken)
		assert.Equal(t, "the location for "+next, w.Header().Get("Location"), "./queues?a=b")
	}
}

func TestAServerIsNotCreatedForAnOpenPort(t *testing.T) {
	if s, err := New(Config{Addr: "0.0.0.0:0"}, newNode(), nil, nil); err == nil {
		s.Close()
		t.Error("a port without authentication was accepted")
	}
}

func TestAReaderInATrustedNetworkStaysAReader(t *testing.T) {
	var got query.Caller
	pages := guarded(t).GuardReads(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { got = query.CallerOf(r.Context()) }))
	r := httptest.NewRequest(http.MethodGet, "/", nil)
	r.RemoteAddr = "10.1.0.1:5"
	withCertificate(r, "read")
	pages.ServeHTTP(httptest.NewRecorder(), r)
	assert.Equal(t, "caller", got, query.Caller{User: "read", Role: fsm.RoleRead})
}

// A web page can make its own DNS name point to a node. The browser then takes the
// node for the page's own server, and lets the page read and send anything.
func TestUnknownHostNamesAreRefusedToPreventDNSRebinding(t *testing.T) {
	cfg := testConfig()
	cfg.Auth.HostNames = []string{"N1.example.", "balancer.example:80", "10.0.0.1:7177"}
	cfg.Auth.TokenFile = tokenFile(t, "ann:"+annsToken)
	cfg.Auth.TrustedNetworks = anywhere
	s := newServer(t, cfg, newNode())
	ask := func(method, host, path, token string) *httptest.ResponseRecorder {
		r := httptest.NewRequest(method, "http://"+host+path, strings.NewReader(minimal))
		r.Header.Set("Origin", "http://"+host)
		if token != "" {
			r.Header.Set("Authorization", "Bearer "+token)
		}
		w := httptest.NewRecorder()
		s.ServeHTTP(w, r)
		return w
	}
	for _, host := range []string{"rebound.example:7077", "rebound.example", "n1.example.rebound.example", "127.0.0.1.rebound.example", "localhost.rebound.example"} {
		for path, method := range map[string]string{
			"/v1/submissions/create": http.MethodPost, "/v1/drivers": http.MethodGet, "/v1/cluster/snapshot": http.MethodGet,
		} {
			w := ask(method, host, path, "")
			if w.Code != http.StatusForbidden || !strings.Contains(w.Body.String(), "--allow-host") {
				t.Errorf("%s %s%s: got %d %s, want 403 with %q", method, host, path, w.Code, w.Body, "--allow-host")
			}
		}
		if w := ask(http.MethodPost, host, "/v1/submissions/create", annsToken); w.Code != http.StatusOK {
			t.Errorf("%s with a token, which no such page has: status %d", host, w.Code)
		}
	}
	for _, host := range []string{"127.0.0.1:7077", "10.9.8.7", "localhost:7077", "[::1]:7077", "[::1]", "n1.example:7077", "N1.EXAMPLE", "n1.example.", "balancer.example"} {
		if w := ask(http.MethodPost, host, "/v1/submissions/create", ""); w.Code != http.StatusOK {
			t.Errorf("%s: got %d %s, want 200", host, w.Code, w.Body)
		}
	}
}
