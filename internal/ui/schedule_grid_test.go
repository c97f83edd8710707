package ui

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestThePagesOfAGridShowEachTimeOnce(t *testing.T) {
	zone, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	v := &pageRequest{req: httptest.NewRequest(http.MethodGet, "/schedule?id=n", nil)}
	for _, gap := range []time.Duration{2 * time.Second, 5 * time.Minute, time.Hour, 24 * time.Hour, 7 * 24 * time.Hour} {
		var times []api.TimeOutcome
		var got, want []outcomeIcon
		for i := range 400 { // across the end of daylight saving time
			at := time.Date(2026, 10, 25, 0, 0, 0, 0, zone).Add(time.Duration(i) * gap)
			times = append(times, api.TimeOutcome{Time: at, Outcome: outcomeIcons[i%len(outcomeIcons)].Outcome})
			want = append(want, v.outcomeIcon(times[i], ""))
		}
		for len(times) > 0 {
			g := v.gridPage(scaleFor(&fsm.Schedule{Cron: "@every " + gap.String()}, times), api.ScheduleOutcomes{Times: times})
			for _, group := range g.Groups {
				for _, day := range group.Days {
					group.Marks = append(group.Marks, day.Marks...)
				}
				got = slices.Concat(group.Marks, got)
				if group.Heading == "November 2026" && group.Days[6].Number != 1 {
					t.Errorf("got day %d as the first Sunday of November, want 1", group.Days[6].Number)
				}
			}
			link, _ := url.ParseQuery(g.Earlier)
			until, _ := time.Parse(time.RFC3339, link.Get("until")) // zero on the last page
			times = slices.DeleteFunc(times, func(o api.TimeOutcome) bool { return o.Time.After(until) })
		}
		if !slices.EqualFunc(got, want, func(a, b outcomeIcon) bool { return a.Text == b.Text }) {
			t.Errorf("every %v: got %v, want %v", gap, got, want)
		}
	}
}

func TestTheGridLinksToRunsInTheZoneOfTheSchedule(t *testing.T) {
	b := newBackend(t)
	b.schedules()
	p := b.pages(testConfig())
	page := getOK(t, p, "/schedule?id=nightly-report")
	assert.Contains(t, page, `<a class="mark failed" href="./driver?id=nightly-report-`, "November 2026", "1 failed</li>",
		">2026-11-22 12:24:17 CET</a>")
	assert.NotContains(t, page, "data-backfill")
	assert.Contains(t, getOK(t, p, "/schedule?id=nightly-report&until=2026-11-01"), "No times have been recorded up to 2026-11-01", "Latest →")
	if code, _ := get(t, p, "/schedule?id=nightly-report&until=monday"); code != 400 {
		t.Errorf("got status %d for a wrong date, want 400", code)
	}
}

func TestResumeDoesNotClaimToDismissUncertainTimes(t *testing.T) {
	for _, a := range scheduleActions(&fsm.Schedule{Name: "n", Paused: true, DoubtfulMs: testStart}, time.UTC) {
		assert.NotContains(t, a.Text+a.Question, "dismiss", "Dismiss")
	}
}
