package fsm

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// runAs gives a queue a Unix user, or removes it, and allows these users.
func (n *node) runAs(queue, taskUser string, users ...string) uint32 {
	q := &Quota{Queue: queue, TaskUser: taskUser, AllowedUsers: users}
	return n.do(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: q, ClearTaskUser: true}).Code
}

func (n *node) submitAs(user, queue string) string {
	return n.submit(func(c *fsmpb.SubmitDriver) { c.User, c.Queue = user, queue })
}

// launchAs proposes the first launch of a driver with a task for this Unix user.
func (n *node) launchAs(id, taskUser string) uint32 {
	l := &fsmpb.Launch{DriverId: id, TaskId: id, FrameworkId: "fw-" + id, TaskUser: taskUser}
	return n.ok(fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{l}}).Launches[0].Code
}

// hostNaming registers an application of ann that names a Unix user.
func (n *node) hostNaming(unixUser, queue, id, framework string) uint32 {
	c := hostedApp(id)
	c.Queue, c.App.FrameworkId = queue, framework
	c.App.User, c.NamesUser = unixUser, true
	return n.do(fsmpb.NumberHostApp, c).Code
}

func TestOnlyTheDriversOfAllowedUsersAreLaunchedAsTheUserOfTheirQueue(t *testing.T) {
	n := subscribed(t)
	member, other := n.submitAs("ann", "etl"), n.submitAs("ann", "")
	outsider, anonymous := n.submitAs("eve", "etl"), n.submitAs("", "etl")
	wantCode(t, n.runAs("etl", "u-etl", "ann"), CodeOK)
	wantCode(t, n.launchAs(member, ""), CodeConflict) // planned before the change
	wantCode(t, n.launchAs(member, "u-etl"), CodeOK)
	wantCode(t, n.launchAs(other, "u-etl"), CodeConflict)
	for _, id := range []string{outsider, anonymous} {
		wantCode(t, n.launchAs(id, "u-etl"), CodeForbidden)
		wantCode(t, n.launchAs(id, ""), CodeConflict)
	}
}

func TestAnApplicationHasTheUnixUserOfItsDriver(t *testing.T) {
	n := subscribed(t)
	before, after := n.submitAs("ann", "etl"), n.submitAs("ann", "etl")
	n.launchAs(before, "")
	n.runAs("etl", "u-etl", "ann")
	n.launchAs(after, "u-etl")
	n.runAs("etl", "u-new", "ann")
	n.runAs("ml", "u-ml", "ann")
	for id, c := range map[string]struct{ queue, framework, want string }{
		"shared":   {"etl", "fw-" + before, ""},
		"changed":  {"ml", "fw-" + after, "u-etl"},
		"client":   {"etl", "", "u-new"},
		"no-queue": {"", "", ""},
	} {
		wantCode(t, n.hostIn(c.queue, id, c.framework), CodeOK)
		stored, _ := restored(t, snapshot(t, n.s)).App(id)
		assert.Equal(t, "the Unix user of "+id, stored.Owner.TaskUser, c.want)
	}
	wantCode(t, n.hostNaming("analyst", "", "named", "fw-"+after+"-0001"), CodeConflict)
	n.runAs("etl", "u-new", "bob")
	wantCode(t, n.hostIn("", "former-member", "fw-"+after+"-0001"), CodeConflict)
}

func TestAnApplicationCannotNameTheUnixUserOfAnotherQueue(t *testing.T) {
	n := subscribed(t)
	n.runAs("etl", "u-etl", "ann")
	n.runAs("ml", "u-ml", "ann")
	for _, queue := range []string{"", "default", "ml"} {
		wantCode(t, n.hostNaming("u-etl", queue, "a", ""), CodeConflict)
	}
	wantCode(t, n.hostNaming("u-etl", "etl", "a", ""), CodeOK)
}

func TestAQueueGetsNoUnixUserThatOtherJobsStillRunAs(t *testing.T) {
	n := subscribed(t)
	wantCode(t, n.hostNaming("u-etl", "etl", "early", ""), CodeOK)
	wantCode(t, n.runAs("etl", "u-etl", "bob"), CodeConflict)
	n.ok(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: "early", Force: true})
	wantCode(t, n.runAs("etl", "u-etl", "ann"), CodeOK)

	driver := n.submitAs("ann", "etl")
	n.launchAs(driver, "u-etl")
	wantCode(t, n.hostIn("etl", "client", ""), CodeOK)
	wantCode(t, n.runAs("etl", "u-etl", "ann", "bob"), CodeOK) // its own jobs don't count
	wantCode(t, n.runAs("etl", "", "ann"), CodeOK)
	n.ok(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: "client", Force: true})
	wantCode(t, n.runAs("ml", "u-etl", "eve"), CodeConflict)
	n.status(driver, fsmpb.TaskFinished)
	wantCode(t, n.runAs("ml", "u-etl", "eve"), CodeOK)
}

func TestAResubmissionNeitherGainsNorLosesAUnixUser(t *testing.T) {
	n := subscribed(t)
	member := n.submitAs("ann", "etl")
	outsider, open := n.submitAs("eve", "etl"), n.submitAs("eve", "")
	n.runAs("etl", "u-etl", "ann", "operator")
	for _, c := range []struct {
		repeats, user, queue string
		want                 Code
	}{
		{member, "operator", "etl", CodeOK},
		{member, "other-operator", "etl", CodeForbidden},
		{outsider, "operator", "etl", CodeForbidden},
		{outsider, "eve", "etl", CodeForbidden},
		{open, "operator", "etl", CodeForbidden}, // the default queue has changed
		{member, "ann", "default", CodeConflict},
	} {
		again := &fsmpb.SubmitDriver{IdPrefix: "d-", Repeats: c.repeats, User: c.user, Queue: c.queue}
		assert.Equal(t, c.repeats+" resubmitted by "+c.user, Code(n.do(fsmpb.NumberSubmitDriver, again).Code), c.want)
	}
}

func TestAnOutsiderCannotChooseWhatAScheduleRunsAsTheUserOfAQueue(t *testing.T) {
	n := subscribed(t)
	set := func(name, queue, user string) uint32 {
		c := &fsmpb.SetSchedule{Schedule: newSchedule(name, schedule.OverlapAllow)}
		c.Schedule.Driver.Queue, c.Schedule.Driver.User = queue, user
		c.Schedule.User, c.Schedule.Driver.Spec = user, []byte("the code of "+user)
		if old, found := n.s.View().Schedule(name); found {
			c.Revision = old.Revision
		}
		return n.do(fsmpb.NumberSetSchedule, c).Code
	}
	give := func(name, owner, user string) uint32 {
		return n.do(fsmpb.NumberGiveSchedule, &fsmpb.GiveSchedule{Name: name, Owner: owner, User: user}).Code
	}
	set("of-eve", "etl", "eve")
	set("elsewhere", "default", "eve")
	n.runAs("etl", "u-etl", "ann", "bob")
	wantCode(t, set("of-ann", "etl", "ann"), CodeOK)
	wantCode(t, set("of-ann", "etl", "operator"), CodeForbidden)
	wantCode(t, set("of-ann", "etl", "bob"), CodeOK)
	wantCode(t, set("elsewhere", "etl", "bob"), CodeForbidden)
	wantCode(t, give("of-ann", "bob", "operator"), CodeOK)
	wantCode(t, give("of-eve", "ann", "operator"), CodeForbidden)
	wantCode(t, give("of-eve", "ann", "bob"), CodeOK)
}

func TestAnAttemptThatIsAdoptedAfterARestoreHasTheUnixUserOfItsQueue(t *testing.T) {
	n := subscribed(t)
	n.runAs("etl", "u-etl", "ann")
	id := n.submitAs("ann", "etl")
	n.restore(snapshot(t, n.s))
	n.status(id, fsmpb.TaskRunning)
	assert.Equal(t, "TaskUser", n.driver(id).Current().TaskUser, "u-etl")
}

func TestAnImportedDriverDoesNotGetTheUnixUserOfItsQueue(t *testing.T) {
	n := newNode(t)
	wantCode(t, n.runAs("etl", "u-etl", "ann"), CodeOK)
	for id, state := range map[string]DriverState{"queued": DriverQueued, "running": DriverRunning} {
		c := importOf(id, state, 0)
		c.Driver.Queue = "etl"
		n.ok(fsmpb.NumberImportDriver, c)
	}
	n.framework(FrameworkSubscribe, "fw")
	wantCode(t, n.launchAs("queued", "u-etl"), CodeForbidden)
	wantCode(t, n.launchAs("queued", ""), CodeConflict)
	wantCode(t, n.hostIn("etl", "a", "fw-running"), CodeOK)
	a, _ := n.s.App("a")
	assert.Equal(t, "the Unix user of its application", a.Owner.TaskUser, "")
	again := &fsmpb.SubmitDriver{IdPrefix: "d-", Repeats: "running", User: "ann", Queue: "etl"}
	wantCode(t, n.do(fsmpb.NumberSubmitDriver, again).Code, CodeForbidden)
}

func TestAResubmissionDoesNotLeaveAPrivateQueue(t *testing.T) {
	n := subscribed(t)
	n.makePrivate("ann")
	again := &fsmpb.SubmitDriver{IdPrefix: "d-", Repeats: n.submit(inFinance), User: "ann"}
	wantCode(t, n.do(fsmpb.NumberSubmitDriver, again).Code, CodeConflict)
}
