package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// goBackTo restores one of the cluster's own archives, and checks that the result survives a restart.
func (n *node) goBackTo(archive []byte) {
	n.t.Helper()
	n.restoreAt(archive, Present{State: n.s.View(), SameCluster: true})
	n.restart()
}

// archive returns a backup, and lets some time pass.
func (n *node) archive() []byte {
	n.now += minuteMs
	n.ok(fsmpb.NumberMarkTokens, &fsmpb.MarkTokens{})
	defer func() { n.now += minuteMs }()
	return snapshot(n.t, n.s)
}

func (n *node) tokenNames() (names []string) {
	for k := range n.s.View().Tokens {
		names = append(names, k.Name)
	}
	slices.Sort(names)
	return names
}

func (n *node) revoke(name string) { n.ok(fsmpb.NumberRevokeToken, &fsmpb.RevokeToken{Name: name}) }

// withBothSets runs a test on a cluster that is upgraded, and on one that still has the last release's command set.
func withBothSets(t *testing.T, test func(*testing.T, *node)) {
	for _, set := range []uint32{commandset.Oldest, CommandVersion} {
		t.Run(fmt.Sprint("set ", set), func(t *testing.T) {
			n := newNode(t)
			n.set = set
			n.ok(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: FrameworkSubscribe, FrameworkId: "fw"})
			test(t, n)
		})
	}
}

func TestARestoreLeavesTheTokensAsTheyAre(t *testing.T) {
	withBothSets(t, func(t *testing.T, n *node) {
		n.token("leaked", RoleOperate, 0)
		n.scheduleIn("finance", "nightly")
		archive := n.archive()
		n.revoke("leaked")
		n.goBackTo(archive)
		assert.Elements(t, "tokens", n.tokenNames(), nil)
		assert.Equal(t, "whether the schedule's owner is revoked", n.schedule("nightly").OwnerRevoked, true)
		n.token("new", RoleSubmit, 0)
		n.goBackTo(archive)
		assert.Elements(t, "tokens", n.tokenNames(), []string{"new"})
		assert.Equal(t, "whether the schedule's owner is revoked", n.schedule("nightly").OwnerRevoked, false)
	})
}

func TestWhatIsCommittedWhileARestoreIsPreparedIsKept(t *testing.T) {
	n := subscribed(t)
	n.token("leaked", RoleOperate, 0)
	id := n.submit(nil)
	prepared, err := PrepareRestoreAt(bytes.NewReader(n.archive()), Present{State: n.s.View(), SameCluster: true})
	assert.NoError(t, err)
	n.revoke("leaked")
	n.kill(id)
	assert.NoError(t, n.s.Restore(bytes.NewReader(snapshotOf(prepared))))
	assert.Elements(t, "tokens", n.tokenNames(), nil)
	assert.Equal(t, "the user of the revoked token", n.s.View().LastUserOfToken("leaked"), "ann")
	wantState(t, n.driver(id), DriverKilled)

	after := snapshot(t, n.s)
	assert.Elements(t, "the state of a node that receives it as a snapshot", snapshot(t, restored(t, after)), after)
}

// An operator restores an old archive into a new cluster, and then finds a newer one.
func TestTheProtectionsOfANewerArchivePrevail(t *testing.T) {
	old := subscribed(t)
	old.token("leaked", RoleOperate, 0)
	old.token("ci", RoleSubmit, 0)
	old.makePrivate("ann", "bob")
	monday := old.archive()
	old.revoke("leaked")
	old.makePrivate("ann")
	tuesday := old.archive()

	n := newNode(t)
	n.now = old.now
	n.restoreAt(monday, Present{State: n.s.View()})
	assert.Elements(t, "tokens in a new cluster", n.tokenNames(), []string{"ci", "leaked"})
	n.restoreAt(tuesday, Present{State: n.s.View()})
	assert.Elements(t, "tokens", n.tokenNames(), []string{"ci"})
	assert.Elements(t, "the queue's users", n.s.View().Quota("finance", "").AllowedUsers, []string{"ann"})
	n.restoreAt(monday, Present{State: n.s.View()})
	assert.Elements(t, "tokens", n.tokenNames(), []string{"ci"})
	assert.Elements(t, "the queue's users", n.s.View().Quota("finance", "").AllowedUsers, []string{"ann"})
}

func TestARestoreOpensNoQueue(t *testing.T) {
	withBothSets(t, func(t *testing.T, n *node) {
		set := func(c *fsmpb.SetQuota) { n.ok(fsmpb.NumberSetQuota, c) }
		id := n.submit(inFinance)
		n.kill(id)
		set(&fsmpb.SetQuota{Quota: &Quota{Queue: "etl", Running: 3, AllowedUsers: []string{"ann", "bob"}, StandIn: true, TaskUser: "svc"}})
		set(&fsmpb.SetQuota{Quota: &Quota{Queue: "hr", Private: true, AllowedUsers: []string{"ann"}}})
		archive := n.archive()
		set(&fsmpb.SetQuota{Quota: &Quota{Queue: "etl", Running: 9, AllowedUsers: []string{"ann"}}, ClearStandIn: true, ClearTaskUser: true})
		set(&fsmpb.SetQuota{Quota: &Quota{Queue: "finance", Private: true, AllowedUsers: []string{"ann"}, TaskUser: "svc"}})
		set(&fsmpb.SetQuota{Quota: &Quota{Queue: "hr"}, ClearPrivate: true, ClearAllowedUsers: true})
		n.goBackTo(archive)

		v := n.s.View()
		assert.Equal(t, "whether an outsider sees the job", wasFound(v.SeenBy("bob", RoleSubmit).Driver(id)), false)
		etl := v.Quota("etl", "")
		assert.Elements(t, "the users of etl", etl.AllowedUsers, []string{"ann"})
		assert.Equal(t, "the limit of etl", etl.Running, 3)
		assert.Equal(t, "whether its users stand in for each other", etl.StandIn, false)
		assert.Equal(t, "its Unix user", etl.TaskUser, "")
		assert.Equal(t, "the Unix user of finance", v.Quota("finance", "").TaskUser, "svc")
		assert.Equal(t, "whether the queue that was opened is private again", v.Quota("hr", "").Private, true)
	})
}

func TestARestoreKeepsTheEndsOfDrivers(t *testing.T) {
	for _, retained := range []int32{1, 100} { // with their outcomes only, and with their records
		withBothSets(t, func(t *testing.T, n *node) {
			n.policy(func(p *Policy) { p.RetainedDrivers = retained })
			succeeded, killed := n.submit(nil), n.submit(nil)
			waiting := n.submit(nil)
			failed, killing := n.in(DriverRunning, false), n.submit(supervised)
			archive := n.archive()
			n.status(n.launch(succeeded), fsmpb.TaskFinished)
			n.kill(killed)
			n.status(failed, fsmpb.TaskFailed)
			n.status(n.launch(killing), fsmpb.TaskRunning)
			n.kill(killing)
			later := n.in(DriverFinished, false)
			endedMs := n.now
			n.now += minuteMs
			n.submit(nil)
			n.goBackTo(archive)

			for id, want := range map[string]DriverState{
				succeeded: DriverFinished, killed: DriverKilled, failed: DriverFailed, later: DriverFinished,
				killing: DriverKilling, waiting: DriverQueued,
			} {
				d, found := n.s.Driver(id)
				if !found {
					d, _ = n.s.View().Outcome(id)
				}
				wantState(t, d, want)
				assert.Equal(t, "whether it has kept the time of its end", d.FinishedMs == endedMs, want.Terminal())
			}
			n.status(killing, fsmpb.TaskKilled)
			assert.Equal(t, "unfinished drivers", n.s.Counts().Active+n.s.Counts().Retrying+n.s.Counts().Waiting, 1)
		})
	}
}

func TestWorkThatHasSucceededIsNotStartedAgainAfterARestore(t *testing.T) {
	for _, retained := range []int32{1, 100} {
		n := subscribed(t)
		n.policy(func(p *Policy) { p.RetainedDrivers = retained })
		archive := n.archive()
		key := Stamp{TimeMs: n.now, RequestID: RequestID{1}, Fingerprint: 7}
		submitWithKey := func() string {
			return n.stamped(fsmpb.NumberSubmitDriver, key, &fsmpb.SubmitDriver{IdPrefix: "d-", Cores: 1}).DriverId
		}
		named, keyed := n.wantRun("monthly", 1, CodeOK), submitWithKey()
		n.status(n.launch(named), fsmpb.TaskFinished)
		n.status(n.launch(keyed), fsmpb.TaskFinished)
		n.in(DriverFinished, false)
		n.goBackTo(archive)
		assert.Equal(t, "the driver of the run", n.do(fsmpb.NumberSubmitDriver, namedRun("monthly", 1)).DriverId, named)
		assert.Equal(t, "the driver of the key", submitWithKey(), keyed)
	}
}

func TestARetryAfterARestoreFindsTheNamedRunThatIsRunning(t *testing.T) {
	withBothSets(t, func(t *testing.T, n *node) {
		archive := n.archive()
		id := n.wantRun("monthly", 1, CodeOK)
		task := n.launch(id)
		n.status(task, fsmpb.TaskRunning)
		n.in(DriverRunning, false)
		index := n.index
		n.goBackTo(archive)
		n.goBackTo(archive)
		n.index = index // so that the retry gets a new request id
		assert.Equal(t, "running drivers", n.s.Counts().Active, 1)
		assert.Equal(t, "whether its attempt is from before the restore", n.driver(id).Current().Restored, true)
		assert.Equal(t, "the driver of the run", n.wantRun("monthly", 1, CodeAttached), id)
		n.status(task, fsmpb.TaskFinished)
		assert.Equal(t, "the driver that has succeeded", n.wantRun("monthly", 1, CodeSucceeded), id)
	})
}

func TestAFailureThatWasMadeUpForIsNotResubmittedAfterARestore(t *testing.T) {
	n := subscribed(t)
	before, since := n.in(DriverRunning, false), n.in(DriverRunning, false)
	n.status(before, fsmpb.TaskFailed)
	archive := n.archive()
	n.status(since, fsmpb.TaskFailed)
	successors := map[string]string{before: n.resubmitOnce(before).DriverId, since: n.resubmitOnce(since).DriverId}
	n.status(n.launch(successors[before]), fsmpb.TaskFinished)
	n.status(n.launch(successors[since]), fsmpb.TaskFinished)
	n.goBackTo(archive)
	for id, want := range successors {
		assert.Equal(t, "the successor", n.driver(id).ResubmittedAs, want)
	}
}

func TestARestoreKeepsTheOutcomesOfASchedulesTimes(t *testing.T) {
	n := subscribed(t)
	n.scheduled("s", schedule.OverlapAllow)
	archive := snapshot(t, n.s)
	var times []int64
	for _, end := range []TaskState{fsmpb.TaskFinished, fsmpb.TaskFailed, fsmpb.TaskRunning} {
		times = append(times, n.schedule("s").NextMs)
		n.status(n.launch(n.advance("s")), end)
	}
	n.goBackTo(archive)
	s := n.schedule("s")
	n.ok(fsmpb.NumberAdvanceSchedule, &fsmpb.AdvanceSchedule{
		Name: "s", Revision: s.Revision, DueMs: s.NextMs, UncertainMs: times, NextMs: times[2] + minuteMs,
	})
	record := schedule.DecodeRecord(n.schedule("s").Outcomes)
	for i, want := range []schedule.Outcome{schedule.Succeeded, schedule.Failed, schedule.Uncertain} {
		assert.Equal(t, "the outcome", record.Get(times[i]).Outcome, want)
	}
	assert.Elements(t, "the times to decide about", n.schedule("s").uncertain(), times[2:])
}

func TestTimesThatAreBeingRepeatedDoNotKeepTheirEarlierOutcomes(t *testing.T) {
	n := subscribed(t)
	n.scheduled("s", schedule.OverlapForbid)
	n.backfill("s", 1000, 2000)
	n.runAll(1000, 2000)
	n.backfill("s", 1000, 2000)
	n.goBackTo(n.archive())
	assert.Equal(t, "the outcome of the time that was waiting", n.outcomeAt("s", 2000), schedule.Uncertain)
}

func TestTheKeyOfALaunchedDriverThatARestoreForgetsStartsNoOther(t *testing.T) {
	n := subscribed(t)
	archive := n.archive()
	submit := func(key byte) *fsmpb.Result {
		stamp := Stamp{TimeMs: n.now, RequestID: RequestID{key}, Fingerprint: 7}
		return n.stamped(fsmpb.NumberSubmitDriver, stamp, &fsmpb.SubmitDriver{IdPrefix: "d-", Cores: 1})
	}
	launched := submit(1).DriverId
	n.launch(launched)
	submit(2)
	n.goBackTo(archive)
	n.goBackTo(archive)
	wantCode(t, submit(1).Code, CodeConflict)
	assert.Contains(t, submit(1).Message, launched, "use a new key")
	wantState(t, n.driver(submit(2).DriverId), DriverQueued)
}

func TestAFailedTimeIsUncertainIfARestoreForgetsItsRerun(t *testing.T) {
	n := subscribed(t)
	n.scheduled("s", schedule.OverlapForbid)
	n.backfill("s", 1000)
	n.runAll(1000)
	archive := n.archive()
	n.launch(n.backfill("s", 1000).DriverId)
	n.goBackTo(archive)
	assert.Equal(t, "the outcome", n.outcomeAt("s", 1000), schedule.Uncertain)
}

func TestAnApplicationThatHasEndedIsNotReportedAsFailedAfterARestore(t *testing.T) {
	n := subscribed(t)
	for _, id := range []string{"ended", "stopping", "live"} {
		n.ok(fsmpb.NumberHostApp, hostedApp(id))
		n.appEvent(id, FrameworkSubscribe, "fw-"+id)
		n.executor(id, "agent")
	}
	archive := n.archive()
	n.ok(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: "stopping", Reason: "done"})
	n.ok(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: "ended", Reason: "done"})
	n.appEvent("ended", FrameworkTearDown, "fw-ended")
	ended := n.hostedAs("ended")
	n.now += minuteMs
	n.ok(fsmpb.NumberMarkTokens, &fsmpb.MarkTokens{})
	n.goBackTo(archive)
	for id, want := range map[string][2]bool{"ended": {true, true}, "stopping": {true, false}, "live": {}} {
		assert.Equal(t, "whether "+id+" is stopped, and is over", [2]bool{n.hostedAs(id).Stopped, n.hostedAs(id).Over()}, want)
	}
	assert.Equal(t, "the reason", n.hostedAs("ended").StopReason, "done")
	assert.Equal(t, "the time of its end", n.hostedAs("ended").StoppedMs, ended.StoppedMs)
	assert.Equal(t, "its cost", n.hostedAs("ended").Spent.GetCoreMs(), ended.Spent.GetCoreMs())
}

func TestANewOrRecoveredClusterSaysThatItsHistoryIsIncomplete(t *testing.T) {
	old := subscribed(t)
	archive := old.archive()
	now := time.UnixMilli(old.now).Add(8 * time.Hour)
	moved := newNode(t)
	moved.restoreAt(archive, Present{State: moved.s.View(), Time: now})
	old.s.Recover(now)
	for _, n := range []*node{moved, old} {
		assert.Equal(t, "the latest driver that may be missing", n.s.View().Forgotten().DriverMs, now.UnixMilli())
		assert.Equal(t, "the latest application that may be missing", n.s.View().Forgotten().AppMs, now.UnixMilli())
	}
}

func TestAnExclusionDoesNotGrowByTheAgeOfAnArchive(t *testing.T) {
	n := subscribed(t)
	archive := n.archive()
	n.now += dayMs
	n.ok(fsmpb.NumberMarkTokens, &fsmpb.MarkTokens{})
	n.s.scalars.agentExclusions = []*AgentExclusion{{AgentId: "a", UntilMs: n.s.ClockMs() + minuteMs}}
	n.restoreAt(archive, Present{State: n.s.View()})
	assert.Equal(t, "the time that is left", n.s.scalars.agentExclusions[0].UntilMs-n.s.ClockMs(), minuteMs)
}
