package dispatcher_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
)

// An agent that restarts during a launch reports that the executor has ended, and one that is drained that the task
// was killed. Neither is the end of a driver whose process had not started, unless it happens again and again.
func TestAnInterruptedLaunchIsRepeated(t *testing.T) {
	ended := func(st *mesos.TaskStatus) { st.Reason = mesos.REASON_EXECUTOR_TERMINATED.Enum() }
	unfetched := func(st *mesos.TaskStatus) { st.Reason = mesos.REASON_CONTAINER_LAUNCH_FAILED.Enum() }
	drained := func(st *mesos.TaskStatus) {
		st.State, st.Reason = mesos.TASK_KILLED.Enum(), mesos.REASON_AGENT_DRAINING.Enum()
	}
	killed := func(st *mesos.TaskStatus) {
		st.State, st.Reason = mesos.TASK_KILLED.Enum(), mesos.REASON_EXECUTOR_TERMINATED.Enum()
	}
	because := func(state mesos.TaskState, reason mesos.TaskStatus_Reason) func(*mesos.TaskStatus) {
		return func(st *mesos.TaskStatus) { st.State, st.Reason = &state, &reason }
	}
	long := props{"spark.mesos.dispatcher.command": "", "spark.x": strings.Repeat("x", 100_000)} // so it fetches the plug-in from a node
	for rule, tc := range map[string]struct {
		conf     props
		started  bool
		how      func(*mesos.TaskStatus)
		launches int
		end      fsm.DriverState
	}{
		"restart":          {nil, false, ended, 5, fsm.DriverQueued},
		"again and again":  {nil, false, ended, 6, fsm.DriverFailed},
		"it had started":   {nil, true, ended, 1, fsm.DriverFailed},
		"a file is absent": {nil, false, unfetched, 6, fsm.DriverFailed},
		"a slow pull":      {nil, false, because(mesos.TASK_FAILED, mesos.REASON_EXECUTOR_REGISTRATION_TIMEOUT), 5, fsm.DriverQueued},
		"no cgroups":       {nil, false, because(mesos.TASK_GONE, mesos.REASON_CONTAINER_UPDATE_FAILED), 5, fsm.DriverQueued},
		"a late failure":   {nil, true, unfetched, 1, fsm.DriverFailed},
		"its own failure":  {nil, false, because(mesos.TASK_FAILED, mesos.REASON_COMMAND_EXECUTOR_FAILED), 1, fsm.DriverFailed},
		"a node is away":   {long, false, unfetched, 5, fsm.DriverQueued},
		"it was killed":    {nil, false, killed, 1, fsm.DriverKilled},
		"drained":          {nil, false, drained, 7, fsm.DriverQueued},
	} {
		t.Run(rule, staged(configured(t, props{launch.KeyDriverMaster: launch.PluginScheme}), func(t *testing.T, s *stage, m *fake.Mesos) {
			id := s.submit(tc.conf)
			for n := range tc.launches {
				d := s.in(id, fsm.DriverQueued)
				if d.Retries != 0 {
					t.Errorf("after %d launches: the retries: got %v, want 0", n, d.Retries)
				}
				if d.Reason != "" {
					t.Errorf("after %d launches: the reason: got %q, want none", n, d.Reason)
				}
				time.Sleep(10 * time.Second) // longer than any back-off
				offers(m, fmt.Sprint("o", n))
				task := s.want(m, "ACCEPT").IDs[0]
				if tc.started {
					m.Update(task, "agent", mesos.TASK_STARTING)
					s.in(id, fsm.DriverRunning) // Mesos sends the next update after the acknowledgement
				}
				m.Update(task, "agent", mesos.TASK_FAILED, tc.how)
			}
			s.in(id, tc.end)
		}))
	}
}

// After a failover, the agent's update and the master's answer to the reconciliation arrive together.
func TestAReconciliationDoesNotHideAFailedLaunch(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, m *fake.Mesos) {
		id := s.launch(m, nil)
		m.Update(id, "agent", mesos.TASK_FAILED, func(st *mesos.TaskStatus) {
			st.Reason, st.Message = mesos.REASON_CONTAINER_LAUNCH_FAILED.Enum(), new("Docker is down")
		})
		m.Update(id, "agent", mesos.TASK_FAILED, func(st *mesos.TaskStatus) { st.Reason, st.UUID = mesos.REASON_RECONCILIATION.Enum(), nil })
		time.Sleep(time.Second)
		if got := s.in(id, fsm.DriverQueued).LastStatus().Message; got != "Docker is down" || len(m.Calls("KILL")) > 0 {
			t.Errorf("got the status %q and %d kills, want the agent's error and none", got, len(m.Calls("KILL")))
		}
	})
}

// When an agent returns, the master repeats the states of its tasks before the agent's own updates arrive.
func TestTheReturnOfAnAgentDoesNotHideAFailedLaunch(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, m *fake.Mesos) {
		s.log.Clocked.Store(true) // so that the driver waits for its unknown agent
		id := s.launch(m, nil)
		fromMaster := func(state mesos.TaskState, reason mesos.TaskStatus_Reason) {
			m.Update(id, "agent", state, func(st *mesos.TaskStatus) { st.Reason, st.UUID = &reason, nil })
			time.Sleep(time.Second)
		}
		fromMaster(mesos.TASK_UNKNOWN, mesos.REASON_RECONCILIATION)
		fromMaster(mesos.TASK_FAILED, mesos.REASON_AGENT_REREGISTERED)
		m.Update(id, "agent", mesos.TASK_FAILED, func(st *mesos.TaskStatus) {
			st.Reason, st.Message = mesos.REASON_CONTAINER_LAUNCH_FAILED.Enum(), new("Docker is down")
		})
		time.Sleep(time.Second)
		d, _ := s.state.Driver(id)
		assert.Equal(t, "the state", d.State, fsm.DriverQueued)
		assert.Equal(t, "the error of the launch", d.LastStatus().Message, "Docker is down")
	})
}

func TestASecretThatMesosQuotesIsNotStored(t *testing.T) {
	onStage(t, configured(t, nil), func(t *testing.T, s *stage, m *fake.Mesos) {
		id := s.launch(m, props{"spark.password": "hush-hush-42"})
		m.Update(id, "agent", mesos.TASK_FAILED, func(st *mesos.TaskStatus) { st.Message = new("cannot use hush-hush-42") })
		if got := s.in(id, fsm.DriverFailed).LastStatus().Message; strings.Contains(got, "hush") {
			t.Errorf("the status %q has the secret", got)
		}
	})
}
