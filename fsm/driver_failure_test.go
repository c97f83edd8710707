package fsm

import (
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func (n *node) failure(task, reason string) {
	n.t.Helper()
	n.ok(NumberRecordFailure, &fsmpb.RecordFailure{TaskId: task, Failure: &Failure{Reason: reason, Stderr: reason + "\n\tat Main"}})
}

func TestAFailureIsAddedToItsAttempt(t *testing.T) {
	n := subscribed(t)
	id := n.submit(func(c *fsmpb.SubmitDriver) { c.Supervise = true })
	for attempt := range uint32(5) {
		n.now += 60_000
		task := n.launch(id)
		n.status(task, TaskFailed)
		next := n.s.View().NextChange()
		n.failure(task, strings.Repeat("x", maxFailure+1))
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
	assert.Equal(t, "len(Reason)", len(f.Reason), maxFailure)
	assert.Equal(t, "len(Stderr)", len(f.Stderr), maxFailure)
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
		if r := n.do(NumberRecordFailure, &fsmpb.RecordFailure{TaskId: c.task, Failure: c.f}); Code(r.Code) != c.want {
			t.Errorf("%s: %v, want %v", name, r, c.want)
		}
	}
	n.status(task, TaskFailed)
	if r := n.do(NumberRecordFailure, &fsmpb.RecordFailure{TaskId: task}); Code(r.Code) != CodeIllegal {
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
			n.status(task, TaskFailed)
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
