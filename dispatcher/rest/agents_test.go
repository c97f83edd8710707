package rest

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

func TestAgentsAreListedAndBadQueriesRefused(t *testing.T) {
	at := time.Unix(1, 0).UTC()
	cpus := []api.AgentResource{{Name: "cpus", Total: 4, Ours: 1, Free: 3}}
	task := []api.AgentTask{{App: "a", ID: "0", Name: "n", State: "RUNNING", Cores: 0.5, MemMiB: 512}}
	cfg := testConfig()
	cfg.Agents = func(_ context.Context, v url.Values) (api.AgentList, error) {
		if v.Get("state") == "BROKEN" {
			return api.AgentList{}, errors.New("unknown state")
		}
		return api.AgentList{
			Agents: []api.Agent{{State: api.AgentDown, Host: "h"}, {
				ID: "S1", Host: "h", State: api.AgentActive, Since: &at, Version: "1.11.0", Attributes: map[string]string{"rack": "a"}, Resources: cpus,
				Reserved: []api.Reservation{{Role: "etl", Name: "cpus", Total: 1}}, Maintenance: &api.Maintenance{Begin: at, End: &at},
				Exclusions: []api.HostExclusion{{App: "a", Until: &at, Reason: "r"}}, Drivers: task, Executors: task,
			}},
			AsOf: at, FromLog: true, Problem: "p", Role: "*", Matching: 2, Resources: cpus, States: map[string]int{"ACTIVE": 1}, Excluded: 1, NextCursor: "x",
		}, nil
	}
	s := newServer(t, cfg, newNode())
	if got := get[api.AgentList](t, s, "/v1/agents?q=rack:a&limit=2"); got.Agents[1].Drivers[0].ID != "0" {
		t.Errorf("got %+v, want driver 0 on the second agent", got)
	}
	for path, want := range map[string]string{"/v1/agents?state=BROKEN": "unknown state", "/v1/agents?rack=a": "unknown parameter 'rack'"} {
		if w := do(s, http.MethodGet, path, ""); w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), want) {
			t.Errorf("%s: got %d %s, want 400 with %q", path, w.Code, w.Body, want)
		}
	}
	if w := do(newServer(t, testConfig(), newNode()), http.MethodGet, "/v1/agents", ""); w.Code != http.StatusNotImplemented {
		t.Errorf("without agents: got %d, want 501", w.Code)
	}
}
