package executor_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	execproto "github.com/mesos/mesos-go/api/v1/lib/executor"

	"github.com/ha-dispatcher/ha-dispatcher/backend/executor"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/tasks"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/agent"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

const (
	starting     = mesos.TASK_STARTING
	running      = mesos.TASK_RUNNING
	killing      = mesos.TASK_KILLING
	finished     = mesos.TASK_FINISHED
	failedResult = mesos.TASK_FAILED
	killed       = mesos.TASK_KILLED
)

func TestCommandsRunAndReportTheirOutcome(t *testing.T) {
	m := localmesos.ForTest(t, localmesos.Options{})
	s := schedule(t, m.Addr(), "commands")
	s.launch("ok", executor.Command{Argv: []string{"sh", "-c", "echo out; echo err >&2; pwd; echo $WHO; env"}, Env: map[string]string{"WHO": "me"}})
	wantText(t, s.WaitStates("ok", starting, running, finished), "Command exited with status 0")
	sandbox := m.Executors()[0].Sandbox
	out, _ := os.ReadFile(filepath.Join(sandbox, "tasks", "ok", "stdout"))
	for _, want := range []string{"out\n", filepath.Join(sandbox, "tasks", "ok") + "\n", "\nme\n", "MESOS_TASK_ID=ok"} {
		if !strings.Contains(string(out), want) {
			t.Errorf("stdout lacks %q: %s", want, out)
		}
	}
	if text, _ := os.ReadFile(filepath.Join(sandbox, "tasks", "ok", "stderr")); string(text) != "err\n" {
		t.Errorf("the task's stderr = %q, want %q", text, "err\n")
	}
	for id, c := range map[string]struct {
		data any
		text string
	}{
		"code":    {executor.Command{Shell: "exit 7"}, "Command exited with status 7"},
		"signal":  {executor.Command{Shell: "kill -9 $$"}, "Command terminated with signal Killed"},
		"timeout": {executor.Command{Shell: "sleep 1000", Timeout: "50ms"}, "timed out after 50ms: Command terminated with signal Terminated"},
	} {
		s.launch(id, c.data)
		wantText(t, s.WaitStates(id, starting, running, failedResult), c.text)
	}
	s.launch("nothing", executor.Command{Argv: []string{"/no/such/program"}})
	wantText(t, s.WaitStates("nothing", starting, failedResult), "no such file")
	s.launch("nonsense", "run this")
	wantText(t, s.WaitStates("nonsense", starting, failedResult), executor.ErrCommand.Error())
	if len(m.Executors()) != 1 {
		t.Errorf("executors = %v, want one for all commands", m.Executors())
	}
}

// A command is killed with all its child processes: gracefully within its grace
// period, and with SIGKILL after that.
func TestCommandsAreKilled(t *testing.T) {
	m := localmesos.ForTest(t, localmesos.Options{})
	s := schedule(t, m.Addr(), "commands")
	// This shell waits for its child, so it ends in time only if the child gets SIGTERM too.
	s.launch("soft", executor.Command{Shell: "trap 'wait; exit 0' TERM; sh -c 'echo $$ > child; exec sleep 1000' & wait"})
	s.WaitStates("soft", starting, running)
	sandbox := m.Executors()[0].Sandbox
	s.launch("hard", executor.Command{Shell: "trap '' TERM; (sleep 1000) & echo $! > child; wait; sleep 1000"}, func(i *mesos.TaskInfo) {
		i.KillPolicy = &mesos.KillPolicy{GracePeriod: &mesos.DurationInfo{Nanoseconds: int64(time.Hour)}} // a KILL overrides it
	})
	s.WaitStates("hard", starting, running)
	// A task is RUNNING before its shell has set the trap. Each file is written after that.
	softChild := written(t, filepath.Join(sandbox, "tasks", "soft", "child"))
	hardChild := written(t, filepath.Join(sandbox, "tasks", "hard", "child"))
	s.KillTask("soft", waitTimeout)
	s.KillTask("hard", time.Hour) // longer than the test waits
	wantText(t, s.WaitState("soft", killed), "Command exited with status 0")
	s.KillTask("hard", 10*time.Millisecond) // a second KILL shortens the grace period of the first
	wantText(t, s.WaitState("hard", killed), "Command terminated with signal Killed")
	gone(t, softChild)
	gone(t, hardChild)
	s.launch("limited", executor.Command{Shell: "sleep 1000"}, func(i *mesos.TaskInfo) {
		i.MaxCompletionTime = &mesos.DurationInfo{Nanoseconds: int64(50 * time.Millisecond)}
	})
	if st := s.WaitStates("limited", starting, running, failedResult); st.GetReason() != mesos.REASON_MAX_COMPLETION_TIME_REACHED {
		t.Errorf("status of the task with a time limit = %v, want REASON_MAX_COMPLETION_TIME_REACHED", st)
	}
}

func TestRunnersReportProgressResultsAndPanics(t *testing.T) {
	m := localmesos.ForTest(t, localmesos.Options{})
	s := schedule(t, m.Addr(), "words")
	s.launch("panic", "panic")
	wantText(t, s.WaitStates("panic", starting, failedResult), "the runner panicked: on purpose")
	s.launch("stateless", "stateless")
	wantText(t, s.WaitStates("stateless", starting, failedResult), "Result has no State")
	s.launch("report", "report")
	s.WaitStates("report", starting, running)
	if st := s.WaitStates("report", running); string(st.Data) != "half" {
		t.Errorf(`data of the progress update = %q, want "half"`, st.Data)
	}
	if st := s.WaitStates("report", finished); string(st.Data) != "all" {
		t.Errorf(`data of the final update = %q, want "all"`, st.Data)
	}
	s.launch("large", "large")
	wantText(t, s.WaitStates("large", starting, running, failedResult), "task status too large")
	s.launch("send", "send")
	if got := tasks.Next[scheduler.EventMessage](s.Framework); string(got.Data) != "hello from send" {
		t.Errorf(`framework message = %q, want "hello from send"`, got.Data)
	}
	for _, id := range []string{"1", "2", "3"} {
		s.launch(id, "wait")
		s.WaitStates(id, starting, running)
	}
	s.launch("4", "wait")
	wantText(t, s.WaitStates("4", failedResult), "the executor has reached its limit of 3 tasks")
	s.KillTask("2", time.Minute)
	wantText(t, s.WaitState("2", killed), "asked to end") // TASK_KILLING may come too late
}

// SHUTDOWN ends all tasks. When the executor exits with 0, the agent has their
// last updates.
func TestShutdownKillsAllTasksAndExitsCleanly(t *testing.T) {
	m := localmesos.ForTest(t, localmesos.Options{})
	s := schedule(t, m.Addr(), "words")
	s.info.ShutdownGracePeriod = &mesos.DurationInfo{Nanoseconds: int64(waitTimeout)}
	s.launch("a", "wait")
	s.WaitStates("a", starting, running)
	s.launch("b", "deaf", func(i *mesos.TaskInfo) {
		i.KillPolicy = &mesos.KillPolicy{GracePeriod: &mesos.DurationInfo{Nanoseconds: int64(100 * time.Millisecond)}}
	})
	s.WaitStates("b", starting, running)
	if err := s.Shutdown(context.Background(), "e", s.Agent); err != nil {
		t.Fatal(err)
	}
	wantText(t, s.WaitStates("a", killed), "asked to end")
	wantText(t, s.WaitStates("b", killed), "made to end")
	if f := s.Failure(); f.ExecutorID != "e" || f.Status == nil || *f.Status != 0 {
		t.Errorf("failure event = %+v, want executor e with exit status 0", f)
	}
}

// The agent is restarted repeatedly while calls are refused and responses and
// acknowledgements are lost. Still, every task ends, and every update reaches
// the scheduler.
func TestNothingIsLostWhenTheAgentRestarts(t *testing.T) {
	m := localmesos.ForTest(t, localmesos.Options{UpdateRetry: 50 * time.Millisecond, ExecutorReregistrationTimeout: waitTimeout})
	s := schedule(t, m.Addr(), "commands")
	s.launch("first", executor.Command{Shell: "sleep 1000"})
	s.WaitStates("first", starting, running)
	agent, gate := s.Agent, filepath.Join(t.TempDir(), "gate")
	n := 0 // under the lock of Mesos
	m.SetFaults(localmesos.Faults{
		ExecutorCall: func(c *execproto.Call) localmesos.Action {
			n++
			switch {
			case c.Type != execproto.Call_UPDATE:
				return localmesos.Pass
			case n%3 == 0:
				return localmesos.LoseAnswer
			case n%5 == 0:
				return localmesos.Refuse
			}
			return localmesos.Pass
		},
		ExecutorEvent: func(_ string, e *execproto.Event) localmesos.Action {
			if n++; e.Type == execproto.Event_ACKNOWLEDGED && n%2 == 0 {
				return localmesos.Drop
			}
			return localmesos.Pass
		},
	})
	for round := range 3 {
		id := fmt.Sprint("task-", round)
		s.launch(id, executor.Command{Shell: "while ! test -e " + gate + id + "; do sleep 0.01; done; exit " + fmt.Sprint(round)})
		s.WaitStates(id, starting, running)
		if err := m.StopAgent(agent); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(gate+id, nil, 0o600); err != nil { // it ends while the agent is down
			t.Fatal(err)
		}
		s.DropOffers()
		if err := m.StartAgent(agent); err != nil {
			t.Fatal(err)
		}
		want := finished
		if round > 0 {
			want = failedResult
		}
		wantText(t, s.WaitState(id, want), fmt.Sprintf("Command exited with status %d", round))
	}
	m.SetFaults(localmesos.Faults{})
	s.KillTask("first", time.Second)
	s.WaitState("first", killed)
}

// If the agent does not come back, the executor ends its tasks.
func TestTasksEndWhenTheAgentDoesNotReturn(t *testing.T) {
	m := localmesos.ForTest(t, localmesos.Options{RecoveryTimeout: 200 * time.Millisecond, ExecutorReregistrationTimeout: waitTimeout})
	s := schedule(t, m.Addr(), "commands")
	s.launch("a", executor.Command{Shell: "echo $$ > pid; exec sleep 1000"})
	s.WaitStates("a", starting, running)
	task := written(t, filepath.Join(m.Executors()[0].Sandbox, "tasks", "a", "pid"))
	if err := m.StopAgent(s.Agent); err != nil {
		t.Fatal(err)
	}
	gone(t, m.Executors()[0].PID)
	gone(t, task)
	if err := m.StartAgent(s.Agent); err != nil {
		t.Fatal(err)
	}
	s.WaitState("a", failedResult)
}

// written waits until a file contains a process id.
func written(t *testing.T, file string) (pid int) {
	t.Helper()
	testutil.WaitUntil(t, file, func() bool {
		line, _ := os.ReadFile(file)
		_, err := fmt.Sscanf(string(line), "%d\n", &pid)
		return err == nil
	})
	return pid
}

// gone waits until a process has ended or is a zombie.
func gone(t *testing.T, pid int) {
	t.Helper()
	testutil.WaitUntil(t, fmt.Sprint("the end of ", pid), func() bool { return !testutil.IsAlive(pid) })
}

func TestConfigIsChecked(t *testing.T) {
	good := agent.Config{FrameworkID: "f", ExecutorID: "e", AgentEndpoint: "127.0.0.1:1"}
	for name, c := range map[string]struct {
		cfg  executor.Config
		want error
	}{
		"no ids":         {executor.Config{}, agent.ErrConfig},
		"no endpoint":    {executor.Config{Mesos: agent.Config{FrameworkID: "f", ExecutorID: "e"}}, agent.ErrConfig},
		"negative grace": {executor.Config{Mesos: good, KillGrace: -1}, executor.ErrConfig},
		"too many tasks": {executor.Config{Mesos: good, MaxTasks: 5001}, executor.ErrConfig},
		"agent is away":  {executor.Config{Mesos: good}, agent.ErrAgentLost},
	} {
		if err := executor.Run(t.Context(), c.cfg, words{}); !errors.Is(err, c.want) {
			t.Errorf("%s: Run = %v, want %v", name, err, c.want)
		}
	}
}
