package rest

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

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
