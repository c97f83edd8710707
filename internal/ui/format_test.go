package ui

import (
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestDurationsAreFormattedInReadableUnits(t *testing.T) {
	for ms, want := range map[int64]string{
		-5: "0 s", 0: "0 s", 1234: "1.2 s", 9_999: "10 s", 10_000: "10 s", 59_999: "59 s", 60_000: "1 min", 61_000: "1 min 1 s",
		3_600_000: "1 h", 5_400_000: "1 h 30 min", 90_000_000: "1 d 1 h", 86_400_000_000: "1000 d",
	} {
		if got := formatSpan(1000, 1000+ms); got != want {
			t.Errorf("%d ms: got %q, want %q", ms, got, want)
		}
	}
}

func TestNumbersAreFormattedWithDecimalsAndSeparators(t *testing.T) {
	for f, want := range map[float64]string{1: "1.0", 0.5: "0.5", 0: "0.0", 1000000: "1000000.0", 2.25: "2.25"} {
		if got := formatDouble(f); got != want {
			t.Errorf("%v: got %q, want %q", f, got, want)
		}
	}
	for n, want := range map[int]string{-1: "0", 0: "0", 999: "999", 1000: "1,000", 1234567: "1,234,567"} {
		if got := withCommas(n); got != want {
			t.Errorf("%d: got %q, want %q", n, got, want)
		}
	}
}

func TestInvalidTimestampsAreOmitted(t *testing.T) {
	p := newBackend(t).pages(testConfig())
	nan := 0.0
	for _, seconds := range []float64{0, -1, 1e18, nan / nan} {
		if text := p.stateText(&fsm.Status{Timestamp: seconds}); strings.Contains(text, "Time") {
			t.Errorf("timestamp %v: got %v, want no time", seconds, text)
		}
	}
	cfg := testConfig()
	cfg.Location = time.FixedZone("CET", 3600)
	if at := newBackend(t).pages(cfg).timeAt(testStart); at.Text != "2026-11-22 12:24:17" || at.ISO != "2026-11-22T12:24:17.000+01:00" {
		t.Errorf("got %+v, want 2026-11-22 12:24:17 at +01:00", at)
	}
}

// busyPages returns pages with something of everything, and their addresses.
func busyPages(t *testing.T) (http.Handler, []string) {
	t.Helper()
	b, cfg := newBackend(t), testConfig()
	ids := b.full()
	b.schedules()
	b.sharing()
	b.apply(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{User: fsm.AnyUser, TotalMemMib: 5000}})
	b.apply(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: &fsmpb.Schedule{
		Name: "late", Cron: "@daily", Overlap: schedule.OverlapForbid, Keep: 1, CatchUpMs: 86_400_000, JitterMs: 90_000,
		Driver: &fsmpb.SubmitDriver{Name: "job", Cores: 1, MemMib: 1408, TimeLimits: &fsm.TimeLimits{RunMs: 7_200_000}},
	}})
	b.apply(fsmpb.NumberRecordEvent, &fsmpb.RecordEvent{Event: &fsm.ClusterEvent{What: fsmpb.JournalNodeUnhealthy, Message: "for 24h0m0s"}})
	b.waiting = &api.Placement{Reason: "largest free: 4 cpus, 28544 MiB"}
	cfg.Actions = true
	cfg.Applications, cfg.Agents = someApps(), b.agents(6, nil)
	return b.pages(cfg), []string{
		"/", "/drivers", "/drivers?state=FAILED", "/driver?id=" + ids[fsm.DriverRetrying], "/driver/" + ids[fsm.DriverQueued], "/timeline",
		"/schedules", "/schedule?id=late", "/schedule?id=hourly-import", "/apps", "/app?id=starving", "/queues", "/agents", "/cluster",
	}
}

func TestAllPagesUseTheSameFormats(t *testing.T) {
	p, targets := busyPages(t)
	markup := regexp.MustCompile(`<[^>]*>`)
	times := regexp.MustCompile(`<time [^>]*>([^<]*)`)
	date := regexp.MustCompile(`^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d( [A-Z]+)?$`)
	// Other dates, Go's durations, memory without a space or in too small a unit, and needless decimals.
	others := regexp.MustCompile(`\d\d/\d\d|\d\dT\d\d:|\s(\d+[hm])*\d+m?s\b|\d[MGT]i?B|\d{4,} [MG]iB|\.(0|\d\d+) (s\b|[MGT]iB[^-])`)
	for _, target := range targets {
		page := getOK(t, p, target)
		for _, m := range times.FindAllStringSubmatch(page, -1) {
			if !date.MatchString(m[1]) {
				t.Errorf("%s: got the time %q, want the format %s", target, m[1], dateFormat)
			}
		}
		text := markup.ReplaceAllString(page, " ")
		if found := others.FindAllString(text, -1); found != nil {
			t.Errorf("%s: got %q, want the formats of format.go", target, found)
		}
		if got, want := regexp.MustCompile(`(?i)\b(index|term)\b`).MatchString(text), target == "/cluster"; got != want {
			t.Errorf("%s mentions Raft's index or term: %t, want %t", target, got, want)
		}
	}
}

func TestSharedSentencesGetTheFormatsOfThePages(t *testing.T) {
	for text, want := range map[string]string{
		"cron @every 1h0m0s, catch-up 24h0m0s, jitter 30s": "cron @every 1h0m0s, catch-up 1 d, jitter 30 s",
		"top-10s needs 1408 MiB of 512 MiB or 2 GiB":       "top-10s needs 1.4 GiB of 512 MiB or 2 GiB",
		"needs 1408 MiB, has 1400 MiB":                     "needs 1408 MiB, has 1400 MiB",
		"needs 2049 MiB, has 2 GiB":                        "needs 2049 MiB, has 2 GiB",
	} {
		if got := restyle(text); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestTheTimeLimitOfAFailedRunIsFormatted(t *testing.T) {
	b := newBackend(t)
	run := func(name string) string {
		b.daily(name, &fsmpb.SubmitDriver{Name: "job", Cores: 1, MemMib: 1, TimeLimits: &fsm.TimeLimits{QueueMs: 3_600_000}})
		return b.apply(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: name, TimesMs: []int64{1000}}).DriverId
	}
	late := run("late")
	b.nowMs += 3_600_000
	b.apply(fsmpb.NumberExpireDrivers, &fsmpb.ExpireDrivers{DriverIds: []string{late}})
	b.report(b.launch(run("broken")), fsmpb.TaskFailed, "gave up, code 1h0m0s", 0)
	p := b.pages(testConfig())
	for _, target := range []string{"/", "/schedules", "/schedule?id=late"} {
		assert.Contains(t, getOK(t, p, target), "failed: it has waited for its maximum time of 1 h<")
	}
	assert.Contains(t, getOK(t, p, "/schedules"), "failed: gave up, code 1h0m0s<")
}

func TestTheTimeoutOfAnExpiredApplicationIsFormatted(t *testing.T) {
	cfg := testConfig()
	cfg.Applications = hosted{apps: []api.AppStatus{
		{ID: "silent", State: api.AppStopped, Expired: true, Reason: "its driver was not heard of for 10m0s; stopped by job 30s"},
		{ID: "stopped", State: api.AppStopped, Reason: "idle for 10m0s"},
	}}
	p := newBackend(t).pages(cfg)
	for id, want := range map[string]string{"silent": "not heard of for 10 min; stopped by job 30s<", "stopped": "idle for 10m0s<"} {
		assert.Contains(t, getOK(t, p, "/apps"), want)
		assert.Contains(t, getOK(t, p, "/app?id="+id), want)
	}
}
