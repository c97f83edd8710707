package node

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/rest"
)

func TestWebActionsNeedTheProtectionOfTheRESTPort(t *testing.T) {
	for _, c := range []struct {
		addr string
		auth rest.AuthConfig
		want bool
	}{
		{"127.0.0.1:8081", rest.AuthConfig{}, true},
		{"0.0.0.0:8081", rest.AuthConfig{}, false},
		{"0.0.0.0:8081", rest.AuthConfig{TokenFile: "tokens"}, false},
		{"0.0.0.0:8081", rest.AuthConfig{TokenFile: "tokens", AllowPlainHTTP: true}, true},
		{"0.0.0.0:8081", rest.AuthConfig{AllowUnauthenticated: true}, true},
	} {
		cfg := Config{WebUIAddr: c.addr, REST: rest.Config{Addr: "127.0.0.1:7077", Auth: c.auth}}
		if got := cfg.webActionsAllowed(); got != c.want {
			t.Errorf("%s with %+v: got %t, want %v", c.addr, c.auth, got, c.want)
		}
	}
}

// Without HTTPS, the web UI takes the cluster's tokens, although it has no client CA.
func TestATokenForMetricsDoesNotTurnWebActionsOff(t *testing.T) {
	cfg := Config{WebUIAddr: "127.0.0.1:8081", REST: rest.Config{
		TLS:  rest.TLSConfig{CertFile: "cert", KeyFile: "key", ClientCAFile: "ca"},
		Auth: rest.AuthConfig{MetricsTokenFile: "metrics"},
	}}
	if !cfg.webActionsAllowed() {
		t.Error("the web UI has no actions")
	}
}
