package backend

import (
	"errors"
	"math"
	"strings"
	"testing"
	"testing/synctest"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/wait"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

func withWorker(p Worker) func(*Config) {
	return func(c *Config) { c.Context, c.Worker = Context{AppName: "a", User: "u"}, &p }
}

func wantProblem(t *testing.T, status func() Status, text string) {
	t.Helper()
	wait.Until(t, "a problem with "+text, func() bool {
		err := status().Problem
		return err != nil && strings.Contains(err.Error(), text)
	})
}

func TestACustomCommandNeedsNoSparkHome(t *testing.T) {
	s := suiteWith(t, func(c *Config) {
		c.Context = Context{AppName: "a", User: "u"}
		c.Command = func(ExecutorSpec) (*mesos.CommandInfo, error) { return &mesos.CommandInfo{Value: new("work")}, nil }
	})
	s.offer(offerOf("1", execMem, 1))
	assert.Equal(t, "command", commandOf(s.launched("o1")[0]), "work")
}

func TestAPoolRunsAWorkerAndExplainsItsFailures(t *testing.T) {
	s := suiteWith(t, withWorker(Worker{Args: []string{"/worker", "a $b"}, MemoryMiB: 64}))
	assert.Equal(t, "initial total", s.Status().Totals[0].Total, 0)
	s.do(s.RequestTotalExecutors(t.Context(), Totals{Executors: 2}))
	s.offer(offerOf("1", 1000, 8))
	for _, task := range s.launched("o1") {
		assert.Equal(t, "size", roomIn(task.Resources), Room{Cores: 1, MemMiB: 64})
		assert.Equal(t, "arguments", strings.Join(task.Command.Arguments, "|"), "/worker|a $b")
		id, _ := variable(task.Command, "EXECUTOR_ID")
		assert.Equal(t, "EXECUTOR_ID", id, task.TaskID.Value)
		s.mesos.Update(id, "s1", mesos.TASK_FAILED, func(st *mesos.TaskStatus) { st.Message = new("not found") })
	}
	s.called("ACKNOWLEDGE", 2)
	again := offerOf("1", 1000, 8)
	again.ID.Value = "again"
	s.offer(again)
	wantProblem(t, s.Status, "not found; check that /worker can run")
}

func TestAnInvalidWorkerIsRefused(t *testing.T) {
	args := []string{"/worker"}
	for field, programs := range map[string][]Worker{
		"Args":      {{}, {Args: []string{""}}, {Args: []string{"a", "\x00"}}},
		"CPUs":      {{Args: args, CPUs: -1}, {Args: args, CPUs: 0.5}, {Args: args, CPUs: math.NaN()}},
		"MemoryMiB": {{Args: args, MemoryMiB: -1}},
		"Env":       {{Args: args, Env: map[string]string{"a=b": ""}}},
	} {
		for _, p := range programs {
			_, err := New(new(suite).config(withWorker(p), nil))
			if bad, is := errors.AsType[*InvalidError](err); !is || bad.Key != "Worker."+field {
				t.Errorf("New with %+v = %v, want an error about %s", p, err, field)
			}
		}
	}
}

func TestTasksTakeTheMemoryThatTheExecutorLeaves(t *testing.T) {
	s := newFineSuite(t, withWorker(Worker{Args: []string{"/worker"}}))
	for id, mem := range []int64{600, 401, -1, 400} {
		s.give(TaskDescription{ID: int64(id), ExecutorID: "s1", MemoryMiB: mem})
	}
	o := offerOf("1", 1128, 8)
	o.Attributes = []mesos.Attribute{
		{Name: "rack", Type: mesos.TEXT, Text: &mesos.Value_Text{Value: "a:1"}}, {Name: "disks", Type: mesos.SCALAR, Scalar: &mesos.Value_Scalar{Value: 2}},
	}
	s.offer(o)
	tasks := s.launched("o1")
	assert.Equal(t, "executor", roomIn(tasks[0].Executor.Resources), Room{Cores: 0.1, MemMiB: 128})
	assert.Equal(t, "memory of the first task", sum(tasks[0], "mem"), 600)
	assert.Equal(t, "memory of the last task", sum(tasks[len(tasks)-1], "mem"), 400)
	s.tasks.note(func() {
		assert.Equal(t, "refused tasks", len(s.tasks.refused), 2)
		shown := s.tasks.offers[0][0]
		assert.Equal(t, "offered memory", shown.MemoryMiB, 1000)
		for name, want := range map[string]string{"rack": "a:1", "disks": "2", "disk": ""} {
			assert.Equal(t, name, shown.Attribute(name), want)
		}
	})
}

func TestTaskMemoryIsRefusedUntilAllMembersKnowIt(t *testing.T) {
	s := newFineSuite(t, func(c *Config) { c.Log.(*fake.Log).Version.Store(commandset.TaskMemorySince - 1) })
	s.give(TaskDescription{ID: 0, ExecutorID: "s1", MemoryMiB: 1})
	assert.Equal(t, "first launched task", s.run(1, "1").TaskID.Value, "1")
	s.tasks.note(func() { assert.Equal(t, "refused tasks", len(s.tasks.refused), 1) })
}

func TestAnExecutorThatCannotStartIsAProblemUntilOneDoes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFineSuite(t, withWorker(Worker{Args: []string{"/worker"}}))
		s.offer(offerOf("9", 100, 8))
		wantProblem(t, s.Status, "need 1.1 CPUs and 128 MiB")
		s.run(0, "1")
		s.status(0, "1", mesos.TASK_FAILED, because(mesos.REASON_EXECUTOR_TERMINATED))
		wantProblem(t, s.Status, "check that /worker can run")
		s.run(1, "1")
		wantProblem(t, s.Status, "on hosts1")
		s.status(1, "1", mesos.TASK_STARTING)
		s.status(1, "1", mesos.TASK_FAILED, because(mesos.REASON_EXECUTOR_TERMINATED))
		s.ended(1, mesosutil.TaskFailed)
		synctest.Wait()
		assert.Equal(t, "problem", s.Status().Problem, nil)
	})
}
