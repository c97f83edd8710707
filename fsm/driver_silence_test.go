package fsm

import (
	"fmt"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func (n *node) giveUp(id string) *fsmpb.Result {
	return n.do(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: id, Reason: "killed on request", GiveUp: true})
}

// silence reports a state for a task twice, a day apart.
func (n *node) silence(task string, state TaskState) {
	n.status(task, state)
	n.now += dayMs
	n.status(task, state)
}

func TestWhichDriversWaitForASilentAgent(t *testing.T) {
	named := func(c *fsmpb.SubmitDriver) { c.NamedRun = namedRun("a", 1).NamedRun }
	replacing := func(c *fsmpb.SubmitDriver) { c.Name, c.Replace = "job", true }
	submit := func(changes ...func(*fsmpb.SubmitDriver)) func(*node) string {
		return func(n *node) string {
			return n.submit(func(c *fsmpb.SubmitDriver) {
				for _, change := range changes {
					change(c)
				}
			})
		}
	}
	run := func(overlap string) func(*node) string {
		return func(n *node) string {
			n.scheduled("s", overlap)
			return n.advance("s")
		}
	}
	for name, c := range map[string]struct {
		start           func(*node) string
		running, killed DriverState
	}{
		"plain":                   {submit(), DriverLost, DriverKilled},
		"supervised":              {submit(supervised), DriverRetrying, DriverKilled},
		"named":                   {submit(named), DriverRunning, DriverKilling},
		"named and supervised":    {submit(named, supervised), DriverRunning, DriverKilling},
		"replacing":               {submit(replacing), DriverRunning, DriverKilling},
		"a stream that replaces":  {submit(replacing, supervised), DriverRetrying, DriverKilling},
		"forbids overlaps":        {run(schedule.OverlapForbid), DriverRunning, DriverKilling},
		"replaces an earlier run": {run(schedule.OverlapReplace), DriverRunning, DriverKilling},
		"allows overlaps":         {run(schedule.OverlapAllow), DriverLost, DriverKilled},
	} {
		for _, state := range []TaskState{fsmpb.TaskUnreachable, fsmpb.TaskUnknown} {
			for kill, want := range map[bool]DriverState{false: c.running, true: c.killed} {
				n := subscribed(t)
				id := c.start(n)
				n.status(n.launch(id), fsmpb.TaskRunning)
				if kill {
					n.kill(id)
				}
				n.silence(id, state)
				d, what := n.driver(id), fmt.Sprintf("%s, state %d, killed %t", name, state, kill)
				assert.Equal(t, what, d.State, want)
				assert.Equal(t, what+": waits", d.AwaitsAgent(), want.Active())
			}
		}
	}
}

func TestThePolicyToWaitHasNoTimeLimit(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.WaitForUnreachable = true })
	id := n.in(DriverRunning, true)
	n.silence(id, fsmpb.TaskUnknown)
	wantState(t, n.driver(id), DriverRunning)
}

func TestAReplacementStartsWhenTheSilenceEnds(t *testing.T) {
	for want, end := range map[DriverState]TaskState{DriverFinished: fsmpb.TaskFinished, DriverKilled: fsmpb.TaskGoneByOperator} {
		n := subscribed(t)
		old := n.deploy()
		n.status(n.launch(old), fsmpb.TaskRunning)
		replacement := n.deploy()
		n.silence(old, fsmpb.TaskUnreachable)
		assert.Equal(t, "the replacement waits", n.driver(replacement).Replacing, true)
		n.status(old, end)
		wantState(t, n.driver(old), want)
		assert.Equal(t, "the replacement waits afterward", n.driver(replacement).Replacing, false)
	}
}

func TestOnlyADriverOnASilentAgentCanBeGivenUp(t *testing.T) {
	n := subscribed(t)
	n.scheduled("s", schedule.OverlapQueue)
	id := n.advance("s")
	wantCode(t, n.giveUp(id).Code, CodeConflict)
	n.status(n.launch(id), fsmpb.TaskRunning)
	wantCode(t, n.giveUp(id).Code, CodeConflict)
	wantState(t, n.driver(id), DriverRunning)

	n.status(id, fsmpb.TaskUnreachable)
	assert.Equal(t, "the next run during the silence", n.advance("s"), "")
	n.s = restored(t, snapshot(t, n.s))
	wantCode(t, n.giveUp(id).Code, CodeOK)
	d := n.driver(id)
	wantState(t, d, DriverKilled)
	assert.Equal(t, "reason", d.Reason, "killed on request; given up while its agent was silent")
	assert.Equal(t, "the attempt has ended", d.Current().EndedMs != 0, true)
	assert.Equal(t, "runs", len(n.schedule("s").Runs), 2)
	wantCode(t, n.giveUp(id).Code, CodeTerminated)
	assert.Equal(t, "the returning task is killed", n.status(id, fsmpb.TaskRunning).Kill, true)
	checkInvariants(t, n.s)
}

func TestBeforeCommandSet13ANamedRunIsLostWithItsAgent(t *testing.T) {
	n := subscribed(t)
	n.set = 12
	id := n.ok(fsmpb.NumberSubmitDriver, namedRun("a", 1)).DriverId
	n.status(n.launch(id), fsmpb.TaskUnreachable)
	wantState(t, n.driver(id), DriverLost)
}

func TestANamedRunWaitsForTheUnreachableTaskThatHasItsID(t *testing.T) {
	rejected := func(set uint32) (*node, string) {
		n := subscribed(t)
		n.set = set
		id := n.ok(fsmpb.NumberSubmitDriver, namedRun("a", 1)).DriverId
		st := &Status{TaskId: n.launch(id), AgentId: "new", State: int32(fsmpb.TaskError),
			Message: "Task reuses the ID of an unreachable task: " + id}
		n.ok(fsmpb.NumberRecordStatuses, &fsmpb.RecordStatuses{Statuses: []*Status{st}})
		return n, id
	}
	n, id := rejected(12)
	wantState(t, n.driver(id), DriverLost)

	n, id = rejected(13)
	assert.Equal(t, "waits", n.driver(id).AwaitsAgent(), true)
	assert.Equal(t, "the agent to reconcile with", n.driver(id).Current().AgentID, "")
	n.s = restored(t, snapshot(t, n.s))
	n.silence(id, fsmpb.TaskUnknown)
	r := n.ok(fsmpb.NumberRecordStatuses,
		&fsmpb.RecordStatuses{Statuses: []*Status{{TaskId: id, AgentId: "old", State: int32(fsmpb.TaskRunning)}}})
	assert.Equal(t, "the returning task is killed", r.Statuses[0].Kill, false)
	wantState(t, n.driver(id), DriverRunning)
	assert.Equal(t, "the agent that has returned", n.driver(id).Current().AgentID, "old")
	checkInvariants(t, n.s)

	n, id = rejected(13)
	wantCode(t, n.giveUp(id).Code, CodeOK)
	assert.Equal(t, "the task is killed once given up", n.status(id, fsmpb.TaskRunning).Kill, true)
}
