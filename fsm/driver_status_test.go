package fsm

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

var taskStates = map[string]TaskState{
	"STARTING": fsmpb.TaskStarting, "RUNNING": fsmpb.TaskRunning, "FINISHED": fsmpb.TaskFinished, "FAILED": fsmpb.TaskFailed,
	"KILLED": fsmpb.TaskKilled, "LOST": fsmpb.TaskLost, "STAGING": fsmpb.TaskStaging, "ERROR": fsmpb.TaskError, "KILLING": fsmpb.TaskKilling,
	"DROPPED": fsmpb.TaskDropped, "UNREACHABLE": fsmpb.TaskUnreachable, "GONE": fsmpb.TaskGone,
	"GONE_BY_OPERATOR": fsmpb.TaskGoneByOperator, "UNKNOWN": fsmpb.TaskUnknown,
}

// The expected result of a status of the current attempt, written by hand. There
// is a row per task state (with /reason, or /wait if the policy is to wait for
// unreachable agents) and a column per driver state; +s means supervised.
const statusTable = `
                        LAUNCHING  LAUNCHING+s  RUNNING   RUNNING+s  KILLING   KILLING+s
STAGING                 LAUNCHING  LAUNCHING    RUNNING   RUNNING    KILLING   KILLING
STARTING                RUNNING    RUNNING      RUNNING   RUNNING    KILLING   KILLING
RUNNING                 RUNNING    RUNNING      RUNNING   RUNNING    KILLING   KILLING
RUNNING/reconciliation  RUNNING    RUNNING      RUNNING   RUNNING    KILLING   KILLING
KILLING                 RUNNING    RUNNING      RUNNING   RUNNING    KILLING   KILLING
FINISHED                FINISHED   FINISHED     FINISHED  FINISHED   FINISHED  FINISHED
FAILED                  FAILED     RETRYING     FAILED    RETRYING   KILLED    KILLED
FAILED/reconciliation   FAILED     RETRYING     FAILED    RETRYING   KILLED    KILLED
KILLED                  KILLED     KILLED       KILLED    KILLED     KILLED    KILLED
ERROR                   ERROR      ERROR        ERROR     ERROR      KILLED    KILLED
LOST                    LOST       RETRYING     LOST      RETRYING   KILLED    KILLED
LOST/reconciliation     QUEUED     QUEUED       LOST      RETRYING   KILLED    KILLED
LOST/invalid_offers     QUEUED     QUEUED       LOST      RETRYING   KILLED    KILLED
LOST/other              LOST       RETRYING     LOST      RETRYING   KILLED    KILLED
DROPPED                 QUEUED     QUEUED       LOST      RETRYING   KILLED    KILLED
DROPPED/reconciliation  QUEUED     QUEUED       LOST      RETRYING   KILLED    KILLED
UNREACHABLE             LOST       RETRYING     LOST      RETRYING   KILLED    KILLED
UNREACHABLE/wait        LAUNCHING  LAUNCHING    RUNNING   RUNNING    KILLING   KILLING
UNREACHABLE/reconciliation LOST    RETRYING     LOST      RETRYING   KILLED    KILLED
GONE                    LOST       RETRYING     LOST      RETRYING   KILLED    KILLED
GONE/reconciliation     QUEUED     QUEUED       LOST      RETRYING   KILLED    KILLED
GONE_BY_OPERATOR        LOST       RETRYING     LOST      RETRYING   KILLED    KILLED
GONE_BY_OPERATOR/reconciliation LOST RETRYING   LOST      RETRYING   KILLED    KILLED
UNKNOWN                 LAUNCHING  LAUNCHING    RUNNING   RUNNING    KILLED    KILLED
UNKNOWN/reconciliation  LAUNCHING  LAUNCHING    RUNNING   RUNNING    KILLED    KILLED
UNKNOWN/wait            LAUNCHING  LAUNCHING    RUNNING   RUNNING    KILLED    KILLED
`

func TestAStatusOfTheCurrentAttemptMovesItsDriver(t *testing.T) {
	rows, columns, want := goldenTable(statusTable)
	seen := make(map[string]bool)
	for _, row := range rows {
		name, variant, _ := strings.Cut(row, "/")
		seen[name] = true
		for _, column := range columns {
			t.Run(row+"_in_"+column, func(t *testing.T) {
				n := subscribed(t)
				n.policy(func(p *Policy) { p.WaitForUnreachable = variant == "wait" })
				state, super, _ := strings.Cut(column, "+")
				id := n.in(DriverState(state), super == "s")
				r := n.status(id, taskStates[name], variantReason(variant))
				assert.Equal(t, "Code", r.Code, 0)
				assert.Equal(t, "Kill", r.Kill, false)
				assert.Equal(t, "DriverId", r.DriverId, id)
				d := n.driver(id)
				wantState(t, d, DriverState(want[[2]string{row, column}]))
				checkEnded(t, d, taskStates[name])
			})
		}
	}
	if len(seen) != len(taskStates) {
		t.Errorf("the table has %d task states, want %d", len(seen), len(taskStates))
	}
}

func variantReason(variant string) func(*Status) {
	switch variant {
	case "reconciliation":
		return reason(reasonReconciliation)
	case "invalid_offers":
		return reason(reasonInvalidOffers)
	case "other":
		return reason(1)
	}
	return func(*Status) {}
}

func checkEnded(t *testing.T, d *Driver, state TaskState) {
	t.Helper()
	a := d.Current()
	if a.Last == nil || a.Last.State != int32(state) || d.LastStatus() != a.Last {
		t.Errorf("the last status is {%v}, want task state %d", a.Last, state)
	}
	if (a.EndedMs == 0) != d.State.Active() {
		t.Errorf("attempt ended at %d, driver is %s; want an end exactly if the driver is not active", a.EndedMs, d.State)
	}
	if (d.FinishedMs == 0) == d.State.Terminal() {
		t.Errorf("driver finished at %d and is %s, want a time exactly in terminal states", d.FinishedMs, d.State)
	}
	if a.Dropped != (d.State == DriverQueued) && d.State != DriverKilled {
		t.Errorf("dropped: %v in %s, want %t", a.Dropped, d.State, !a.Dropped)
	}
}

func TestAStatusOfAnotherAttemptIsRecordedAndNeverActedOn(t *testing.T) {
	final := []TaskState{fsmpb.TaskFinished, fsmpb.TaskFailed, fsmpb.TaskKilled, fsmpb.TaskError} // a task can't come back from these
	for _, c := range []struct {
		end TaskState // of the first attempt
		now DriverState
	}{
		{fsmpb.TaskFailed, DriverRetrying},
		{fsmpb.TaskFailed, DriverLaunching},
		{fsmpb.TaskUnreachable, DriverRunning},
		{fsmpb.TaskDropped, DriverQueued},
		{fsmpb.TaskFinished, DriverFinished},
		{fsmpb.TaskUnreachable, DriverLost},
	} {
		for name, state := range taskStates {
			t.Run(fmt.Sprintf("%s_after_%d_while_%s", name, c.end, c.now), func(t *testing.T) {
				n := subscribed(t)
				again := c.now == DriverLaunching || c.now == DriverRunning
				id := n.in(DriverLaunching, again || c.now == DriverRetrying)
				n.status(id, c.end)
				if again {
					n.launch(id)
				}
				if c.now == DriverRunning {
					n.status(TaskID(id, 1), fsmpb.TaskRunning)
				}
				before, number := n.driver(id), n.s.View().NextChange()
				wantState(t, before, c.now)
				overtaken := slices.Contains(final, c.end) && !slices.Contains(final, state)
				r := n.status(id, state)
				if Code(r.Code) != CodeStale || r.Kill != (state.Alive() && !overtaken) || r.DriverId != id {
					t.Errorf("result %v, want CodeStale for %s with Kill %t", r, id, state.Alive() && !overtaken)
				}
				after := n.driver(id)
				assert.Equal(t, "after.State", after.State, before.State)
				assert.Equal(t, "after.Retries", after.Retries, before.Retries)
				assert.Equal(t, "after.NotBeforeMs", after.NotBeforeMs, before.NotBeforeMs)
				want := state
				if overtaken {
					want = c.end
				}
				if got := TaskState(after.Attempts[0].Last.State); got != want {
					t.Errorf("recorded task state %d, want %d", got, want)
				}
				if n.s.View().NextChange() != number {
					t.Error("a stale status shows as a change")
				}
				checkInvariants(t, n.s)
			})
		}
	}
}

// After a restore, Mesos rejects the id of a task whose agent is unreachable. That agent may then return.
func TestATaskThatRunsAlthoughItsLaunchWasRejectedIsKilled(t *testing.T) {
	for set, want := range map[uint32]bool{commandset.RejectedLaunchSince - 1: false, commandset.RejectedLaunchSince: true} {
		n := subscribed(t)
		n.set = set
		task := n.launch(n.submit(nil))
		n.status(task, fsmpb.TaskError)
		assert.Equal(t, fmt.Sprint("Kill with command set ", set), n.status(task, fsmpb.TaskRunning).Kill, want)
	}
}

func TestAStatusOfAnUnknownAttemptKillsOnlyALiveTask(t *testing.T) {
	n := subscribed(t)
	id := n.submit(nil)
	for _, c := range []struct {
		name, task string
		state      TaskState
		want       Code
		kill       bool
	}{
		{"attempt that the state never made, alive", id + "-retry-7", fsmpb.TaskRunning, CodeStale, true},
		{"attempt that the state never made, ended", id + "-retry-7", fsmpb.TaskFailed, CodeStale, false},
		{"driver that was never launched", id, fsmpb.TaskRunning, CodeStale, true},
		{"unknown driver", "nobody", fsmpb.TaskRunning, CodeUnknownTask, false},
		{"unknown driver, later attempt", "nobody-retry-1", fsmpb.TaskFailed, CodeUnknownTask, false},
		{"no task id", "", fsmpb.TaskRunning, CodeUnknownTask, false},
		{"bare suffix", "-retry-1", fsmpb.TaskRunning, CodeUnknownTask, false},
		{"task state of the future", id, 14, CodeMalformed, false},
		{"negative task state", id, -1, CodeMalformed, false},
		{"task id without end", strings.Repeat("x", maxText+1), fsmpb.TaskRunning, CodeMalformed, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := n.status(c.task, c.state)
			if Code(r.Code) != c.want || r.Kill != c.kill {
				t.Errorf("%s, kill %v; want %s, kill %v", Code(r.Code), r.Kill, c.want, c.kill)
			}
			wantState(t, n.driver(id), DriverQueued)
		})
	}
}

func TestARepeatedStatusIsADuplicate(t *testing.T) {
	n := subscribed(t)
	id := n.submit(supervised)
	task := n.launch(id)
	uuid := func(u string) func(*Status) { return func(st *Status) { st.Uuid = []byte(u) } }
	wantCode(t, n.status(task, fsmpb.TaskRunning, uuid("1")).Code, CodeOK)
	wantCode(t, n.status(task, fsmpb.TaskRunning, uuid("1")).Code, CodeDuplicate)
	wantCode(t, n.status(task, fsmpb.TaskRunning, uuid("2")).Code, CodeOK)
	wantCode(t, n.status(task, fsmpb.TaskFailed, uuid("3")).Code, CodeOK)
	wantCode(t, n.status(task, fsmpb.TaskFailed, uuid("3")).Code, CodeDuplicate)
	if d := n.driver(id); d.Retries != 1 {
		t.Errorf("%d retries after a duplicate status, want 1", d.Retries)
	}
	old := n.launch(id)
	n.status(old, fsmpb.TaskLost)
	n.launch(id)
	n.status(old, fsmpb.TaskRunning, uuid("4"))
	if r := n.status(old, fsmpb.TaskRunning, uuid("4")); Code(r.Code) != CodeDuplicate || !r.Kill {
		t.Errorf("duplicate of an old attempt that runs: %v, want it killed", r)
	}
	wantCode(t, n.status(old, fsmpb.TaskRunning).Code, CodeStale) // without a uuid it comes from reconciliation and is never a duplicate
}

func TestTheBackOffDoublesUpToItsLimit(t *testing.T) {
	for _, c := range []struct {
		max  int32
		want string
	}{
		{60, "[1 2 4 8 16 32 60] 60"},
		{5, "[1 2 4 5 5 5 5] 5"},
		{1, "[1 1 1 1 1 1 1] 1"},
		{0, "[1 1 1 1 1 1 1] 1"},
		{math.MaxInt32, "[1 2 4 8 16 32 64] 2147483647"}, // without an overflow
	} {
		t.Run(fmt.Sprint(c.max), func(t *testing.T) {
			n := subscribed(t)
			n.policy(func(p *Policy) { p.RetryWaitMaxS = c.max })
			id := n.submit(supervised)
			var waits []int32
			for i := range 40 {
				n.now += 100_000
				n.status(n.launch(id), fsmpb.TaskFailed)
				d := n.driver(id)
				waits = append(waits, d.WaitSeconds)
				if d.NotBeforeMs != n.now+int64(d.WaitSeconds)*1000 || d.Retries != int32(i+1) {
					t.Fatalf("not before %d at %d after retry %d, want a wait of %d s after retry %d", d.NotBeforeMs, n.now, d.Retries, d.WaitSeconds, i+1)
				}
			}
			if got := fmt.Sprint(waits[:7], waits[39]); got != c.want {
				t.Errorf("waits %s, want %s", got, c.want)
			}
		})
	}
}

func TestRetriesEndAtTheLimit(t *testing.T) {
	for _, c := range []struct {
		name                  string
		driver, policy, tries int32
	}{
		{"of the policy", 0, 3, 3}, {"of the driver", 2, 5, 2}, {"of the driver, larger", 4, 2, 4},
	} {
		t.Run(c.name, func(t *testing.T) {
			n := subscribed(t)
			n.policy(func(p *Policy) { p.MaxRetries = c.policy })
			id := n.submit(func(s *fsmpb.SubmitDriver) { s.Supervise, s.MaxRetries = true, c.driver })
			for range c.tries {
				n.status(n.launch(id), fsmpb.TaskFailed)
				wantState(t, n.driver(id), DriverRetrying)
			}
			n.status(n.launch(id), fsmpb.TaskFailed, func(st *Status) { st.Message = "boom" })
			d := n.driver(id)
			wantState(t, d, DriverFailed)
			if want := fmt.Sprintf("gave up after %d retries: boom", c.tries); d.Reason != want {
				t.Errorf("reason %q, want %q", d.Reason, want)
			}
		})
	}
	t.Run("a negative limit means unlimited retries", func(t *testing.T) {
		n := subscribed(t)
		n.policy(func(p *Policy) { p.MaxRetries = 1 })
		id := n.submit(func(s *fsmpb.SubmitDriver) { s.Supervise, s.MaxRetries = true, -1 })
		for range 10 {
			n.status(n.launch(id), fsmpb.TaskFailed)
			wantState(t, n.driver(id), DriverRetrying)
		}
	})
}

func TestALongHealthyRunResetsTheBackOff(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.BackoffResetMs, p.MaxRetries = 60_000, 3 })
	id := n.submit(supervised)
	fail := func(after int64) *Driver {
		task := n.launch(id)
		n.status(task, fsmpb.TaskRunning)
		n.now += after
		n.status(task, fsmpb.TaskFailed)
		return n.driver(id)
	}
	for range 3 {
		fail(59_999)
	}
	if d := n.driver(id); d.Retries != 3 || d.WaitSeconds != 4 {
		t.Fatalf("%d retries, wait %d s; want 3 and 4 s", d.Retries, d.WaitSeconds)
	}
	d := fail(60_000) // the limit is reached, but failures from before a healthy run don't count
	wantState(t, d, DriverRetrying)
	if d.Retries != 1 || d.WaitSeconds != 1 {
		t.Errorf("%d retries, wait %d s after a healthy run; want 1 and 1 s", d.Retries, d.WaitSeconds)
	}
	if d = fail(-100_000); d.Retries != 2 {
		t.Errorf("%d retries after the clock was set back, want 2", d.Retries)
	}
}

func TestAnUnknownTaskEndsOnlyAfterItsWait(t *testing.T) {
	for _, state := range []DriverState{DriverLaunching, DriverRunning} {
		n := subscribed(t)
		id := n.in(state, false)
		reconciled := variantReason("reconciliation")
		n.status(id, fsmpb.TaskUnknown, reconciled)
		n.restart()
		n.now += (9 * time.Minute).Milliseconds()
		n.status(id, fsmpb.TaskUnknown, reconciled)
		wantState(t, n.driver(id), state)
		n.now += time.Minute.Milliseconds()
		n.status(id, fsmpb.TaskUnknown, reconciled)
		wantState(t, n.driver(id), DriverLost)
		checkEnded(t, n.driver(id), fsmpb.TaskUnknown)

		n.set = 11
		id = n.in(state, false)
		n.status(id, fsmpb.TaskUnknown, reconciled)
		wantState(t, n.driver(id), DriverLost)
		assert.Equal(t, "what release 0.8.0 cannot store", n.driver(id).Current().UnknownClockMs, 0)
	}
}

func TestBeforeCommandSet13AReplacementWaitsForAnUnknownTaskOnlyIfThePolicyIsToWait(t *testing.T) {
	for _, wait := range []bool{false, true} {
		n := subscribed(t)
		n.set = 12
		n.policy(func(p *Policy) { p.WaitForUnreachable = wait })
		old := n.deploy()
		n.status(n.launch(old), fsmpb.TaskRunning)
		replacement := n.deploy()
		n.status(old, fsmpb.TaskUnknown)
		assert.Equal(t, "the replacement waits", n.driver(replacement).Replacing, wait)
		n.now += unknownTaskWaitMs
		n.status(old, fsmpb.TaskUnknown)
		assert.Equal(t, "the replacement waits after ten minutes", n.driver(replacement).Replacing, false)

		plain := n.in(DriverKilling, false)
		n.status(plain, fsmpb.TaskUnknown)
		wantState(t, n.driver(plain), DriverKilled)

		run := &fsmpb.NamedRun{Key: make([]byte, 16), Generations: []uint64{1}}
		named := n.submit(func(c *fsmpb.SubmitDriver) { c.NamedRun = run })
		n.status(n.launch(named), fsmpb.TaskRunning)
		n.kill(named)
		n.status(named, fsmpb.TaskUnknown)
		assert.Equal(t, "a named run waits", n.driver(named).State == DriverKilling, wait)
	}
}

func TestTheWaitForAnUnknownTaskBeginsAgainAfterARecovery(t *testing.T) {
	n := subscribed(t)
	id := n.in(DriverRunning, false)
	n.status(id, fsmpb.TaskUnknown)
	n.now += unknownTaskWaitMs
	n.s.Recover(time.UnixMilli(n.now))
	n.status(id, fsmpb.TaskUnknown)
	wantState(t, n.driver(id), DriverRunning)
}

func TestOnlyTaskStatesInRetryOnAreRetried(t *testing.T) {
	for name, state := range taskStates {
		if retryStates&(1<<uint(state)) == 0 {
			continue
		}
		t.Run(name, func(t *testing.T) {
			n := subscribed(t)
			n.policy(func(p *Policy) { p.RetryOn = 1 << uint(state) })
			end := func(s TaskState) DriverState {
				id := n.submit(supervised)
				task := n.launch(id)
				n.status(task, fsmpb.TaskRunning)
				n.status(task, s)
				if s == fsmpb.TaskUnknown {
					n.now += unknownTaskWaitMs
					n.status(task, s)
				}
				return n.driver(id).State
			}
			if got := end(state); got != DriverRetrying {
				t.Errorf("named state leads to %s, want %v", got, DriverRetrying)
			}
			for other, s := range taskStates {
				if s != state && !s.Alive() && !end(s).Terminal() {
					t.Errorf("%s is retried too, want a terminal state", other)
				}
			}
		})
	}
}

func TestDroppedLaunchesBackOffAndKeepTheirPlace(t *testing.T) {
	n := subscribed(t)
	first, second := n.submit(nil), n.submit(nil)
	last := int64(0)
	for i := range 30 {
		n.status(n.launch(first), fsmpb.TaskDropped)
		d := n.driver(first)
		wantState(t, d, DriverQueued)
		wait := d.NotBeforeMs - n.now
		if wait < last || wait > dropWaitMaxMs || wait < dropWaitMs || d.Drops != int32(i+1) || d.Retries != 0 {
			t.Fatalf("drop %d: wait of %d ms after %d, %d retries; want drop %d, a wait of %d to %d ms and no retries",
				d.Drops, wait, last, d.Retries, i+1, max(last, dropWaitMs), dropWaitMaxMs)
		}
		last = wait
	}
	if got := waitingIDs(n.s); got[0] != first || got[1] != second {
		t.Errorf("queue is %v, want [%s %s]", got, first, second)
	}
	n.status(n.launch(first), fsmpb.TaskRunning)
	if d := n.driver(first); d.Drops != 0 {
		t.Errorf("%d drops counted after a start, want 0", d.Drops)
	}
}

func TestAnUnreachableDriverKeepsRunningIfThePolicyIsToWait(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.WaitForUnreachable = true })
	id := n.submit(supervised)
	task := n.launch(id)
	n.status(task, fsmpb.TaskRunning)
	n.status(task, fsmpb.TaskUnreachable)
	if d := n.driver(id); d.State != DriverRunning || d.Current().EndedMs != 0 {
		t.Fatalf("the driver is %s with EndedMs %d, want RUNNING and 0", d.State, d.Current().EndedMs)
	}
	n.status(task, fsmpb.TaskRunning)
	n.status(task, fsmpb.TaskUnreachable)
	n.status(task, fsmpb.TaskGone)
	wantState(t, n.driver(id), DriverRetrying)
}

func TestAnEndedDriverHasTheReasonOfItsFinalStatus(t *testing.T) {
	n := subscribed(t)
	id := n.submit(supervised)
	n.launch(id)
	n.ok(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: FrameworkRemove})
	n.ok(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: FrameworkReset})
	n.ok(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: FrameworkSubscribe, FrameworkId: "fw2"})
	task := n.launch(id)
	n.status(task, fsmpb.TaskError, func(st *Status) { st.Message = "bad command" })
	if d := n.driver(id); d.Reason != "bad command" {
		t.Errorf("reason %q, want %q", d.Reason, "bad command")
	}
}

func TestALongMessageIsTruncatedBetweenCharacters(t *testing.T) {
	n := subscribed(t)
	id := n.submit(nil)
	task := n.launch(id)
	n.status(task, fsmpb.TaskFailed, func(st *Status) { st.Message = "x" + strings.Repeat("ü", maxText) })
	got := n.driver(id).Current().Last.Message
	if len(got) != maxText-1 || got != "x"+strings.Repeat("ü", (maxText-1)/2) {
		t.Errorf("message of %d bytes, want the first %d", len(got), maxText-1)
	}
	restored(t, snapshot(t, n.s))
}

func TestADriverWhoseTaskIDBelongsToAnUnreachableTaskIsLostOrRetried(t *testing.T) {
	for _, c := range []struct {
		set       uint32
		supervise bool
		want      DriverState
	}{
		{commandset.RejectedLaunchSince - 1, true, DriverError},
		{commandset.RejectedLaunchSince, true, DriverRetrying},
		{commandset.RejectedLaunchSince, false, DriverLost},
	} {
		n := subscribed(t)
		n.set = c.set
		id := n.submit(func(s *fsmpb.SubmitDriver) { s.Supervise = c.supervise })
		task := n.launch(id)
		rejection := &Status{TaskId: task, State: int32(fsmpb.TaskError), Message: "Task reuses the ID of an unreachable task: " + task}
		n.ok(fsmpb.NumberRecordStatuses, &fsmpb.RecordStatuses{Statuses: []*Status{rejection}})
		d, _ := n.s.View().Driver(id)
		assert.Equal(t, fmt.Sprintf("the state with command set %d and supervise=%t", c.set, c.supervise), d.State, c.want)
	}
}

func (n *node) failure(task, reason string) {
	n.t.Helper()
	n.ok(fsmpb.NumberRecordFailure, &fsmpb.RecordFailure{TaskId: task, Failure: &Failure{Reason: reason, Stderr: reason + "\n\tat Main"}})
}

func TestAFailureIsAddedToItsAttempt(t *testing.T) {
	n := subscribed(t)
	id := n.submit(func(c *fsmpb.SubmitDriver) { c.Supervise = true })
	for attempt := range uint32(5) {
		n.now += 60_000
		task := n.launch(id)
		n.status(task, fsmpb.TaskFailed)
		next := n.s.View().NextChange()
		n.failure(task, strings.Repeat("x", maxFailureText+1))
		changes, _, _ := n.s.Feed().Since(next, 0)
		if len(changes) != 1 || changes[0].Event != EventExplained || changes[0].Driver.Current().Failure == nil {
			t.Errorf("changes of attempt %d: %+v, want one %q event with the failure", attempt, changes, EventExplained)
		}
	}
	d := n.driver(id)
	for i, a := range d.Attempts {
		if (a.Failure.GetStderr() != "") != (i >= 2) {
			t.Errorf("attempt %d keeps %v, want stderr only from attempt 2 on", i, a.Failure)
		}
	}
	f := d.Current().Failure
	assert.Equal(t, "len(Reason)", len(f.Reason), maxFailureText)
	assert.Equal(t, "len(Stderr)", len(f.Stderr), maxFailureText)
	assert.Equal(t, "State", d.State, DriverRetrying)
}

func TestAFailureIsRecordedOnlyForAnEndedAttempt(t *testing.T) {
	n := subscribed(t)
	id := n.submit(nil)
	task := n.launch(id)
	for name, c := range map[string]struct {
		task string
		f    *Failure
		want Code
	}{
		"unknown driver":  {"nobody", &Failure{}, CodeNotFound},
		"unknown attempt": {id + "-retry-9", &Failure{}, CodeIllegal},
		"running":         {task, &Failure{}, CodeIllegal},
	} {
		if r := n.do(fsmpb.NumberRecordFailure, &fsmpb.RecordFailure{TaskId: c.task, Failure: c.f}); Code(r.Code) != c.want {
			t.Errorf("%s: %v, want %v", name, r, c.want)
		}
	}
	n.status(task, fsmpb.TaskFailed)
	if r := n.do(fsmpb.NumberRecordFailure, &fsmpb.RecordFailure{TaskId: task}); Code(r.Code) != CodeIllegal {
		t.Errorf("nothing: %v, want %v", r, CodeIllegal)
	}
}

func TestEveryFailedAttemptKeepsItsReason(t *testing.T) {
	for set, want := range map[uint32]int{commandset.FailureReasonsSince - 1: 3, commandset.FailureReasonsSince: 13} {
		n := subscribed(t)
		n.set = set
		id := n.submit(func(c *fsmpb.SubmitDriver) { c.Supervise = true })
		for range 13 {
			n.now += 120_000
			task := n.launch(id)
			n.status(task, fsmpb.TaskFailed)
			n.failure(task, task)
		}
		n.restart()
		got := 0
		for _, a := range n.driver(id).Attempts {
			if a.Failure.GetReason() == a.TaskID {
				got++
			}
		}
		assert.Equal(t, "attempts with their reason", got, want)
	}
}

func TestOnlyALiveTaskWithTheIDOfARejectedLaunchIsKilled(t *testing.T) {
	for state, kill := range map[TaskState]bool{fsmpb.TaskRunning: true, fsmpb.TaskUnreachable: false} {
		n := subscribed(t)
		task := n.launch(n.submit(nil))
		n.status(task, fsmpb.TaskError)
		assert.Equal(t, fmt.Sprint("kill after ", state), n.status(task, state).Kill, kill)
	}
}

func TestTheNextAttemptIsDueInLogTime(t *testing.T) {
	n := subscribed(t)
	id := n.submit(supervised)
	for _, step := range []struct {
		end    TaskState
		waitMs int64
	}{{fsmpb.TaskDropped, 50}, {fsmpb.TaskDropped, 100}, {fsmpb.TaskDropped, 200}, {fsmpb.TaskFailed, 1000}, {fsmpb.TaskDropped,
		50}, {fsmpb.TaskFailed, 2000}} {
		n.now += 10_000
		n.status(n.launch(id), step.end)
		assert.Equal(t, "the wait", n.driver(id).DueMs-n.logMs(), step.waitMs)
	}
	n.kill(id)
	assert.Equal(t, "DueMs of a killed driver", n.driver(id).DueMs, 0)
	assert.Equal(t, "NotBeforeMs of a killed driver", n.driver(id).NotBeforeMs, 0)
}

func TestAClockJumpDoesNotCountAsAHealthyRun(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.BackoffResetMs, p.MaxRetries = 60_000, 1 })
	id := n.in(DriverRetrying, true)
	task := n.launch(id)
	n.status(task, fsmpb.TaskRunning)
	stamp := n.stamp()
	stamp.TimeMs += 120_000
	entry, err := Encode(fsmpb.NumberRecordStatuses, stamp,
		&fsmpb.RecordStatuses{Statuses: []*Status{{TaskId: task, State: int32(fsmpb.TaskFailed)}}})
	assert.NoError(t, err)
	n.raw(StampClock(entry, n.logMs()+1000, n.set))
	wantState(t, n.driver(id), DriverFailed)
}

func TestALateStatusDoesNotMoveTheEndOfAnAttempt(t *testing.T) {
	n := subscribed(t)
	id := n.in(DriverRunning, true)
	n.status(id, fsmpb.TaskUnreachable)
	n.now += 1000
	n.status(id, fsmpb.TaskGone)
	assert.Equal(t, "EndedMs", n.driver(id).Attempts[0].EndedMs, startMs)
}
