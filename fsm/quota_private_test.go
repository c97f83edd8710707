package fsm

import (
	"bytes"
	"iter"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// inFinance is for node.submit.
func inFinance(c *fsmpb.SubmitDriver) { c.Queue, c.User = "finance", "ann" }

// makePrivate makes the queue finance private.
func (n *node) makePrivate(users ...string) {
	n.t.Helper()
	n.ok(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &Quota{Queue: "finance", Private: true, AllowedUsers: users}})
}

// scheduleIn sets a schedule of ann in a queue.
func (n *node) scheduleIn(queue, name string) {
	n.t.Helper()
	c := &fsmpb.SetSchedule{Schedule: newSchedule(name, schedule.OverlapAllow)}
	c.Schedule.Driver.Queue, c.Schedule.Driver.User = queue, "ann"
	if old, found := n.s.View().Schedule(name); found {
		c.Revision = old.Revision
	}
	n.ok(fsmpb.NumberSetSchedule, c)
}

// subjectsSeenBy returns the journal entries about jobs that a user sees, latest first.
func (n *node) subjectsSeenBy(user string) (entries []string) {
	for e := range n.s.View().SeenBy(user, RoleSubmit).Journal {
		if e.What != fsmpb.JournalMesosConnected && e.What != fsmpb.JournalQuotaSet { // these come from the setup
			entries = append(entries, e.What+" "+e.Subject)
		}
	}
	return entries
}

func yieldsAny[T any](all iter.Seq[T]) bool { return len(slices.Collect(all)) > 0 }

func wasFound[T any](_ T, found bool) bool { return found }

func TestEveryWayToAJobHidesAPrivateOne(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.RetainedDrivers = 1 })
	deleted := n.submit(inFinance)
	n.kill(deleted)
	n.kill(n.submit(inFinance))
	running := n.submit(inFinance)
	n.launch(running)
	n.status(n.launch(n.submit(func(c *fsmpb.SubmitDriver) { inFinance(c); c.Supervise = true })), fsmpb.TaskFailed)
	n.submit(func(c *fsmpb.SubmitDriver) { inFinance(c); c.TimeLimits = &fsmpb.TimeLimits{QueueMs: minuteMs} })
	n.scheduleIn("finance", "nightly")
	app := hostedApp("app")
	app.Queue, app.RegisteredBy = "finance", "ann"
	n.ok(fsmpb.NumberHostApp, app)
	n.appEvent("app", FrameworkSubscribe, "fw-app")
	executor := n.executor("app", "agent")
	(&txn{State: n.s}).keepAppOutcome(&App{ID: "gone", FailoverTimeoutMs: 1, Owner: n.hostedAs("app").Owner})
	n.makePrivate("bob")
	whole := restored(t, snapshot(t, n.s)).View()

	shows := map[string]func(*View) bool{
		"Driver":      func(v *View) bool { return wasFound(v.Driver(running)) },
		"Job":         func(v *View) bool { return len(v.Job("ann", "job", 1)) > 0 },
		"Outcome":     func(v *View) bool { return wasFound(v.Outcome(deleted)) },
		"App":         func(v *View) bool { return wasFound(v.App("app")) },
		"Executor":    func(v *View) bool { return wasFound(v.Executor("app", executor)) },
		"Schedule":    func(v *View) bool { return wasFound(v.Schedule("nightly")) },
		"Waiting":     func(v *View) bool { return yieldsAny(v.Waiting) },
		"Retrying":    func(v *View) bool { return yieldsAny(v.Retrying) },
		"Active":      func(v *View) bool { return yieldsAny(v.Active) },
		"Finished":    func(v *View) bool { return yieldsAny(v.Finished) },
		"Expiring":    func(v *View) bool { return yieldsAny(v.Expiring) },
		"Apps":        func(v *View) bool { return yieldsAny(v.Apps) },
		"Schedules":   func(v *View) bool { return yieldsAny(v.Schedules) },
		"After":       func(v *View) bool { return yieldsAny(func(visit func(*Driver) bool) { v.After(0, visit) }) },
		"Before":      func(v *View) bool { return yieldsAny(func(visit func(*Driver) bool) { v.Before(0, visit) }) },
		"Executors":   func(v *View) bool { return yieldsAny(func(visit func(*Executor) bool) { v.Executors("app", visit) }) },
		"Live":        func(v *View) bool { return yieldsAny(func(visit func(*Executor) bool) { v.Live("app", visit) }) },
		"History":     func(v *View) bool { return len(searchIDs(v, Search{})) > 0 },
		"AppOutcomes": func(v *View) bool { return len(foundApps(v)) > 0 },
		"Journal": func(v *View) bool {
			return slices.ContainsFunc(slices.Collect(v.Journal), func(e *ClusterEvent) bool { return e.Job != nil })
		},
		"DriverOfFramework": func(v *View) bool {
			d, _ := v.DriverOfFramework(n.driver(running).Current().FrameworkID)
			return d != nil
		},
	}
	for _, client := range []struct {
		name, user string
		role       Role
		sees       bool
	}{
		{"a member", "bob", RoleRead, true},
		{"the owner", "ann", RoleRead, true},
		{"an operator", "admin", RoleOperate, true},
		{"another user", "eve", RoleSubmit, false},
		{"a client without credentials", "", RoleRead, false},
	} {
		v := whole.SeenBy(client.user, client.role)
		for method, show := range shows {
			assert.Equal(t, "whether "+method+" shows the job to "+client.name, show(v), client.sees)
		}
		assert.Equal(t, "the counts for "+client.name, v.Counts(), whole.Counts())
		assert.Equal(t, "whether the snapshot is whole for "+client.name, bytes.Equal(snapshotOf(v), snapshotOf(whole)), true)
	}

	// These are for totals, or need a job that the caller already has.
	exempt := []string{
		"Cost", "Groups", "HeldByPause", "NextInGroup", "Outcomes", "Predecessors", "TaskUserOf", "UnpausedGroups", "Unrequested",
	}
	for method := range reflect.TypeFor[*View]().Methods() {
		for _, record := range []string{"*fsm.Driver", "*fsm.App", "*fsm.Executor", "*fsm.Schedule"} {
			if strings.Contains(method.Type.String(), record) && shows[method.Name] == nil && !slices.Contains(exempt, method.Name) {
				t.Errorf("View.%s has a %s; hide private jobs there, and add the method to this test", method.Name, record)
			}
		}
	}
}

func TestAJobWithoutCredentialsIsNobodysInAPrivateQueue(t *testing.T) {
	n := subscribed(t)
	id := n.submit(func(c *fsmpb.SubmitDriver) { c.Queue = "finance" })
	n.makePrivate("bob")
	assert.Equal(t, "whether a client without credentials sees it", wasFound(n.s.View().SeenBy("", RoleSubmit).Driver(id)), false)
}

func TestTheChangesOfAPrivateJobAreHidden(t *testing.T) {
	n := subscribed(t)
	n.makePrivate("ann")
	first := n.s.View().NextChange()
	n.kill(n.submit(inFinance))
	n.scheduleIn("finance", "nightly")
	n.ok(fsmpb.NumberDeleteSchedule, &fsmpb.DeleteSchedule{Name: "nightly"})
	app := hostedApp("app")
	app.Queue, app.RegisteredBy = "finance", "ann"
	n.ok(fsmpb.NumberHostApp, app)
	n.appEvent("app", FrameworkSubscribe, "fw-app")
	n.executor("app", "agent")
	n.ok(fsmpb.NumberRecordEvent, &fsmpb.RecordEvent{Event: &ClusterEvent{What: fsmpb.JournalAppStopped, Subject: "app"}})
	open := n.submit(nil)

	changes, _, _ := n.s.Feed().Since(first, 100)
	kinds := map[ChangeKind]bool{}
	for _, c := range changes {
		kinds[c.Kind] = true
		assert.Equal(t, "whether a member sees "+c.Event+" of "+c.ID, n.s.View().SeenBy("ann", RoleRead).ShowsChange(&c), true)
		assert.Equal(t, "whether another user sees "+c.Event+" of "+c.ID, n.s.View().SeenBy("eve", RoleRead).ShowsChange(&c), c.ID == open)
	}
	assert.Equal(t, "the kinds of change", len(kinds), 5)
}

func TestAJournalEntryStaysPrivateWhateverBecomesOfItsJob(t *testing.T) {
	n := subscribed(t)
	n.makePrivate("ann")
	n.scheduleIn("finance", "deleted")
	n.ok(fsmpb.NumberDeleteSchedule, &fsmpb.DeleteSchedule{Name: "deleted"})
	n.scheduleIn("", "deleted")
	n.scheduleIn("finance", "moved")
	n.scheduleIn("", "moved")
	assert.Elements(t, "what another user sees", n.subjectsSeenBy("eve"), []string{"schedule set deleted"})
	assert.Equal(t, "the number of entries that a member sees", len(n.subjectsSeenBy("ann")), 5)
}

func TestAPrivateJournalEntryAbsorbsNoOther(t *testing.T) {
	n := subscribed(t)
	n.makePrivate("ann")
	open := n.submit(nil)
	n.kill(open)
	n.kill(n.submit(inFinance))
	assert.Elements(t, "what another user sees", n.subjectsSeenBy("eve"), []string{"driver killed " + open})
}

func TestWhatEarlierEntriesHaveLeftOfAJobCountsAsPrivate(t *testing.T) {
	n := subscribed(t)
	n.set = commandset.SeparateQueuesSince - 1
	n.policy(func(p *Policy) { p.RetainedDrivers = 1 })
	deleted := n.submit(inFinance)
	n.kill(deleted)
	n.kill(n.submit(inFinance))
	n.set = commandset.SeparateQueuesSince
	assert.Equal(t, "the entries that are shown while no queue is private", len(n.subjectsSeenBy("eve")), 1)

	n.makePrivate("bob")
	assert.Elements(t, "the entries that another user sees", n.subjectsSeenBy("eve"), nil)
	for user, want := range map[string]bool{"eve": false, "ann": true, "bob": true} {
		assert.Equal(t, "whether "+user+" sees the outcome", wasFound(n.s.View().SeenBy(user, RoleRead).Outcome(deleted)), want)
	}
}

func TestAQueueStaysSeparateUntilThatIsTurnedOff(t *testing.T) {
	n := subscribed(t)
	stored := func() *Quota { return restored(t, snapshot(t, n.s)).View().Quota("finance", "") }
	separate := func() *Quota {
		return &Quota{Queue: "finance", AllowedUsers: []string{"ann"}, Private: true, TaskUser: "spark-finance"}
	}
	n.set = commandset.SeparateQueuesSince - 1
	n.quota(separate())
	assert.Equal(t, "private after an earlier entry", stored().Private, false)
	assert.Equal(t, "the Unix user after an earlier entry", stored().TaskUser, "")

	n.set = commandset.SeparateQueuesSince
	n.quota(separate())
	assert.Contains(t, slices.Collect(n.s.View().Journal)[0].Change, "Unix user spark-finance, private")
	n.quota(&Quota{Queue: "finance", AllowedUsers: []string{"bob"}})
	assert.Equal(t, "private after another change", stored().Private, true)
	assert.Equal(t, "the Unix user after another change", stored().TaskUser, "spark-finance")

	open := func(c *fsmpb.SetQuota) *fsmpb.Result {
		c.Quota, c.ClearAllowedUsers = &Quota{Queue: "finance"}, true
		return n.do(fsmpb.NumberSetQuota, c)
	}
	assert.Contains(t, open(&fsmpb.SetQuota{ClearTaskUser: true}).Message, "--private=false")
	assert.Contains(t, open(&fsmpb.SetQuota{ClearPrivate: true}).Message, "--task-user none")
	wantCode(t, open(&fsmpb.SetQuota{ClearPrivate: true, ClearTaskUser: true}).Code, CodeOK)
	assert.Equal(t, "whether a quota is left", n.s.HasQuotas(), false)
}

func TestOnlyARestrictedQueueCanBeSeparate(t *testing.T) {
	n := subscribed(t)
	n.quota(&Quota{Queue: "finance", AllowedUsers: []string{"ann"}, TaskUser: "spark-finance"})
	for name, tc := range map[string]struct {
		quota *Quota
		want  Code
	}{
		"a private open queue":           {&Quota{Queue: "etl", Private: true}, CodeConflict},
		"an open queue with a Unix user": {&Quota{Queue: "etl", TaskUser: "spark-etl"}, CodeConflict},
		"another queue's Unix user":      {&Quota{Queue: "etl", AllowedUsers: []string{"bob"}, TaskUser: "spark-finance"}, CodeConflict},
		"a private user":                 {&Quota{User: "ann", Private: true}, CodeMalformed},
		"a user with a Unix user":        {&Quota{User: "ann", TaskUser: "ann"}, CodeMalformed},
	} {
		assert.Equal(t, "the result for "+name, n.quota(tc.quota), tc.want)
	}
}

func TestAScheduleThatMovesBetweenPrivateQueuesShowsNeitherTeamTheOthersSettings(t *testing.T) {
	n := subscribed(t)
	n.makePrivate("ann", "bob", "carl")
	n.quota(&Quota{Queue: "legal", AllowedUsers: []string{"ann", "carl", "eve"}, Private: true})
	n.scheduleIn("finance", "moved")
	n.scheduleIn("legal", "moved")
	n.s = restored(t, snapshot(t, n.s))
	for user, want := range map[string]int{"eve": 0, "bob": 1, "carl": 2, "ann": 2} {
		assert.Equal(t, "the number of entries that "+user+" sees", len(n.subjectsSeenBy(user)), want)
	}
}

func TestTheLogDecidesWhetherAnIDMayHaveTheApplicationsName(t *testing.T) {
	const random = "-123e4567-e89b-12d3-a456-426614174000"
	n := subscribed(t)
	register := func(id string) uint32 {
		c := hostedApp(id)
		c.Queue, c.RegisteredBy = "finance", "ann"
		return n.do(fsmpb.NumberHostApp, c).Code
	}
	wantCode(t, register("earlier"+random), CodeOK)
	n.makePrivate("ann")
	wantCode(t, register("earlier"+random), CodeUnchanged) // a retry
	wantCode(t, register("later"+random), CodeMalformed)
	wantCode(t, register("spark"+random), CodeOK)
}
