package fsm

import (
	"bytes"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/specpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// checkOutcomes checks the indexes and the counters of the history.
func checkOutcomes(t fataler, v *View) {
	t.Helper()
	size := 0
	for _, d := range v.records.failed.all.Scan {
		size += failureSize(d)
	}
	if size != v.records.failedBytes {
		t.Fatalf("the kept failures count as %d bytes, want %d", v.records.failedBytes, size)
	}
	want := v.records.memos[driverOutcomes].byKey.Len() + v.records.memos[namedRunOutcomes].byKey.Len()
	if got := v.records.outcomesBySeq.Len(); got != want {
		t.Fatalf("%d outcomes are indexed, want %d", got, want)
	}
}

// fail submits a driver, and lets it fail.
func (n *node) fail(change func(*fsmpb.SubmitDriver)) string {
	id := n.submit(change)
	n.status(n.launch(id), fsmpb.TaskFailed)
	return id
}

func (n *node) hasRecord(id string) bool { return wasFound(n.s.Driver(id)) }

// searchIDs returns the ids that a search finds, in its order.
func searchIDs(v *View, s Search) (ids []string) {
	v.History(s, func(d *Driver) bool {
		ids = append(ids, d.ID)
		return true
	})
	return ids
}

func foundApps(v *View) (apps []*App) {
	v.AppOutcomes(Period{}, 0, func(_ uint64, a *App) bool {
		apps = append(apps, a)
		return true
	})
	return apps
}

// retaining returns a node that keeps this many finished drivers.
func retaining(t *testing.T, drivers int32) *node {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.RetainedDrivers = drivers })
	return n
}

func TestSuccessesDoNotPushOutAFailureWithinAWeek(t *testing.T) {
	n := retaining(t, 2)
	failed := n.fail(nil)
	n.finish(5)
	n.restart()
	n.now += 7 * dayMs
	n.finish(5)
	again := n.submit(func(c *fsmpb.SubmitDriver) { c.Repeats, c.Once = failed, true })
	assert.Equal(t, "its resubmission", n.driver(failed).ResubmittedAs, again)
	checkInvariants(t, n.s)
	n.now++
	n.submit(nil)
	assert.Equal(t, "whether its record is kept after a week", n.hasRecord(failed), false)
	assert.Equal(t, "whether its outcome is kept", n.hasOutcome(failed), true)
	checkInvariants(t, n.s)
}

func TestAFailureIsDeletedAtTheTimeThatItsOwnerHasChosen(t *testing.T) {
	n := subscribed(t)
	id := n.fail(func(c *fsmpb.SubmitDriver) { c.TimeLimits = &TimeLimits{KeepMs: 1000} })
	n.now += 1000
	n.ok(fsmpb.NumberExpireDrivers, &fsmpb.ExpireDrivers{DriverIds: []string{id}})
	assert.Equal(t, "whether its record is kept", n.hasRecord(id), false)
}

func TestFailuresAreLimitedByBytesAndABusyTeamLosesOnlyItsOwn(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.RetainedDrivers, p.HistoryMib = 1, 3 })
	n.restrict("finance")
	nightly := n.fail(inFinance)
	var flood []string
	for range 30 {
		flood = append(flood, n.fail(func(c *fsmpb.SubmitDriver) { c.Spec = make([]byte, 100<<10) }))
	}
	assert.Equal(t, "kept failures", n.s.records.failed.len(), 11)
	assert.Equal(t, "whether the other team's is kept", n.hasRecord(nightly), true)
	assert.Equal(t, "whether the oldest of the flood has become an outcome", n.hasOutcome(flood[0]), true)
	checkInvariants(t, n.s)
}

func TestKeptFailuresNeedNoMoreMemoryThanIsCounted(t *testing.T) {
	const count = 2000
	n := retaining(t, 1)
	for range count {
		n.fail(func(c *fsmpb.SubmitDriver) { c.Spec = make([]byte, 1000) })
	}
	n.policy(func(p *Policy) { p.RetainedDrivers, p.DedupWindow = 1, 1 })
	for range 3 * count / maxRecordsPerEntry {
		n.kill("nobody")
	}
	saved, empty := snapshot(t, n.s), New()
	before := heapBytes()
	assert.NoError(t, empty.Restore(bytes.NewReader(saved)))
	if used := heapBytes() - before; used > empty.records.failedBytes {
		t.Errorf("a failure needs %d bytes, but counts as %d", used/count, empty.records.failedBytes/count)
	}
	runtime.KeepAlive(saved)
	runtime.KeepAlive(n)
}

func heapBytes() int {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // pools take two cycles
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

func TestFailedRunsBeyondKeepStayWithTheirSchedule(t *testing.T) {
	n := subscribed(t)
	s := newSchedule("nightly", schedule.OverlapAllow)
	s.Keep = 1
	n.ok(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: s})
	n.advance("nightly")
	run := func(kind RunKind, ms int64) string {
		return n.ok(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: "nightly", Kind: string(kind), TimesMs: []int64{ms}}).DriverId
	}
	firstMs := n.now
	var runs []string
	for range 3 {
		runs = append(runs, run(fsmpb.RunRegular, n.now))
		n.status(n.launch(runs[len(runs)-1]), fsmpb.TaskFailed)
		n.now += minuteMs
	}
	n.restart()
	run(fsmpb.RunBackfill, firstMs)
	if n.driver(runs[0]).ResubmittedAs == "" {
		t.Error("a backfill has repeated a failed run without marking it, so 'resubmit --failed' would run it again")
	}
	n.ok(fsmpb.NumberDeleteSchedule, &fsmpb.DeleteSchedule{Name: "nightly"})
	assert.Equal(t, "whether a later schedule of that name would get its resubmission", n.driver(runs[1]).scheduled(), false)
	checkInvariants(t, n.s)
}

func TestTheHistoryMergesRecordsAndOutcomes(t *testing.T) {
	n := retaining(t, 1)
	var ids, failures []string
	for i := range 12 {
		n.now += 1000
		switch i % 4 {
		case 0:
			ids = append(ids, n.fail(nil))
			failures = append(failures, ids[i])
		case 1:
			ids = append(ids, n.wantRun(fmt.Sprint("run", i), 0, CodeOK))
			n.status(n.launch(ids[i]), fsmpb.TaskFinished)
		default:
			ids = append(ids, n.finish(1)...)
		}
	}
	n.restart()
	backward := func(ids []string) []string {
		ids = slices.Clone(ids)
		slices.Reverse(ids)
		return ids
	}
	for name, c := range map[string]struct {
		search Search
		want   []string
	}{
		"all":               {Search{}, backward(ids)},
		"before a record":   {Search{Before: 5}, backward(ids[:4])},
		"before an outcome": {Search{Before: 7}, backward(ids[:6])},
		"after a record":    {Search{After: 5}, ids[5:]},
		"after an outcome":  {Search{After: 2}, ids[2:]},
		"failures":          {Search{States: []DriverState{DriverFailed}}, backward(failures)},
		"a period":          {Search{Period: Period{startMs + 3000, startMs + 7000}}, backward(ids[2:6])},
	} {
		assert.Equal(t, name, strings.Join(searchIDs(n.s.View(), c.search), " "), strings.Join(c.want, " "))
	}
	for limit := 1; limit <= len(ids); limit++ {
		visits := 0
		n.s.View().History(Search{}, func(*Driver) bool {
			visits++
			return visits < limit
		})
		assert.Equal(t, "visits until the visitor stops", visits, limit)
	}
}

func TestAnOutcomeHasTheNameLabelsAgentAndCostButNoSpecification(t *testing.T) {
	n := retaining(t, 1)
	id := n.submit(func(c *fsmpb.SubmitDriver) {
		c.Name, c.Labels = "etl", []byte("team:a")
		c.Spec = []byte("hunter2")
	})
	task := n.launch(id)
	n.hostFor("app", "fw-"+task, false)
	n.executor("app", "a") // 2 cores
	n.now += 1000
	n.status(task, fsmpb.TaskFinished)
	n.ok(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: "app", Force: true})
	agent := n.driver(id).Current().AgentID
	n.finish(1)
	for _, when := range []string{"while its application is kept", "afterward"} {
		n.restart()
		d, _ := n.s.View().Outcome(id)
		own, executors := n.s.View().Cost(d, n.now+dayMs)
		assert.Equal(t, when, fmt.Sprintln(d.Name, string(d.Labels), d.Current().AgentID, len(d.Spec), own.CoreMs, executors.CoreMs),
			fmt.Sprintln("etl team:a", agent, 0, 1000, 2000))
		n.pushOutApps(when[:5])
	}
	assert.Equal(t, "whether its application has an outcome too",
		slices.ContainsFunc(foundApps(n.s.View()), func(a *App) bool { return a.ID == "app" }), false)
}

// pushOutApps ends so many applications that the records of all earlier ones are deleted.
func (n *node) pushOutApps(prefix string) {
	for i := range retainedApps {
		n.endAppIn("", fmt.Sprint(prefix, i), 0)
	}
}

func TestAnApplicationInClientModeLeavesAnOutcome(t *testing.T) {
	n := subscribed(t)
	archive := n.archive()
	c := hostedApp("shell")
	c.Queue, c.RegisteredBy = "finance", "ann"
	c.Summary = &fsmpb.AppSummary{Name: "report", Labels: "team:a"}
	n.ok(fsmpb.NumberHostApp, c)
	n.appEvent("shell", FrameworkSubscribe, "fw-shell")
	n.executor("shell", "a") // 2 cores
	n.now += 1000
	n.ok(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: "shell", Reason: "done", Force: true})
	n.pushOutApps("later")
	lastMs := n.now
	n.makePrivate("ann")
	n.restart()
	apps := foundApps(n.s.View().SeenBy("ann", RoleRead))
	assert.Equal(t, "outcomes", len(apps), 1)
	a := apps[0]
	assert.Equal(t, "the outcome", fmt.Sprintln(a.ID, a.Summary.Name, a.Summary.Labels, a.StopReason, a.Spent.CoreMs, len(a.Spec)),
		"shell report team:a done 2000 0\n")
	assert.Equal(t, "outcomes that an outsider sees", len(foundApps(n.s.View().SeenBy("bob", RoleRead))), 0)

	n.goBackTo(archive)
	assert.Equal(t, "outcomes after a restore", len(foundApps(n.s.View())), 1+retainedApps)
	n.now += 31 * dayMs
	n.kill("nobody")
	assert.Equal(t, "outcomes after a month", len(foundApps(n.s.View())), 0)
	assert.Equal(t, "what is forgotten", n.s.View().Forgotten(), Forgotten{AppMs: lastMs})
}

func TestTheStateKnowsHowFarBackItsHistoryIsComplete(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.RetainedDrivers, p.HistoryDays = 1, 10 })
	archive := n.archive()
	want := Forgotten{DriverMs: n.now}
	n.finish(1)
	n.now += dayMs
	n.finish(1)
	n.now += 10 * dayMs
	n.finish(1)
	assert.Equal(t, "while all are kept", n.s.View().Forgotten(), Forgotten{})
	n.now++
	n.kill("nobody")
	n.restart()
	assert.Equal(t, "once the first has expired", n.s.View().Forgotten(), want)
	n.goBackTo(archive)
	assert.Equal(t, "after a restore", n.s.View().Forgotten(), want)
}

func TestItStaysKnownThatAnOutcomeLacksItsLabels(t *testing.T) {
	n := newNode(t)
	n.ok(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: FrameworkSubscribe, FrameworkId: "fw", Master: "m:5050"})
	archive := n.archive()
	want := Forgotten{LabelsMs: n.now}
	n.fail(func(c *fsmpb.SubmitDriver) {
		c.Spec = []byte("\x32\x20\x0a\x19" + specpb.LabelsProperty + "\x12\x03a:b")
	})
	n.policy(func(p *Policy) { p.RetainedDrivers = 1 })
	n.now += 8 * dayMs
	n.finish(1)
	n.restart()
	assert.Equal(t, "after a restart", n.s.View().Forgotten(), want)
	n.goBackTo(archive)
	assert.Equal(t, "after a restore", n.s.View().Forgotten(), want)
}

func TestTheHistoryBeginsWithTheUpgrade(t *testing.T) {
	n := newNode(t)
	n.set = commandset.HistorySince - 1
	n.ok(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: FrameworkSubscribe, FrameworkId: "fw", Master: "m:5050"})
	n.policy(func(p *Policy) { p.RetainedDrivers, p.HistoryDays = 1, 90 })
	assert.Equal(t, "the days in the policy", n.s.Policy().HistoryDays, 0)
	failed := n.fail(func(c *fsmpb.SubmitDriver) { c.Name, c.Labels = "etl", []byte("a:b") })
	assert.Equal(t, "labels in the record", len(n.driver(failed).Labels), 0)
	assert.Equal(t, "while all records are kept", n.s.View().Forgotten(), Forgotten{})
	n.now += 1000
	n.finish(1)
	old, _ := n.s.View().Outcome(failed)
	assert.Equal(t, "the name in the outcome", old.Name, "")
	want := Forgotten{DriverMs: n.now}
	assert.Equal(t, "before the upgrade", n.s.View().Forgotten(), want)

	n.set = CommandVersion
	n.now += 1000
	n.finish(3)
	n.set = commandset.HistorySince - 1 // such an entry must not bring back the old limits
	n.now += 8 * dayMs
	n.kill("nobody")
	assert.Equal(t, "after the upgrade", n.s.View().Forgotten(), want)
	assert.Equal(t, "drivers in the history", len(searchIDs(n.s.View(), Search{})), 5)
}
