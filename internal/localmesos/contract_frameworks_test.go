package localmesos_test

import (
	"bytes"
	"fmt"
	"net/http"
	"testing"

	"github.com/google/uuid"
	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/encoding/codecs"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestTasksSurviveAFrameworkFailoverOnEachMesos(t *testing.T) {
	onEachMesos(t, setting{}, func(t *testing.T, m eachMesos, f *framework) {
		f.run(shell("t", forever))
		f.launch(shell("unacknowledged", forever))
		first := f.update("unacknowledged")
		held := f.offer()
		next := f.successor()
		if e := f.next(scheduler.Event_ERROR).Error.Message; e != "Framework failed over" {
			t.Errorf("error %q", e)
		}
		f.ended()
		// The fence: a delayed call of the old leader has no effect.
		kill := &scheduler.Call{Type: scheduler.Call_KILL, Kill: &scheduler.Call_Kill{TaskID: mesos.TaskID{Value: "t"}}}
		status, body, err := f.post(kill)
		if status != http.StatusBadRequest {
			t.Fatalf("a call on the old stream: got the status %d (%q, %v), want 400", status, body, err)
		}
		assert.Contains(t, body, "didn't match the stream ID currently associated")
		if s := next.update("unacknowledged"); s.GetState() != mesos.TASK_STARTING || !bytes.Equal(s.UUID, first.UUID) {
			t.Errorf("%v, want %v again", s, first)
		}
		// The old leader's offers are void.
		next.droppedState("late", []mesos.OfferID{held.ID}, "Offer "+held.ID.Value+" is no longer valid")
		next.offer()
		next.reconcile("t", "")
		if s := next.update("t"); s.GetState() != mesos.TASK_RUNNING || s.GetReason() != mesos.REASON_RECONCILIATION {
			t.Errorf("update after the failover = %v, want TASK_RUNNING with REASON_RECONCILIATION", s)
		}
		principal, other := "somebody else", *f.info
		other.Principal = &principal
		refused := connect(t, m.addr, codecs.MediaTypeJSON, &other)
		if e := refused.next(scheduler.Event_ERROR).Error.Message; e != "Changing framework's principal is not allowed." {
			t.Errorf("error %q", e)
		}
		refused.ended()
		next.disconnect()
		last := next.successor()
		last.kill("t", 0)
		last.until("t", mesos.TASK_KILLING, mesos.TASK_KILLED)
	})
}

// Nobody can wait for a framework to be refused: a master remembers only the latest 50
// that were removed, and none from before its start.
func TestARemovedFrameworkIsRefusedWhileTheMasterRemembersItOnEachMesos(t *testing.T) {
	onEachMesos(t, setting{waits: true}, func(t *testing.T, m eachMesos, f *framework) {
		f.launch(shell("t", forever))
		pid := int(f.until("t", mesos.TASK_STARTING, mesos.TASK_RUNNING).ContainerStatus.GetExecutorPID())
		f.teardown()
		gone(t, pid)
		refused := func() {
			t.Helper()
			again := connect(t, m.addr, codecs.MediaTypeProtobuf, f.info)
			if e := again.next(scheduler.Event_ERROR).Error.Message; e != "Framework has been removed" {
				t.Errorf("error %q", e)
			}
			again.ended()
		}
		refused()
		short := rooted()
		*short.FailoverTimeout = 0.05
		expires := subscribe(t, m.addr, codecs.MediaTypeProtobuf, short)
		expires.launch(shell("t", forever))
		pid = int(expires.until("t", mesos.TASK_STARTING, mesos.TASK_RUNNING).ContainerStatus.GetExecutorPID())
		expires.stop()
		gone(t, pid)
		for i := range 48 {
			info := rooted()
			info.Name = fmt.Sprint("other ", i)
			subscribe(t, m.addr, codecs.MediaTypeProtobuf, info).teardown()
		}
		refused()
		subscribe(t, m.addr, codecs.MediaTypeProtobuf, rooted()).teardown()
		again := f.successor()
		again.teardown()
		m.restartMaster(t)
		f.successor().offer()
	})
}

// An agent repeats the first unacknowledged update of a task, and holds back the others.
func TestUpdatesComeUntilAcknowledgedOnEachMesos(t *testing.T) {
	onEachMesos(t, setting{waits: true}, func(t *testing.T, m eachMesos, f *framework) {
		f.launch(shell("t", "exit 4"))
		first := f.update("t")
		s := f.update("t")
		assert.Equal(t, "the state before the first update is acknowledged", s.GetState(), mesos.TASK_STARTING)
		if !bytes.Equal(s.UUID, first.UUID) {
			t.Fatalf("the UUID of the repeated update: got %x, want %x", s.UUID, first.UUID)
		}
		f.reconcile("t", "") // tells what the framework has seen, not the latest state
		if s := f.answer("t"); s.GetState() != mesos.TASK_STARTING || s.UUID != nil {
			t.Errorf("reconciled status = %v, want TASK_STARTING and no UUID", s)
		}
		another := uuid.New()
		f.ack(&mesos.TaskStatus{AgentID: first.AgentID, TaskID: first.TaskID, UUID: another[:]})
		f.ack(first)
		f.ack(first) // repeating it does no harm
		f.until("t", mesos.TASK_RUNNING, mesos.TASK_FAILED)
	})
}

// answer waits for the answer to a reconciliation.
func (f *framework) answer(task string) *mesos.TaskStatus {
	f.t.Helper()
	for {
		if s := f.update(task); s.GetReason() == mesos.REASON_RECONCILIATION {
			return s
		}
	}
}
