package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

const minuteMs = 60_000

func newSchedule(name, overlap string) *fsmpb.Schedule {
	return &fsmpb.Schedule{
		Name: name, Cron: "* * * * *", Timezone: "UTC", Overlap: overlap, Keep: 3, User: "ann",
		Driver: &fsmpb.SubmitDriver{Name: "job", Cores: 1, MemMib: 1024, Spec: []byte{1}},
	}
}

func (n *node) schedule(name string) *Schedule {
	n.t.Helper()
	s, found := n.s.View().Schedule(name)
	if !found {
		n.t.Fatalf("schedule %s is not known", name)
	}
	return s
}

// scheduled creates a schedule whose first time is a minute away.
func (n *node) scheduled(name, overlap string) {
	n.t.Helper()
	n.ok(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: newSchedule(name, overlap)})
	n.ok(fsmpb.NumberAdvanceSchedule, &fsmpb.AdvanceSchedule{Name: name, Revision: n.schedule(name).Revision, NextMs: n.now + minuteMs})
}

// due is what a leader writes when the next time has come.
func (n *node) due(name string) *fsmpb.AdvanceSchedule {
	n.t.Helper()
	s := n.schedule(name)
	n.now = max(n.now, s.NextMs)
	return &fsmpb.AdvanceSchedule{Name: name, Revision: s.Revision, DueMs: s.NextMs, RunMs: s.NextMs, NextMs: s.NextMs + minuteMs}
}

func (n *node) advance(name string) (run string) {
	n.t.Helper()
	return n.ok(fsmpb.NumberAdvanceSchedule, n.due(name)).DriverId
}

// smallSchedules adds a schedule with runs, and one whose run waits for room.
func smallSchedules(n *node) {
	n.scheduled("nightly", schedule.OverlapQueue)
	n.status(n.launch(n.advance("nightly")), fsmpb.TaskFinished)
	n.advance("nightly")
	n.advance("nightly") // waits
	n.ok(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: "nightly", TimesMs: []int64{1, 2}, User: "bob"})
	smallBackfills(n)
	n.scheduled("crowded", schedule.OverlapForbid)
	n.policy(func(p *Policy) { p.MaxDrivers = 0 })
	n.advance("crowded")
	n.scheduled("paused", schedule.OverlapAllow)
	n.ok(fsmpb.NumberPauseSchedule, &fsmpb.PauseSchedule{Name: "paused", Paused: true, Note: "holidays", User: "eve"})
	n.scheduled("deleted", schedule.OverlapReplace)
	n.ok(fsmpb.NumberDeleteSchedule, &fsmpb.DeleteSchedule{Name: "deleted"})
}

func checkSchedules(t fataler, v *View) {
	t.Helper()
	runs, blocked := 0, 0
	for _, s := range v.allSchedules() {
		ended, busy := 0, false
		for _, id := range s.Runs {
			d, found := v.Driver(id)
			if !found {
				t.Fatalf("schedule %s: got the unknown run %s, want only known drivers", s.Name, id)
			}
			if d.Run.Schedule != s.Name {
				t.Fatalf("the schedule of the run %s: got %q, want %q", id, d.Run.Schedule, s.Name)
			}
			if d.State.Terminal() {
				ended++
			} else {
				busy = true
			}
		}
		first := s.firstWaiting().Ms
		waits := first != 0
		if s.Blocked {
			blocked++
		}
		if ended > int(s.Keep)+min(int(s.Keep), failuresKept)+1 || s.Blocked && !waits || waits && !busy && !s.Blocked {
			t.Fatalf("schedule %s keeps %d ended runs: %+v, want no more than Keep allows, and Blocked exactly while a run waits for room",
				s.Name, ended, s)
		}
		runs += ended
	}
	assert.Equal(t, "the size of the index of finished runs", v.records.endedRuns.Len(), runs)
	assert.Equal(t, "the size of the index of schedules that wait for room", v.records.blocked.Len(), blocked)
}

func TestEachTimeOfAScheduleHasOneRun(t *testing.T) {
	n := subscribed(t)
	n.scheduled("nightly", schedule.OverlapForbid)
	due := n.due("nightly")
	id := n.ok(fsmpb.NumberAdvanceSchedule, due).DriverId
	d := n.driver(id)
	if !strings.HasPrefix(id, "nightly-20231114T221420Z-") || d.State != DriverQueued || d.Run != (Run{Schedule: "nightly", TimeMs: due.RunMs, Cron: "* * * * *", Timezone: "UTC"}) || d.Name != "job" {
		t.Errorf("%s is %s with the name %q and the run %+v, want nightly-20231114T221420Z-…, QUEUED, job and the regular run for %d",
			id, d.State, d.Name, d.Run, due.RunMs)
	}
	// The next leader has not seen the outcome, or an old one is late.
	wantCode(t, n.do(fsmpb.NumberAdvanceSchedule, due).Code, CodeConflict)
	for what, change := range map[string]func(*fsmpb.AdvanceSchedule){
		"another time":     func(c *fsmpb.AdvanceSchedule) { c.DueMs++ },
		"another revision": func(c *fsmpb.AdvanceSchedule) { c.Revision-- },
		"no such schedule": func(c *fsmpb.AdvanceSchedule) { c.Name = "other" },
	} {
		c := n.due("nightly")
		change(c)
		if code := Code(n.do(fsmpb.NumberAdvanceSchedule, c).Code); code != CodeConflict {
			t.Errorf("%s: %s, want %v", what, code, CodeConflict)
		}
	}
	back := n.due("nightly")
	back.NextMs = back.DueMs
	wantCode(t, n.do(fsmpb.NumberAdvanceSchedule, back).Code, CodeMalformed)
	c := n.s.Counts()
	assert.Equal(t, "Waiting", c.Waiting, 1)
}

func TestTheOverlapRuleAppliesWhileARunIsActive(t *testing.T) {
	type outcome struct {
		runs            []DriverState
		skipped         uint64
		queued          bool
		afterEndOfFirst []DriverState
	}
	for overlap, want := range map[string]outcome{
		schedule.OverlapForbid: {runs: []DriverState{DriverRunning}, skipped: 2, afterEndOfFirst: []DriverState{DriverFinished}},
		schedule.OverlapQueue: {runs: []DriverState{DriverRunning}, skipped: 1, queued: true,
			afterEndOfFirst: []DriverState{DriverFinished, DriverQueued}},
		schedule.OverlapReplace: {runs: []DriverState{DriverKilling}, skipped: 1, queued: true,
			afterEndOfFirst: []DriverState{DriverFinished, DriverQueued}},
		schedule.OverlapAllow: {runs: []DriverState{DriverRunning, DriverQueued, DriverQueued},
			afterEndOfFirst: []DriverState{DriverFinished, DriverQueued, DriverQueued}},
	} {
		t.Run(overlap, func(t *testing.T) {
			n := subscribed(t)
			n.scheduled("s", overlap)
			states := func() (out []DriverState) {
				for _, id := range n.schedule("s").Runs {
					out = append(out, n.driver(id).State)
				}
				return out
			}
			first := n.launch(n.advance("s"))
			n.status(first, fsmpb.TaskRunning)
			n.advance("s")
			n.advance("s")
			s := n.schedule("s")
			assert.Elements(t, "states of the runs", states(), want.runs)
			assert.Equal(t, "Skipped", s.Skipped, want.skipped)
			assert.Equal(t, "QueuedMs != 0", s.queuedMs() != 0, want.queued)
			checkInvariants(t, n.s)
			n.status(first, fsmpb.TaskFinished)
			s = n.schedule("s")
			assert.Elements(t, "states of the runs", states(), want.afterEndOfFirst)
			assert.Equal(t, "SuccessMs", s.SuccessMs, n.now)
			checkInvariants(t, n.s)
		})
	}
}

// A retrying driver is not over either.
func TestARetryingRunCountsAsAnOverlap(t *testing.T) {
	n := subscribed(t)
	c := newSchedule("s", schedule.OverlapForbid)
	c.Driver.Supervise = true
	n.ok(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: c})
	n.ok(fsmpb.NumberAdvanceSchedule, &fsmpb.AdvanceSchedule{Name: "s", Revision: n.schedule("s").Revision, NextMs: n.now + 1})
	run := n.advance("s")
	n.status(n.launch(run), fsmpb.TaskFailed)
	wantState(t, n.driver(run), DriverRetrying)
	second := n.advance("s")
	assert.Equal(t, "second run", second, "")
	assert.Equal(t, "Skipped", n.schedule("s").Skipped, 1)
}

func TestRunsWaitUntilTheQueueHasRoom(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.MaxDrivers = 20 })
	const schedules = 100
	for i := range schedules {
		n.scheduled(fmt.Sprintf("s%02d", i), schedule.OverlapForbid)
	}
	for i := range schedules {
		n.advance(fmt.Sprintf("s%02d", i))
	}
	c := n.s.Counts()
	assert.Equal(t, "Waiting", c.Waiting, 20)
	checkInvariants(t, n.s)
	n.s = restored(t, snapshot(t, n.s))
	runs := make(map[string]int)
	for {
		var next *Driver
		n.s.View().Waiting(func(d *Driver) bool { next = d; return false })
		if next == nil {
			break
		}
		runs[next.Run.Schedule]++
		n.status(n.launch(next.ID), fsmpb.TaskFinished)
	}
	for i := range schedules {
		if name := fmt.Sprintf("s%02d", i); runs[name] != 1 || n.schedule(name).Skipped != 0 {
			t.Errorf("%s ran %d times and was skipped %d times, want 1 and 0", name, runs[name], n.schedule(name).Skipped)
		}
	}
}

func TestAChangeOfAScheduleStartsNothing(t *testing.T) {
	n := subscribed(t)
	n.scheduled("s", schedule.OverlapForbid)
	run := n.advance("s")
	read := n.schedule("s")
	change := func(revision uint64, edit func(*fsmpb.Schedule)) Code {
		c := newSchedule("s", schedule.OverlapForbid)
		edit(c)
		return Code(n.do(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: c, Revision: revision}).Code)
	}
	other := func(c *fsmpb.Schedule) { c.Driver.Spec = []byte{2} }
	if code := change(0, func(*fsmpb.Schedule) {}); code != CodeUnchanged {
		t.Errorf("the same again: %s, want %v", code, CodeUnchanged)
	}
	if code := change(0, other); code != CodeConflict {
		t.Errorf("without a revision: %s, want %v", code, CodeConflict)
	}
	late := n.due("s")
	if code := change(read.Revision, other); code != CodeOK {
		t.Errorf("with the current revision: %s, want %v", code, CodeOK)
	}
	s := n.schedule("s")
	if s.NextMs != read.NextMs || s.Revision == read.Revision || !slices.Equal(s.Runs, []string{run}) || s.Driver.Spec[0] != 2 {
		t.Errorf("got %+v, want the new spec and a new revision, still with NextMs %d and the run %s", s, read.NextMs, run)
	}
	if code := change(read.Revision, func(*fsmpb.Schedule) {}); code != CodeConflict {
		t.Errorf("with an outdated revision: %s, want %v", code, CodeConflict)
	}
	wantCode(t, n.do(fsmpb.NumberAdvanceSchedule, late).Code, CodeConflict)
	if code := change(s.Revision, func(c *fsmpb.Schedule) { c.Cron = "0 1 * * *" }); code != CodeOK || n.schedule("s").NextMs != 0 {
		t.Errorf("another expression: %s, next %d; want CodeOK and 0", code, n.schedule("s").NextMs)
	}
	c := n.s.Counts()
	assert.Equal(t, "Waiting", c.Waiting, 1)
}

func TestAPausedScheduleNeitherRunsNorCatchesUp(t *testing.T) {
	n := subscribed(t)
	n.scheduled("s", schedule.OverlapQueue)
	n.launch(n.advance("s"))
	n.advance("s") // waits
	late := n.due("s")
	n.ok(fsmpb.NumberPauseSchedule, &fsmpb.PauseSchedule{Name: "s", Paused: true, Note: "holidays", User: "bob"})
	wantCode(t, n.do(fsmpb.NumberPauseSchedule, &fsmpb.PauseSchedule{Name: "s", Paused: true, Note: "holidays"}).Code, CodeUnchanged)
	wantCode(t, n.do(fsmpb.NumberAdvanceSchedule, late).Code, CodeConflict)
	s := n.schedule("s")
	assert.Equal(t, "Paused", s.Paused, true)
	assert.Equal(t, "Note", s.Note, "holidays")
	assert.Equal(t, "User", s.User, "bob")
	assert.Equal(t, "NextMs", s.NextMs, 0)
	assert.Equal(t, "QueuedMs", s.queuedMs(), 0)
	assert.Equal(t, "Skipped", s.Skipped, 1)
	n.now += 30 * dayMs
	n.ok(fsmpb.NumberPauseSchedule, &fsmpb.PauseSchedule{Name: "s"})
	s = n.schedule("s")
	assert.Equal(t, "Paused", s.Paused, false)
	assert.Equal(t, "Note", s.Note, "")
	assert.Equal(t, "NextMs", s.NextMs, 0)
	assert.Equal(t, "ChangedMs", s.ChangedMs, n.now)
	assert.Equal(t, "len(Runs)", len(s.Runs), 1)
	wantCode(t, n.do(fsmpb.NumberPauseSchedule, &fsmpb.PauseSchedule{Name: "other"}).Code, CodeNotFound)
}

// Neither other people's drivers nor those of other schedules are forgotten for a frequent one.
func TestAScheduleKeepsItsOwnRuns(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.RetainedDrivers = 2 })
	other := n.in(DriverFinished, false)
	n.scheduled("s", schedule.OverlapForbid)
	var runs []string
	for range 10 {
		run := n.advance("s")
		runs = append(runs, run)
		n.status(n.launch(run), fsmpb.TaskFinished)
	}
	if s := n.schedule("s"); !slices.Equal(s.Runs, runs[7:]) {
		t.Errorf("the runs %v are kept, want %v", s.Runs, runs[7:])
	}
	wantState(t, n.driver(other), DriverFinished)
	var finished []string
	n.s.View().Finished(func(d *Driver) bool { finished = append(finished, d.ID); return true })
	if want := []string{runs[9], runs[8], runs[7], other}; !slices.Equal(finished, want) {
		t.Errorf("got %v, want %v", finished, want)
	}
	checkInvariants(t, n.s)
	wantCode(t, n.do(fsmpb.NumberDeleteSchedule, &fsmpb.DeleteSchedule{Name: "s", Revision: 1}).Code, CodeConflict)
	n.ok(fsmpb.NumberDeleteSchedule, &fsmpb.DeleteSchedule{Name: "s", Revision: n.schedule("s").Revision})
	n.submit(nil)
	if c := n.s.Counts(); c.Finished != 4 || n.s.View().records.endedRuns.Len() != 0 {
		t.Errorf("after the deletion: %d finished drivers and %d ended runs, want 4 and 0", c.Finished, n.s.View().records.endedRuns.Len())
	}
	checkInvariants(t, n.s)
}

func TestRequestedTimesRunOneAfterAnother(t *testing.T) {
	n := subscribed(t)
	n.scheduled("s", schedule.OverlapForbid)
	ask := func(times ...int64) *fsmpb.Result {
		return n.do(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: "s", TimesMs: times})
	}
	first := ask(1000, 2000).DriverId
	if !strings.HasPrefix(first, "s-19700101T000001Z-") || n.s.Counts().Waiting != 1 {
		t.Errorf("run %s with the counts %+v, want s-19700101T000001Z-… as the only one waiting", first, n.s.Counts())
	}
	n.status(n.launch(first), fsmpb.TaskFailed)
	s := n.schedule("s")
	assert.Equal(t, "len(Runs)", len(s.Runs), 2)
	assert.Equal(t, "len(WaitingMs)", s.CountWaiting(fsmpb.WaitRequested), 0)
	wantCode(t, ask().Code, CodeMalformed)
	wantCode(t, ask(0).Code, CodeMalformed)
	wantCode(t, ask(-1).Code, CodeMalformed)
	wantCode(t, ask(slices.Repeat([]int64{1}, schedule.MaxRuns)...).Code, CodeConflict)
	wantCode(t, n.do(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: "x", TimesMs: []int64{1}}).Code, CodeNotFound)
}

// An archive does not know which runs have happened since it was made.
func TestAnUncertainTimeDoesNotRunAutomaticallyAfterARestore(t *testing.T) {
	n := subscribed(t)
	n.scheduled("s", schedule.OverlapForbid)
	archive, err := PrepareRestoreAt(strings.NewReader(string(snapshot(t, n.s))), Present{})
	if err != nil {
		t.Fatal(err)
	}
	var b strings.Builder
	if _, err := archive.WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	if err := n.s.Restore(strings.NewReader(b.String())); err != nil {
		t.Fatal(err)
	}
	due := n.due("s")
	run := n.advance("s")
	assert.Equal(t, "run", run, "")
	assert.Equal(t, "DoubtfulMs", n.schedule("s").DoubtfulMs, due.RunMs)
	if run := n.advance("s"); run == "" {
		t.Error("the time after the uncertain one has no run, want one")
	}
	n.ok(fsmpb.NumberPauseSchedule, &fsmpb.PauseSchedule{Name: "s"})
	if s := n.schedule("s"); s.DoubtfulMs != 0 || s.NextMs == 0 {
		t.Errorf("DoubtfulMs = %d and NextMs = %d, want only NextMs set", s.DoubtfulMs, s.NextMs)
	}
}

func TestInvalidSchedulesAreRefused(t *testing.T) {
	n := subscribed(t)
	for what, edit := range map[string]func(*fsmpb.Schedule){
		"no name":       func(c *fsmpb.Schedule) { c.Name = "" },
		"a path":        func(c *fsmpb.Schedule) { c.Name = "../x" },
		"a flag":        func(c *fsmpb.Schedule) { c.Name = "-x" },
		"a long name":   func(c *fsmpb.Schedule) { c.Name = strings.Repeat("x", maxScheduleName+1) },
		"no expression": func(c *fsmpb.Schedule) { c.Cron = "" },
		"no rule":       func(c *fsmpb.Schedule) { c.Overlap = "" },
		"nothing kept":  func(c *fsmpb.Schedule) { c.Keep = 0 },
		"a duration":    func(c *fsmpb.Schedule) { c.JitterMs = -1 },
		"no driver":     func(c *fsmpb.Schedule) { c.Driver = nil },
		"a driver's id": func(c *fsmpb.Schedule) { c.Driver.DriverId = "d" },
	} {
		c := newSchedule("s", schedule.OverlapForbid)
		edit(c)
		if code := Code(n.do(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: c}).Code); code != CodeMalformed {
			t.Errorf("%s: %s, want %v", what, code, CodeMalformed)
		}
	}
	wantCode(t, n.do(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{}).Code, CodeMalformed)
	wantCode(t, n.do(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: newSchedule("s", schedule.OverlapForbid), Revision: 1}).Code,
		CodeConflict)
	wantCode(t, n.do(fsmpb.NumberDeleteSchedule, &fsmpb.DeleteSchedule{Name: "s"}).Code, CodeNotFound)
}

// Whatever people, leaders and Mesos do, no time has two runs.
func TestNoTimeHasTwoRuns(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		n := subscribed(t)
		n.policy(func(p *Policy) { p.MaxDrivers = 2 })
		for _, overlap := range schedule.Overlaps {
			n.scheduled(overlap, overlap)
		}
		seen := make(map[Run]string)
		var late []*fsmpb.AdvanceSchedule
		for range rapid.IntRange(1, 60).Draw(r, "steps") {
			name := rapid.SampledFrom(schedule.Overlaps).Draw(r, "schedule")
			switch rapid.IntRange(0, 5).Draw(r, "step") {
			case 0, 1:
				if s := n.schedule(name); s.Paused || s.NextMs == 0 {
					n.do(fsmpb.NumberAdvanceSchedule, &fsmpb.AdvanceSchedule{Name: name, Revision: s.Revision, NextMs: n.now + minuteMs})
					break
				}
				c := n.due(name)
				late = append(late, c)
				n.do(fsmpb.NumberAdvanceSchedule, c)
			case 2:
				if len(late) > 0 {
					n.do(fsmpb.NumberAdvanceSchedule, rapid.SampledFrom(late).Draw(r, "late"))
				}
			case 3:
				n.do(fsmpb.NumberPauseSchedule, &fsmpb.PauseSchedule{Name: name, Paused: rapid.Bool().Draw(r, "pause")})
			default:
				n.s.View().Waiting(func(d *Driver) bool {
					n.status(n.launch(d.ID), rapid.SampledFrom([]TaskState{fsmpb.TaskRunning, fsmpb.TaskFinished, fsmpb.TaskFailed}).Draw(r, "state"))
					return false
				})
			}
			n.s.View().After(0, func(d *Driver) bool {
				if id, found := seen[d.Run]; found && id != d.ID {
					r.Fatalf("%s and %s run for the same time", id, d.ID)
				}
				seen[d.Run] = d.ID
				return true
			})
			checkInvariants(r, n.s)
		}
	})
}

// Runs that are kept do not use up the room for new ones.
func TestAScheduleWithAFullHistoryStillStartsRuns(t *testing.T) {
	n := subscribed(t)
	c := newSchedule("s", schedule.OverlapForbid)
	c.Keep = schedule.MaxRuns
	n.ok(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: c})
	n.ok(fsmpb.NumberAdvanceSchedule, &fsmpb.AdvanceSchedule{Name: "s", Revision: n.schedule("s").Revision, NextMs: n.now + minuteMs})
	for range schedule.MaxRuns + 2 {
		run := n.advance("s")
		if run == "" {
			t.Fatalf("there is no run after %d, want one for every time", len(n.schedule("s").Runs))
		}
		n.kill(run)
	}
	if run := n.ok(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: "s", TimesMs: []int64{1}}).DriverId; run == "" ||
		len(n.schedule("s").Runs) != schedule.MaxRuns+1 {
		t.Errorf("started %q and has %d runs, want a new run and %d", run, len(n.schedule("s").Runs), schedule.MaxRuns+1)
	}
}

// A long run that outlasts later ones is the latest to end.
func TestTheRunsThatEndedLastAreKept(t *testing.T) {
	n := subscribed(t)
	n.scheduled("s", schedule.OverlapAllow)
	long := n.launch(n.advance("s"))
	for range 4 {
		n.status(n.launch(n.advance("s")), fsmpb.TaskFinished)
	}
	n.status(long, fsmpb.TaskFinished)
	wantState(t, n.driver(long), DriverFinished)
	s := n.schedule("s")
	assert.Equal(t, "len(Runs)", len(s.Runs), 3)
	checkInvariants(t, n.s)
}

// edit changes the schedule "s", which newSchedule has described.
func (n *node) edit(atMs int64, change func(*fsmpb.Schedule)) {
	n.t.Helper()
	c := newSchedule("s", n.schedule("s").Overlap)
	change(c)
	n.ok(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: c, Revision: n.schedule("s").Revision, AtMs: atMs})
}

func TestEachSettingOfAScheduleCanBeChangedOnItsOwn(t *testing.T) {
	for want, change := range map[string]func(*fsmpb.Schedule){
		"@daily UTC forbid 3 0 0":           func(c *fsmpb.Schedule) { c.Cron = "@daily" },
		"* * * * * Asia/Tokyo forbid 3 0 0": func(c *fsmpb.Schedule) { c.Timezone = "Asia/Tokyo" },
		"* * * * * UTC queue 3 0 0":         func(c *fsmpb.Schedule) { c.Overlap = schedule.OverlapQueue },
		"* * * * * UTC forbid 4 0 0":        func(c *fsmpb.Schedule) { c.Keep = 4 },
		"* * * * * UTC forbid 3 5 0":        func(c *fsmpb.Schedule) { c.CatchUpMs = 5 },
		"* * * * * UTC forbid 3 0 6":        func(c *fsmpb.Schedule) { c.JitterMs = 6 },
	} {
		n := subscribed(t)
		n.scheduled("s", schedule.OverlapForbid)
		n.edit(n.now, change)
		s := n.schedule("s")
		assert.Equal(t, "settings", fmt.Sprintf("%s %s %s %d %d %d", s.Cron, s.Timezone, s.Overlap, s.Keep, s.CatchUpMs, s.JitterMs), want)
	}
}

func TestANewOverlapRuleAndALowerKeepApplyAtOnce(t *testing.T) {
	n := subscribed(t)
	n.scheduled("s", schedule.OverlapQueue)
	n.kill(n.advance("s"))
	n.kill(n.advance("s"))
	n.launch(n.advance("s"))
	n.advance("s")
	n.edit(n.now, func(c *fsmpb.Schedule) { c.Overlap, c.Keep = schedule.OverlapAllow, 1 })
	assert.Equal(t, "queued runs", n.s.Counts().Waiting, 1)
	assert.Equal(t, "finished runs", n.s.Counts().Finished, 1)
}

func TestOnlyANewExpressionChangesThePhaseOfAnInterval(t *testing.T) {
	const atMs = startMs + 1234
	for name, c := range map[string]struct {
		change  func(*node)
		phaseMs int64
	}{
		"expression": {func(n *node) { n.edit(atMs, func(c *fsmpb.Schedule) { c.Cron = "@every 1h" }) }, startMs + 1000},
		"zone":       {func(n *node) { n.edit(atMs, func(c *fsmpb.Schedule) { c.Timezone = "Asia/Tokyo" }) }, startMs + minuteMs},
		"pause": {func(n *node) {
			n.ok(fsmpb.NumberPauseSchedule, &fsmpb.PauseSchedule{Name: "s", Paused: true, AtMs: startMs})
			n.ok(fsmpb.NumberPauseSchedule, &fsmpb.PauseSchedule{Name: "s", AtMs: atMs})
		}, startMs + minuteMs},
	} {
		n := subscribed(t)
		n.scheduled("s", schedule.OverlapForbid)
		c.change(n)
		s := n.schedule("s")
		assert.Elements(t, name+": next, since and phase", []int64{s.NextMs, s.SinceMs, s.PhaseMs}, []int64{0, atMs, c.phaseMs})
	}
}

func TestTheFormerTimesOfAScheduleLastUntilItsNextStepOrAPause(t *testing.T) {
	for name, end := range map[string]func(*node){
		"step": func(n *node) {
			n.ok(fsmpb.NumberAdvanceSchedule, &fsmpb.AdvanceSchedule{Name: "s", Revision: n.schedule("s").Revision, NextMs: n.now + 1})
		},
		"pause": func(n *node) { n.pause("s", true) },
	} {
		n := subscribed(t)
		n.scheduled("s", schedule.OverlapForbid)
		for _, cron := range []string{"@daily", "@weekly"} {
			n.edit(n.now, func(c *fsmpb.Schedule) { c.Cron, c.Timezone = cron, "Asia/Tokyo" })
		}
		f := n.schedule("s").Former
		assert.Equal(t, "former times", fmt.Sprint(f.Cron, " ", f.Timezone, " ", f.NextMs-startMs), "* * * * * UTC 60000")
		end(n)
		assert.Equal(t, "gone after a "+name, n.schedule("s").Former == nil, true)
	}
}

func TestMissedRunsAddUp(t *testing.T) {
	n := subscribed(t)
	n.scheduled("s", schedule.OverlapAllow)
	for _, missed := range []uint64{2, 3} {
		c := n.due("s")
		c.Missed, c.MissedMs = missed, c.RunMs
		c.RunMs = 0
		n.ok(fsmpb.NumberAdvanceSchedule, c)
		assert.Equal(t, "the latest time that is handled", n.schedule("s").HandledMs, n.now)
	}
	n.advance("s")
	s := n.schedule("s")
	assert.Equal(t, "missed", s.Missed, 5)
	assert.Equal(t, "the latest missed time", s.MissedMs, startMs+2*minuteMs)
	assert.Equal(t, "the latest time that is handled", s.HandledMs, startMs+3*minuteMs)
}

func TestRequestedRunsMayReachTheLimitTogetherWithEarlierOnes(t *testing.T) {
	n := subscribed(t)
	n.scheduled("s", schedule.OverlapForbid)
	for _, c := range []struct {
		times int
		want  Code
	}{{schedule.MaxRuns - 1, CodeOK}, {2, CodeConflict}, {1, CodeOK}, {1, CodeConflict}} {
		wantCode(t, n.do(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: "s", TimesMs: slices.Repeat([]int64{1}, c.times)}).Code, c.want)
	}
}
