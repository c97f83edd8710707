package localmesos_test

import (
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func executorInfo(id, mode string) *mesos.ExecutorInfo {
	program, no := os.Args[0], false
	variable := mesos.Environment_Variable{Name: executorEnv, Value: &mode}
	return &mesos.ExecutorInfo{
		Type: mesos.ExecutorInfo_CUSTOM, ExecutorID: mesos.ExecutorID{Value: id}, Resources: resourcesOf(0.1, 32),
		Command: &mesos.CommandInfo{Shell: &no, Value: &program, Arguments: []string{program},
			Environment: &mesos.Environment{Variables: []mesos.Environment_Variable{variable}}},
	}
}

func onExecutor(e *mesos.ExecutorInfo, id, data string) mesos.TaskInfo {
	return mesos.TaskInfo{Name: id, TaskID: mesos.TaskID{Value: id}, Resources: resourcesOf(0.1, 32), Executor: e, Data: []byte(data)}
}

// hold launches a task on an executor and waits until it runs. It ends when it is killed.
func (f *framework) hold(e *mesos.ExecutorInfo, task string) mesos.Offer {
	f.t.Helper()
	o := f.launch(onExecutor(e, task, "hold"))
	f.until(task, mesos.TASK_RUNNING)
	return o
}

func (f *framework) tell(agent mesos.AgentID, executor, message string) {
	f.t.Helper()
	f.call(&scheduler.Call{Type: scheduler.Call_MESSAGE, Message: &scheduler.Call_Message{
		AgentID: agent, ExecutorID: mesos.ExecutorID{Value: executor}, Data: []byte(message)}})
}

// expect checks everything in a status except its state. An empty message is not
// checked.
func expect(t *testing.T, s *mesos.TaskStatus, reason mesos.TaskStatus_Reason, source mesos.TaskStatus_Source, message string) {
	t.Helper()
	if s.GetReason() != reason || s.GetSource() != source || message != "" && s.GetMessage() != message {
		t.Errorf("task %s %s: %s from %s: %q; want %s from %s: %q", s.TaskID.Value, s.GetState(), s.GetReason(), s.GetSource(), s.GetMessage(), reason, source, message)
	}
}

// reaches acknowledges updates of a task until it has the given state. A killed agent
// may repeat an update, because it did not store the acknowledgement.
func (f *framework) reaches(task string, state mesos.TaskState) *mesos.TaskStatus {
	f.t.Helper()
	for {
		s := f.update(task)
		f.ack(s)
		if s.GetState() == state {
			return s
		}
		if !slices.Contains([]mesos.TaskState{mesos.TASK_STARTING, mesos.TASK_RUNNING, mesos.TASK_KILLING}, s.GetState()) {
			f.t.Fatalf("task %s: %s, want %s: %v", task, s.GetState(), state, s)
		}
	}
}

// failure waits until the framework learns that the executor has ended.
func (f *framework) failure(executor string, status int32) {
	f.t.Helper()
	got := f.next(scheduler.Event_FAILURE).Failure
	if got.GetExecutorID().GetValue() != executor || got.GetAgentID().GetValue() == "" || got.Status == nil || *got.Status != status {
		f.t.Errorf("FAILURE %v, want executor %s and status %d", got, executor, status)
	}
}

func TestOneExecutorRunsManyTasksOnEachMesos(t *testing.T) {
	onEachMesos(t, setting{info: rooted}, func(t *testing.T, m eachMesos, f *framework) {
		o := f.launch(onExecutor(executorInfo("e", "plain"), "a", "hold"))
		if text := string(f.next(scheduler.Event_MESSAGE).Message.Data); text != "subscribed to "+o.AgentID.Value+" as e" {
			t.Errorf("message %q", text)
		}
		s := f.until("a", mesos.TASK_RUNNING)
		if s.GetSource() != mesos.SOURCE_EXECUTOR || s.ContainerStatus.GetContainerID().GetValue() == "" {
			t.Errorf("update = %v, want SOURCE_EXECUTOR and a container ID", s)
		}
		o = f.launch(onExecutor(executorInfo("e", "plain"), "b", "finish"))
		assert.Equal(t, "the number of executors in the offer", len(o.ExecutorIDs), 1)
		assert.Equal(t, "the executor in the offer", o.ExecutorIDs[0].Value, "e")
		f.until("b", mesos.TASK_RUNNING, mesos.TASK_FINISHED)
		// Only task a and the executor itself are in use.
		for cpus := 0.0; math.Abs(cpus-3.8) > 1e-6; {
			o := f.offer()
			cpus = cpusOf(o)
			f.decline(o, noFilter)
		}
		f.tell(o.AgentID, "e", "echo how are you")
		if text := string(f.next(scheduler.Event_MESSAGE).Message.Data); text != "how are you" {
			t.Errorf("message %q", text)
		}
		f.kill("a", time.Second)
		f.until("a", mesos.TASK_KILLED)
		f.call(&scheduler.Call{Type: scheduler.Call_SHUTDOWN, Shutdown: &scheduler.Call_Shutdown{
			AgentID: o.AgentID, ExecutorID: mesos.ExecutorID{Value: "e"}}})
		f.failure("e", 0)
	})
}

// While updates of its tasks are unacknowledged, an executor that has ended blocks its
// successor.
func TestExecutorThatEndedBlocksItsIDOnEachMesos(t *testing.T) {
	onEachMesos(t, setting{info: rooted}, func(t *testing.T, m eachMesos, f *framework) {
		e := executorInfo("e", "plain")
		o := f.hold(e, "a")
		f.tell(o.AgentID, "e", "exit 7")
		f.failure("e", 7<<8)
		failed := f.newUpdate("a")
		expect(t, failed, mesos.REASON_EXECUTOR_TERMINATED, mesos.SOURCE_AGENT, "Executor terminated")
		f.launch(onExecutor(e, "b", "finish"))
		f.failure("e", -1)
		expect(t, f.until("b", mesos.TASK_DROPPED), mesos.REASON_EXECUTOR_TERMINATED, mesos.SOURCE_AGENT,
			"Master wants to launch executor, but one already exists")
		f.ack(failed)
		// The agent handles acknowledgements in the background, so the id is free a moment later.
		for i := 0; ; i++ {
			task := fmt.Sprint("c", i)
			f.launch(onExecutor(e, task, "finish"))
			s := f.update(task)
			f.ack(s)
			if s.GetState() == mesos.TASK_DROPPED {
				continue
			}
			if s.GetState() != mesos.TASK_RUNNING {
				t.Errorf("the successor: %v", s)
			}
			f.until(task, mesos.TASK_FINISHED)
			return
		}
	})
}

func TestAnExecutorThatIgnoresShutdownIsKilledOnEachMesos(t *testing.T) {
	onEachMesos(t, setting{info: rooted}, func(t *testing.T, m eachMesos, f *framework) {
		e := executorInfo("e", "deaf")
		e.ShutdownGracePeriod = &mesos.DurationInfo{Nanoseconds: int64(50 * time.Millisecond)}
		o := f.hold(e, "a")
		f.call(&scheduler.Call{Type: scheduler.Call_SHUTDOWN, Shutdown: &scheduler.Call_Shutdown{
			AgentID: o.AgentID, ExecutorID: e.ExecutorID}})
		f.failure("e", 9)
		expect(t, f.until("a", mesos.TASK_FAILED), mesos.REASON_EXECUTOR_TERMINATED, mesos.SOURCE_AGENT, "Executor terminated")
	})
}

func TestInvalidExecutorsAreRefusedOnEachMesos(t *testing.T) {
	onEachMesos(t, setting{info: rooted}, func(t *testing.T, m eachMesos, f *framework) {
		f.hold(executorInfo("e", "plain"), "a")
		for text, change := range map[string]func(*mesos.ExecutorInfo){
			"'ExecutorInfo.command' must not be set for 'DEFAULT' executor": func(e *mesos.ExecutorInfo) { e.Type = mesos.ExecutorInfo_DEFAULT },
			"'ExecutorInfo.type' must be 'CUSTOM'": func(e *mesos.ExecutorInfo) {
				e.Type, e.Command, e.ExecutorID.Value = mesos.ExecutorInfo_DEFAULT, nil, "default"
			},
			"'ExecutorInfo.command' must be set for 'CUSTOM' executor": func(e *mesos.ExecutorInfo) { e.Command = nil },
			"ID must not be empty": func(e *mesos.ExecutorInfo) { e.ExecutorID.Value = "" },
			"ExecutorInfo's 'shutdown_grace_period' must be non-negative": func(e *mesos.ExecutorInfo) {
				e.ShutdownGracePeriod = &mesos.DurationInfo{Nanoseconds: -1}
			},
			"ExecutorInfo has an invalid FrameworkID (Actual: other vs Expected: " + f.id + ")": func(e *mesos.ExecutorInfo) {
				e.FrameworkID = &mesos.FrameworkID{Value: "other"}
			},
			"ExecutorInfo is not compatible with existing ExecutorInfo with same ExecutorID.\n": func(e *mesos.ExecutorInfo) {
				e.Data = []byte("other")
			},
			"required by task and its executor is more than available": func(e *mesos.ExecutorInfo) {
				e.ExecutorID.Value, e.Resources = "big", resourcesOf(100, 32)
			},
		} {
			e := executorInfo("e", "plain")
			change(e)
			f.launch(onExecutor(e, "no", "hold"))
			s := f.until("no", mesos.TASK_ERROR)
			if s.GetReason() != mesos.REASON_TASK_INVALID || !strings.Contains(s.GetMessage(), text) {
				t.Errorf("%s %q, want %q", s.GetReason(), s.GetMessage(), text)
			}
		}
	})
}

func TestCheckpointedExecutorsSurviveAnAgentRestartOnEachMesos(t *testing.T) {
	onEachMesos(t, setting{info: checkpointing, patient: true, waits: true}, func(t *testing.T, m eachMesos, f *framework) {
		e := executorInfo("e", "plain")
		o := f.hold(e, "a")
		f.launch(onExecutor(e, "lost", "mute"))
		f.tell(o.AgentID, "e", "echo ready") // sent after the LAUNCH
		f.next(scheduler.Event_MESSAGE)
		f.hold(e, "b")
		m.stopAgent(t, 0)
		m.startAgent(t, 0)
		expect(t, f.reaches("lost", mesos.TASK_DROPPED), mesos.REASON_AGENT_RESTARTED, mesos.SOURCE_AGENT, "Task launched during agent restart")
		f.tell(o.AgentID, "e", "finish a")
		f.reaches("a", mesos.TASK_FINISHED)
		f.kill("b", time.Second)
		f.reaches("b", mesos.TASK_KILLED)
		f.tell(o.AgentID, "e", "exit 0")
		f.failure("e", 0)
	})
}

func TestAnAgentRestartLosesTasksWithoutCheckpointsOnEachMesos(t *testing.T) {
	onEachMesos(t, setting{info: rooted}, func(t *testing.T, m eachMesos, f *framework) {
		f.hold(executorInfo("e", "plain"), "a")
		m.stopAgent(t, 0)
		expect(t, f.reaches("a", mesos.TASK_LOST), mesos.REASON_AGENT_DISCONNECTED, mesos.SOURCE_MASTER, "Agent 127.0.0.1 disconnected")
		m.startAgent(t, 0)
		f.offers = nil
		f.launch(onExecutor(executorInfo("e", "plain"), "b", "finish"))
		f.until("b", mesos.TASK_RUNNING, mesos.TASK_FINISHED)
	})
}

func TestAnExecutorThatDoesNotReregisterLosesItsTasksOnEachMesos(t *testing.T) {
	onEachMesos(t, setting{info: checkpointing, waits: true}, func(t *testing.T, m eachMesos, f *framework) {
		e := executorInfo("e", "plain")
		o := f.hold(e, "a")
		f.tell(o.AgentID, "e", "pid")
		var pid int
		for pid == 0 { // arrives after the greeting
			pid, _ = strconv.Atoi(string(f.next(scheduler.Event_MESSAGE).Message.Data))
		}
		f.tell(o.AgentID, "e", "freeze")
		testutil.WaitUntil(t, "the executor stops", func() bool { return testutil.IsStopped(pid) })
		m.stopAgent(t, 0)
		m.startAgent(t, 0)
		expect(t, f.reaches("a", mesos.TASK_GONE), mesos.REASON_EXECUTOR_REREGISTRATION_TIMEOUT, mesos.SOURCE_AGENT,
			"Executor did not reregister within 2secs")
		gone(t, pid)
	})
}

func TestFrameworkTeardownShutsExecutorsDownOnEachMesos(t *testing.T) {
	onEachMesos(t, setting{info: checkpointing}, func(t *testing.T, m eachMesos, f *framework) {
		var pids []int
		for _, mode := range []string{"plain", "deaf"} {
			e := executorInfo(mode, mode)
			e.ShutdownGracePeriod = &mesos.DurationInfo{Nanoseconds: int64(100 * time.Millisecond)}
			f.launch(onExecutor(e, "on-"+mode, "hold"))
			pids = append(pids, int(f.until("on-"+mode, mesos.TASK_RUNNING).ContainerStatus.GetExecutorPID()))
		}
		f.call(&scheduler.Call{Type: scheduler.Call_TEARDOWN})
		f.ended()
		gone(t, pids...)
	})
}

// Both set the same variables for an executor, though some values differ.
func TestExecutorsGetTheirSettingsFromTheEnvironmentOnEachMesos(t *testing.T) {
	var seen []map[string]string
	onEachMesos(t, setting{info: checkpointing}, func(t *testing.T, m eachMesos, f *framework) {
		file := filepath.Join(t.TempDir(), "env")
		e := executorInfo("e", "plain")
		value := "env > " + file + "; exit 0"
		e.Command = &mesos.CommandInfo{Value: &value}
		f.launch(onExecutor(e, "a", "hold"))
		expect(t, f.until("a", mesos.TASK_FAILED), mesos.REASON_EXECUTOR_TERMINATED, mesos.SOURCE_AGENT, "Executor terminated")
		b, err := os.ReadFile(file)
		assert.NoError(t, err)
		env := map[string]string{}
		for line := range strings.Lines(string(b)) {
			if name, value, _ := strings.Cut(strings.TrimSpace(line), "="); strings.HasPrefix(name, "MESOS_") {
				env[name] = value
			}
		}
		assert.Equal(t, "MESOS_FRAMEWORK_ID", env["MESOS_FRAMEWORK_ID"], f.id)
		assert.Equal(t, "MESOS_SANDBOX, compared with MESOS_DIRECTORY", env["MESOS_SANDBOX"], env["MESOS_DIRECTORY"])
		seen = append(seen, env)
	})
	if len(seen) < 2 {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(seen[1])) {
		local, there := seen[0][name]
		same := slices.Contains([]string{"MESOS_EXECUTOR_ID", "MESOS_CHECKPOINT", "MESOS_HTTP_COMMAND_EXECUTOR",
			"MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD", "MESOS_SUBSCRIPTION_BACKOFF_MAX"}, name)
		if !there {
			t.Errorf("%s: is not set here, want it set as it is there, to %q", name, seen[1][name])
		} else if same && local != seen[1][name] {
			t.Errorf("%s: got %q here, want %q as there", name, local, seen[1][name])
		}
		delete(seen[0], name)
	}
	if len(seen[0]) > 0 {
		t.Errorf("the real one has no %v", seen[0])
	}
}
