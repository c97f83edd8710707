package admin

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestHealthExitCodeFollowsTheFrameworkState(t *testing.T) {
	for state, want := range map[string]int{
		`"SUBSCRIBED"`: cli.ExitOK, `"DISCONNECTED"`: cli.ExitFailed, `"DISCONNECTED", "refusesDrivers": true`: cli.ExitUnavailable,
	} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, `{"leader":"n1","nodes":[{"id":"n1","voter":true,"healthy":true}],"framework":{"id":"f","state":%s}}`, state)
		}))
		code, out := command(t, "cluster", "health", "--json", "--server", s.URL)
		s.Close()
		first, _, _ := strings.Cut(out, "\nError")
		var health struct{ Problems []string }
		if err := json.Unmarshal([]byte(first), &health); code != want || err != nil || health.Problems == nil {
			t.Errorf("%s: got exit code %d, %v, want %d and JSON with a list of problems:\n%s", state, code, err, want, out)
		}
	}
}

func TestHealthReportsAnOutageOnlyIfTheFullNodeVotes(t *testing.T) {
	for votes, want := range map[bool]int{true: cli.ExitUnavailable, false: cli.ExitFailed} {
		full := api.ClusterNode{ID: "n2", Voter: votes, Healthy: true, MemoryFull: true, Problem: "its memory is full"}
		cluster := api.Cluster{Leader: "n1", Nodes: []api.ClusterNode{{ID: "n1", Voter: true, Healthy: true}, full}}
		cluster.Framework.State = "SUBSCRIBED"
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(cluster) }))
		code, out := command(t, "cluster", "health", "--server", s.URL)
		s.Close()
		assert.Equal(t, fmt.Sprint("the exit code if it votes: ", votes), code, want)
		assert.Contains(t, out, "n2: its memory is full")
	}
}

func TestHealthNamesFailingAgentsWithoutFailing(t *testing.T) {
	cluster := api.Cluster{Leader: "n1", Nodes: []api.ClusterNode{{ID: "n1", Voter: true, Healthy: true}}}
	cluster.Framework.State = "SUBSCRIBED"
	for i := range 12 {
		agent := api.FailingAgent{Host: fmt.Sprint("a", i), Launches: 4, LastError: "no \x1b[2JDocker"}
		cluster.FailingAgents = append(cluster.FailingAgents, agent)
	}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(cluster) }))
	defer s.Close()
	code, out := command(t, "cluster", "health", "--server", s.URL)
	assert.Equal(t, "the exit code", code, cli.ExitOK)
	assert.Contains(t, out, "warning: agent a9: 4 launches in a row have failed", "Docker", "on 12 agents in all")
	assert.NotContains(t, out, "a10", "\x1b")
}

func TestHealthReportsADeadlockWithoutFailing(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"leader":"n1","nodes":[{"id":"n1","voter":true,"healthy":true}],"framework":{"state":"SUBSCRIBED"},
			"deadlocks":[{"drivers":["a","b"],"problem":"a and b wait","remedy":"kill b"}]}`)
	}))
	defer s.Close()
	code, out := command(t, "cluster", "health", "--server", s.URL)
	if code != cli.ExitOK || !strings.Contains(out, "deadlock: a and b wait; kill b") {
		t.Errorf("got exit code %d, want 0 and a report of the deadlock:\n%s", code, out)
	}
}

// Runbooks wait until all is well, which a full queue may prevent for days.
func TestHealthReportsAFullQueueWithoutFailing(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"leader":"n1","nodes":[{"id":"n1","voter":true,"healthy":true}],"framework":{"state":"SUBSCRIBED"},"queueFull":"7 drivers wait"}`)
	}))
	defer s.Close()
	code, out := command(t, "cluster", "health", "--server", s.URL)
	if code != cli.ExitOK || !strings.Contains(out, "queue full: 7 drivers wait") {
		t.Errorf("got exit code %d, want 0 with %q:\n%s", code, "queue full: 7 drivers wait", out)
	}
}

// Runbooks wait until all is well, while certificates are renewed, too.
func TestHealthFailsOnlyOnceACertificateHasExpired(t *testing.T) {
	for expires, want := range map[string]struct {
		code int
		line string
	}{
		"2999-01-01T00:00:00Z": {cli.ExitOK, "\nwarning: n1: renew it"},
		"2001-01-01T00:00:00Z": {cli.ExitFailed, "\nproblem: n1: renew it"},
	} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, `{"leader":"n1","nodes":[{"id":"n1","voter":true,"healthy":true}],"certificates":[{"node":"n1","file":"a","expires":%q,"warning":"renew it"},`+
				`{"node":"n1","file":"b","expires":"2999-01-01T00:00:00Z"}],"framework":{"state":"SUBSCRIBED"}}`, expires)
		}))
		code, out := command(t, "cluster", "health", "--server", s.URL)
		_, members := command(t, "cluster", "members", "--server", s.URL)
		s.Close()
		if strings.Contains(members, "certificate a has expired") != (want.code == cli.ExitFailed) {
			t.Errorf("%s: the members disagree with the health:\n%s", expires, members)
		}
		if code != want.code || strings.Count(out, "\n") != 2 || !strings.Contains(out, want.line) {
			t.Errorf("%s: got exit code %d, want %d and two lines with %q:\n%s", expires, code, want.code, want.line, out)
		}
	}
}

// A node can know the leader, but be unable to connect to it.
func TestHealthDoesNotOverstateAvailability(t *testing.T) {
	n1, n2, n3 := `{"id":"n1","voter":true,"healthy":true}`, `{"id":"n2","voter":true,"healthy":true}`, `{"id":"n3","voter":true,"healthy":true}`
	lost := strings.NewReplacer("true}", `false,"problem":"it has lost data","lastContact":"2026-12-01T12:00:00Z"}`)
	for name, c := range map[string]struct {
		cluster string
		reads   int
		code    int
		want    string
	}{
		"all is well": {`"leader":"n1","nodes":[` + n1 + "," + n2 + "," + n3 + "]", 200, cli.ExitOK, "can lose 1"},
		"one is gone": {`"leader":"n1","nodes":[` + n1 + "," + n2 + "," + lost.Replace(n3) + "]", 200, cli.ExitFailed, "can lose 0"},
		"the leader is cut off": {`"leader":"n1","nodes":[` + lost.Replace(n1) + "," + n2 + "," + n3 + "]",
			503, cli.ExitUnavailable, "the leader does not respond"},
		"most cannot write": {`"leader":"n1","nodes":[` + n1 + "," + lost.Replace(n2) + "," + lost.Replace(n3) + "]",
			200, cli.ExitUnavailable, "2 of the 3 voters"},
		"most have lost data": {`"leader":"","nodes":[` + n1 + "," + lost.Replace(n2) + "," + lost.Replace(n3) + "]",
			503, cli.ExitUnavailable, "cluster recover --help"},
		"time is the local time": {`"leader":"n1","nodes":[` + n1 + "," + n2 + "," + lost.Replace(n3) + "]",
			200, cli.ExitFailed, "(last contact 2026-12-01 15:00:00)"},
	} {
		t.Run(name, func(t *testing.T) {
			local := time.Local
			defer func() { time.Local = local }()
			time.Local = time.FixedZone("here", 3*60*60)
			s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path != "/v1/cluster" {
					w.WriteHeader(c.reads)
				}
				fmt.Fprintf(w, `{%s,"framework":{"state":"SUBSCRIBED"}}`, c.cluster)
			}))
			defer s.Close()
			code, out := command(t, "cluster", "health", "--server", s.URL, "--timeout", "-1s")
			if code != c.code || !strings.Contains(out, c.want) {
				t.Errorf("exit code %d, no %q in\n%s", code, c.want, out)
			}
		})
	}
}

func TestHealthWarnsOfExpiringTokensAndStillSucceeds(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"leader":"n1","framework":{"state":"SUBSCRIBED"},"nodes":[{"id":"n1","voter":true,"healthy":true}],"expiringTokens":[
			{"name":"ci","expires":"2030-01-02T03:04:00Z"},{"expires":"2020-01-02T03:04:00Z","expired":true}]}`)
	}))
	defer s.Close()
	code, out := command(t, "cluster", "health", "--server", s.URL)
	for _, want := range []string{"warning: token ci is in use and expires on 2030-01-02 03:04 UTC", "token renew",
		"warning: a token that is in use expired on 2020-01-02"} {
		if code != cli.ExitOK || !strings.Contains(out, want) {
			t.Errorf("got exit code %d and %q, want 0 and %q", code, out, want)
		}
	}
}

func TestHealthIgnoresWhatANodeCannotKnow(t *testing.T) {
	expired := []api.Certificate{{Node: "n2", Expires: time.Unix(1, 0), Warning: "it has expired"}}
	for name, cluster := range map[string]*api.Cluster{
		"the framework without a leader": {},
		"a node that is cut off":         {Leader: "n1", Problem: "it is cut off", Certificates: expired},
	} {
		problems, _ := healthFindings(cluster, nodeadmin.Health{})
		assert.Equal(t, name, strings.Join(problems, "; "), "")
	}
}
