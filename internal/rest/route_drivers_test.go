package rest

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/specpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func get[T any](t *testing.T, s http.Handler, path string) T {
	t.Helper()
	var v T
	w := do(s, "GET", path, "")
	if w.Code != 200 {
		t.Fatalf("%s: got %d %s, want 200", path, w.Code, w.Body)
	}
	if err := json.Unmarshal(w.Body.Bytes(), &v); err != nil {
		t.Fatalf("decode the response to %s: %v", path, err)
	}
	return v
}

func (n *node) submitNamed(name, queue string) string {
	return n.apply("", fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{
		IdPrefix: "driver-20261122112319-", Name: name, MainClass: "org.example." + name, Queue: queue, User: "ann",
	}).DriverId
}

func names(l api.DriverList) (out []string) {
	for _, d := range l.Drivers {
		out = append(out, d.Name)
	}
	return out
}

func TestDriversAreListedLatestFirstAndFiltered(t *testing.T) {
	n := newNode()
	n.submitNamed("A", "")
	b := n.submitNamed("B", "gold")
	n.submitNamed("C", "gold")
	n.launchDriver(b, &fsm.Status{State: int32(fsmpb.TaskRunning)})
	s := newServer(t, testConfig(), n)
	for query, want := range map[string][]string{
		"":                                {"C", "B", "A"},
		"?state=RUNNING":                  {"B"},
		"?state=running,queued":           {"C", "B", "A"},
		"?state=queued&state=killed":      {"C", "A"},
		"?queue=gold":                     {"C", "B"},
		"?queue=default":                  {"A"},
		"?name=B":                         {"B"},
		"?user=ann":                       {"C", "B", "A"},
		"?user=an":                        nil,
		"?stuck=true":                     {"C", "A"}, // since 2023
		"?stuck=true&state=running":       nil,
		"?q=EXAMPLE.c":                    {"C"},
		"?q=ann":                          {"C", "B", "A"},
		"?q=nothing":                      nil,
		"?since=2023-11-14T22:13:23Z":     {"C", "B"},
		"?until=1700000003000":            {"A"},
		"?limit=2":                        {"C", "B"},
		"?queue=gold&state=queued&q=driv": {"C"},
	} {
		if diff := cmp.Diff(want, names(get[api.DriverList](t, s, "/v1/drivers"+query))); diff != "" {
			t.Errorf("%s (-want +got):\n%s", query, diff)
		}
	}
	list := get[api.DriverList](t, s, "/v1/drivers/")
	assert.Equal(t, "Counts", list.Counts, api.Counts{Waiting: 2, Active: 1})
	assert.Equal(t, "Index", list.Index, n.state.Index())
	assert.Equal(t, "Change+1", list.Change+1, n.state.Feed().Next())
}

func TestDriversAreFoundByLabelAndCause(t *testing.T) {
	n := newNode()
	s := newServer(t, testConfig(), n)
	for _, labels := range []string{`team:etl,path:a\:b`, "team:etl,env:prod", `env:etl,a\,b:c`} {
		spec, err := proto.Marshal(&specpb.Spec{Properties: []*specpb.KeyValue{{Key: "spark.mesos.driver.labels", Value: labels}}})
		if err != nil {
			t.Fatal(err)
		}
		n.apply("", fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: "driver-", Name: labels, Spec: spec})
	}
	failed := n.submitNamed("F", "")
	n.launchDriver(failed, &fsm.Status{State: int32(fsmpb.TaskFailed), Message: "no disk 7 on sda"})
	for query, want := range map[string]int{
		"?label=team:etl": 2, "?label=team": 2, "?label=team:etl&label=env": 1, "?label=team:etl,+env:prod": 1, "?label=a%5C,b:c": 1, "?label=path:a:b": 1, "?label=etl": 0, "?label=tea": 0, "?label=env:prod&label=path": 0,
		"?cause=no+disk+5+on+sda": 1, "?cause=no+disk": 0, "?cause=no+disk+%E2%80%A6+on+sda&user=ann": 1,
	} {
		if got := get[api.DriverList](t, s, "/v1/drivers"+query).Drivers; len(got) != want {
			t.Errorf("%s: got %d drivers, want %d: %+v", query, len(got), want, got)
		}
	}
	if got := get[api.Driver](t, s, "/v1/drivers/"+failed); got.Cause != "no disk … on sda" {
		t.Errorf("got %q, want %q", got.Cause, "no disk … on sda")
	}
}

func TestQueuesAreListedByPriority(t *testing.T) {
	cfg, n := testConfig(), newNode()
	cfg.Queues = map[string]float64{"urgent": 5, "later": -1}
	s := newServer(t, cfg, n)
	n.submitNamed("a", "later")
	n.submitNamed("b", "later")
	got := get[api.QueueList](t, s, "/v1/queues")
	if len(got.Queues) != 3 {
		t.Fatalf("got %+v, want 3 queues", got)
	}
	if q := got.Queues; q[0].Name != "urgent" || q[0].WaitingSince != nil || q[1].Name != "default" || q[2].Waiting != 2 || q[2].WaitingSince == nil {
		t.Errorf("got %+v, want urgent with nothing waiting, default, and a queue with 2 waiting drivers", q)
	}
}

func TestAListSaysWhatItsDriversWaitFor(t *testing.T) {
	n := newNode()
	n.launchDriver(n.submitNamed("A", ""), &fsm.Status{State: int32(fsmpb.TaskRunning)})
	n.submitNamed("B", "")
	s := newServer(t, testConfig(), n)
	for query, want := range map[string]string{"": "", "?why=true": testPlacement().Reason} {
		got := get[api.DriverList](t, s, "/v1/drivers"+query).Drivers
		if got[0].Reason != want || got[1].Reason != "" {
			t.Errorf("%s: got %+v, want the reason %q for the first driver only", query, got, want)
		}
	}
}

func TestWrongListParametersAreNamed(t *testing.T) {
	s := newServer(t, testConfig(), newNode())
	for _, query := range []string{
		"state=BUSY", "limit=0", "limit=1001", "limit=x", "since=yesterday", "until=x", "cursor=%21", "cursor=AQ", "cursor=AgE", "why=x", "sort=name",
	} {
		name, _, _ := strings.Cut(query, "=")
		if w := do(s, "GET", "/v1/drivers?"+query, ""); w.Code != 400 || !strings.Contains(w.Body.String(), name) {
			t.Errorf("%s: got %d %s, want 400 with %q", query, w.Code, w.Body, name)
		}
	}
}

func TestADriverIsShownWithAllItsAttempts(t *testing.T) {
	n := newNode()
	id := n.apply("", fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{
		IdPrefix: "d-", Name: "n", Supervise: true, Spec: []byte("app.jar\na\nb"),
	}).DriverId
	n.launchDriver(id, &fsm.Status{
		State: int32(fsmpb.TaskFailed), Message: "exit 1", HasReason: true, Reason: 11, HasSource: true, Source: 1, Timestamp: 1700000000.5,
	})
	s := newServer(t, testConfig(), n)
	d := get[api.Driver](t, s, "/v1/drivers/"+id)
	if d.State != "RETRYING" || d.SparkState != "RETRYING" || d.AttemptCount != 1 || d.NextRetryAt == nil || len(d.Attempts) != 1 {
		t.Fatalf("got driver %+v, want it RETRYING after one attempt, with the time of the next", d)
	}
	a := d.Attempts[0]
	assert.Equal(t, "TaskID", a.TaskID, id)
	assert.Equal(t, "AgentID", a.AgentID, "agent-1")
	if a.LaunchedAt == nil {
		t.Error("LaunchedAt = nil, want it set")
	}
	if a.EndedAt == nil {
		t.Error("EndedAt = nil, want it set")
	}
	if a.Status == nil {
		t.Error("Status = nil, want it set")
	}
	assert.Equal(t, "Reason", a.Reason, "Mesos lost agent agent.example: exit 1")
	st := d.LastStatus
	assert.Equal(t, "State", st.State, "TASK_FAILED")
	assert.Equal(t, "Reason", st.Reason, "REASON_AGENT_REMOVED")
	assert.Equal(t, "Source", st.Source, "SOURCE_AGENT")
	assert.Equal(t, "At.UnixMilli", st.At.UnixMilli(), 1700000000500)
	if diff := cmp.Diff([]string{"a", "b"}, d.AppArgs); diff != "" || d.AppResource != "app.jar" || d.Environment == nil {
		t.Errorf("description: got %+v, want app.jar with the arguments a and b, and an environment", d)
	}
	for path, want := range map[string]int{"/v1/drivers/none": 404, "/v1/drivers/a/b": 404, "/v1/driversx": 468} {
		if w := do(s, "GET", path, ""); w.Code != want {
			t.Errorf("%s: status %d, want %d", path, w.Code, want)
		}
	}
}

func TestTheClusterIsShownWithoutALeaderToo(t *testing.T) {
	n := newNode()
	n.fail(fmt.Errorf("no leader"))
	n.leader = ""
	c := get[api.Cluster](t, newServer(t, testConfig(), n), "/v1/cluster")
	if c.Leader != "" || len(c.Nodes) != 1 || !c.Nodes[0].Voter {
		t.Errorf("got cluster %+v, want one voter and no leader", c)
	}
}

func TestADriverLinksToTheHistoryServerOnceItHasEnded(t *testing.T) {
	n, cfg := newNode(), testConfig()
	cfg.HistoryServerURL = "https://history/"
	id := n.submitNamed("a", "")
	n.launchDriver(id, running())
	s := newServer(t, cfg, n)
	link := `"https://history/history/fw-` + id + `"`
	if got := do(s, "GET", "/v1/drivers/"+id, "").Body.String(); strings.Contains(got, link) {
		t.Errorf("while it runs: got %s, want no link", got)
	}
	n.end(id, fsmpb.TaskFinished)
	if got := do(s, "GET", "/v1/drivers/"+id, "").Body.String(); !strings.Contains(got, link) {
		t.Errorf("got %s, want %s", got, link)
	}
}

func TestADamagedCursorDoesNotRestartTheList(t *testing.T) {
	expect(t, newNode(), []expectation{
		{"GET", "/v1/drivers?cursor=" + encodeCursor(0), "", 400, "invalid cursor"},
		{"GET", "/v1/drivers?cursor=" + encodeCursor(1) + "B", "", 400, "invalid cursor"},
	})
}

func TestOnlyAStaleListOfStuckDriversDoesWithoutTheLeader(t *testing.T) {
	n := newNode()
	n.submitNamed("A", "")
	n.impossibleErr = context.DeadlineExceeded
	s := newServer(t, testConfig(), n)
	assert.Equal(t, "the status", do(s, "GET", "/v1/drivers?stuck=true", "").Code, http.StatusServiceUnavailable)
	assert.Equal(t, "stale drivers", len(get[api.DriverList](t, s, "/v1/drivers?stuck=true&consistency=stale").Drivers), 1)
}

func TestAListWithAPeriodSearchesTheHistoryAndSaysIfThatIsIncomplete(t *testing.T) {
	n := newNode()
	n.set = fsm.CommandVersion
	n.apply("", fsmpb.NumberSetPolicy, &fsm.Policy{MaxDrivers: 9, RetainedDrivers: 1, DedupWindow: 10, HistoryMib: 1})
	s := newServer(t, testConfig(), n)
	end := func(name string) {
		n.apply("", fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: n.submitNamed(name, "")})
	}
	list := func(query string) string { return do(s, "GET", "/v1/drivers?name=first"+query, "").Body.String() }
	end("first")
	end("second")
	assert.NotContains(t, list(""), `"first"`)
	assert.Contains(t, list("&since=2023-11-14"), `"first"`, `"forgotten"`)
	assert.NotContains(t, list("&since=2023-11-14"), "completeSince")
	for range 3000 {
		end("later")
	}
	assert.Contains(t, list("&since=2023-11-14"), "completeSince")
}

func TestAnOutcomeSaysWhyItCannotBeResubmittedAndHasNoOutput(t *testing.T) {
	n := newNode()
	n.set = fsm.CommandVersion
	n.apply("", fsmpb.NumberSetPolicy, &fsm.Policy{MaxDrivers: 9, RetainedDrivers: 1, DedupWindow: 10})
	first := n.submitNamed("first", "")
	n.apply("", fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: first})
	n.apply("", fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: n.submitNamed("second", "")})
	expect(t, n, []expectation{
		{"POST", "/v1/drivers/" + first + "/resubmit", "", 404, "cannot be resubmitted"},
		{"GET", "/v1/drivers/" + first + "/logs", "", 404, "Only the outcome"},
		{"POST", "/v1/drivers/unknown/resubmit", "", 404, "No driver has this id"},
	})
}
