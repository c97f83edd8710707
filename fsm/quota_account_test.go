package fsm

import (
	"maps"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

var ann, etl = Account{User: "ann"}, Account{Queue: "etl"}

func of(queue, user string) func(*fsmpb.SubmitDriver) {
	return func(c *fsmpb.SubmitDriver) { c.Queue, c.User = queue, user }
}

// checkUsage compares the index of usage with the records.
func checkUsage(t fataler, v *View) {
	want, got := make(map[Account]Usage), make(map[Account]Usage)
	add := func(accounts []Account, u Usage) {
		for _, a := range accounts {
			want[a] = want[a].Plus(u)
		}
	}
	v.Active(func(d *Driver) bool { add(d.Accounts(), d.Usage()); return true })
	v.Apps(func(a *App) bool {
		for _, x := range a.AgentExecutors {
			add(a.Accounts(), UsageOf(x.Cpus, x.MemMib))
		}
		v.Live(a.ID, func(e *Executor) bool { add(a.Accounts(), e.usage()); return true })
		return true
	})
	maps.DeleteFunc(want, func(_ Account, u Usage) bool { return u == Usage{} })
	v.Usages(func(a Account, u Usage) bool { got[a] = u; return true })
	if !maps.Equal(got, want) {
		t.Fatalf("the usage is %v, but the records add up to %v", got, want)
	}
}

func (n *node) wantUsage(a Account, want Usage) {
	n.t.Helper()
	for _, s := range []*State{n.s, restored(n.t, snapshot(n.t, n.s))} {
		if got := s.View().Usage(a); got != want {
			n.t.Fatalf("%s holds %+v, want %+v", a, got, want)
		}
	}
}

// hostFor registers an application under a framework id.
func (n *node) hostFor(id, framework string, fine bool) {
	c := hostedApp(id)
	c.App.FrameworkId, c.FineGrained = framework, fine
	if fine {
		c.App.Totals = nil
	}
	n.ok(fsmpb.NumberHostApp, c)
	n.appEvent(id, FrameworkSubscribe, framework)
}

func (n *node) tryExecutor(app string, cores, mem int64) *fsmpb.LaunchResult {
	return n.ok(fsmpb.NumberLaunchExecutors, &fsmpb.LaunchExecutors{AppId: app, Launches: []*fsmpb.ExecutorLaunch{{
		Number: n.hostedAs(app).NextNumber, AgentId: "a", Cores: cores, MemMib: mem,
	}}}).Launches[0]
}

func (n *node) tryLaunch(id string) Code {
	return Code(n.ok(fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{{DriverId: id, TaskId: id}}}).Launches[0].Code)
}

func TestAnApplicationCountsForItsDriver(t *testing.T) {
	n := subscribed(t)
	s := newSchedule("nightly-2-etl", schedule.OverlapAllow)
	s.Driver.Queue, s.Driver.User = "etl", "bob"
	n.ok(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: s})
	task := n.launch(n.ok(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: s.Name, TimesMs: []int64{startMs}}).DriverId)
	n.hostFor("first", "fw-"+task, false)
	n.hostFor("second", "fw-"+task+"-0001", true)
	n.host("client")
	executor := n.executor("first", "a")
	n.task("second", "a", 0)
	n.executor("client", "a")
	all := Usage{Running: 1, Cores: 1, TotalCores: 1 + 2 + 1.5 + 0.5, TotalMemMiB: 1024 + 1408 + 896}
	n.wantUsage(etl, all)
	n.wantUsage(Account{User: "bob"}, all)
	n.wantUsage(ann, Usage{TotalCores: 2, TotalMemMiB: 1408})

	n.status(task, fsmpb.TaskFinished)
	n.execStatus("first", executor, fsmpb.TaskFailed)
	n.wantUsage(etl, Usage{TotalCores: 2, TotalMemMiB: 896})
	n.appEvent("second", FrameworkTearDown, "")
	n.wantUsage(etl, Usage{})
}

func TestAnApplicationOfAnEarlierReleaseCountsFromItsNextHeartbeat(t *testing.T) {
	n := subscribed(t)
	n.set = commandset.SharingSince - 1
	n.hostFor("old", "fw-"+n.launch(n.submit(of("etl", "bob"))), false)
	n.executor("old", "a")
	n.ok(fsmpb.NumberKeepApp, &fsmpb.KeepApp{AppId: "old"})
	n.wantUsage(etl, Usage{1, 1, 1, 1024})
	n.set = commandset.SharingSince
	for range 2 {
		n.ok(fsmpb.NumberKeepApp, &fsmpb.KeepApp{AppId: "old"})
		n.wantUsage(etl, Usage{1, 1, 3, 1024 + 1408})
	}
}

func TestNoLaunchExceedsATotal(t *testing.T) {
	n := subscribed(t)
	n.quota(&Quota{User: "ann", TotalCores: 5, TotalMemMib: 4096})
	n.host("one")
	n.host("two")
	n.hostFor("fine", "fw-fine", true)
	wantCode(t, n.tryExecutor("one", 2, 1024).Code, CodeOK)
	r := n.tryExecutor("two", 4, 1024)
	assert.Equal(t, "Message", r.Message, "held back by the --total-cores limit of user ann")
	r = n.tryExecutor("two", 1, 4000)
	assert.Equal(t, "Message", r.Message, "held back by the --total-memory limit of user ann")
	n.task("fine", "a", 0)
	wantCode(t, uint32(n.tryTask("fine", "b", 1)), CodeConflict) // it would start another executor
	n.task("fine", "a", 2)
	wantCode(t, uint32(n.tryLaunch(n.submit(of("", "ann")))), CodeConflict)

	// Lowering a limit kills nothing, and stops only what it counts.
	n.quota(&Quota{User: "ann", TotalCores: 5, TotalMemMib: 1, Paused: true})
	n.task("fine", "a", 3)
	wantCode(t, uint32(n.tryTask("fine", "a", 4)), CodeConflict)
	n.wantUsage(ann, Usage{TotalCores: 5, TotalMemMiB: 1024 + 896})
}

func TestEarlierEntriesIgnoreLimits(t *testing.T) {
	n := subscribed(t)
	n.set = commandset.SharingSince - 1
	n.quota(&Quota{Queue: "etl", Paused: true, TotalCores: 1})
	q := n.s.View().QuotaOf(etl)
	assert.Equal(t, "TotalCores", q.TotalCores, 0)
	wantCode(t, uint32(n.tryLaunch(n.submit(of("etl", "")))), CodeOK)
	n.set = commandset.SharingSince
	wantCode(t, uint32(n.tryLaunch(n.submit(of("etl", "")))), CodeConflict)
}

func TestTenthsOfCoresAddUp(t *testing.T) {
	n := subscribed(t)
	n.quota(&Quota{Queue: "default", Cores: 0.3})
	for _, want := range []Code{CodeOK, CodeOK, CodeOK, CodeConflict} {
		wantCode(t, uint32(n.tryLaunch(n.submit(func(c *fsmpb.SubmitDriver) { c.Cores = 0.1 }))), want)
	}
}

func TestTheDefaultAppliesToUsersWithoutThatLimit(t *testing.T) {
	n := subscribed(t)
	n.quota(&Quota{User: AnyUser, Running: 1})
	n.quota(&Quota{User: "ann", TotalCores: 8})
	n.quota(&Quota{User: "ben", Running: 2})
	n.quota(&Quota{User: "eve", Paused: true})
	for _, c := range []struct {
		user   string
		second Code
	}{{"ann", CodeConflict}, {"ben", CodeOK}, {"bob", CodeConflict}, {"joe", CodeConflict}, {"", CodeOK}} {
		n.launch(n.submit(of("", c.user)))
		wantCode(t, uint32(n.tryLaunch(n.submit(of("", c.user)))), c.second)
	}
	q := n.s.View().QuotaOf(Account{User: "eve"})
	assert.Equal(t, "Paused", q.Paused, true)
	assert.Equal(t, "Running", q.Running, 1)
}

func TestChangesOfAQuotaKeepTheOtherFields(t *testing.T) {
	n := subscribed(t)
	n.ok(fsmpb.NumberSetQuota,
		&fsmpb.SetQuota{Quota: &Quota{Queue: "etl", Paused: true, Note: "why"}, Keep: &fsmpb.QuotaFields{Running: true}})
	n.ok(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &Quota{Queue: "etl", Running: 5}, Keep: &fsmpb.QuotaFields{Paused: true}})
	q := n.s.View().QuotaOf(etl)
	assert.Equal(t, "Paused", q.Paused, true)
	assert.Equal(t, "Note", q.Note, "why")
	assert.Equal(t, "Running", q.Running, 5)
}

func TestAFineGrainedExecutorThatEndsGivesItsResourcesBack(t *testing.T) {
	n := subscribed(t)
	n.hostFor("app", "fw-app", true)
	n.task("app", "a", 0)
	n.endExecutor("app", "a", 0)
	n.wantUsage(ann, Usage{})
}

func TestTheUsageOfAnApplicationIncludesItsMesosExecutors(t *testing.T) {
	n := subscribed(t)
	n.hostFor("app", "fw-app", true)
	n.task("app", "a1", 0)
	a := n.hostedAs("app")
	assert.Equal(t, "usage", n.s.records.usageOfApp(a), n.s.View().Usage(a.Accounts()[0]))
}
