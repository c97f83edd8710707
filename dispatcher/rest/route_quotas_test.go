package rest

import (
	"context"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// acceptsQuotas accepts every change without storing it.
type acceptsQuotas struct{ *node }

func (acceptsQuotas) SetQuota(context.Context, api.QuotaChange, dispatcher.Request) error { return nil }

func TestUnknownUsersGetAWarningAndOverflowsAreRefused(t *testing.T) {
	cfg := testConfig()
	cfg.Auth.TokenFile = tokenFile(t, "root:"+annsToken)
	s := newServer(t, cfg, acceptsQuotas{newNode()})
	for _, c := range []struct {
		path, body string
		status     int
		warning    string
	}{
		{"tokens", `{"name":"ci","role":"submit","user":"ann"}`, 201, ""},
		{"tokens", `{"name":"x","role":"submit","durationMs":9223372036854775807}`, 400, ""},
		{"quotas", `{"user":"ann","totalMemoryMiB":9223372036854775807}`, 400, ""},
		{"quotas", `{"user":"*","running":1}`, 200, ""},
		{"quotas", `{"queue":"default","allowedUsers":["ann","root"]}`, 200, ""},
		{"quotas", `{"queue":"default","allowedUsers":["ann","rot"]}`, 200, `user \"rot\"`},
		{"quotas", `{"user":"anne","running":1}`, 200, "check the spelling"},
		{"quotas", `{"user":"ci","running":1}`, 200, `belongs to \"ann\"`},
	} {
		w := do(s, "POST", "/v1/"+c.path, c.body, "Authorization", "Bearer "+annsToken)
		_, warning, warned := strings.Cut(w.Body.String(), "no token belongs")
		if w.Code != c.status || warned != (c.warning != "") || !strings.Contains(warning, c.warning) {
			t.Errorf("%s: got %d %s, want %d with the warning %q", c.body, w.Code, w.Body, c.status, c.warning)
		}
	}
}
