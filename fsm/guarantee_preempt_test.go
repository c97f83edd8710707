package fsm

import (
	"math"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// borrowing returns a state in which a notebook has three executors, and a command that preempts two of them.
func borrowing(t *testing.T) (*node, *fsmpb.EnforceGuarantees) {
	n := subscribed(t)
	n.ok(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &Quota{Queue: "etl", GuaranteedCores: 4}})
	app := hostedApp("notebook")
	app.Queue, app.App.Totals, app.App.MaxAgentFailures = "adhoc", []*ProfileTotal{{Total: 3}}, 1
	n.ok(fsmpb.NumberHostApp, app)
	n.appEvent("notebook", FrameworkSubscribe, "notebook-framework")
	for _, id := range []string{"0", "1", "2"} {
		wantCode(t, n.tryExecutor("notebook", 2, 100).Code, CodeOK)
		n.execStatus("notebook", id, fsmpb.TaskRunning)
	}
	return n, &fsmpb.EnforceGuarantees{
		Claims: []*Claim{{Queue: "etl", DriverId: n.submit(of("etl", ""))}}, GraceMs: 30_000,
		Preemptions: []*fsmpb.Preemption{{Executors: []*fsmpb.ExecutorRef{{AppId: "notebook", Number: 2}, {AppId: "notebook", Number: 1}}}},
	}
}

func TestAPreemptedExecutorIsKilledAtItsFirstDeadline(t *testing.T) {
	n, c := borrowing(t)
	n.ok(fsmpb.NumberEnforceGuarantees, c)
	n.s = restored(t, snapshot(t, n.s))
	assert.Equal(t, "claims", len(n.s.View().Claims()), 1)
	c.Overdue = []*fsmpb.ExecutorRef{{AppId: "notebook", Number: 0}, {AppId: "notebook", Number: 2}, {AppId: "unknown"}}
	n.now += 20_000
	n.ok(fsmpb.NumberEnforceGuarantees, c)
	n.wantExecutor("notebook", "2", ExecutorRunning)
	n.now += 10_000
	n.ok(fsmpb.NumberEnforceGuarantees, c)
	n.wantExecutor("notebook", "0", ExecutorRunning)
	assert.Equal(t, "reason", n.wantExecutor("notebook", "2", ExecutorDraining).Reason,
		"preempted for "+c.Claims[0].DriverId+" under the guarantee of queue 'etl'")

	n.execStatus("notebook", "1", fsmpb.TaskFailed)
	assert.Equal(t, "agents with failures", len(n.hostedAs("notebook").Exclusions), 0)
}

func TestAnOutdatedKillLeavesTheLastExecutor(t *testing.T) {
	n, c := borrowing(t)
	n.ok(fsmpb.NumberEnforceGuarantees, c)
	n.execStatus("notebook", "0", fsmpb.TaskFinished)
	n.now += 30_000
	n.ok(fsmpb.NumberEnforceGuarantees, &fsmpb.EnforceGuarantees{Overdue: c.Preemptions[0].Executors})
	n.wantExecutor("notebook", "2", ExecutorDraining)
	n.wantExecutor("notebook", "1", ExecutorRunning)
}

func TestAnOutdatedPreemptionTakesNothing(t *testing.T) {
	for name, change := range map[string]func(n *node, driver string){
		"the job was killed":       func(n *node, driver string) { n.kill(driver) },
		"the job was launched":     func(n *node, driver string) { n.launch(driver) },
		"a victim has ended":       func(n *node, _ string) { n.execStatus("notebook", "1", fsmpb.TaskFinished) },
		"the victims are the last": func(n *node, _ string) { n.execStatus("notebook", "0", fsmpb.TaskFinished) },
		"the victims got a guarantee": func(n *node, _ string) {
			n.ok(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &Quota{Queue: "adhoc", GuaranteedCores: 3}})
		},
		"the guarantee was removed": func(n *node, _ string) {
			n.ok(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &Quota{Queue: "etl"}, ClearGuaranteedCores: true})
		},
	} {
		n, c := borrowing(t)
		change(n, c.Claims[0].DriverId)
		n.ok(fsmpb.NumberEnforceGuarantees, c)
		assert.Equal(t, name+": notice", n.wantExecutor("notebook", "2", ExecutorRunning).LeaveReason, "")
	}
}

func TestMalformedClaimsAreRefused(t *testing.T) {
	for _, spoil := range []func(*fsmpb.EnforceGuarantees){
		func(c *fsmpb.EnforceGuarantees) { c.Claims = nil },
		func(c *fsmpb.EnforceGuarantees) { c.Claims[0].DriverId = "" },
		func(c *fsmpb.EnforceGuarantees) { c.Claims[0].Rooms = []*fsmpb.Room{{Cores: math.NaN()}} },
		func(c *fsmpb.EnforceGuarantees) { c.Claims[0].Rooms = []*fsmpb.Room{{Cores: -1}} },
		func(c *fsmpb.EnforceGuarantees) { c.Claims[0].Rooms = []*fsmpb.Room{{MemMib: -1}} },
		func(c *fsmpb.EnforceGuarantees) { c.Claims[0].Rooms = []*fsmpb.Room{{Gpus: -1}} },
		func(c *fsmpb.EnforceGuarantees) { c.GraceMs = -1 },
	} {
		n, c := borrowing(t)
		spoil(c)
		wantCode(t, n.do(fsmpb.NumberEnforceGuarantees, c).Code, CodeMalformed)
	}
}

func TestPreemptedExecutorsAreKilledDespiteANoticeOfMaintenance(t *testing.T) {
	n, c := borrowing(t)
	n.set = CommandVersion
	agent := n.wantExecutor("notebook", "0", ExecutorRunning).AgentID
	n.ok(fsmpb.NumberAnnounceMaintenance,
		&fsmpb.AnnounceMaintenance{AppId: "notebook", Agents: []*fsmpb.Maintenance{{AgentId: agent, StartMs: n.now}}})
	n.ok(fsmpb.NumberEnforceGuarantees, c)
	n.now += c.GraceMs
	c.Overdue = c.Preemptions[0].Executors
	n.ok(fsmpb.NumberEnforceGuarantees, c)
	n.wantExecutor("notebook", "1", ExecutorDraining)
	n.wantExecutor("notebook", "2", ExecutorDraining)
}

func TestSeveralPreemptionsTogetherLeaveAQueueItsGuarantee(t *testing.T) {
	for _, q := range []*Quota{{Queue: "adhoc", GuaranteedCores: 4}, {Queue: "adhoc", GuaranteedMemMib: 200}} {
		n, c := borrowing(t)
		n.quota(q)
		both := c.Preemptions[0].Executors
		c.Preemptions = []*fsmpb.Preemption{{Executors: both[:1]}, {Executors: both[1:]}}
		for range 2 {
			n.ok(fsmpb.NumberEnforceGuarantees, c)
			assert.Equal(t, "the first one stays", n.wantExecutor("notebook", "2", ExecutorRunning).Staying(), false)
			assert.Equal(t, "the second one stays", n.wantExecutor("notebook", "1", ExecutorRunning).Staying(), true)
		}
	}
}

func TestNothingIsPreemptedInVain(t *testing.T) {
	alsoTake := func(c *fsmpb.EnforceGuarantees, app string) {
		c.Preemptions[0].Executors = append(c.Preemptions[0].Executors, &fsmpb.ExecutorRef{AppId: app})
	}
	for name, change := range map[string]func(*node, *fsmpb.EnforceGuarantees){
		"the claimant has stopped": func(n *node, c *fsmpb.EnforceGuarantees) {
			c.Claims[0].AppId = n.host("app").ID
			n.ok(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: "app"})
		},
		"another victim is not hosted": func(n *node, c *fsmpb.EnforceGuarantees) {
			alsoTake(c, n.app("app", 2))
			n.executor("app", "a")
			n.executor("app", "a")
		},
		"another victim is a task": func(n *node, c *fsmpb.EnforceGuarantees) {
			alsoTake(c, "app")
			n.hostFor("app", "fw-app", true)
			n.task("app", "a", 0)
			n.task("app", "a", 1)
		},
	} {
		n, c := borrowing(t)
		change(n, c)
		n.ok(fsmpb.NumberEnforceGuarantees, c)
		assert.Equal(t, name+": the executor stays", n.wantExecutor("notebook", "2", ExecutorRunning).Staying(), true)
	}
}

func TestAnExecutorThatAwaitsMaintenanceIsNoSubstituteForAVictim(t *testing.T) {
	n, c := borrowing(t)
	n.ok(fsmpb.NumberSetTotals, &fsmpb.SetTotals{AppId: "notebook", Totals: []*ProfileTotal{{Total: 4}}})
	n.execStatus("notebook", n.executor("notebook", "old"), fsmpb.TaskRunning)
	n.execStatus("notebook", "0", fsmpb.TaskFinished)
	n.ok(fsmpb.NumberAnnounceMaintenance, &fsmpb.AnnounceMaintenance{
		AppId: "notebook", Agents: []*fsmpb.Maintenance{{AgentId: "old", StartMs: n.now}},
	})
	n.ok(fsmpb.NumberEnforceGuarantees, c)
	assert.Equal(t, "the executor stays", n.wantExecutor("notebook", "2", ExecutorRunning).Staying(), true)
}

func TestVictimsCountOnlyAgainstTheGuaranteeOfTheirOwnQueue(t *testing.T) {
	n, c := borrowing(t)
	n.quota(&Quota{Queue: "adhoc", GuaranteedCores: 2})
	app := hostedApp("other")
	app.Queue, app.App.Totals = "ml", []*ProfileTotal{{Total: 2}}
	n.ok(fsmpb.NumberHostApp, app)
	n.appEvent("other", FrameworkSubscribe, "other-framework")
	for range 2 {
		n.execStatus("other", n.executor("other", "a"), fsmpb.TaskRunning)
	}
	c.Preemptions[0].Executors = append(c.Preemptions[0].Executors, &fsmpb.ExecutorRef{AppId: "other"})
	n.ok(fsmpb.NumberEnforceGuarantees, c)
	assert.Equal(t, "the executor stays", n.wantExecutor("notebook", "2", ExecutorRunning).Staying(), false)
}

func TestADrainedExecutorDoesNotCountAsTheOneThatStays(t *testing.T) {
	n, c := borrowing(t)
	n.ok(fsmpb.NumberEnforceGuarantees, c)
	n.execStatus("notebook", "0", fsmpb.TaskKilling, byDrain)
	n.now += c.GraceMs
	n.ok(fsmpb.NumberEnforceGuarantees, &fsmpb.EnforceGuarantees{Overdue: c.Preemptions[0].Executors})
	n.wantExecutor("notebook", "1", ExecutorRunning)
}
