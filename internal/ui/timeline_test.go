package ui

import (
	"fmt"
	"html"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// pass lets time pass.
func (b *backend) pass(d time.Duration) { b.nowMs += d.Milliseconds() }

// night creates a backlog: jobs are submitted together, and run one after the other.
func (b *backend) night(jobs int, each time.Duration) (ids []string) {
	b.t.Helper()
	for i := range jobs {
		ids = append(ids, b.submit(description(fmt.Sprintf("nightly-%03d", i))))
	}
	for i, id := range ids {
		task := b.launch(id)
		b.report(task, fsmpb.TaskRunning, "", -1)
		b.pass(each)
		end, why := fsmpb.TaskFinished, ""
		if i%5 == 3 {
			end, why = fsmpb.TaskFailed, "Command exited with status 1"
		}
		b.report(task, end, why, -1)
	}
	return ids
}

// The test starts at 11:24:17 UTC.
func TestTheTimelineShowsTheBacklogOfANight(t *testing.T) {
	b := newBackend(t)
	ids := b.night(10, time.Hour)
	p := b.pages(testConfig())
	page := getOK(t, p, "/timeline")
	assert.Contains(t, page, "2026-11-22 11:00:00", "2026-11-22 23:00:00", "Up to 10 at a time, 2 failed", "an average over 5 min.",
		"11:00<span class=\"quiet\">: on average up to 9 waited and 1 ran, 0 failures", "14:00<span class=\"quiet\">: on average up to 7 waited and 1 ran, 0 failures<",
		"22:00<span class=\"quiet\">: on average up to 0 waited and 0 ran", "1 ran, 1 failure<")
	assert.Contains(t, between(t, page, `class="axis"`, "</ol>"), "11:00", "22:00")
	assert.NotContains(t, page, "History is complete since", "NaN", " style=")
	last := between(t, page, `href="./driver?id=`+ids[9], "</a>")
	assert.Contains(t, last, "nightly-009", "FINISHED", "waited 9 h", "ran 1 h", `class="waited"`, `class="ran"`)
	assert.Contains(t, between(t, page, `href="./driver?id=`+ids[3], "</a>"), "FAILED", `class="failed"`)

	// Each part leads to a timeline of its own, down to minutes.
	for _, want := range []string{"2026-11-22 14:00:00", "2026-11-22 14:00:00"} {
		address := regexp.MustCompile(`href="\./(timeline\?from=\d+&amp;minutes=\d+)"[^>]*>14:00<`).FindStringSubmatch(page)
		if address == nil {
			t.Fatal("no link to 14:00")
		}
		page = getOK(t, p, "/"+html.UnescapeString(address[1]))
		assert.Contains(t, page, want, "Zoom out")
	}
	assert.NotContains(t, between(t, page, `class="load"`, "</section>"), "<a ")
	for _, q := range []string{"from=x&minutes=120", "from=1", "from=-1&minutes=120", "from=1&minutes=7", "from=9223372036854775807&minutes=10"} {
		if code, page := get(t, p, "/timeline?"+q); code != 400 || !strings.Contains(page, "Invalid period") {
			t.Errorf("%s: got %d, want 400 for an invalid period:\n%s", q, code, page)
		}
	}
	assert.Contains(t, getOK(t, p, "/timeline?from=0&minutes=1440"), "No drivers in this period.")
	assert.Contains(t, getOK(t, newBackend(t).pages(testConfig()), "/timeline"), "No drivers in this period.")
}

// Old drivers are forgotten, and the timeline says so.
func TestTheTimelineSaysSinceWhenItIsComplete(t *testing.T) {
	b := newBackend(t)
	b.apply(fsmpb.NumberSetPolicy, &fsm.Policy{MaxDrivers: 100, RetainedDrivers: 4, RetryWaitMaxS: 60, DedupWindow: 10})
	ids := b.night(8, time.Hour)
	oldest, _ := b.state.Driver(ids[3]) // one more, because it has failed
	p := b.pages(testConfig())
	assert.Contains(t, getOK(t, p, "/timeline"), "History is complete since", p.timeAt(oldest.FinishedMs).Text,
		"at most 4 finished drivers are kept")
	b.pass(22 * time.Hour)
	b.submit(description("next day"))
	assert.NotContains(t, getOK(t, p, "/timeline"), "History is complete since")
}

// A driver that is kept for longer does not hide that later ones were deleted.
func TestTheTimelineNoticesDeletedRuns(t *testing.T) {
	b := newBackend(t)
	b.night(1, time.Minute)
	p := b.pages(testConfig())
	assert.NotContains(t, getOK(t, p, "/timeline"), "incomplete")
	b.apply(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: &fsmpb.Schedule{
		Name: "often", Cron: "* * * * *", Overlap: schedule.OverlapForbid, Keep: 2, Driver: &fsmpb.SubmitDriver{Name: "job", Cores: 1, MemMib: 1},
	}})
	s, _ := b.state.View().Schedule("often")
	b.apply(fsmpb.NumberAdvanceSchedule, &fsmpb.AdvanceSchedule{Name: s.Name, Revision: s.Revision, NextMs: testStart})
	for i := range int64(5) {
		due := testStart + i*60_000
		run := b.apply(fsmpb.NumberAdvanceSchedule,
			&fsmpb.AdvanceSchedule{Name: s.Name, Revision: s.Revision, DueMs: due, RunMs: due, NextMs: due + 60_000})
		b.report(b.launch(run.DriverId), fsmpb.TaskFinished, "", -1)
	}
	assert.Contains(t, getOK(t, p, "/timeline"), "This timeline is incomplete.", "up to 3 deleted drivers",
		"each schedule keeps only its latest runs")
}

func TestTheTimelineFitsItsDrivers(t *testing.T) {
	b := newBackend(t)
	b.night(2, 2*time.Minute)
	p := b.pages(testConfig())
	for range 2 {
		page := getOK(t, p, "/timeline")
		assert.Contains(t, page, "2026-11-22 11:24:00", "2026-11-22 11:30:00", "11:24:30<")
		assert.NotContains(t, page, "Earlier", "Later")
		b.pass(48 * time.Hour)
	}
	b.night(1, 10*time.Second)
	assert.Contains(t, getOK(t, p, "/timeline"), "2026-11-26 11:28:", "← Earlier")
}

func TestTheTimelineListsTheGreatestLossFirst(t *testing.T) {
	b := newBackend(t)
	b.night(maxBars+3, time.Minute) // the last one waits longest
	page := getOK(t, b.pages(testConfig()), "/timeline")
	assert.Contains(t, page, "Only 60 of the 63 drivers are listed.")
	assert.Contains(t, between(t, page, `<ol class="lives">`, "</li>"), "nightly-062", "lost 1 h")
}

func TestADriversHistoryIsSplitIntoSpans(t *testing.T) {
	ended := func(n uint32, launched, started, ended int64, s fsm.TaskState) *fsm.Attempt {
		return &fsm.Attempt{Number: n, LaunchedMs: launched, StartedMs: started, EndedMs: ended, Last: &fsm.Status{State: int32(s)}}
	}
	dropped := ended(1, 12, 0, 13, fsmpb.TaskLost)
	dropped.Dropped = true
	reported := func(seconds float64) *fsm.Driver {
		a := ended(0, 2000, 4000, 9000, fsmpb.TaskFinished)
		a.Last.Timestamp = seconds
		return &fsm.Driver{State: fsm.DriverFinished, SubmittedMs: 1, FinishedMs: 9000, Attempts: []*fsm.Attempt{a}}
	}
	for want, d := range map[string]*fsm.Driver{
		"waited 1-4000 ran 4000-5000 ": reported(5),
		"waited 1-2000 ran 2000-3000 ": reported(3), // before its start was recorded
		"waited 1-4000 ran 4000-9000 ": reported(1), // the agent's clock is wrong

		"waited 1-99 ":          {State: fsm.DriverQueued, SubmittedMs: 1},
		"waited 1-9 ":           {State: fsm.DriverKilled, SubmittedMs: 1, FinishedMs: 9},
		"failed 9-9 ":           {State: fsm.DriverError, SubmittedMs: 1, FinishedMs: 9},
		"waited 1-99 launching": {State: fsm.DriverLaunching, SubmittedMs: 1, Attempts: []*fsm.Attempt{{LaunchedMs: 5}}},
		"waited 1-3 ran 3-99 ":  {State: fsm.DriverRunning, SubmittedMs: 1, Attempts: []*fsm.Attempt{{LaunchedMs: 2, StartedMs: 3}}},
		"waited 1-3 failed 3-10 waited 10-99 ": {State: fsm.DriverRetrying, SubmittedMs: 1,
			Attempts: []*fsm.Attempt{ended(0, 2, 3, 10, fsmpb.TaskFailed), dropped}},
		"waited 1-10 failed 10-10 ": {State: fsm.DriverFailed, SubmittedMs: 1, FinishedMs: 10,
			Attempts: []*fsm.Attempt{ended(0, 2, 0, 10, fsmpb.TaskFailed)}},
		"waited 1-3 failed 3-10 waited 50-51 ran 51-60 ": {State: fsm.DriverFinished, SubmittedMs: 1, FinishedMs: 60, // others are forgotten
			Attempts: []*fsm.Attempt{ended(0, 2, 3, 10, fsmpb.TaskFailed), ended(7, 50, 51, 60, fsmpb.TaskFinished)}},
	} {
		got := ""
		eachSpan(d, 99, func(what activity, from, to int64) { got += fmt.Sprintf("%s %d-%d ", what, from, to) })
		if got != strings.TrimSuffix(want, "launching") {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestDriversThatLostTheMostTimeGetBars(t *testing.T) {
	var r ranking
	const all = 50 * maxBars
	for i := range int64(all) {
		r.add(candidate{&fsm.Driver{Seq: uint64(i)}, i * 7919 % all, 0}) // a permutation
	}
	for i, c := range r.trimAndSort() {
		if c.lostMs != int64(all-1-i) {
			t.Fatalf("rank %d: got %d, want %d", i, c.lostMs, all-1-i)
		}
	}
}

// What lies between two steps counts in both for its share.
func TestCurvesCountSharesOfSteps(t *testing.T) {
	l := newLoadChart(0, numSteps*10)
	l.add(waited, -50, 15)
	l.add(ran, 12, 38)
	l.add(ran, 22, 27)
	l.add(ranAndFailed, 15, 25)
	l.add(waited, numSteps*10-5, numSteps*20)
	l.finish()
	for i, want := range map[int][3]float64{
		0: {1, 0}, 1: {0.5, 0.8 + 0.5}, 2: {0, 1 + 0.5 + 0.5, 1}, 3: {0, 0.8}, 4: {}, numSteps - 1: {0.5, 0},
	} {
		if got := [3]float64{l.sum[waited][i], l.sum[ran][i], float64(l.failed[i])}; fmt.Sprintf("%.3f", got) != fmt.Sprintf("%.3f", want) {
			t.Errorf("step %d: got %v, want %v", i, got, want)
		}
	}
}

// A driver with many attempts has a short bar, and each failure can be seen.
func TestBarsMergeAttemptsButKeepFailures(t *testing.T) {
	tr := newBarTrace(0, numCells*1000)
	for i := range int64(numCells * 100) {
		tr.add(ran, i*10, i*10+9)
	}
	tr.add(ranAndFailed, 5500, 5501)
	tr.add(ranAndFailed, -10, -5)
	tr.add(waited, numCells*1000, numCells*2000)
	if got := fmt.Sprint(tr.segments()); got != fmt.Sprintf("[{ran 0 5} {failed 5 1} {ran 6 %d}]", numCells-6) {
		t.Errorf("got %q, want a run of 5 cells, a failure of 1, and a run for the rest", got)
	}
}

func BenchmarkTimelineOf100000Drivers(b *testing.B) {
	s := newBackend(b)
	for i := range 100_000 {
		id := s.submitRaw(&fsmpb.SubmitDriver{IdPrefix: testPrefix, Name: fmt.Sprint("job ", i), Cores: 1, MemMib: 512})
		s.nowMs -= 900
		if i%10 > 0 {
			task := s.launch(id)
			s.report(task, fsmpb.TaskRunning, "", -1)
			s.report(task, fsmpb.TaskFinished, "", -1)
			s.nowMs -= 2800
		}
	}
	p := s.pages(testConfig())
	for b.Loop() {
		getOK(b, p, "/timeline")
	}
}

func TestTheTimelineIsInTheMenuAndHasAnAxis(t *testing.T) {
	b := newBackend(t)
	b.night(80, 7*time.Minute)
	page := getOK(t, b.pages(testConfig()), "/timeline")
	assert.Contains(t, between(t, page, `<nav aria-label="Pages">`, "</nav>"), `<a href="./timeline" aria-current="page">Timeline</a>`)
	assert.Contains(t, between(t, page, `class="ticks"`, "</ol>"), "<li>80</li><li>40</li><li>0</li>")
	for most, want := range map[int]int{0: 1, 2: 1, 3: 2, 17: 10, 1500: 800} {
		if got := countTick(most); got != want {
			t.Errorf("up to %d drivers: got a tick at %d, want %d", most, got, want)
		}
	}
}

func TestAKilledAttemptIsNotAFailureOnTheTimeline(t *testing.T) {
	for state, want := range map[fsm.TaskState]activity{fsmpb.TaskKilled: ran, fsmpb.TaskFailed: ranAndFailed} {
		last := &fsm.Status{State: int32(state), Timestamp: 9} // by an agent whose clock is ahead
		a := &fsm.Attempt{LaunchedMs: 10, StartedMs: 20, EndedMs: 30, Last: last}
		d := &fsm.Driver{State: fsm.DriverKilled, FinishedMs: 30, Attempts: []*fsm.Attempt{a}}
		var spans []string
		eachSpan(d, 99, func(what activity, from, to int64) { spans = append(spans, fmt.Sprint(what, from, to)) })
		assert.Elements(t, "the spans", spans, []string{"waited 0 20", want.String() + " 20 30"})
	}
}

func TestAFailureBeforeThePeriodIsNotCounted(t *testing.T) {
	chart := newLoadChart(1000, 2000)
	chart.add(ranAndFailed, 0, 500)
	chart.finish()
	assert.Equal(t, "failures", chart.Failures, 0)
}
