package fsm

import (
	"cmp"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

const (
	anHourMs = 60 * minuteMs
	firstDay = startMs/dayMs + 1
)

// atMidnight returns a node whose clock shows the beginning of firstDay.
func atMidnight(t testing.TB) *node {
	n := subscribed(t)
	n.now = firstDay * dayMs
	return n
}

// wantDays checks the core-hours and the jobs of all days that have any, also in a snapshot. Days count from firstDay.
func (n *node) wantDays(want string) {
	n.t.Helper()
	for _, s := range []*State{n.s, restored(n.t, snapshot(n.t, n.s))} {
		var hours, jobs [2 * UsageDays]float64
		s.View().DailyUsage(firstDay, firstDay+int64(len(hours))-1, n.now, func(u *DailyUsage) {
			hours[u.Day-firstDay] += u.CoreMs / anHourMs
			jobs[u.Day-firstDay] += float64(u.Jobs)
		})
		var got []string
		for day := range hours {
			if hours[day]+jobs[day] > 0 {
				got = append(got, fmt.Sprintf("day %d: %.6g h, %g jobs", day, hours[day], jobs[day]))
			}
		}
		assert.Equal(n.t, "the totals", strings.Join(got, "; "), want)
	}
}

// runFor runs a driver with one core to its end.
func (n *node) runFor(ms int64, queue, user string) {
	task := n.launch(n.submitAs(user, queue))
	n.now += ms
	n.status(task, fsmpb.TaskFinished)
}

func TestAJobIsSplitAtMidnightWhileItRunsAndAfterward(t *testing.T) {
	n := atMidnight(t)
	n.now += 22 * anHourMs
	task := n.launch(n.submit(nil))
	n.hostFor("coarse", "fw-"+task, false)
	n.hostFor("fine", "fw-"+task+"-0001", true)
	executor := n.executor("coarse", "a") // 2 cores
	n.task("fine", "a", 0)                // 1.5 and 0.5
	n.now += 27 * anHourMs
	const want = "day 0: 10 h, 1 jobs; day 1: 120 h, 0 jobs; day 2: 5 h, 0 jobs"
	n.wantDays(want)
	for range 2 { // Mesos repeats its updates
		n.execStatus("coarse", executor, fsmpb.TaskFinished)
		n.status(task, fsmpb.TaskFinished)
		n.wantDays(want)
	}
	n.ok(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: "fine", Force: true})
	n.now += dayMs
	n.wantDays(want)
}

func TestRetriesCountAsOneJobWithoutTheirPauses(t *testing.T) {
	n := atMidnight(t)
	id := n.submit(supervised)
	for range 3 {
		task := n.launch(id)
		n.now += anHourMs
		n.status(task, fsmpb.TaskFailed)
		n.now += anHourMs
	}
	n.kill(id)
	n.kill(n.submit(nil)) // it never started
	n.wantDays("day 0: 3 h, 1 jobs")
}

func TestAnApplicationInClientModeIsAJobOfItsQueueAndUser(t *testing.T) {
	n := atMidnight(t)
	wantCode(t, n.hostIn("etl", "shell", "fw-shell"), CodeOK)
	n.hostIn("etl", "shell", "fw-shell") // its driver registers again
	n.appEvent("shell", FrameworkSubscribe, "fw-shell")
	executor := n.executor("shell", "a")
	n.now += anHourMs
	n.execStatus("shell", executor, fsmpb.TaskFinished)
	n.wantDays("day 0: 2 h, 1 jobs")
	n.s.View().DailyUsage(firstDay, firstDay, n.now, func(u *DailyUsage) {
		assert.Equal(t, "the owner", u.Queue+" "+u.User, "etl ann")
		assert.Equal(t, "the memory", u.MibMs, 1408*anHourMs)
	})
}

func TestAJobThatRunsThroughTheUpgradeIsCountedFromItsLaunch(t *testing.T) {
	n := newNode(t)
	n.set, n.now = commandset.UsageTotalsSince-1, firstDay*dayMs
	n.ok(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: FrameworkSubscribe, FrameworkId: "fw"})
	n.runFor(anHourMs, "", "")
	task := n.launch(n.submit(nil))
	n.restoreAt(snapshot(t, n.s), Present{State: n.s.View(), SameCluster: true})
	assert.Equal(t, "the counted time beside an old member", n.s.View().CountedTime(), nil)
	assert.Equal(t, "the memos beside an old member", n.s.records.memos[dailyUsage].bytes, 0)

	n.set, n.now = CommandVersion, n.now+2*anHourMs
	n.status(task, fsmpb.TaskFinished)
	n.wantDays("day 0: 2 h, 0 jobs")
	assert.Equal(t, "the beginning", n.s.View().CountedTime().BeganMs, n.now)
}

func TestARunningClusterKeepsItsTotalsThroughRestores(t *testing.T) {
	n := atMidnight(t)
	long, short := n.launch(n.submit(nil)), n.launch(n.submit(nil))
	n.hostFor("app", "fw-"+long, false)
	executor := n.executor("app", "a")
	n.now += anHourMs
	n.status(long, fsmpb.TaskRunning)
	archive := snapshot(t, n.s)
	n.now += anHourMs
	n.status(short, fsmpb.TaskFinished)
	n.execStatus("app", executor, fsmpb.TaskFinished)
	n.runFor(anHourMs, "", "")
	n.launch(n.submit(nil)) // the restore forgets it
	n.now += 22 * anHourMs
	const want = "day 0: 52 h, 4 jobs; day 1: 2 h, 0 jobs"
	n.wantDays(want)

	for range 2 {
		n.restoreAt(archive, Present{State: n.s.View(), SameCluster: true, Time: time.UnixMilli(n.now)})
		n.wantDays(want)
		n.execStatus("app", executor, fsmpb.TaskFinished) // the leader learns it again
		n.wantDays(want)
	}
	n.now += anHourMs
	n.wantDays("day 0: 52 h, 4 jobs; day 1: 3 h, 0 jobs")
	n.status(long, fsmpb.TaskFinished)
	n.wantDays("day 0: 52 h, 4 jobs; day 1: 3 h, 0 jobs")
	for _, gap := range n.s.View().CountedTime().Gaps {
		assert.Equal(t, "the length of a gap", gap.ToMs-gap.FromMs, 0)
	}
}

func TestANewClusterDoesNotCountTheTimeSinceItsBackup(t *testing.T) {
	for name, goBack := range map[string]func(*node){
		"move": func(n *node) {
			archive := snapshot(t, n.s)
			n.s = New()
			n.restoreAt(archive, Present{Time: time.UnixMilli(n.now)})
		},
		"recovery": func(n *node) { n.s.Recover(time.UnixMilli(n.now)) },
	} {
		t.Run(name, func(t *testing.T) {
			n := atMidnight(t)
			n.launch(n.submit(nil))
			ended := n.launch(n.submit(nil))
			n.runFor(anHourMs, "", "")
			n.now = (firstDay + 30) * dayMs
			goBack(n)
			n.status(ended, fsmpb.TaskFinished) // at some time in that month
			n.now += anHourMs
			n.wantDays("day 0: 3 h, 3 jobs; day 30: 1 h, 0 jobs")
			gap := n.s.View().CountedTime().Gaps[0]
			assert.Equal(t, "the gap", [2]int64{gap.FromMs, gap.ToMs}, [2]int64{firstDay*dayMs + anHourMs, (firstDay + 30) * dayMs})
		})
	}
}

func TestANewerArchiveAddsTheDaysThatTheClusterLacks(t *testing.T) {
	n := atMidnight(t)
	n.runFor(anHourMs, "", "")
	older := snapshot(t, n.s)
	n.now += dayMs
	n.runFor(2*anHourMs, "", "")
	newer := snapshot(t, n.s)
	n.s, n.now = New(), n.now+dayMs
	n.restoreAt(older, Present{Time: time.UnixMilli(n.now)})
	n.runFor(3*anHourMs, "", "")
	n.restoreAt(newer, Present{State: n.s.View(), Time: time.UnixMilli(n.now)})
	n.wantDays("day 0: 1 h, 1 jobs; day 1: 2 h, 1 jobs; day 2: 3 h, 1 jobs")
}

func TestManyRestoresLeaveABoundedListOfGaps(t *testing.T) {
	n := atMidnight(t)
	for range maxUsageGaps + 5 {
		n.now += anHourMs
		n.s.Recover(time.UnixMilli(n.now))
	}
	gaps := n.s.View().CountedTime().Gaps
	assert.Equal(t, "the gaps", len(gaps), maxUsageGaps)
	assert.Equal(t, "the beginning of the first", gaps[0].FromMs, startMs)
}

func TestTotalsExpireByTheLogTimeAndNotByAWrongClock(t *testing.T) {
	n := atMidnight(t)
	n.runFor(anHourMs, "", "")
	wrong := n.stamp()
	wrong.TimeMs += 10 * UsageDays * dayMs
	n.raw(StampClock(assert.Must(Encode(fsmpb.NumberMarkTokens, wrong, &fsmpb.MarkTokens{})), n.logMs(), n.set))
	n.now += UsageDays * dayMs
	n.ok(fsmpb.NumberMarkTokens, &fsmpb.MarkTokens{})
	n.wantDays("day 0: 1 h, 1 jobs")
	n.now++
	n.ok(fsmpb.NumberMarkTokens, &fsmpb.MarkTokens{})
	n.wantDays("")
}

func TestAFloodOfNamesIsBoundedAndLosesNoAmounts(t *testing.T) {
	n := atMidnight(t)
	for i := range 999 {
		n.runFor(minuteMs, "etl", fmt.Sprint("user-", i))
	}
	n.runFor(minuteMs, "etl", "user-0")
	n.wantDays("day 0: 16.6667 h, 1000 jobs")
	named := map[string]int64{}
	n.s.View().DailyUsage(firstDay, firstDay, n.now, func(u *DailyUsage) { named[u.User] = u.Jobs })
	assert.Equal(t, "the jobs of a user who came in time", named["user-0"], 2)
	if size := n.s.records.memos[dailyUsage].bytes; len(named) < 500 || size > maxUsageBytesPerDay+1000 {
		t.Errorf("the day has %d users in %d bytes, want at least 500 in about %d", len(named), size, maxUsageBytesPerDay)
	}
	if limit := memoLimits[dailyUsage].bytes; limit < 2*UsageDays*(maxUsageBytesPerDay+1000) {
		t.Errorf("the table's limit of %d bytes can evict days that have not expired", limit)
	}
}

func TestUsageInAPrivateQueueIsShownToItsMembersAndOwners(t *testing.T) {
	n := atMidnight(t)
	for _, user := range []string{"ann", "olga"} {
		n.runFor(anHourMs, "finance", user)
		n.launch(n.submitAs(user, "finance"))
	}
	n.runFor(anHourMs, "", "bob")
	n.makePrivate("ann")
	for reader, want := range map[string]float64{"ann": 6, "olga": 3, "bob": 1, "": 1} {
		got := 0.0
		n.s.View().SeenBy(reader, RoleSubmit).DailyUsage(firstDay, firstDay, n.now, func(u *DailyUsage) { got += u.CoreMs / anHourMs })
		assert.Equal(t, "the core-hours that "+reader+" sees", got, want)
	}
}

// The quotas have their own account of what is held, so its integral over time is an independent result.
func TestTheTotalsOfAnyLogAreWhatTheQueuesHaveHeld(t *testing.T) {
	withApps := 0
	for seed := range uint64(20) {
		c, s := newTrial(t, seed, map[string]int{}).workload, New()
		c.upgrade, c.linger = 0, 0
		want := map[string]float64{}
		for c.count < 600 {
			before := c.now
			st := c.stamp(c.pick)
			c.now = before + int64(c.pick("pass", 10*minuteMs))
			st.TimeMs = c.now
			for a, u := range s.View().Usages {
				want[a.Queue] += u.TotalCores * float64(c.now-before)
			}
			// An imported driver counts from its launch, which the quotas have not seen.
			if number, body := c.command(s); number != fsmpb.NumberImportDriver && number != fsmpb.NumberImportDrivers {
				s.Apply(c.count, c.encode(t, number, st, body))
			}
		}
		got := map[string]float64{}
		s.View().DailyUsage(0, c.now/dayMs, c.now, func(u *DailyUsage) { got[u.Queue] += u.CoreMs })
		for queue := range want {
			if queue != "" && math.Abs(got[queue]-want[queue]) > 1e-9*cmp.Or(want[queue], 1) {
				t.Errorf("seed %d: queue %q has %v core-milliseconds, want %v", seed, queue, got[queue], want[queue])
			}
		}
		withApps += s.records.executors.Len()
	}
	if withApps == 0 {
		t.Error("no log has had an executor")
	}
}

func TestAnAttemptThatAnAdoptedOneReplacesIsCounted(t *testing.T) {
	n := atMidnight(t)
	id := n.submit(supervised)
	n.launch(id)
	n.restoreAt(snapshot(t, n.s), Present{State: n.s.View(), SameCluster: true, Time: time.UnixMilli(n.now)})
	n.now += anHourMs
	n.status(TaskID(id, 3), fsmpb.TaskRunning)
	n.now += anHourMs
	n.wantDays("day 0: 2 h, 1 jobs")
}

func TestAJobThatRunsThroughSeveralRestoresIsCountedOnce(t *testing.T) {
	n := atMidnight(t)
	task := n.launch(n.submit(nil))
	archive := snapshot(t, n.s)
	for range 3 {
		n.now += anHourMs
		n.restoreAt(archive, Present{State: n.s.View(), SameCluster: true, Time: time.UnixMilli(n.now)})
	}
	n.wantDays("day 0: 3 h, 1 jobs")
	n.status(task, fsmpb.TaskFinished)
	n.wantDays("day 0: 3 h, 1 jobs")
}
