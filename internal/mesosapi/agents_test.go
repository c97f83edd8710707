package mesosapi

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// What a Mesos 1.11 says, shortened.
const (
	slavesReply = `{"slaves":[{"id":"S1","hostname":"a1","port":5051,"attributes":{"rack":"r1","n":5.0},"pid":"slave(1)@10.0.0.1:5051",
		"registered_time":1798085338.25,"resources":{"cpus":4.0,"ports":"[31000-31999]"},"active":true,"deactivated":false,"version":"1.11.0",
		"reserved_resources_full":{"etl":[{"name":"cpus","type":"SCALAR","scalar":{"value":2.0},"role":"etl","reservations":[{"type":"STATIC","role":"etl"}]}]},
		"unreserved_resources_full":[{"name":"cpus","type":"SCALAR","scalar":{"value":2.0},"role":"*"},
			{"name":"cpus","type":"SCALAR","scalar":{"value":9.0},"role":"*","revocable":{}},
			{"name":"ports","type":"RANGES","ranges":{"range":[{"begin":31000,"end":31999}]},"role":"*"}],
		"used_resources_full":[{"name":"cpus","type":"SCALAR","scalar":{"value":0.5},"role":"*","allocation_info":{"role":"spark"}},
			{"name":"cpus","type":"SCALAR","scalar":{"value":1.0},"role":"etl","reservations":[{"type":"STATIC","role":"etl"}],"allocation_info":{"role":"etl"}}],
		"offered_resources_full":[]}],"recovered_slaves":[]}`
	registryReply = `{"gone":{"slaves":[{"id":{"value":"S2"},"timestamp":{"nanoseconds":1798085338496698880}}]},
		"machines":{"machines":[{"info":{"id":{"hostname":"A1","ip":"10.0.0.1"},"mode":"DRAINING","unavailability":{"start":{"nanoseconds":1798088944000000000}}}},
			{"info":{"id":{"hostname":"a4","ip":"10.0.0.4"},"mode":"DOWN","unavailability":{"duration":{"nanoseconds":3600000000000},"start":{"nanoseconds":1798088944000000000}}}}]},
		"master":{"info":{"id":"0552f57c"}},"slaves":{"slaves":[{"info":{"id":{"value":"S1"}}}]},
		"unreachable":{"slaves":[{"deactivated":false,"id":{"value":"S3"},"timestamp":{"nanoseconds":1798085342274102016}},{"id":{"value":"S1"}}]}}`
)

// master answers as a Mesos master that requires the credentials spark:right, if secured.
func master(t *testing.T, secured bool, registry string) *Client {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, secret, _ := r.BasicAuth(); secured && user+":"+secret != "spark:right" {
			http.Error(w, "401 Unauthorized.", http.StatusUnauthorized)
			return
		}
		switch reply := map[string]string{"/slaves": slavesReply, "/registrar(1)/registry": registry}[r.URL.Path]; reply {
		case "":
			http.Error(w, "no", http.StatusForbidden)
		default:
			w.Write([]byte(reply))
		}
	}))
	t.Cleanup(server.Close)
	return &Client{Master: func() string { return server.URL + "/" }}
}

func TestAgentsListsActiveDownGoneAndUnreachableAgents(t *testing.T) {
	agents, err := master(t, false, registryReply).Agents(t.Context())
	if err != nil || len(agents) != 4 {
		t.Fatalf("Agents = %+v, %v, want 4 agents", agents, err)
	}
	slices.SortFunc(agents[1:], func(a, b Agent) int { return strings.Compare(a.ID, b.ID) })
	a, down, gone, lost := &agents[0], &agents[1], &agents[2], &agents[3]
	if a.State != Active || a.Host != "a1" || a.Attributes["rack"] != "r1" {
		t.Errorf("first agent = %+v, want it active on host a1 in rack r1", a)
	}
	if a.Since.UnixMilli() != 1798085338250 {
		t.Errorf("the agent is active since %d ms, want 1798085338250", a.Since.UnixMilli())
	}
	if a.Maintenance.Begin.Unix() != 1798088944 || !a.Maintenance.End.IsZero() {
		t.Errorf("maintenance = %+v, want it to begin at Unix time 1798088944 and have no end", a.Maintenance)
	}
	if want := []Resource{{"cpus", "*", 2, 0.5}, {"cpus", "etl", 2, 1}}; !slices.Equal(a.Resources, want) {
		t.Errorf("%v, want %v", a.Resources, want)
	}
	if down.State != Down || down.Host != "a4" || down.Maintenance.End.Sub(down.Maintenance.Begin) != time.Hour {
		t.Errorf("second agent = %+v, want host a4 down for an hour of maintenance", down)
	}
	if gone.State != Gone || gone.ID != "S2" {
		t.Errorf("third agent = %+v, want S2, gone", gone)
	}
	if lost.State != Unreachable || lost.ID != "S3" || lost.Since.UnixNano() != 1798085342274102016 {
		t.Errorf("fourth agent = %+v, want S3, unreachable since 1798085342274102016 ns", lost)
	}
}

// Mesos applies a window only to the agent that has both its host name and its IP address.
func TestMaintenanceWindowsOfOtherMachinesAreIgnored(t *testing.T) {
	for _, id := range []string{`{"hostname":"a1"}`, `{"ip":"10.0.0.1"}`, `{"hostname":"a1","ip":"10.0.0.2"}`} {
		agents, err := master(t, false, strings.Replace(registryReply, `{"hostname":"A1","ip":"10.0.0.1"}`, id, 1)).Agents(t.Context())
		if err != nil || agents[0].Maintenance != (Window{}) {
			t.Errorf("with a window for the machine %s, Agents = %+v, %v, want no maintenance on the first", id, agents, err)
		}
	}
}

func TestResourcesAreOpenToTheirRoleAndItsSubroles(t *testing.T) {
	for reserved, want := range map[string]bool{"*": true, "eng": true, "eng/spark": true, "eng/sp": false, "etl": false} {
		if r := (Resource{Role: reserved}); r.OpenTo("eng/spark") != want {
			t.Errorf("resource of role %s: OpenTo(eng/spark) = %t, want %t", reserved, !want, want)
		}
	}
}

func TestAgentsExplainsRefusedAndPartialResponses(t *testing.T) {
	creds := func(secret string) *mesosutil.Credentials {
		c, err := mesosutil.NewCredentials("spark", secret)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	for name, tc := range map[string]struct {
		secured     bool
		credentials *mesosutil.Credentials
		registry    string
		agents      int
		says        string
	}{
		"no credentials":   {true, nil, registryReply, 0, "set spark.mesos.principal and spark.mesos.secret"},
		"wrong secret":     {true, creds("wrong"), registryReply, 0, `refuses the secret of the principal "spark"`},
		"right secret":     {true, creds("right"), registryReply, 4, ""},
		"no registry":      {false, nil, "", 1, "the registry of the Mesos master: responded 403: no"},
		"no longer leader": {false, nil, "{}", 1, "no longer the leader"},
	} {
		c := master(t, tc.secured, tc.registry)
		c.Credentials = tc.credentials
		agents, err := c.Agents(t.Context())
		if len(agents) != tc.agents || (err == nil) != (tc.says == "") || err != nil && !strings.Contains(err.Error(), tc.says) {
			t.Errorf("%s: got %d agents and error %v, want %d and %q", name, len(agents), err, tc.agents, tc.says)
		}
	}
}

func TestWhatHiddenRolesUseIsNotShownAsFree(t *testing.T) {
	a := agentJSON{TotalSums: map[string]any{"cpus": 8.0}, UsedSums: map[string]any{"cpus": 6.0, "gpus": 1.0}}
	visible := []Resource{{"gpus", "*", 2, 0}, {"cpus", "*", 4, 1}, {"cpus", "eng", 4, 0}}
	a.addHiddenUse(visible)
	assert.Elements(t, "the resources", visible, []Resource{{"gpus", "*", 2, 0}, {"cpus", "*", 4, 4}, {"cpus", "eng", 4, 2}})
}

func TestARefinedReservationBelongsToItsInnermostRole(t *testing.T) {
	var resources []resourceJSON
	assert.NoError(t, json.Unmarshal([]byte(`[
		{"name": "cpus", "scalar": {"value": 1}, "reservations": [{"role": "eng"}]},
		{"name": "cpus", "scalar": {"value": 2}, "reservations": [{"role": "eng"}, {"role": "eng/a"}]}]`), &resources))
	var a Agent
	a.addScalars(resources, func(r *Resource) *float64 { return &r.Total })
	assert.Elements(t, "all resources", a.Resources, []Resource{{"cpus", "eng", 1, 0}, {"cpus", "eng/a", 2, 0}})
	assert.Elements(t, "the refined ones", a.Refined, []Resource{{"cpus", "eng/a", 2, 0}})
	assert.Equal(t, "a missing time is zero", nanoseconds{}.time().IsZero(), true)
}

func TestAnUnknownStateOfDrainingIsIgnored(t *testing.T) {
	var a agentJSON
	assert.NoError(t, json.Unmarshal([]byte(`{"active":true,"drain_info":{"state":"PAUSED"}}`), &a))
	assert.Equal(t, "the state", a.toAgent().State, Active)
}
