package ui

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

// schedules adds three: one with runs, one whose latest run failed, and one that is paused.
func (b *backend) schedules() {
	spec, err := dispatcher.EncodeSpec(description("org.example.Job"))
	if err != nil {
		b.t.Fatal(err)
	}
	for name, cron := range map[string]string{"hourly-import": "0 * * * *", "nightly-report": "0 2 * * *", "weekly": "@weekly"} { //lint:ordered the pages sort them
		b.apply(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: &fsmpb.Schedule{
			Name: name, Cron: cron, Timezone: "Europe/Berlin", Overlap: schedule.OverlapForbid, Keep: 10, User: "ann",
			Driver: &fsmpb.SubmitDriver{Name: "org.example.Job", Cores: 1, MemMib: 1024, User: "ann", Spec: spec},
		}})
	}
	next := func(name string) string {
		s, _ := b.state.View().Schedule(name)
		due := max(s.NextMs, testStart)
		if s.NextMs == 0 {
			b.apply(fsmpb.NumberAdvanceSchedule, &fsmpb.AdvanceSchedule{Name: name, Revision: s.Revision, NextMs: due})
		}
		return b.apply(fsmpb.NumberAdvanceSchedule,
			&fsmpb.AdvanceSchedule{Name: name, Revision: s.Revision, DueMs: due, RunMs: due, NextMs: due + 3_600_000}).DriverId
	}
	for range 3 {
		b.report(b.launch(next("hourly-import")), fsmpb.TaskFinished, "", 0)
	}
	b.report(b.launch(next("nightly-report")), fsmpb.TaskFailed, "Command exited with status 137", 0)
	b.apply(fsmpb.NumberPauseSchedule, &fsmpb.PauseSchedule{Name: "weekly", Paused: true, Note: "until the disks are replaced", User: "bob"})
}

func TestSchedulePagesShowSettingsAndRuns(t *testing.T) {
	b := newBackend(t)
	cfg := testConfig()
	cfg.Actions = true
	p := b.pages(cfg)
	assert.NotContains(t, getOK(t, p, "/"), ">Schedules<")
	assert.Contains(t, getOK(t, p, "/schedules"), "ha-dispatcher schedule set")
	b.schedules()
	assert.Contains(t, getOK(t, p, "/"), ">Schedules<")
	assert.Contains(t, getOK(t, p, "/schedules"), "hourly-import", "ACTIVE", "the latest run failed: Command exited with status 137",
		"until the disks are replaced", "PAUSED")
	assert.Contains(t, getOK(t, p, "/schedule?id=nightly-report"), "nightly-report-20", "v1/schedules/nightly-report/run",
		"v1/schedules/nightly-report/pause")
	assert.Contains(t, getOK(t, p, "/schedule?id=weekly"), "v1/schedules/weekly/resume", "until the disks are replaced")
	if code, page := get(t, p, "/schedule?id=x"); code != 404 {
		t.Errorf("got %d %s, want 404", code, page)
	}
}

func TestSchedulePagesShowProblems(t *testing.T) {
	b := newBackend(t)
	b.schedules()
	cfg := testConfig()
	cfg.Actions = true
	p := b.pages(cfg)
	first := b.apply(fsmpb.NumberRunSchedule,
		&fsmpb.RunSchedule{Name: "nightly-report", Kind: string(fsmpb.RunBackfill), TimesMs: []int64{1000, 2000, 3000}})
	b.report(b.launch(first.DriverId), fsmpb.TaskFailed, "no input", 0)
	both := []string{"failed: Command exited with status 137", "1 run of a backfill failed", "0 of 3 succeeded, 1 failed, 1 in progress, 1 waiting"}
	for _, target := range []string{"/", "/schedules?problems=true", "/schedule?id=nightly-report"} {
		page := getOK(t, p, target)
		assert.Contains(t, page, both...)
		assert.Contains(t, page, "Europe/Berlin", `class="mark failed"`, "2026-11-22 12:24:17 CET: failed")
		assert.NotContains(t, page, "schedule-hourly-import", "hunter2")
	}
	assert.Contains(t, getOK(t, p, "/schedule?id=nightly-report"), "v1/schedules/nightly-report/cancel-backfill",
		"hdfs://nn/apps/app.jar", "SPARK_ENV_X", "spark.ssl.keyPassword")
	assert.NotContains(t, getOK(t, p, "/schedule?id=weekly"), "cancel-backfill")
}

func TestSchedulesArePagedAndSearched(t *testing.T) {
	b := newBackend(t)
	for i := range 2*schedulesPerPage + 1 {
		b.apply(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: &fsmpb.Schedule{
			Name: fmt.Sprintf("s%03d", i), Cron: "@daily", Overlap: schedule.OverlapForbid, Keep: 1,
			Driver: &fsmpb.SubmitDriver{Name: "job", Cores: 1, MemMib: 1},
		}})
	}
	p := b.pages(testConfig())
	for target, tc := range map[string]struct{ all, none []string }{
		"/schedules":               {[]string{">s000<", ">s049<", "cursor=s049"}, []string{">s050<", "Previous"}},
		"/schedules?cursor=s099":   {[]string{">s100<", "cursor=s049"}, []string{">s099<", "Next →"}},
		"/schedules?q=S07":         {[]string{">s070<", ">s079<"}, []string{">s080<", "Next →"}},
		"/schedules?problems=true": {[]string{"No schedules match"}, []string{">s000<"}},
	} {
		page := getOK(t, p, target)
		assert.Contains(t, page, tc.all...)
		assert.NotContains(t, page, tc.none...)
	}
	for _, target := range []string{"/schedules?limit=0", "/schedules?problems=perhaps"} {
		if code, _ := get(t, p, target); code != 400 {
			t.Errorf("%s: got status %d, want 400", target, code)
		}
	}
}

func TestAScheduleWithAProblemIsNotGreen(t *testing.T) {
	b := newBackend(t)
	b.schedules()
	backfill := b.apply(fsmpb.NumberRunSchedule,
		&fsmpb.RunSchedule{Name: "hourly-import", Kind: string(fsmpb.RunBackfill), TimesMs: []int64{1000}})
	b.report(b.launch(backfill.DriverId), fsmpb.TaskFailed, "no input", 0)
	p := b.pages(testConfig())
	for _, target := range []string{"/", "/schedules"} {
		assert.Contains(t, between(t, getOK(t, p, target), `id="schedule-hourly-import"`, "</tr>"), "badge PROBLEM")
	}
	assert.Contains(t, between(t, getOK(t, p, "/schedule?id=hourly-import"), `<h2 id="state">`, "</h2>"), "badge PROBLEM")
}

func TestRunsWithoutANameGetThatOfTheirSchedule(t *testing.T) {
	const command = "find /data/tmp -delete"
	for name, want := range map[string]string{command: "tidy", "command": "tidy", "Clean up": "Clean up"} {
		b, cfg := newBackend(t), testConfig()
		spec, err := dispatcher.EncodeSpec(&launch.Description{Name: name, Command: command, Cores: 1, MemoryMiB: 1})
		if err != nil {
			t.Fatal(err)
		}
		b.apply(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: &fsmpb.Schedule{
			Name: "tidy", Cron: "@daily", Overlap: schedule.OverlapForbid, Keep: 1,
			Driver: &fsmpb.SubmitDriver{Name: name, Cores: 1, MemMib: 1, Spec: spec},
		}})
		id := b.apply(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: "tidy", Kind: string(fsmpb.RunBackfill), TimesMs: []int64{1000}}).DriverId
		b.launch(id)
		cfg.Agents = b.agents(1, nil)
		p := b.pages(cfg)
		for _, target := range []string{"/", "/drivers", "/timeline", "/agents", "/schedules"} {
			page := getOK(t, p, target)
			assert.Contains(t, page, ">"+want+"<")
			assert.NotContains(t, page, command)
		}
		assert.Contains(t, getOK(t, p, "/driver?id="+id), `<h1 dir="auto">`+want+"<", command)
	}
}

func TestAScheduleHasAChartOfDurations(t *testing.T) {
	b := newBackend(t)
	b.schedules()
	p := b.pages(testConfig())
	assert.NotContains(t, getOK(t, p, "/schedule?id=weekly"), "Durations")
	b.apply(fsmpb.NumberPauseSchedule, &fsmpb.PauseSchedule{Name: "weekly"})
	for i, run := range []struct {
		seconds int64
		end     fsm.TaskState
	}{{60, fsmpb.TaskFinished}, {600, fsmpb.TaskFailed}, {300, fsmpb.TaskFinished}} {
		times := []int64{int64(i+1) * 86_400_000}
		id := b.apply(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: "weekly", Kind: string(fsmpb.RunBackfill), TimesMs: times}).DriverId
		task := b.launch(id)
		b.report(task, fsmpb.TaskRunning, "", -1)
		b.nowMs += (run.seconds - 1) * 1000
		b.report(task, run.end, "", -1)
	}
	wantOrder(t, between(t, getOK(t, p, "/schedule?id=weekly"), `<h2 id="durations">`, "</section>"),
		"median 3 min, longest 5 min", "<li>10 min</li><li>5 min</li><li>0</li>",
		"1970-01-02 01:00:00 CET: 1 min, FINISHED", `height="10"`, `<a class="failed"`, `height="100"`, "5 min, FINISHED", `height="50"`)
}

func TestARunThatReachedItsTimeLimitIsChartedAsFailed(t *testing.T) {
	b := newBackend(t)
	b.daily("slow", &fsmpb.SubmitDriver{Name: "job", Cores: 1, MemMib: 1, TimeLimits: &fsm.TimeLimits{RunMs: 60_000}})
	id := b.apply(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: "slow", TimesMs: []int64{1000}}).DriverId
	task := b.launch(id)
	b.report(task, fsmpb.TaskRunning, "", -1)
	b.nowMs += 60_000
	b.apply(fsmpb.NumberExpireDrivers, &fsmpb.ExpireDrivers{DriverIds: []string{id}})
	b.report(task, fsmpb.TaskKilled, "", -1)
	chart := between(t, getOK(t, b.pages(testConfig()), "/schedule?id=slow"), `<h2 id="durations">`, "</section>")
	assert.Contains(t, chart, `<a class="failed"`, "KILLED at its time limit")
}

func TestAnUncertainRunIsNotCharted(t *testing.T) {
	b := newBackend(t)
	b.daily("nightly", &fsmpb.SubmitDriver{Name: "job", Cores: 1, MemMib: 1})
	task := b.launch(b.apply(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: "nightly", TimesMs: []int64{1000}}).DriverId)
	b.report(task, fsmpb.TaskRunning, "", -1)
	p := b.pages(testConfig())
	assert.Contains(t, getOK(t, p, "/schedule?id=nightly"), "Durations")

	b.nowMs += 3 * time.Hour.Milliseconds()
	b.state.Recover(time.UnixMilli(b.nowMs))
	b.report(task, fsmpb.TaskGone, "", -1)
	page := getOK(t, p, "/schedule?id=nightly")
	assert.Contains(t, page, "Uncertain times")
	assert.NotContains(t, page, "Durations")
}

func TestAScheduleShowsWhatItSubmits(t *testing.T) {
	const command = "find /data/tmp -delete"
	for name, named := range map[string]bool{command: false, "command": false, "Clean up": true} {
		b := newBackend(t)
		spec, err := dispatcher.EncodeSpec(&launch.Description{Name: name, Command: command, Cores: 1, MemoryMiB: 1})
		if err != nil {
			t.Fatal(err)
		}
		b.daily("tidy", &fsmpb.SubmitDriver{Name: name, Cores: 1, MemMib: 1, Spec: spec})
		table := between(t, getOK(t, b.pages(testConfig()), "/schedule?id=tidy"), `<h2 id="submission">`, "</table>")
		assert.Contains(t, table, "Cores</th><td>1</td>", "Shell command</th><td>"+command)
		if named {
			assert.Contains(t, table, "Application</th><td>"+name)
		} else {
			assert.NotContains(t, table, "Application</th>")
		}
	}
}

// daily adds a schedule that submits a driver.
func (b *backend) daily(name string, d *fsmpb.SubmitDriver) {
	b.apply(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: &fsmpb.Schedule{
		Name: name, Cron: "@daily", Overlap: schedule.OverlapForbid, Keep: 1, Driver: d,
	}})
}

func TestTheDetailsOfRunsAreNotClippedInARealBrowser(t *testing.T) {
	chromium := fixture.Require(t, findChromium)
	b := newBackend(t)
	b.daily("tidy", &fsmpb.SubmitDriver{Name: "job", Cores: 1, MemMib: 1})
	id := b.apply(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: "tidy", Kind: string(fsmpb.RunBackfill), TimesMs: []int64{1000}}).DriverId
	b.report(b.launch(id), fsmpb.TaskFailed, strings.Repeat("the input directory is empty; ", 6), 0)
	pages := actingPages(b)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/measure.js":
			w.Header().Set("Content-Type", "text/javascript")
			fmt.Fprint(w, `const cell = document.querySelector(".runs td.detail");
				document.body.dataset.clipped = cell.scrollWidth > cell.clientWidth || cell.scrollHeight > cell.clientHeight;
				document.body.dataset.narrow = cell.clientWidth < 200;`)
		case "/":
			_, page := get(t, pages, "/schedule?id=tidy&live=off")
			fmt.Fprint(w, strings.Replace(page, "</body>", `<script src="/measure.js" defer></script></body>`, 1))
		default:
			pages.ServeHTTP(w, r)
		}
	}))
	defer server.Close()
	for _, width := range []string{"500", "1140", "1500"} {
		t.Run(width, func(t *testing.T) {
			dom, _ := browse(t, chromium, server.URL, "--dump-dom", "--window-size="+width+",800")
			assert.Contains(t, between(t, dom, "<body", ">"), `data-clipped="false"`, `data-narrow="false"`)
		})
	}
}

func TestRunsDoNotCountTowardTheLimitOfFinishedDrivers(t *testing.T) {
	b := newBackend(t)
	b.schedules()
	assert.Contains(t, between(t, getOK(t, b.pages(testConfig()), "/cluster"), "Finished drivers kept", "</tr>"),
		"<td>0 of at most 1,000,000, and ")
}
