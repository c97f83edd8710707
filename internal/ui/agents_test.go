package ui

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// agents returns the list of n agents. Drivers run on the first, and each of the next ones has a trouble
// of its own. Mesos responds with err, too.
func (b *backend) agents(n int, err error) query.ListAgents {
	b.t.Helper()
	at := time.UnixMilli(testStart)
	room := func(cpus, mem float64) []mesosapi.Resource {
		return []mesosapi.Resource{{Name: "cpus", Role: "*", Total: 16, Used: cpus}, {Name: "disk", Role: "*", Total: 1e6},
			{Name: "mem", Role: "*", Total: 64 << 10, Used: mem}}
	}
	var all []mesosapi.Agent
	for i := range n {
		all = append(all, mesosapi.Agent{
			ID: fmt.Sprintf("11111111-2222-3333-4444-555555555555-S%d", i), Host: fmt.Sprintf("agent-%d.example", i),
			State: mesosapi.Active, Since: at,
			Attributes: map[string]any{"rack": string(rune('a' + i%3)), "os": "debian-12"}, Resources: room(12, 20000),
		})
	}
	if n > 5 {
		all[1].State = mesosapi.Draining
		all[2].Maintenance = mesosapi.Window{Begin: at.Add(time.Hour), End: at.Add(2 * time.Hour)}
		all[3].Resources = append(all[3].Resources, mesosapi.Resource{Name: "cpus", Role: "etl", Total: 8},
			mesosapi.Resource{Name: "gpus", Role: "*", Total: 2, Used: 1})
		all[5] = mesosapi.Agent{ID: all[5].ID, State: mesosapi.Unreachable, Since: at}
	}
	apps := func(*fsm.View) api.AppList {
		return api.AppList{Applications: []api.AppStatus{{ID: "notebook", State: api.AppRunning, Exclusions: []api.AppExclusion{
			{Host: "agent-4.example", Reason: "2 executors failed there"}, {Host: "*", Reason: api.DriverAway},
		}}}}
	}
	list := query.NewAgentList(query.AgentListConfig{
		Fetch: func(context.Context) ([]mesosapi.Agent, error) { return all, err },
		View:  b.state.View, Apps: apps, Clock: func() time.Time { return time.UnixMilli(b.nowMs) },
	})
	b.t.Cleanup(list.Stop)
	return list.Agents
}

func TestTheAgentsPageShowsFreeResourcesAndWhyTheyAreUnused(t *testing.T) {
	b := newBackend(t)
	ids := b.full()
	cfg := testConfig()
	assert.NotContains(t, getOK(t, b.pages(cfg), "/"), ">Agents<")
	if code, _ := get(t, b.pages(cfg), "/agents"); code != http.StatusNotFound {
		t.Errorf("without agents: got %d, want 404", code)
	}
	cfg.Agents = b.agents(120, nil)
	p := b.pages(cfg)
	page := getOK(t, p, "/agents")
	row := func(i int) string {
		return between(t, page, fmt.Sprintf(`<tr id="agent-11111111-2222-3333-4444-555555555555-S%d"`, i), "</tr>")
	}
	assert.Contains(t, page, ">Agents<", "120", `ACTIVE <b>117</b>`, `DRAINING <b>1</b>`, `EXCLUDED <b>1</b>`, "% in use", "Next →",
		`data-max-age="5000"`)
	assert.Contains(t, row(0), "<b>12</b> of 16 in use", "driver?id="+ids[fsm.DriverRunning], "3 drivers", "3 ours, 9 others, 4 free",
		"rack:a")
	assert.Contains(t, getOK(t, p, "/agents?q=agent-4.example"),
		`excluded by <a href="./app?id=notebook">notebook</a>: 2 executors failed there`)
	assert.Contains(t, getOK(t, p, "/agents?q=agent-2.example"),
		"maintenance planned from 2026-11-22 12:24:17 to 2026-11-22 13:24:17", "4 unavailable, 0 free")
	assert.Contains(t, getOK(t, p, "/agents?q=agent-3.example"), "8 cpus reserved for role etl", "GPUs: 1 of 2 free",
		"<b>12</b> of 24 in use", "8 unavailable, 4 free")
	assert.Contains(t, getOK(t, p, "/agents?q=S0"), "<details open>")
	assert.Contains(t, getOK(t, p, "/agents?state=UNREACHABLE"), "host unknown", "since")
	assert.Contains(t, getOK(t, p, "/agents?q=nowhere"), "No agents match")
	next := between(t, page, `<a rel="next" href="./`, `"`)
	assert.Contains(t, getOK(t, p, "/"+strings.ReplaceAll(next, "&amp;", "&")), "First", "Next →")
	for _, bad := range []string{"state=BROKEN", "cursor=%21", "q=" + strings.Repeat("x", 201)} {
		if code, body := get(t, p, "/agents?"+bad); code != http.StatusBadRequest || !strings.Contains(body, "All agents") {
			t.Errorf("%s: got %d, want 400 and a link to all agents:\n%s", bad, code, body)
		}
	}

	cfg.Agents = b.agents(0, errors.New("the Mesos master: connection refused"))
	assert.Contains(t, getOK(t, b.pages(cfg), "/agents"), "connection refused", "based on the cluster&#39;s log", ids[fsm.DriverRunning],
		"UNKNOWN")
}
