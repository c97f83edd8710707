package fsm

import (
	"bytes"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// restore replaces n's state with an archive, as a restore in the cluster does, and resumes it.
func (n *node) restore(archive []byte) {
	n.t.Helper()
	v, err := PrepareRestoreAt(bytes.NewReader(archive), Present{})
	if err != nil {
		n.t.Fatal(err)
	}
	var state bytes.Buffer
	if _, err := v.WriteTo(&state); err != nil {
		n.t.Fatal(err)
	}
	if err := n.s.Restore(&state); err != nil {
		n.t.Fatal(err)
	}
	n.index = n.s.Index()
	n.resume()
}

// Mesos still runs the task of a driver that an archive doesn't know. A new driver with its id
// would be taken for it, and killed.
func TestNoDriverGetsAnIDFromBeforeTheRestore(t *testing.T) {
	n := subscribed(t)
	archive := snapshot(t, n.s)
	forgotten := n.submit(nil)
	n.restore(archive)
	received := snapshot(t, n.s)
	if id := n.submit(nil); id == forgotten {
		t.Errorf("two drivers are called %s", id)
	}
	// A node that gets the state as a snapshot has the same one, whatever it had before.
	if err := n.s.Restore(bytes.NewReader(received)); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(snapshot(t, n.s), received) {
		t.Error("a received snapshot was changed")
	}
}

func TestARestoredStateAdoptsTasksLaunchedAfterTheBackup(t *testing.T) {
	n := subscribed(t)
	running, queued, failing := n.submit(nil), n.submit(nil), n.submit(supervised)
	n.status(n.launch(running), fsmpb.TaskRunning)
	first := n.launch(failing)
	n.status(first, fsmpb.TaskRunning)
	killing := n.submit(supervised)
	n.status(n.launch(killing), fsmpb.TaskRunning)
	n.ok(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: killing})
	archive := snapshot(t, n.s)

	n = newNode(t)
	n.framework(FrameworkSubscribe, "before")
	n.recordEvent(fsmpb.JournalSnapshotSaved, "")
	n.restore(archive)
	fw := n.s.Framework()
	assert.Equal(t, "ID", fw.ID, "fw")
	assert.Equal(t, "Former", fw.Former, "before")
	if got := n.journal(); !strings.HasSuffix(got, fsmpb.JournalSnapshotSaved+" 1") {
		t.Errorf("the cluster's journal is %s, want it to end with %v", got, fsmpb.JournalSnapshotSaved+" 1")
	}
	n.ok(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: FrameworkSubscribe, FrameworkId: "fw"})
	if fw := n.s.Framework(); fw.Former != "" || !fw.Restored {
		t.Errorf("after the next subscription: %+v, want Restored and no Former", fw)
	}
	wantCode(t, n.status(running, fsmpb.TaskRunning).Code, CodeOK)
	wantState(t, n.driver(running), DriverRunning)
	if r := n.status(queued, fsmpb.TaskRunning); Code(r.Code) != CodeOK || r.Kill {
		t.Errorf("a driver that was launched after the archive was made: %v, want CodeOK without Kill", r)
	}
	wantState(t, n.driver(queued), DriverRunning)
	later := TaskID(failing, 3)
	if r := n.status(later, fsmpb.TaskRunning); Code(r.Code) != CodeOK || r.Kill {
		t.Errorf("a later attempt: %v, want CodeOK without Kill", r)
	}
	if r := n.status(first, fsmpb.TaskRunning); !r.Kill {
		t.Errorf("an attempt before the one that runs: %v, want it killed", r)
	}
	if r := n.status(TaskID(failing, 2), fsmpb.TaskRunning); !r.Kill {
		t.Errorf("an attempt before the one that runs: %v, want it killed", r)
	}
	if d := n.driver(failing); d.Current().TaskID != later || d.State != DriverRunning {
		t.Errorf("the driver is %s as task %s, want RUNNING as %s", d.State, d.Current().TaskID, later)
	}
	if r := n.status(TaskID(killing, 1), fsmpb.TaskRunning); !r.Kill {
		t.Errorf("a later attempt of a driver that is being killed: %v, want it killed", r)
	}
	if r := n.status("submitted-later", fsmpb.TaskRunning); !r.Kill {
		t.Errorf("a driver that the archive does not know: %v, want it killed", r)
	}
	if r := n.status("submitted-later", fsmpb.TaskFinished); r.Kill {
		t.Errorf("the end of such a driver: %v, want no Kill", r)
	}
	checkInvariants(t, n.s)
	n.status(later, fsmpb.TaskFailed)
	if got, want := n.launch(failing), TaskID(failing, 4); got != want {
		t.Errorf("the next attempt is %s, want %s", got, want)
	}
}

func TestAnAdoptedAttemptGetsItsIdentityOnce(t *testing.T) {
	n := subscribed(t)
	adopted, relaunched := n.submit(func(c *fsmpb.SubmitDriver) { c.TimeLimits = &TimeLimits{RunMs: 1000} }), n.submit(nil)
	n.restore(snapshot(t, n.s))
	n.status(adopted, fsmpb.TaskStaging)
	n.launch(relaunched)
	if d := n.driver(adopted); !d.Unconfirmed || d.Current().FrameworkID != "fw-"+adopted || d.Deadline() == 0 {
		t.Errorf("%+v with %+v, want it unconfirmed, with the usual framework id and a deadline", d, d.Current())
	}
	for _, l := range [][2]string{{"nobody", "x"}, {TaskID(adopted, 1), "x"}, {adopted, "right"}, {adopted, "x"}, {relaunched, "x"}} {
		n.ok(fsmpb.NumberConfirmLaunches,
			&fsmpb.ConfirmLaunches{Launches: []*fsmpb.Launch{{TaskId: l[0], FrameworkId: l[1], SecretHash: []byte(l[1])}}})
	}
	if d := n.driver(adopted); d.Unconfirmed || d.Current().FrameworkID != "right" || string(d.Current().SecretHash) != "right" {
		t.Errorf("got %+v, want the first confirmation of its task", d.Current())
	}
	if a := n.driver(relaunched).Current(); a.FrameworkID == "x" {
		t.Errorf("a launch after the restore was overwritten: %+v", a)
	}
	checkInvariants(t, n.s)
}

func TestAnAdoptedRunIsNoLongerHeld(t *testing.T) {
	n := subscribed(t)
	n.scheduled("s", schedule.OverlapForbid)
	run := n.backfill("s", 1).DriverId
	n.pause("s", true)
	n.restore(snapshot(t, n.s))
	n.status(run, fsmpb.TaskRunning)
	if d := n.driver(run); d.State != DriverRunning || d.Run.Held {
		t.Errorf("the run is %s, held: %t; want RUNNING and not held", d.State, d.Run.Held)
	}
	checkInvariants(t, n.s)
}

func TestARestoreForgetsWhatMayHaveChangedSinceTheBackup(t *testing.T) {
	n, c := borrowing(t)
	n.ok(fsmpb.NumberEnforceGuarantees, c)
	n.ok(fsmpb.NumberUpsertNode, &fsmpb.UpsertNode{Node: &Node{Id: "n1", Storage: &fsmpb.NodeStorage{}}})
	id := n.in(DriverRunning, false)
	n.restoreAt(snapshot(t, n.s), Present{ClockMs: n.logMs() + dayMs})
	member, _ := n.s.Node("n1")
	assert.Equal(t, "storage of a node", member.Storage, nil)
	assert.Equal(t, "claims", len(n.s.View().Claims()), 0)
	assert.Equal(t, "log time", n.s.ClockMs(), n.logMs()+dayMs)
	assert.Equal(t, "the attempt is marked", n.driver(id).Current().Restored, true)
}

func TestARestoredRunIsCertainOnceMesosReportsIt(t *testing.T) {
	for _, state := range []TaskState{fsmpb.TaskRunning, fsmpb.TaskFinished, fsmpb.TaskFailed, fsmpb.TaskKilled, fsmpb.TaskError} {
		n := subscribed(t)
		n.scheduled("s", schedule.OverlapForbid)
		run := n.launch(n.advance("s"))
		n.restore(snapshot(t, n.s))
		assert.Equal(t, "a task with a similar id is killed", n.status(run+"-retry-01", fsmpb.TaskRunning).Kill, true)
		n.status(run, state)
		assert.Equal(t, fmt.Sprint("uncertain after task state ", state), n.driver(run).Run.Uncertain, false)
	}
}

func TestAPausedScheduleMayHaveRunSinceItsBackup(t *testing.T) {
	n := subscribed(t)
	n.scheduled("s", schedule.OverlapForbid)
	n.pause("s", true)
	n.restore(snapshot(t, n.s))
	assert.Equal(t, "outcome of later times", schedule.DecodeRecord(n.schedule("s").Outcomes).Pause.Outcome, schedule.Uncertain)
}

func TestAScheduleRemembersTheAgeOfItsBackupOnlyIfAllMembersCan(t *testing.T) {
	for set, want := range map[uint32]int64{8: 0, 9: startMs} {
		n := newNode(t)
		n.set = set
		n.scheduled("s", schedule.OverlapForbid)
		n.restore(snapshot(t, n.s))
		assert.Equal(t, fmt.Sprint("at command set ", set), n.schedule("s").RestoredFromMs, want)
	}
}

// Mesos may still run the executors of an application that an archive doesn't know.
func TestNoApplicationGetsANumberFromBeforeTheRestore(t *testing.T) {
	n := subscribed(t)
	archive := snapshot(t, n.s)
	forgotten := n.host("forgotten").Seq
	n.restore(archive)
	assert.Equal(t, "the number of the next application", n.host("next").Seq, forgotten+1)
}

// They may have run since the backup, so an operator decides.
func TestNoRunThatWaitedInABackupStartsByItself(t *testing.T) {
	for _, overlap := range []string{schedule.OverlapForbid, schedule.OverlapQueue, schedule.OverlapAllow} {
		n := subscribed(t)
		n.policy(func(p *Policy) { p.MaxDrivers = 1 })
		n.submit(nil)
		n.scheduled("s", overlap)
		n.advance("s")
		assert.Equal(t, "the waiting runs with the rule "+overlap, len(n.schedule("s").PendingMs()), 1)
		n.restore(snapshot(t, n.s))
		assert.Equal(t, "the waiting runs after the restore with the rule "+overlap, len(n.schedule("s").PendingMs()), 0)
	}
}

func (n *node) restoreAt(archive []byte, now Present) {
	n.t.Helper()
	v, err := PrepareRestoreAt(bytes.NewReader(archive), now)
	if err == nil {
		err = n.s.Restore(bytes.NewReader(snapshotOf(v)))
	}
	if err != nil {
		n.t.Fatal(err)
	}
	n.index = n.s.Index()
}

func TestNoExecutorNumberIsUsedAgain(t *testing.T) {
	n := newNode(t)
	app := n.app("app", 100)
	archive := snapshot(t, n.s) // before its first executor
	used := map[string]bool{}
	launch := func(after string) {
		t.Helper()
		for range 3 {
			id := n.executor(app, "agent")
			a, _ := n.s.App(app)
			if used[id] {
				t.Errorf("after %s: got the executor %s again, want a new number", after, id)
			}
			if a.NextNumber > math.MaxInt32 {
				t.Errorf("after %s: the next executor number: got %v, want at most %v", after, a.NextNumber, math.MaxInt32)
			}
			used[id] = true
		}
	}
	const day = 24 * time.Hour
	later := func(d time.Duration) time.Time { return time.UnixMilli(startMs).Add(d) }
	launch("the backup")
	for range 2 {
		n.restoreAt(archive, Present{State: n.s.View()})
		launch("a restore")
	}
	for _, age := range []time.Duration{time.Minute, 2 * time.Minute, 100 * day, 101 * day, 3650 * day} {
		n = newNode(t)
		n.restoreAt(archive, Present{Time: later(age)})
		launch("a move")
	}
	for range 4 {
		n.restoreAt(archive, Present{State: n.s.View(), Time: later(3650 * day)})
		launch("the restore of a very old backup")
	}
	survivor := restored(t, snapshot(t, n.s))
	launch("a node has stopped")
	survivor.Recover(time.Time{})
	n.s = survivor
	launch("a recovery")
}

func TestAnApplicationCanRunTasksAfterItsNumbersWereSkipped(t *testing.T) {
	n := newNode(t)
	app := n.tasksApp("app")
	archive := snapshot(t, n.s)
	n.task(app, "agent", 0)
	n = newNode(t)
	n.restoreAt(archive, Present{})
	wantCode(t, uint32(n.tryTask(app, "agent", 0)), CodeConflict)
	a, _ := n.s.App(app)
	n.task(app, "agent", a.NextNumber)
}

func TestAClientOfForgottenChangesMustStartOver(t *testing.T) {
	n := subscribed(t)
	archive := snapshot(t, n.s)
	n.submit(nil)
	seen := n.s.Feed().Next()
	n = newNode(t)
	n.restoreAt(archive, Present{})
	for range 3 {
		n.submit(nil)
	}
	if changes, lost, _ := n.s.Feed().Since(seen, 0); !lost {
		t.Errorf("it would continue with %+v", changes)
	}
}

func TestNoTaskNumberIsUsedAgainAfterAMove(t *testing.T) {
	n := newNode(t)
	n.task(n.tasksApp("app"), "agent", 0)
	n.restoreAt(snapshot(t, n.s), Present{Time: time.UnixMilli(n.now).Add(time.Hour)})
	assert.Equal(t, "a number from an hour at 10,000 tasks a second", n.tryTask("app", "agent", 36_000_000), CodeConflict)
}

func TestAnIdleApplicationCanRunTasksAfterARestoreBesideAnOldMember(t *testing.T) {
	n := newNode(t)
	n.set = commandset.SkippedNumbersSince - 1
	n.tasksApp("app")
	n.restore(snapshot(t, n.s))
	assert.Equal(t, "launch", n.tryTask("app", "agent", n.hostedAs("app").NextNumber), CodeOK)
}

func TestAnApplicationThatHadChosenExecutorsIsNotRestoredAsFineGrained(t *testing.T) {
	for _, old := range []*App{{ID: "app", Totals: []*ProfileTotal{{Total: 1}}}, {ID: "app", NextNumber: 1}} {
		s, present := New(), New()
		s.records.apps.Set("app", old)
		present.records.apps.Set("app", &App{ID: "app", FineGrained: true, NextNumber: 5})
		s.skipExecutorNumbers(Present{State: present.View()})
		a, _ := s.App("app")
		assert.Equal(t, "fine-grained", a.FineGrained, false)
	}
}

func TestAnAdoptedAttemptEndsTheOneInTheBackup(t *testing.T) {
	n := subscribed(t)
	id := n.in(DriverRunning, true)
	n.restore(snapshot(t, n.s))
	n.now += 1000
	task := TaskID(id, 3)
	assert.Equal(t, "an ended attempt is adopted", Code(n.status(task, fsmpb.TaskFailed).Code), CodeStale)
	n.status(task, fsmpb.TaskRunning, func(st *Status) { st.AgentId = "agent-2" })
	n.ok(fsmpb.NumberConfirmLaunches, &fsmpb.ConfirmLaunches{Launches: []*fsmpb.Launch{{TaskId: task, AgentHost: "host-2"}}})

	d := n.driver(id)
	assert.Equal(t, "the end of the first attempt", d.Attempts[0].EndedMs, n.now)
	assert.Equal(t, "AttemptsForgotten", d.AttemptsForgotten, 2)
	assert.Equal(t, "AgentID", d.Current().AgentID, "agent-2")
	assert.Equal(t, "AgentHost", d.Current().AgentHost, "host-2")
	assert.Equal(t, "FrameworkID", d.Current().FrameworkID, "fw-"+task)
	assert.Equal(t, "LaunchedMs", d.Current().LaunchedMs, n.now)
	assert.Equal(t, "Restored", d.Current().Restored, true)
}

func TestAllLaunchesInABatchAreConfirmed(t *testing.T) {
	n := subscribed(t)
	ended, id := n.in(DriverFinished, false), n.in(DriverRunning, false)
	n.restore(snapshot(t, n.s))
	assert.Equal(t, "a driver behind an ended one is unconfirmed", n.driver(id).Unconfirmed, true)
	n.ok(fsmpb.NumberConfirmLaunches, &fsmpb.ConfirmLaunches{Launches: []*fsmpb.Launch{{TaskId: ended}, {TaskId: id}}})
	d := n.driver(id)
	assert.Equal(t, "Unconfirmed", d.Unconfirmed, false)
	assert.Equal(t, "AgentHost", d.Current().AgentHost, "host-1")
	assert.Equal(t, "SecretHash", string(d.Current().SecretHash), "hash")
}

func TestNoChangeNumberIsUsedAgain(t *testing.T) {
	const used = 36_000_000 // an hour at 10,000 changes a second
	busy := New()
	busy.scalars.nextChange = used
	for name, now := range map[string]Present{
		"the same cluster": {State: busy.View()},
		"a new cluster":    {Time: time.UnixMilli(startMs).Add(time.Hour)},
	} {
		n := subscribed(t)
		n.restoreAt(snapshot(t, n.s), now)
		assert.Equal(t, name+" continues after the used numbers", n.s.View().NextChange() > used, true)
	}
}

func TestARestoreDoesNotSetTheLogTimeBack(t *testing.T) {
	n := subscribed(t)
	n.restoreAt(snapshot(t, n.s), Present{ClockMs: 1})
	assert.Equal(t, "log time", n.s.ClockMs(), n.logMs())
}
