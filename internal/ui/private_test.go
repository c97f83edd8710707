package ui

import (
	"context"
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// marker is in every text of the private jobs.
const marker = "takeover"

// privateTargets has the addresses that are tested for each route. Each either shows the marker to insiders, or shows it
// to nobody. {STATE} stands for the private driver in that state.
var privateTargets = map[string]struct{ revealing, neutral []string }{
	"/{$}": {revealing: []string{"/", "/?consistency=linearizable"}},
	"/drivers": {revealing: []string{
		"/drivers", "/drivers?consistency=linearizable", "/drivers?q=takeo", "/drivers?q={RUNNING}", "/drivers?queue=finance",
		"/drivers?user=olga", "/drivers?stuck=true", "/drivers?state=QUEUED", "/drivers?state=RUNNING&state=RETRYING",
		"/drivers?state=FAILED&state=RETRYING", "/drivers?state=FAILED&group=none", "/drivers?after=1", "/drivers?before=99",
		"/drivers?since=2020-01-01",
	}},
	"/driver":        {revealing: []string{"/driver?id={QUEUED}", "/driver?id={RUNNING}", "/driver?id={FAILED}", "/driver?id={KILLED}"}},
	"/driver/{$}":    {revealing: []string{"/driver/?id={RETRYING}"}},
	"/driver/{id}":   {revealing: []string{"/driver/{FAILED}"}},
	"/timeline":      {revealing: []string{"/timeline"}},
	"/schedules":     {revealing: []string{"/schedules", "/schedules?q=takeo", "/schedules?problems=true"}},
	"/schedule":      {revealing: []string{"/schedule?id=closing"}},
	"/apps":          {revealing: []string{"/apps", "/apps?q=takeo"}},
	"/app":           {revealing: []string{"/app?id=session", "/app?id=session&executor=0"}},
	"/usage":         {neutral: []string{"/usage?from=2026-01-01&by=user"}},
	"/queues":        {neutral: []string{"/queues"}},
	"/agents":        {revealing: []string{"/agents", "/agents?excluded=true"}},
	"/cluster":       {revealing: []string{"/cluster"}},
	"/live":          {neutral: []string{"/live?since=1&health=", "/live?since=1&health=&about={FAILED}"}},
	"/static/{file}": {neutral: []string{"/static/style.css"}},
	"/":              {neutral: []string{"/nothing"}},
}

var (
	member = query.Caller{User: "ann", Role: fsm.RoleRead}
	// insiders are a member, the jobs' owner, who is no longer a member, and an operator.
	insiders = []query.Caller{member, {User: "olga", Role: fsm.RoleSubmit}, {User: "root", Role: fsm.RoleOperate}}
	outsider = query.Caller{User: "bob", Role: fsm.RoleSubmit}
	// outsiders include a visitor without credentials, and one from a trusted network.
	outsiders = []query.Caller{outsider, {}, {Role: fsm.RoleSubmit}}
)

// visitedBy returns the pages as they are served behind the guard.
func visitedBy(c query.Caller, p *Pages) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p.ServeHTTP(w, r.WithContext(query.WithCaller(r.Context(), c)))
	})
}

// allow makes the queue finance private, with these members.
func (b *backend) allow(users ...string) {
	b.apply(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "finance", AllowedUsers: users, Private: true}})
}

// privateJobs fills a private queue with drivers, a schedule and an application. It returns the configuration of pages that
// show them all, and a replacer for {STATE}.
func (b *backend) privateJobs() (Config, *strings.Replacer) {
	b.allow("ann", "olga")
	b.user, b.waiting = "olga", &api.Placement{Reason: "0 of 1 agents have rack:" + marker}
	d := &launch.Description{
		Name: marker, AppResource: marker + ".jar", MainClass: "org." + marker, Args: []string{marker}, Constraints: "rack:" + marker,
		Environment: []launch.KV{{Key: "DEAL", Value: marker}}, Properties: []launch.KV{{Key: query.LabelsKey, Value: "deal:" + marker}},
		ClientSparkVersion: marker, Cores: 1, MemoryMiB: 1024, Queue: "finance",
	}
	fail := func(id string) string {
		task := b.launch(id)
		b.report(task, fsmpb.TaskFailed, marker, 0)
		b.apply(fsmpb.NumberRecordFailure, &fsmpb.RecordFailure{TaskId: task, Failure: &fsm.Failure{Reason: marker, Stderr: marker}})
		return id
	}
	queued, running := b.submit(d), b.submit(d)
	killed, failed := b.submit(d), fail(b.submit(d))
	b.report(b.launch(running), fsmpb.TaskRunning, marker, -1)
	b.apply(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: killed, Reason: marker, User: "olga"})
	d.Supervise = true
	retrying := fail(b.submit(d))

	b.apply(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{SubmissionChange: marker, Schedule: &fsmpb.Schedule{
		Name: "closing", Cron: "@daily", Timezone: "UTC", Overlap: schedule.OverlapForbid, Keep: 10, User: "olga",
		Driver: &fsmpb.SubmitDriver{
			Name: marker, Queue: "finance", Cores: 1, MemMib: 1024, User: "olga", Spec: assert.Must(dispatcher.EncodeSpec(d)),
		},
	}})
	fail(b.apply(fsmpb.NumberRunSchedule,
		&fsmpb.RunSchedule{Name: "closing", Kind: string(fsmpb.RunBackfill), TimesMs: []int64{1000}}).DriverId)
	b.apply(fsmpb.NumberPauseSchedule, &fsmpb.PauseSchedule{Name: "closing", Paused: true, Note: marker, User: "olga"})

	b.apply(fsmpb.NumberHostApp, &fsmpb.HostApp{
		App: &fsmpb.RegisterApp{AppId: "session", Name: marker, FrameworkId: "fw"}, FailoverTimeoutMs: 1000,
		RegisteredBy: "olga", Queue: "finance",
	})
	// These applications ignore the view, so the pages must hide them on their own.
	apps := hosted{
		apps: []api.AppStatus{{
			ID: "session", Name: marker, State: api.AppRunning, Problem: marker,
			Exclusions: []api.AppExclusion{{AgentID: testAgent, Reason: marker}},
		}},
		executors: []api.AppExecutor{{ID: "0", State: "FAILED", Reason: marker}},
	}
	list := query.NewAgentList(query.AgentListConfig{
		Fetch: func(context.Context) ([]mesosapi.Agent, error) {
			used := []mesosapi.Resource{{Name: "cpus", Role: "*", Total: 4, Used: 1}}
			return []mesosapi.Agent{{ID: testAgent, Host: "agent-0.example", State: mesosapi.Active, Resources: used}}, nil
		},
		View: b.state.View, Apps: apps.Apps, Clock: time.Now,
	})
	b.t.Cleanup(list.Stop)
	b.allow("ann")
	b.nowMs += 6 * time.Minute.Milliseconds() // the queued driver is now stuck

	cfg := testConfig()
	cfg.Actions = true
	cfg.Applications, cfg.Agents = apps, list.Agents
	return cfg, strings.NewReplacer("{QUEUED}", queued, "{RUNNING}", running, "{KILLED}", killed, "{FAILED}", failed, "{RETRYING}", retrying)
}

func TestEveryPageIsTestedForPrivateJobs(t *testing.T) {
	p := newBackend(t).pages(testConfig())
	// A ServeMux cannot list its patterns, so they are taken from the source.
	var routes [][]string
	for _, file := range assert.Must(os.ReadDir(".")) {
		if name := file.Name(); strings.HasSuffix(name, ".go") && !strings.HasSuffix(name, "_test.go") {
			source := string(assert.Must(os.ReadFile(name)))
			routes = append(routes, regexp.MustCompile(`mux\.Handle(?:Func)?\("?([^",]*)`).FindAllStringSubmatch(source, -1)...)
		}
	}
	assert.Equal(t, "the number of routes", len(routes), len(privateTargets))
	for _, route := range routes {
		targets := append(privateTargets[route[1]].revealing, privateTargets[route[1]].neutral...)
		if len(targets) == 0 {
			t.Errorf("add %q to privateTargets", route[1])
		}
		for _, target := range targets {
			_, pattern := p.mux.Handler(httptest.NewRequest(http.MethodGet, target, nil))
			assert.Equal(t, "the route of "+target, pattern, route[1])
		}
	}
}

func TestPagesShowPrivateJobsOnlyToMembersOwnersAndOperators(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBackend(t)
		cfg, ids := b.privateJobs()
		p := b.pages(cfg)
		check := func(who string, h http.Handler, target string, want bool) {
			if _, page := get(t, h, ids.Replace(target)); strings.Contains(page, marker) != want {
				t.Errorf("%s shows private text to %s: %t, want %t", target, who, !want, want)
			}
		}
		for _, targets := range privateTargets { //lint:ordered the checks are independent
			for i, target := range append(targets.revealing, targets.neutral...) {
				for _, c := range insiders { // first, so that they fill the caches
					check(fmt.Sprint(c), visitedBy(c, p), target, i < len(targets.revealing))
				}
				for _, c := range outsiders {
					check(fmt.Sprint(c), visitedBy(c, p), target, false)
				}
			}
			for _, target := range targets.revealing {
				check("a visitor of unguarded pages", p, target, false)
			}
		}

		// A node without authentication treats everybody as an operator, but not on a port that is more open than its REST port.
		cfg.Actions = false
		for _, target := range []string{"/drivers", "/agents"} {
			check("a visitor of read-only pages", visitedBy(query.Caller{Role: fsm.RoleOperate}, b.pages(cfg)), target, false)
		}
	})
}

func TestAScheduleThatLeavesAPrivateQueueRevealsNoEarlierRuns(t *testing.T) {
	b := newBackend(t)
	cfg, _ := b.privateJobs()
	b.allow("ann", "olga")
	b.apply(fsmpb.NumberPauseSchedule, &fsmpb.PauseSchedule{Name: "closing", User: "olga"})
	run := b.apply(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: "closing", TimesMs: []int64{b.nowMs}})
	b.report(b.launch(run.DriverId), fsmpb.TaskFailed, marker, 0)
	old, _ := b.state.View().Schedule("closing")
	b.apply(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Revision: old.Revision, SubmissionChange: marker, Schedule: &fsmpb.Schedule{
		Name: "closing", Cron: "@daily", Timezone: "UTC", Overlap: schedule.OverlapForbid, Keep: 10, User: "olga",
		Driver: &fsmpb.SubmitDriver{Cores: 1, MemMib: 1024, User: "olga", Spec: assert.Must(dispatcher.EncodeSpec(description("open")))},
	}})
	p := b.pages(cfg)
	for _, target := range []string{"/", "/schedules", "/schedule?id=closing", "/cluster"} {
		assert.Contains(t, getOK(t, visitedBy(member, p), target), marker)
		assert.NotContains(t, getOK(t, visitedBy(outsider, p), target), marker)
	}
}

func TestThePageOfAPrivateJobIsThatOfAnUnknownOne(t *testing.T) {
	b, empty := newBackend(t), newBackend(t)
	cfg, ids := b.privateJobs()
	empty.allow("ann")
	emptyCfg := cfg
	emptyCfg.Applications = hosted{}
	for _, target := range []string{"/driver?id={FAILED}", "/driver/{QUEUED}", "/schedule?id=closing", "/app?id=session&executor=7"} {
		code, page := get(t, visitedBy(outsider, b.pages(cfg)), ids.Replace(target))
		_, unknown := get(t, visitedBy(outsider, empty.pages(emptyCfg)), ids.Replace(target))
		assert.Equal(t, "the status of "+target, code, http.StatusNotFound)
		assert.Equal(t, target, between(t, page, "<main", `class="reading"`), between(t, unknown, "<main", `class="reading"`))
		assert.NotContains(t, page, "about=")
	}
}

func TestUsageIncludesPrivateJobs(t *testing.T) {
	b := newBackend(t)
	cfg, ids := b.privateJobs()
	p := b.pages(cfg)
	inside, outside := visitedBy(member, p), visitedBy(outsider, p)
	withoutLinks := func(page string) string { return regexp.MustCompile(`</?a\b[^>]*>`).ReplaceAllString(page, "") }
	for _, part := range []struct{ target, from, to string }{
		{"/", `class="gauges"`, `id="results"`},
		{"/queues", "<h1>", `class="reading"`},
		{"/agents", "<h1>", "<table"},
		{"/cluster", `id="limits"`, "</section>"},
	} {
		got, want := withoutLinks(getOK(t, outside, part.target)), withoutLinks(getOK(t, inside, part.target))
		assert.Equal(t, part.target, between(t, got, part.from, part.to), between(t, want, part.from, part.to))
	}
	assert.Contains(t, getOK(t, outside, "/apps"), "No applications to show.")
	assert.Contains(t, getOK(t, outside, "/agents"), ids.Replace("<li>{RUNNING} <span"), "excluded by session<") // without dead links
	assert.Contains(t, getOK(t, inside, "/agents"), "session</a>: "+marker)
}

func TestUsageDoesNotLinkToListsThatLackItsDrivers(t *testing.T) {
	b := newBackend(t)
	cfg, _ := b.privateJobs()
	p := b.pages(cfg)
	for target, links := range map[string][]string{ //lint:ordered the checks are independent
		"/":       {`drivers?queue=finance"`},
		"/queues": {`drivers?queue=finance"`, "queue=finance&amp;state=QUEUED", "user=olga&amp;state=QUEUED"},
	} {
		assert.Contains(t, getOK(t, visitedBy(member, p), target), links...)
		assert.NotContains(t, getOK(t, visitedBy(outsider, p), target), links...)
	}
	assert.Contains(t, getOK(t, visitedBy(insiders[1], p), "/queues"), "queue=finance&amp;state=QUEUED", "user=olga&amp;state=QUEUED")
}

func TestPagesCountOnlyTheDriversThatTheyList(t *testing.T) {
	b := newBackend(t)
	cfg, _ := b.privateJobs()
	outside := visitedBy(outsider, b.pages(cfg))
	assert.NotContains(t, getOK(t, outside, "/"), `class="trouble"`, `<span class="count">`, "Show all")
	assert.Contains(t, getOK(t, outside, "/timeline"), `Timeline <span class="count">0<`, "No drivers in this period.")

	b.user = "bob"
	b.report(b.launch(b.submit(description("failed"))), fsmpb.TaskFailed, "", 0)
	b.report(b.launch(b.submit(description("succeeded"))), fsmpb.TaskFinished, "", 0)
	b.report(b.launch(b.submit(description("running"))), fsmpb.TaskRunning, "", -1)
	b.submit(description("stuck"))
	cfg.Clock = func() time.Time { return time.UnixMilli(b.nowMs).Add(6 * time.Minute) }
	p := assert.Must(New(cfg, b))
	countedLink := regexp.MustCompile(`<a href="\./(drivers[^"]*)"[^>]*>(?:<b>(\d+)</b> \w+</a>|(?:succeeded|failed|killed)</a> <b>(\d+))`)
	for _, c := range append(insiders, outsiders...) {
		h := visitedBy(c, p)
		listed := func(target string) string {
			ids := regexp.MustCompile(`driver\?id=[\w-]+`).FindAllString(getOK(t, h, target), -1)
			return fmt.Sprint(len(slices.Compact(slices.Sorted(slices.Values(ids)))))
		}
		links := countedLink.FindAllStringSubmatch(getOK(t, h, "/"), -1)
		assert.Equal(t, "the number of counts", len(links), 8)
		for _, link := range links {
			assert.Equal(t, fmt.Sprint(c, ": the count of ", link[1]), link[2]+link[3], listed("/"+html.UnescapeString(link[1])))
		}
		for _, target := range []string{"/drivers", "/timeline"} {
			assert.Contains(t, between(t, getOK(t, h, target), "<h1>", "</h1>"), `"count">`+listed(target)+"<")
		}
	}
}

func TestManyPrivateDriversNeitherCountNorCrowdOutOthers(t *testing.T) {
	b, cfg := newBackend(t), testConfig()
	b.allow("ann")
	b.report(b.launch(b.submit(description("failed"))), fsmpb.TaskFailed, "", 0)
	for range maxUncachedTally + 1 {
		b.submitRaw(&fsmpb.SubmitDriver{Queue: "finance", User: "ann", Cores: 1, MemMib: 512})
		id := b.submitRaw(&fsmpb.SubmitDriver{Queue: "finance", User: "ann", Cores: 1, MemMib: 512})
		b.apply(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: id})
		b.nowMs -= 3000 // keeps the failure recent
	}
	now := time.UnixMilli(b.nowMs)
	cfg.Clock = func() time.Time { return now }
	p := assert.Must(New(cfg, b))
	assert.Contains(t, getOK(t, visitedBy(member, p), "/"), "<b>2,001</b> queued", "<b>2,002</b> finished", "<b>2,002</b> ended")
	outside := visitedBy(outsider, p)
	assert.Contains(t, getOK(t, outside, "/"), "<b>1</b> failing", "<b>0</b> stuck", "<b>0</b> queued", "<b>1</b> finished", "<b>1</b> ended")

	// Visitors share the counts for a while, but those never hide a driver.
	counted := p.unfinishedTallies.latest.Load()
	b.submit(description("new"))
	b.submit(description("newer"))
	assert.Contains(t, getOK(t, outside, "/"), "<b>2</b> queued", "newer")
	assert.Equal(t, "whether the drivers were counted again", counted == nil || p.unfinishedTallies.latest.Load() != counted, false)
	assert.Contains(t, getOK(t, visitedBy(member, p), "/"), "<b>2,003</b> queued")
	now = now.Add(time.Second)
	assert.Contains(t, getOK(t, outside, "/drivers"), `All drivers <span class="count">3<`)
}

func TestTwoTeamsShareACountThatCoversThemBoth(t *testing.T) {
	b, cfg := newBackend(t), testConfig()
	b.allow("ann")
	b.apply(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "research", AllowedUsers: []string{"bob"}, Private: true}})
	for range maxUncachedTally + 1 {
		b.submitRaw(&fsmpb.SubmitDriver{Queue: "finance", User: "ann", Cores: 1, MemMib: 512})
	}
	b.submitRaw(&fsmpb.SubmitDriver{Queue: "research", User: "bob", Cores: 1, MemMib: 512})
	p := b.pages(cfg)
	assert.Contains(t, getOK(t, visitedBy(outsider, p), "/"), "<b>1</b> queued") // this visit fills the cache
	assert.Contains(t, getOK(t, visitedBy(member, p), "/"), "<b>2,001</b> queued")
}

func TestASharedCountFollowsALaunchAlthoughNoDriverComesOrEnds(t *testing.T) {
	b, cfg := newBackend(t), testConfig()
	b.allow("ann")
	for range maxUncachedTally {
		b.submitRaw(&fsmpb.SubmitDriver{Queue: "finance", User: "ann", Cores: 1, MemMib: 512})
	}
	id := b.submit(description("open"))
	now := time.UnixMilli(b.nowMs)
	cfg.Clock = func() time.Time { return now }
	outside := visitedBy(outsider, assert.Must(New(cfg, b)))
	assert.Contains(t, getOK(t, outside, "/"), "<b>1</b> queued") // this visit fills the cache
	b.launch(id)
	now = now.Add(time.Second)
	assert.Contains(t, getOK(t, outside, "/"), "<b>0</b> queued", "<b>1</b> launched")
}

func TestADeadlockIsShownToThoseWhoSeeOneOfItsJobs(t *testing.T) {
	b := newBackend(t)
	cfg, ids := b.privateJobs()
	private := ids.Replace("{RUNNING}")
	b.members.Deadlocks = []api.Deadlock{
		{Problem: "within finance", Drivers: []string{private}, Applications: []string{"session"}},
		{Problem: "with a public driver", Drivers: []string{private, b.submit(description("open"))}},
		{Problem: "with a public application", Drivers: []string{private}, Applications: []string{"open"}},
	}
	p := b.pages(cfg)
	page := getOK(t, visitedBy(outsider, p), "/")
	assert.Contains(t, page, "with a public driver", "with a public application")
	assert.NotContains(t, page, "within finance")
	assert.Contains(t, getOK(t, visitedBy(member, p), "/"), "within finance")
}

func TestPagesSayThatTheyHideJobsAndOfferALogin(t *testing.T) {
	const note, login = "Jobs in private queues", `class="enter" href="./login?next=drivers">Log in`
	b := newBackend(t)
	p := b.pages(testConfig())
	assert.NotContains(t, getOK(t, visitedBy(query.Caller{}, p), "/drivers"), note, login)
	b.allow("ann")
	assert.Contains(t, getOK(t, visitedBy(query.Caller{}, p), "/drivers"), note, login)
	assert.NotContains(t, getOK(t, visitedBy(member, p), "/drivers"), note, login)
	// Logging in would not help a user, nor a visitor of pages that have no guard or no authentication.
	for _, h := range []http.Handler{visitedBy(outsider, p), p, visitedBy(query.Caller{Role: fsm.RoleOperate}, p)} {
		assert.Contains(t, getOK(t, h, "/drivers"), note)
		assert.NotContains(t, getOK(t, h, "/drivers"), login)
	}
}

func TestALivePageHearsNoMoreOfADriverThatItsReaderMayNotSee(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBackend(t)
		cfg, ids := b.privateJobs()
		running := ids.Replace("{RUNNING}")
		page := openPage(t, visitedBy(member, b.pages(cfg)), "/driver?id="+running)
		assert.Equal(t, "a change at the start", page.changed(), false)
		b.apply(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: running})
		assert.Equal(t, "a change for a member", page.changed(), true)
		b.allow("joe")
		assert.Equal(t, "a change that makes the page drop the driver", page.changed(), true)
		b.report(fsm.TaskID(running, 0), fsmpb.TaskKilled, "", -1)
		assert.Equal(t, "a change for a former member", page.changed(), false)
	})
}

func TestAStandInIsOfferedOnlyTheButtonsThatWork(t *testing.T) {
	b := newBackend(t)
	cfg, ids := b.privateJobs()
	pages := visitedBy(query.Caller{User: "ann", Role: fsm.RoleSubmit}, assert.Must(New(cfg, b)))
	for _, standIn := range []bool{false, true} {
		b.apply(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "finance", StandIn: standIn}, AddUsers: []string{"olga"}})
		offers := func(page, request string) bool {
			w := httptest.NewRecorder()
			pages.ServeHTTP(w, httptest.NewRequest(http.MethodGet, ids.Replace(page), nil))
			return strings.Contains(w.Body.String(), request)
		}
		for page, request := range map[string]string{
			"/driver?id={RUNNING}": "v1/submissions/kill/", "/driver?id={FAILED}": "/resubmit",
			"/schedule?id=closing": "closing/resume", "/app?id=session": "apps stop session",
		} {
			assert.Equal(t, "the button on "+page, offers(page, request), standIn)
		}
		assert.Equal(t, "the button that starts a run", offers("/schedule?id=closing", "Run now"), false)
		assert.Equal(t, "the buttons for a backfill", offers("/schedule?id=closing", "data-backfill"), false)
	}
}

func TestTheTimelineDoesNotCountTheDeletedDriversOfOthers(t *testing.T) {
	b := newBackend(t)
	b.apply(fsmpb.NumberSetPolicy, &fsm.Policy{MaxDrivers: 100, RetainedDrivers: 4, RetryWaitMaxS: 60, DedupWindow: 10})
	b.night(8, time.Hour)
	p := b.pages(testConfig())
	assert.Contains(t, getOK(t, visitedBy(outsider, p), "/timeline"), "up to 3 deleted drivers")
	b.allow("mia")
	assert.Contains(t, getOK(t, visitedBy(outsider, p), "/timeline"), "before that, deleted drivers may be missing")
}
