package localmesos_test

import (
	"bytes"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"

	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
)

// A new master does not know which tasks run on agents that have not registered with it yet.
func TestTasksSurviveAMasterRestartOnEachMesos(t *testing.T) {
	onEachMesos(t, setting{info: checkpointing, patient: true, waits: true}, func(t *testing.T, m eachMesos, f *framework) {
		f.run(shell("t", forever))
		f.launch(shell("unacknowledged", forever))
		first := f.update("unacknowledged")
		held := f.offer()
		m.restartMaster(t, 0)
		f.ended()
		next := f.successor()
		next.droppedState("late", []mesos.OfferID{held.ID}, "Offer "+held.ID.Value+" is no longer valid")
		agent := held.AgentID.Value
		if a := wantAgent(t, m, agent, mesosapi.Recovering); a.Host != "127.0.0.1" {
			t.Errorf("recovering agent = %+v, want host 127.0.0.1", a)
		}
		// None of these is answered: the tasks may run on the agent.
		next.call(&scheduler.Call{Type: scheduler.Call_RECONCILE, Reconcile: &scheduler.Call_Reconcile{}})
		for _, task := range []string{"t", "none"} {
			next.reconcile(task, "")
			next.reconcile(task, agent)
			next.kill(task, 0)
		}
		next.reconcile("end", "nowhere")
		if s := next.next(scheduler.Event_UPDATE).Update.Status; s.TaskID.Value != "end" || s.GetState() != mesos.TASK_UNKNOWN {
			t.Errorf("next update = %v, want TASK_UNKNOWN for task 'end'", &s)
		}
		m.startAgent(t, 0)
		if s := next.update("unacknowledged"); s.GetState() != mesos.TASK_STARTING || !bytes.Equal(s.UUID, first.UUID) {
			t.Errorf("%v, want %v again", s, first)
		}
		next.reconcile("none", "")
		for s := (mesos.TaskStatus{}); s.TaskID.Value != "none"; {
			// Nothing is said about the task whose updates are acknowledged.
			if s = next.next(scheduler.Event_UPDATE).Update.Status; s.TaskID.Value == "t" || s.TaskID.Value == "none" && s.GetState() != mesos.TASK_UNKNOWN {
				t.Errorf("update = %v, want nothing about task 't', and TASK_UNKNOWN for task 'none'", &s)
			}
		}
		next.call(&scheduler.Call{Type: scheduler.Call_RECONCILE, Reconcile: &scheduler.Call_Reconcile{}})
		if s := next.answer("t"); s.GetState() != mesos.TASK_RUNNING {
			t.Errorf("status after implicit reconciliation = %v, want TASK_RUNNING", s)
		}
		if o := next.offer(); cpusOf(o) > 3.81 {
			t.Errorf("running tasks are not counted: %v", o)
		}
		next.kill("t", 0)
		next.until("t", mesos.TASK_KILLING, mesos.TASK_KILLED)
	})
}

// updateFromMaster is like update, but ignores the agent, which repeats an update if it has missed the acknowledgement.
func (f *framework) updateFromMaster(task string) *mesos.TaskStatus {
	f.t.Helper()
	for {
		if s := f.update(task); s.GetSource() == mesos.SOURCE_MASTER {
			return s
		}
	}
}

// A new master knows that an agent is unreachable, and does not wait for it. Only a framework that has subscribed by then
// hears of the agent's return.
func TestALostAgentRegistersWithANewMasterOnEachMesos(t *testing.T) {
	onEachMesos(t, setting{info: checkpointing, lossy: true, waits: true}, func(t *testing.T, m eachMesos, f *framework) {
		f.run(shell("t", forever))

		// The agent returns after the framework has subscribed again.
		m.loseAgent(t, 0)
		agent := f.reaches("t", mesos.TASK_UNREACHABLE).AgentID.Value
		m.restartMaster(t)
		f.ended()
		f = f.successor()
		wantAgent(t, m, agent, mesosapi.Unreachable)
		f.wantAnswer(agent, mesos.TASK_UNREACHABLE, "Reconciliation: Task is unreachable")
		f.wantAnswer("", mesos.TASK_UNKNOWN, "Reconciliation: Task is unknown")
		m.returnAgent(t, 0)
		if s := f.updateFromMaster("t"); s.GetState() != mesos.TASK_RUNNING || s.GetReason() != mesos.REASON_AGENT_REREGISTERED {
			t.Errorf("update after the agent's return = %v, want TASK_RUNNING with REASON_AGENT_REREGISTERED", s)
		}

		// The agent returns while there is no master.
		m.loseAgent(t, 0)
		f.reaches("t", mesos.TASK_UNREACHABLE)
		m.stopMaster()
		m.returnAgent(t, 0)
		m.restartMaster(t)
		wantAgent(t, m, agent, mesosapi.Active)
		f.ended()
		f = f.successor()
		f.reconcile("t", agent)
		if s := f.updateFromMaster("t"); s.GetState() != mesos.TASK_RUNNING || s.GetReason() != mesos.REASON_RECONCILIATION {
			t.Errorf("the master's first update = %v, want TASK_RUNNING with REASON_RECONCILIATION", s)
		}
		if o := f.offer(); cpusOf(o) > 3.91 {
			t.Errorf("the running task is not counted: %v", o)
		}
	})
}

// The failover timeout only counts for frameworks that the new master has seen. So whoever wants to
// end tasks has to subscribe again, however late.
func TestARestartedMasterKeepsAFrameworkForGoodOnEachMesos(t *testing.T) {
	short := func() *mesos.FrameworkInfo {
		info := checkpointing()
		*info.FailoverTimeout = 0.05
		return info
	}
	onEachMesos(t, setting{info: short, waits: true}, func(t *testing.T, m eachMesos, f *framework) {
		f.run(shell("t", forever))
		m.restartMaster(t)
		f.ended()
		time.Sleep(time.Second)
		next := f.successor()
		next.reconcile("t", "")
		if s := next.answer("t"); s.GetState() != mesos.TASK_RUNNING {
			t.Errorf("reconciled status = %v, want TASK_RUNNING", s)
		}
	})
}

func TestUpdatesAndKillsSurviveAnAgentRestartOnEachMesos(t *testing.T) {
	onEachMesos(t, setting{info: checkpointing, patient: true, waits: true}, func(t *testing.T, m eachMesos, f *framework) {
		f.run(shell("t", forever))
		f.launch(shell("unacknowledged", forever))
		first := f.update("unacknowledged")
		held := f.offer()
		m.stopAgent(t, 0)
		if r := f.next(scheduler.Event_RESCIND).Rescind; r.OfferID != held.ID {
			t.Errorf("rescinded %v", r)
		}
		wantAgent(t, m, held.AgentID.Value, mesosapi.Disconnected)
		f.kill("t", 0) // takes effect when the agent is back
		f.silent(scheduler.Event_UPDATE)
		m.startAgent(t, 0)
		if s := f.update("unacknowledged"); s.GetState() != mesos.TASK_STARTING || !bytes.Equal(s.UUID, first.UUID) {
			t.Errorf("%v, want %v again", s, first)
		}
		f.reaches("t", mesos.TASK_KILLED)
	})
}

// This is why an application's choice is recorded when it registers.
func TestASuccessorCannotEnableCheckpointingOnEachMesos(t *testing.T) {
	onEachMesos(t, setting{}, func(t *testing.T, m eachMesos, f *framework) {
		f.info.Checkpoint = new(true)
		next := f.successor()
		next.run(shell("t", forever))
		m.stopAgent(t, 0)
		expect(t, next.reaches("t", mesos.TASK_LOST), mesos.REASON_AGENT_DISCONNECTED, mesos.SOURCE_MASTER, "Agent 127.0.0.1 disconnected")
	})
}
