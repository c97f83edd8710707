package rest

import (
	"context"
	"encoding/json"
	"net/url"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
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
		{"quotas", `{"user":"ann","totalMemoryMiB":8796093022207}`, 200, ""},
		{"quotas", `{"queue":"etl","guaranteedMemoryMiB":8796093022208}`, 400, ""},
		{"quotas", `{"queue":"etl","guaranteedCores":-1}`, 400, ""},
		{"quotas", `{"queue":"etl","guaranteedMemoryMiB":-1}`, 400, ""},
		{"quotas", `{"queue":"etl","weight":-1}`, 400, ""},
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

func TestAQuotaThatCannotWorkGetsAWarning(t *testing.T) {
	n := newNode()
	n.set = fsm.CommandVersion
	n.apply("", fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "etl", GuaranteedMemMib: 2048}})
	cfg := testConfig()
	cfg.Agents = func(context.Context, query.Caller, url.Values) (api.AgentList, error) {
		return api.AgentList{Resources: []api.AgentResource{{Name: "mem", Total: 1024}}}, nil
	}
	s := newServer(t, cfg, acceptsQuotas{n})
	for body, want := range map[string]string{
		`{"queue":"etl","guaranteedMemoryMiB":2048}`: "guarantee",
		`{"queue":"etl","weight":2}`:                 query.SharesAreOff,
		`{"queue":"default","weight":0}`:             "",
		`{"user":"ann","running":1}`:                 "drivers have no user",
	} {
		var list api.QuotaList
		assert.NoError(t, json.Unmarshal(do(s, "POST", "/v1/quotas", body).Body.Bytes(), &list))
		assert.Equal(t, body+" has a warning", len(list.Warnings) > 0, want != "")
		assert.Contains(t, list.Warnings, want)
	}
	for _, q := range get[api.QueueList](t, s, "/v1/queues").Queues {
		assert.Equal(t, "the queue "+q.Name+" is flagged", q.GuaranteeProblem != "", q.Name == "etl")
	}
}
