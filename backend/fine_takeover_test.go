package backend

import (
	"context"
	"os"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// Each agent starts one executor, and a second leader takes over both and their tasks. A real master also compares how
// each task names its executor.
func TestTasksOutliveTheLeaderOnEachMesos(t *testing.T) {
	t.Run("embedded", func(t *testing.T) {
		outlive(t, localmesos.ForTest(t, localmesos.Options{Agents: 2, AllocationInterval: 5 * time.Millisecond}).Addr())
	})
	t.Run("real", func(t *testing.T) {
		outlive(t, realmesos.Require(t, realmesos.Options{Agents: 2, Separate: true, Env: []string{"MESOS_ALLOCATION_INTERVAL=50ms"}}).Addr())
	})
}

func outlive(t *testing.T, master string) {
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	const n = 100
	work, state, notes := newJobs(t, n, "20ms"), fsm.New(), t.TempDir()
	log := &fake.Log{State: state}
	start := func() *Fine {
		cfg := Config{
			AppID: "app", State: state, Log: log, Master: master, Logger: testLogger(), Scheduler: &jobScheduler{jobs: work}, Executor: executorOfTests(t, notes),
			Context: Context{AppName: "app", SparkHome: "/path", Conf: props("spark.executor.memory", "64m",
				"spark.mesos.executor.memoryOverhead", "16", "spark.mesos.mesosExecutor.cores", "0.1")},
		}
		f, err := NewFine(cfg)
		if err != nil {
			t.Fatal(err)
		}
		if err := f.Start(ctx); err != nil {
			t.Fatal(err)
		}
		return f
	}
	some := func(least int) func() bool {
		return func() bool { return work.count() >= least }
	}
	first := start()
	testutil.WaitUntil(t, "the first results", some(n/4))
	first.Close()
	executors := len(first.Status().AgentExecutors)
	second := start()
	testutil.WaitUntil(t, "all jobs", some(n))
	if got := second.Status().AgentExecutors; len(got) < executors || len(got) > 2 {
		t.Errorf("the executors after the takeover: got %d, want %d to 2", len(got), executors)
	}
	if err := second.Stop(ctx); err != nil {
		t.Error(err)
	}
	// What the first leader launched at its end may not have reached Mesos: it is
	// lost, and done again as another task. But nothing is begun twice.
	done := work.count()
	begun, err := os.ReadDir(notes)
	assert.Equal(t, "the jobs that are done", done, n)
	assert.Equal(t, "the tasks that were begun", len(begun), n)
	assert.NoError(t, err)
}

// doubtfulMesos is a master that does not say who owns the framework.
type doubtfulMesos struct{ *fake.Mesos }

func (m doubtfulMesos) Run(ctx context.Context) error {
	busy := func(context.Context, string, string, []byte, any) error { return mesosapi.ErrUnanswered }
	if _, err := mesosapi.HookOf(ctx)(ctx, mesosapi.Master{Call: busy}); err != nil {
		return err
	}
	m.Subscribe()
	return m.Mesos.Run(ctx)
}

func TestALeaderThatMayNotBeTheOwnerLeavesUnknownExecutorsAlone(t *testing.T) {
	withTask(t, "after a failover", func(s *fineSuite) {
		s.restarted(func() {
			s.cfg.Log.(*fake.Log).Cluster = "self"
			s.cfg.Log.(*fake.Log).Clocked.Store(true)
			s.cfg.NewMesos = func(f scheduler.Framework, gate func(context.Context) error) (Mesos, error) {
				s.mesos = fake.NewMesos(f, gate)
				return doubtfulMesos{s.mesos}, nil
			}
		})
		o := offerOf("2", execMem, 4)
		o.ExecutorIDs = []mesos.ExecutorID{{Value: "s2"}}
		s.offer(o)
		s.refused("o2")
		assert.Equal(s.t, "held back", s.Status().HeldBack[framework.ReasonUnknown], 1)
		assert.Equal(s.t, "SHUTDOWNs", len(s.mesos.Calls("SHUTDOWN")), 0)
	})
}
