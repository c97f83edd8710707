package ui

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// hosted are the applications of a test; each has all executors.
type hosted struct {
	apps      []api.AppStatus
	executors []api.AppExecutor
}

func (h hosted) Apps(*fsm.View) api.AppList {
	return api.AppList{Applications: append([]api.AppStatus(nil), h.apps...)}
}

func (h hosted) App(_ *fsm.View, id string) (api.AppStatus, error) {
	for _, a := range h.apps {
		if a.ID == id {
			return a, nil
		}
	}
	return api.AppStatus{}, &fsm.RefusedError{Code: fsm.CodeNotFound}
}

func (h hosted) Executors(*fsm.View, string) (api.AppExecutors, error) {
	return api.AppExecutors{Executors: append([]api.AppExecutor(nil), h.executors...)}, nil
}

func someApps() hosted {
	at := time.UnixMilli(testStart)
	two := []api.ProfileTotal{{Total: 2}}
	return hosted{
		apps: []api.AppStatus{
			{ID: "starving", Name: "notebook", State: api.AppRunning, RegisteredAt: at, Totals: two, Problem: "all agents are excluded"},
			{ID: "served", ApplicationID: "fw-1", Name: "etl", WebUIURL: "http://h:4040", State: api.AppRunning, RegisteredAt: at, Totals: two, Live: 2, Running: 2, Cores: 8},
			{ID: "over", Name: "old", HistoryURL: "http://h/history/fw-0", State: api.AppStopped, Reason: "stopped on request of ann", RegisteredAt: at, StoppedAt: &at},
		},
		executors: []api.AppExecutor{
			{ID: "0", State: "FAILED", AgentID: "a1", Host: "h1", Cores: 4, MemMiB: 1408, LaunchedAt: at, EndedAt: &at, Reason: "Command exited with status 137"},
			{ID: "1", State: "RUNNING", AgentID: "a2", Host: "h2", Cores: 4, MemMiB: 1408, LaunchedAt: at, RunningAt: &at},
		},
	}
}

func TestAnApplicationWithoutExecutorsComesFirstAndSaysWhy(t *testing.T) {
	b := newBackend(t)
	b.waiting = &api.Placement{Reason: "0 of 3 agents have 8 cpus free"}
	cfg := testConfig()
	assert.NotContains(t, getOK(t, b.pages(cfg), "/"), "Applications")
	cfg.Applications = someApps()
	p := b.pages(cfg)
	list := getOK(t, p, "/apps")
	if first, second, third := strings.Index(list, "app?id=starving"), strings.Index(list, "app?id=served"), strings.Index(list, "app?id=over"); first < 0 || first > second || second > third {
		t.Errorf("got starving, served and over at offsets %d, %d and %d, want them in this order", first, second, third)
	}
	assert.Contains(t, list, "0 of 2 executors running: all agents are excluded", "2 of 2 executors running", "stopped on request of ann")
	assert.NotContains(t, getOK(t, p, "/apps?q=ETL"), "starving")

	assert.Contains(t, getOK(t, p, "/app?id=starving"), "Waiting for executors: <span>0 of 3 agents have 8 cpus free")
	page := getOK(t, p, "/app?id=served")
	assert.NotContains(t, page, "Waiting for executors")
	assert.Contains(t, page, `href="http://h:4040"`)
	assert.Contains(t, getOK(t, p, "/app?id=over"), `href="http://h/history/fw-0"`)
	assert.Contains(t, page, `href="./app?executor=1&amp;id=served#output"`, "Command exited with status 137")
	if strings.Index(page, ">h2<") > strings.Index(page, ">h1<") {
		t.Error("an executor that has ended comes before one that runs")
	}
	assert.NotContains(t, page, "/logs")
	assert.Contains(t, getOK(t, p, "/app?id=served&executor=1"), `href="./text/v1/apps/served/executors/1/logs?stream=stderr&amp;tail=10000"`,
		"Output of executor 1 on h2", `href="http://mesos.example/#/agents/a2/frameworks/fw-1/executors/1/browse"`)
	if code, page := get(t, p, "/app?id=served&executor=9"); code != 404 || !strings.Contains(page, "Cannot find executor 9 of served") {
		t.Errorf("got %d %s, want 404 with %q", code, page, "Cannot find executor 9 of served")
	}
	if code, page := get(t, p, "/app?id=nobody"); code != 404 || !strings.Contains(page, "Cannot find application nobody") {
		t.Errorf("got %d %s, want 404 with %q", code, page, "Cannot find application nobody")
	}
}

func TestADriverAndItsApplicationsLinkToEachOther(t *testing.T) {
	b := newBackend(t)
	id := b.full()[fsm.DriverRunning]
	for name, framework := range map[string]string{"first": id, "second": id + "-0001", "other": id + "1"} {
		b.apply(fsmpb.NumberHostApp, &fsmpb.HostApp{
			App: &fsmpb.RegisterApp{AppId: name, Name: name, FrameworkId: testFramework + "-" + framework}, FailoverTimeoutMs: 1000,
		})
	}
	cfg := testConfig()
	cfg.Applications = hosted{apps: []api.AppStatus{{ID: "second", DriverID: id}}}
	p := b.pages(cfg)
	page := getOK(t, p, "/driver?id="+id)
	assert.Contains(t, page, `href="./app?id=first"`, `href="./app?id=second"`)
	assert.NotContains(t, page, "app?id=other")
	assert.Contains(t, getOK(t, p, "/app?id=second"), `href="./driver?id=`+id+`"`)
}

func TestExecutorCountsAreSummarized(t *testing.T) {
	for want, a := range map[string]api.AppStatus{
		"1 of 3 executors running":              {Running: 1, Totals: []api.ProfileTotal{{Total: 1}, {Total: 2}}},
		"10 executors running, 3 wanted":        {Running: 10, Totals: []api.ProfileTotal{{Total: 3}}},
		"0 tasks running on 2 executors":        {FineGrained: true, AgentExecutors: 2},
		"0 executors running, 0 wanted":         {},
		"1 executor running, any number wanted": {Running: 1, Totals: []api.ProfileTotal{{Total: fsm.Unlimited}}},
	} {
		if got := describeExecutors(&a); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestExecutorsThatAreNotShownAreSortedButNotFormatted(t *testing.T) {
	pagesWith := func(executors int) *Pages {
		cfg := testConfig()
		many := hosted{apps: someApps().apps}
		for i := range int64(executors) {
			many.executors = append(many.executors,
				api.AppExecutor{ID: strconv.FormatInt(i, 10), Cores: 1, MemMiB: 512, LaunchedAt: time.UnixMilli(testStart + 1000*i)})
		}
		cfg.Applications = many
		return newBackend(t).pages(cfg)
	}
	allocations := func(p *Pages) float64 {
		return testing.AllocsPerRun(3, func() { getOK(t, p, "/app?id=served") })
	}
	const hidden = 5000
	p := pagesWith(maxAppRows + hidden)
	if extra := allocations(p) - allocations(pagesWith(maxAppRows)); extra > hidden {
		t.Errorf("got %v allocations for %d executors that are not shown, want fewer than one each", extra, hidden)
	}
	page := getOK(t, p, "/app?id=served&sort-executors=since")
	wantOrder(t, page, "executor=0&", "1 cpu, 512 MiB", ">2026-11-22 11:24:17<", "executor=199&", "Showing 200 of 5,200")
}

func TestAStoppedApplicationWantsNoExecutors(t *testing.T) {
	a := api.AppStatus{State: api.AppStopped, Totals: []api.ProfileTotal{{Total: fsm.Unlimited}}}
	if got, want := describeExecutors(&a), "0 executors running"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
