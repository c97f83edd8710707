package backend

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

func withWorker(p Worker) func(*Config) {
	return func(c *Config) { c.Context, c.Worker = Context{AppName: "a", User: "u"}, &p }
}

func wantProblem(t *testing.T, status func() Status, text string) {
	t.Helper()
	testutil.WaitUntil(t, "a problem with "+text, func() bool {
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
		"Args":       {{}, {Args: []string{""}}, {Args: []string{"a", "\x00"}}},
		"CPUs":       {{Args: args, CPUs: -1}, {Args: args, CPUs: 0.5}, {Args: args, CPUs: math.NaN()}, {Args: args, CPUs: 1 << 31}},
		"MaxBackoff": {{Args: args, MaxBackoff: time.Second - 1}, {Args: args, MaxBackoff: 24*time.Hour + 1}},
		"MemoryMiB":  {{Args: args, MemoryMiB: -1}, {Args: args, MemoryMiB: 1 << 31}},
		"Env": {
			{Args: args, Env: map[string]string{"a=b": ""}}, {Args: args, Env: map[string]string{"": "a"}},
			{Args: args, Env: map[string]string{"a": "\x00"}},
		},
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

func TestAConfigurationWithConflictingOrMissingPartsIsRefused(t *testing.T) {
	for _, c := range []struct {
		change func(*Config)
		want   string
	}{
		{func(c *Config) { c.Command = new(Settings).Command }, "cannot be combined"},
		{func(c *Config) { c.Executor = new(Settings).AgentExecutor }, "cannot be combined"},
		{func(c *Config) { c.Worker.MaxBackoff = time.Minute }, "only in coarse-grained mode"},
		{func(c *Config) { c.State = nil }, "Config.State"},
		{func(c *Config) { c.Context.Conf = props("spark.task.cpus", "3000000000") }, "spark.task.cpus"},
		{func(c *Config) { c.Context.Conf = props("spark.mesos.mesosExecutor.cores", "3000000000") }, "mesosExecutor.cores"},
	} {
		cfg := new(suite).config(withWorker(Worker{Args: []string{"/worker"}}), nil)
		cfg.Scheduler = new(fakeTasks)
		c.change(&cfg)
		_, err := NewFine(cfg)
		assert.ErrorContains(t, err, c.want)
	}
}

func TestAWorkersFieldsOverridePropertiesWhichOverrideDefaults(t *testing.T) {
	conf := props(pairs("spark.executor.cores=3 spark.executor.memory=300m spark.mesos.executor.memoryOverhead=30 " +
		"spark.executor.instances=5")...)
	for w, want := range map[*Worker]string{{}: "3 330 5", {CPUs: 2, MemoryMiB: 64}: "2 64 5"} {
		s := assert.Must(readSettings(Context{AppName: "a", Conf: w.properties(conf, coarseGrained)}, coarseGrained))
		assert.Equal(t, "cores, memory and total", fmt.Sprint(s.executorCores, s.MemoryMiB, s.InitialTotal), want)
	}
	w := Worker{CPUs: 1, MemoryMiB: 1, MaxBackoff: time.Second}
	for name, field := range map[string]string{
		"spark.mesos.mesosExecutor.cores": "Worker.CPUs", "spark.executor.memory": "Worker.MemoryMiB",
		"spark.mesos.executor.memoryOverhead": "Worker.MemoryMiB", "spark.excludeOnFailure.timeout": "Worker.MaxBackoff",
	} {
		assert.Contains(t, w.reasonIgnored(name, coarseGrained), field)
		assert.NotContains(t, new(Worker).reasonIgnored(name, coarseGrained), field+" is set")
	}
}

func TestOnlyADownloadedWorkerIsMadeExecutable(t *testing.T) {
	const image = " spark.mesos.executor.docker.image=i"
	for _, c := range []struct{ program, conf, want string }{
		{"w", "http://h/w", "./w [w a] true"},
		{"./w", "http://h/w", "./w [./w a] true"},
		{"w", "http://h/data", "w [w a] false"},
		{"w", "/opt/w", "w [w a] false"},
		{"w", "file:///opt/w", "w [w a] false"},
		{"/box/w", "http://h/w", "/box/w [/box/w a] false"},
		{"/box/w", "http://h/w spark.mesos.containerizer=mesos" + image, "/box/w [/box/w a] true"},
		{"/w", "/data spark.mesos.containerizer=docker" + image, "/w [a] false"},
	} {
		w := Worker{Args: []string{c.program, "a"}}
		build, _, err := w.builders(settingsOf(t, nil, pairs("spark.mesos.uris="+c.conf)...))
		assert.NoError(t, err)
		got := assert.Must(build(ExecutorSpec{}))
		assert.Equal(t, c.program+" with "+c.conf, fmt.Sprint(got.GetValue(), " ", got.Arguments, got.URIs[0].GetExecutable()), c.want)
	}
}

func TestAWorkersBackoffIsAProblemUntilAnotherAgentTakesOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := suiteWith(t, func(c *Config) {
			withWorker(Worker{Args: []string{"/worker"}, MaxBackoff: time.Minute})(c)
			c.Log.(*fake.Log).Clocked.Store(true)
		})
		s.do(s.RequestTotalExecutors(t.Context(), Totals{Executors: 1}))
		fail := func(task, agent string) {
			s.mesos.Update(task, agent, mesos.TASK_FAILED, func(st *mesos.TaskStatus) { st.Message = new("exited with status 1") })
			pass(100 * time.Millisecond)
		}
		s.offer(offerOf("1", 128, 1))
		s.launched("o1")
		fail("0", "s1")
		assert.ErrorContains(t, s.Status().Problem, "the next worker on hosts1 starts in 1s, because worker 0 ended there")
		s.offer(offerOf("2", 128, 1))
		s.launched("o2")
		assert.Equal(t, "the problem once another worker is launched", s.Status().Problem, nil)
		fail("1", "s2")
		pass(time.Second)
		assert.Equal(t, "the problem after the backoff", s.Status().Problem, nil)
	})
}

func TestAWorkersStatusSaysThatItsFrameworkHasEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := suiteWith(t, withWorker(Worker{Args: []string{"/worker"}}))
		assert.ErrorContains(t, s.Start(t.Context()), "already been called")
		s.mesos.End <- scheduler.ErrFrameworkRemoved
		pass(time.Second)
		assert.ErrorIs(t, "the problem after the removal", s.Status().Problem, ErrFrameworkRemoved)
		a, _ := s.current()
		assert.Equal(t, "the state for a launcher", launcherState(a), LauncherFailed)
		s.do(s.Stop(t.Context()))
		assert.ErrorIs(t, "the problem after Stop", s.Status().Problem, ErrStopped)
	})
}

func TestTheLatestFailedStartIsAProblemUntilItIsOldAndAnotherExecutorWorks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFineSuite(t, nil)
		for id, agent := range []string{"1", "2"} {
			pass(10 * time.Millisecond) // so that the failures have different times
			s.run(int64(id), agent)
			s.status(int64(id), agent, mesos.TASK_FAILED, because(mesos.REASON_EXECUTOR_TERMINATED))
		}
		pass(2 * time.Minute)
		assert.ErrorContains(t, s.Status().Problem, "the executor on hosts2 ended before it started a task")
		assert.ErrorContains(t, s.Status().Problem, "check that its command can run")
		s.setProblem(errNoneChosen)
		assert.ErrorContains(t, s.Status().Problem, "hosts2")
		s.run(2, "3")
		s.status(2, "3", mesos.TASK_RUNNING)
		pass(time.Second)
		assert.Equal(t, "the problem while another executor works", s.Status().Problem, nil)
		s.status(2, "3", mesos.TASK_FINISHED)
		s.mesos.Stream <- scheduler.EventFailure{AgentID: "s3"}
		pass(time.Second)
		s.run(3, "3")
		assert.ErrorContains(t, s.Status().Problem, "hosts2")
	})
}

func TestARefusedLaunchIsAProblemOnlyForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := suiteWith(t, func(c *Config) { c.Log.(*fake.Log).Clocked.Store(true) })
		s.offer(offerOf("1", execMem, 1))
		s.launched("o1")
		s.mesos.Update("0", "s1", mesos.TASK_ERROR, because(mesos.REASON_TASK_UNAUTHORIZED))
		pass(time.Second)
		assert.ErrorContains(t, s.Status().Problem, "mesos refused the launch on hosts1")
		pass(time.Hour)
		assert.Equal(t, "the problem an hour later", s.Status().Problem, nil)
	})
}
