package e2e_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/backend/executor"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/dev/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/procs"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/tasks"
)

// Tasks succeed, fail and are killed; the agent dies while they are running; an
// executor is killed. With the embedded Mesos and the real one.
func TestTheExecutorCommandRunsTasksOnEachMesos(t *testing.T) {
	t.Parallel()
	t.Run("local", func(t *testing.T) {
		m := localmesos.ForTest(t, localmesos.Options{ExecutorReregistrationTimeout: waitTimeout})
		agent := m.Agents()[0].ID
		tellExecutorStory(t, m.Addr(), func() { assert.NoError(t, m.StopAgent(agent)) }, func() { assert.NoError(t, m.StartAgent(agent)) })
	})
	t.Run("real", func(t *testing.T) {
		m := realmesos.Require(t, realmesos.Options{Separate: true, Env: []string{"MESOS_ALLOCATION_INTERVAL=50ms"}})
		tellExecutorStory(t, m.Addr(), func() { assert.NoError(t, m.KillAgent(0)) },
			func() { assert.NoError(t, m.RestartAgent(context.Background(), 0)) })
	})
}

func tellExecutorStory(t *testing.T, master string, stopAgent, startAgent func()) {
	s, dir := tasks.Subscribe(t, master), t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) } // tells a task to continue, or is written by it
	executorID := "commands"
	launch := func(id string, c executor.Command) {
		t.Helper()
		// The backoff is shorter than the agent's wait for the executor.
		program := tasks.Executor(executorID, []string{binary(t), "executor"}, "MESOS_SUBSCRIPTION_BACKOFF_MAX", "50ms")
		s.Launch(id, mesos.TaskInfo{Executor: program, Data: tasks.JSON(c)})
	}

	launch("good", executor.Command{Argv: []string{"sh", "-c", "echo done > " + file("good")}})
	s.Reaches("good", mesos.TASK_FINISHED)
	if b, _ := os.ReadFile(file("good")); string(b) != "done\n" {
		t.Errorf("the task wrote %q", b)
	}
	launch("bad", executor.Command{Shell: "exit 3"})
	if st := s.Reaches("bad", mesos.TASK_FAILED); st.GetMessage() != "Command exited with status 3" {
		t.Errorf("message of the failed task = %q, want 'Command exited with status 3'", st.GetMessage())
	}
	launch("endless", executor.Command{Shell: "echo $$ $PPID > " + file("pids") + "; exec sleep 10000"})
	s.Reaches("endless", mesos.TASK_RUNNING)
	launch("victim", executor.Command{Shell: "exec sleep 10000"})
	s.Reaches("victim", mesos.TASK_RUNNING)
	s.KillTask("victim", time.Second)
	s.Reaches("victim", mesos.TASK_KILLED)

	// One task ends while the agent is down, and one after it has returned.
	for _, id := range []string{"during", "after"} {
		launch(id, executor.Command{Shell: "while ! test -e " + file(id) + "; do sleep 0.05; done; touch " + file(id+"-ended")})
		s.Reaches(id, mesos.TASK_RUNNING)
	}
	stopAgent()
	assert.NoError(t, os.WriteFile(file("during"), nil, 0o600))
	eventually(t, "the task to end", func() string {
		if _, err := os.Stat(file("during-ended")); err != nil {
			return err.Error()
		}
		return ""
	})
	startAgent()
	s.Reaches("during", mesos.TASK_FINISHED)
	assert.NoError(t, os.WriteFile(file("after"), nil, 0o600))
	s.Reaches("after", mesos.TASK_FINISHED)

	var task, process int
	eventually(t, "the pids", func() string {
		b, _ := os.ReadFile(file("pids"))
		fields := strings.Fields(string(b))
		if len(fields) != 2 {
			return string(b)
		}
		task, _ = strconv.Atoi(fields[0])
		process, _ = strconv.Atoi(fields[1])
		return ""
	})
	assert.NoError(t, syscall.Kill(process, syscall.SIGKILL))
	if st := s.Reaches("endless", mesos.TASK_FAILED); st.GetReason() != mesos.REASON_EXECUTOR_TERMINATED {
		t.Errorf("update after the executor was killed = %v, want REASON_EXECUTOR_TERMINATED", st)
	}
	if f := s.Failure(); f.ExecutorID != "commands" || f.AgentID != s.Agent {
		t.Errorf("failure event = %+v, want executor 'commands' on agent %s", f, s.Agent)
	}
	eventually(t, "the task of the dead executor to end", func() string {
		if procs.Alive(task) {
			return "it is running"
		}
		return ""
	})

	// The next task starts a new executor, which ends gracefully. It needs another ID: the agent drops tasks for the
	// old one until it has processed the last acknowledgement, and nothing tells a framework when that is.
	executorID = "successor"
	launch("last", executor.Command{Argv: []string{"true"}})
	s.Reaches("last", mesos.TASK_FINISHED)
	assert.NoError(t, s.Shutdown(context.Background(), executorID, s.Agent))
	if f := s.Failure(); f.Status == nil || *f.Status != 0 {
		t.Errorf("failure event after the shutdown = %+v, want exit status 0", f)
	}
	assert.NoError(t, s.Teardown(context.Background()))
}

// If a user starts it by hand, it explains what it is for.
func TestTheExecutorCommandRefusesToStartWithoutAnAgent(t *testing.T) {
	cmd := exec.Command(binary(t), "executor")
	cmd.Env = []string{"MESOS_CHECKPOINT=1"}
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != 2 || !strings.Contains(string(out), "MESOS_RECOVERY_TIMEOUT is not set") {
		t.Errorf("the executor ended with %v and %q, want exit status 2 and 'MESOS_RECOVERY_TIMEOUT is not set'", err, out)
	}
}
