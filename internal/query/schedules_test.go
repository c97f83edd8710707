package query

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func addSchedule(n *fake.StateNode) {
	n.Apply(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: &fsmpb.Schedule{
		Name: "job", Cron: "@daily", Overlap: schedule.OverlapForbid, Keep: 10, Driver: &fsmpb.SubmitDriver{Name: "job"},
	}})
}

func run(n *fake.StateNode, ms int64) string {
	return n.Apply(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: "job", TimesMs: []int64{ms}}).DriverId
}

func TestProblemsDoNotHideEachOther(t *testing.T) {
	v := fsm.New().View()
	s := &fsm.Schedule{
		Name: "job", Driver: &fsmpb.SubmitDriver{User: "ann"}, FailedRun: "gone", FailedForMs: 1000, DoubtfulMs: 2000,
		Backfill: &fsm.Backfill{FailedMs: []int64{3000}}, Blocked: true, OwnerRevoked: true,
	}
	got := Schedule(v, s, nil)
	for _, want := range []string{"00:00:01 UTC failed", "backfill job --failed", "schedule resume job", "runs wait", "schedule give"} {
		if !strings.Contains(got.Problem, want) {
			t.Errorf("%q lacks %q", got.Problem, want)
		}
	}
	if len(got.Problems) != 5 {
		t.Errorf("the problems: got %v, want 5 of them", got.Problems)
	}
	if len(got.Uncertain) != 1 {
		t.Errorf("the uncertain times: got %v, want 1 of them", got.Uncertain)
	}
}

func TestAFailureIsAProblemUntilARunSucceeds(t *testing.T) {
	n := fake.NewState()
	addSchedule(n)
	failing := func() bool {
		s, _ := n.State.View().Schedule("job")
		return ScheduleFailing(n.State.View(), s)
	}
	n.Launch(run(n, 1000), fsmpb.TaskFailed)
	next := run(n, 2000)
	if !failing() {
		t.Error("a run in progress hides the failure")
	}
	n.Launch(next, fsmpb.TaskFinished)
	if failing() {
		t.Error("the failure outlasts a success")
	}
}

// Drivers that no schedule submitted have no Cron, like the runs of earlier releases.
func TestFailuresOfAnEarlierReleaseAreFound(t *testing.T) {
	n := fake.NewState()
	failed, limited := n.SubmitInState(fsm.DriverQueued), n.SubmitInState(fsm.DriverQueued)
	n.Launch(failed, fsmpb.TaskFailed)
	n.Apply(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: limited, Reason: "it has waited for its maximum time of 1s"})
	finished := n.SubmitInState(fsm.DriverFinished)
	running := n.SubmitInState(fsm.DriverRunning)
	killed := n.SubmitInState(fsm.DriverQueued)
	n.Apply(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: killed, Reason: "it has the wrong input"})
	for _, tc := range []struct {
		runs []string
		want string
	}{
		{[]string{finished, failed, running}, failed}, {[]string{limited}, limited}, {[]string{failed, finished}, ""}, {[]string{killed}, ""},
	} {
		if got, _ := failedRun(n.State.View(), &fsm.Schedule{Runs: tc.runs}); got != tc.want {
			t.Errorf("runs %v: got %q, want %q", tc.runs, got, tc.want)
		}
	}
}

func TestARetryingBackfillRunStaysAProblemAfterItHasGivenWay(t *testing.T) {
	n := fake.NewState()
	n.Apply(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: &fsmpb.Schedule{
		Name: "job", Cron: "@daily", Overlap: schedule.OverlapForbid, Keep: 10, Driver: &fsmpb.SubmitDriver{Name: "job", Supervise: true},
	}})
	bad := n.Apply(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: "job", TimesMs: []int64{1000}, Kind: string(fsmpb.RunBackfill)})
	n.Launch(bad.DriverId, fsmpb.TaskFailed)
	n.Launch(run(n, 2000), fsmpb.TaskFinished)
	v := n.State.View()
	s, _ := v.Schedule("job")
	if got := Schedule(v, s, nil).Problem; !strings.Contains(got, "being retried") || !ScheduleFailing(v, s) {
		t.Errorf("got the problem %q and failing = %t, want both to report the retries", got, ScheduleFailing(v, s))
	}
}

func TestABlockedScheduleNamesTheLimit(t *testing.T) {
	for want, prepare := range map[string]func(*fake.StateNode){
		"the pause of queue 'etl' already": func(n *fake.StateNode) {
			n.SetQuota(&fsm.Quota{Queue: "etl", Paused: true})
			n.SetQuota(&fsm.Quota{User: "ann", Cores: 0.5})
		},
		"the --total-cores limit of user ann already": func(n *fake.StateNode) {
			n.SetQuota(&fsm.Quota{User: fsm.AnyUser, TotalCores: 1})
			n.Launch(n.Queue(1, "etl", "ann")[0], fsmpb.TaskRunning)
		},
		"the limit of user ann (1 driver) already": func(n *fake.StateNode) {
			n.SetQuota(&fsm.Quota{User: "ann", Running: 1})
			n.Queue(1, "etl", "ann") // waits for an agent
		},
		"until fewer drivers are running": func(n *fake.StateNode) {
			n.Apply(fsmpb.NumberSetPolicy, &fsm.Policy{MaxDrivers: 1, MaxDriversCountsLaunched: true, RetryWaitMaxS: 60, DedupWindow: 10})
		},
		"until fewer drivers are in the queue": func(n *fake.StateNode) { n.SetQuota(&fsm.Quota{User: "ann", Running: 9}) },
	} {
		n := fake.NewState()
		n.Apply(fsmpb.NumberSetPolicy, &fsm.Policy{MaxDrivers: 2, RetainedDrivers: 10, RetryWaitMaxS: 60, DedupWindow: 10})
		prepare(n)
		n.Queue(2, "etl", "ann")
		s := &fsm.Schedule{Blocked: true, Driver: &fsmpb.SubmitDriver{Queue: "etl", User: "ann", Cores: 1, MemMib: 1024}}
		if got := Schedule(n.State.View(), s, nil).Problem; !strings.Contains(got, want) {
			t.Errorf("%q does not say %q", got, want)
		}
	}
}

func TestBlockedSchedulesShareOneCountOfTheQueue(t *testing.T) {
	allocations := func(users int) float64 {
		n := fake.NewState()
		n.SetQuota(&fsm.Quota{User: fsm.AnyUser, Running: 9})
		for i := range users {
			n.Queue(1, "", fmt.Sprint("user", i))
		}
		v, s := n.State.View(), &fsm.Schedule{Blocked: true, Driver: &fsmpb.SubmitDriver{User: "ann", Cores: 1, MemMib: 1024}}
		return testing.AllocsPerRun(2, func() { Schedule(v, s, nil) })
	}
	if few, many := allocations(5), allocations(500); many > few+20 {
		t.Errorf("each schedule makes %v allocations if 5 users wait, and %v if 500 do", few, many)
	}
}

func TestEveryFieldOfAScheduleIsShown(t *testing.T) {
	show := func(s *fsm.Schedule) api.Schedule { return Schedule(fsm.New().View(), s, nil) }
	filled := func() *fsm.Schedule {
		s := testutil.Filled[fsm.Schedule]()
		s.Waiting = []fsm.WaitingTime{{Ms: 1000, Reason: fsmpb.WaitBackfill}}
		return s
	}
	// Runs are shown only if the drivers exist.
	testutil.ReadsEveryField(t, filled, show, "Driver Runs Restored HandledMs SinceMs PhaseMs Former Outcomes RestoredFromMs Backfill.Rules")
	testutil.WritesEveryField(t, new(show(filled())), "LatestRun AppResource MainClass AppArgs Properties "+
		"Environment Queue Cores MemMiB Supervise MaxRetries MaxRunTimeMs MaxQueueTimeMs")
}

func TestEachProblemAlonePutsAScheduleOnTheListOfProblems(t *testing.T) {
	n := fake.NewState()
	n.SetQuota(&fsm.Quota{Queue: "closed", AllowedUsers: []string{"bob"}})
	n.Apply(fsmpb.NumberAddFile, &fsmpb.AddFile{File: &fsmpb.File{Sha256: strings.Repeat("a", 64), User: "ann"}})
	f, _ := n.State.View().File(strings.Repeat("a", 64), "ann")
	n.Apply(fsmpb.NumberUpdateFiles, &fsmpb.UpdateFiles{Mark: []*fsmpb.File{{Sha256: f.SHA256, User: "ann", UsedMs: f.UsedMs, Lost: true}}})
	skipped := new(schedule.Record)
	skipped.Put(1000, schedule.Rule{}).Outcome = schedule.Skipped
	skips := skipped.TrimAndEncode(nil)
	for want, s := range map[string]*fsm.Schedule{
		"runs wait":              {Blocked: true, Waiting: []fsm.WaitingTime{{Ms: 1000}}},
		"are late":               {Waiting: []fsm.WaitingTime{{Ms: 1000}}},
		"a backlog of 1 run":     {Overlap: schedule.OverlapQueueAll, Waiting: []fsm.WaitingTime{{Ms: 1000}}},
		"skipped 1 run":          {Skipped: 1, Outcomes: skips},
		"that its queue refused": {Skipped: 10, Refused: 1, Outcomes: skips},
		"was revoked":            {OwnerRevoked: true},
		"queue allow":            {Driver: &fsmpb.SubmitDriver{Queue: "closed", User: "ann"}},
		"may have happened":      {UncertainMs: []int64{1000}},
		"of a backfill failed":   {Backfill: &fsm.Backfill{FailedMs: []int64{1000}}},
		f.SHA256:                 {Driver: &fsmpb.SubmitDriver{User: "ann", Files: []string{f.SHA256}}},
	} {
		if s.Driver == nil {
			s.Driver = &fsmpb.SubmitDriver{User: "ann"}
		}
		all := problems(n.State.View(), s)
		assert.Equal(t, want+": listed", hasProblems(n.State.View(), s), true)
		assert.Equal(t, want+": problems", len(all), 1)
		assert.Contains(t, fmt.Sprint(all), want)
	}
}

func TestFailuresWhoseRunsAreGoneAreCounted(t *testing.T) {
	r := new(schedule.Record)
	for _, ms := range []int64{1000, 2000} {
		r.Put(ms, schedule.Rule{}).Flags = schedule.Failing
	}
	for _, c := range []struct {
		keep uint32
		run  string
		want bool
	}{{2, "kept", false}, {1, "kept", true}, {2, "", true}} {
		s := &fsm.Schedule{Keep: c.keep, FailedRun: c.run, FailedForMs: 2000, Outcomes: r.TrimAndEncode(nil)}
		assert.Equal(t, fmt.Sprint(c), strings.Contains(fmt.Sprint(failureProblems(fsm.New().View(), s)), "2 times failed"), c.want)
	}
}

func TestARunThatAwaitsItsFirstRetryIsFailing(t *testing.T) {
	n := fake.NewState()
	s := &fsm.Schedule{Runs: []string{n.SubmitInState(fsm.DriverRetrying)}}
	assert.Equal(t, "failing", ScheduleFailing(n.State.View(), s), true)
}

func TestASearchDoesNotRevealASecretInAName(t *testing.T) {
	n := fake.NewState()
	n.Apply(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: &fsmpb.Schedule{
		Name: "job", Cron: "@daily", Overlap: schedule.OverlapForbid, Keep: 1, Driver: &fsmpb.SubmitDriver{Name: "report password=hunter2"},
	}})
	for text, want := range map[string]int{"report": 1, "hunter": 0} {
		assert.Equal(t, "matches for "+text, Schedules{Text: text}.Find(n.State.View()).Matching, want)
	}
}

func TestTheSizeOfAPageIsLimited(t *testing.T) {
	for limit, valid := range map[int]bool{0: false, 1: true, maxSchedulePage: true, maxSchedulePage + 1: false} {
		_, err := ParseSchedules(url.Values{"limit": {fmt.Sprint(limit)}})
		assert.Equal(t, fmt.Sprint("valid: ", limit), err == nil, valid)
	}
}

func TestAKilledRunOfQueueAllIsAProblemThatABackfillOfFailuresRepeats(t *testing.T) {
	r, v := new(schedule.Record), fsm.New().View()
	for _, ms := range []int64{1000, 2000} {
		e := r.Put(ms, schedule.Rule{})
		e.Outcome, e.Flags = schedule.Killed, schedule.Failing
	}
	s := &fsm.Schedule{Name: "s", Overlap: schedule.OverlapQueueAll, Keep: 1, FailedForMs: 2000, Outcomes: r.TrimAndEncode(nil)}
	assert.Contains(t, fmt.Sprint(failureProblems(v, s)), "00:00:02 UTC was killed", "2 times left to repeat")
	selected, _ := FailedBetween(v, s, 0, fsmpb.MaxTimeMs)
	assert.Elements(t, "the times to repeat", selected, []int64{1000, 2000})
	s.Waiting = []fsm.WaitingTime{{Ms: 1000, Reason: fsmpb.WaitBackfill}}
	selected, _ = FailedBetween(v, s, 0, fsmpb.MaxTimeMs)
	assert.Elements(t, "the times to repeat while one waits", selected, []int64{2000})
}
