package backend_test

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/backend/executor"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/replica"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/agent"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/mesostest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// restartable is a Mesos with one agent.
type restartable struct {
	addr                        string
	restartAgent, restartMaster func()
}

// onEachRestartable runs a test on mesostest and on the real Mesos, which is the reference.
func onEachRestartable(t *testing.T, test func(*testing.T, restartable)) {
	t.Parallel()
	t.Run("mesostest", func(t *testing.T) {
		m := mesostest.Start(t, mesostest.Options{})
		test(t, restartable{m.Addr(), func() { m.RestartAgent(m.Tasks()[0].AgentID) }, m.RestartMaster})
	})
	t.Run("real", func(t *testing.T) {
		m := realmesos.Require(t, realmesos.Options{Separate: true, Env: []string{"MESOS_ALLOCATION_INTERVAL=50ms"}})
		test(t, restartable{
			addr:          m.Addr(),
			restartAgent:  func() { assert.NoError(t, m.KillAgent(0)); assert.NoError(t, m.RestartAgent(t.Context(), 0)) },
			restartMaster: func() { m.KillMaster(); assert.NoError(t, m.RestartMaster(t.Context())) },
		})
	})
}

// config returns the configuration of a backend on a new log with one node.
func (m restartable) config(t *testing.T, conf map[string]string) backend.Config {
	state, quiet := fsm.New(), slog.New(slog.DiscardHandler)
	store, err := raftstore.Open(t.Context(), raftstore.Config{
		NodeID: "n1", DataDir: t.TempDir(), Peers: []raftstore.Peer{{ID: "n1", Addr: "n1"}}, Transport: &raftstore.MemNetwork{}, Logger: quiet,
	}, replica.Machine{State: state})
	assert.NoError(t, err)
	t.Cleanup(store.Crash)
	conf["spark.executor.memory"], conf["spark.executor.cores"], conf["spark.executor.instances"] = "64m", "1", "2"
	return backend.Config{
		State: state, Log: store, Master: m.addr, Logger: quiet, Context: backend.Context{AppName: "restarts", SparkHome: "/opt/spark", Conf: conf},
		Command: func(backend.ExecutorSpec) (*mesos.CommandInfo, error) {
			return &mesos.CommandInfo{Value: new("exec sleep 300")}, nil
		},
	}
}

// pool starts an application with two executors.
func pool(t *testing.T, cfg backend.Config) *backend.Coarse {
	app, err := backend.New(cfg)
	assert.NoError(t, err)
	t.Cleanup(app.Close)
	assert.NoError(t, app.Start(t.Context()))
	testutil.WaitUntil(t, "two executors", func() bool { return app.Status().Running == 2 })
	return app
}

func TestExecutorsSurviveRestartsOnEachMesos(t *testing.T) {
	onEachRestartable(t, func(t *testing.T, m restartable) {
		app := pool(t, m.config(t, map[string]string{}))
		for i, restart := range []func(){m.restartAgent, m.restartMaster} {
			restart()
			total := 3 + i // another executor proves that Mesos is back
			assert.NoError(t, app.RequestTotalExecutors(t.Context(), backend.Totals{Executors: total}))
			testutil.WaitUntil(t, "another executor", func() bool { return app.Status().Running == total })
			for _, e := range app.Executors()[:2] {
				if e.State != fsm.ExecutorRunning {
					t.Fatalf("executor %d is %s (%s), want it still running", e.Number, e.State, e.Reason)
				}
			}
		}
		assert.NoError(t, app.Stop(t.Context()))
	})
}

func TestARestartedAgentIsNotExcludedOnEachMesos(t *testing.T) {
	onEachRestartable(t, func(t *testing.T, m restartable) {
		cfg := m.config(t, map[string]string{"spark.mesos.executor.checkpoint": "false"})
		app := pool(t, cfg)
		replaced := func(launched int) {
			testutil.WaitUntil(t, "two replacements", func() bool { return len(app.Executors()) >= launched && app.Status().Running == 2 })
			if got := app.Status().Exclusions; len(got) > 0 {
				t.Errorf("exclusions = %v, want none", got)
			}
		}
		m.restartAgent()
		replaced(4)

		app.Close() // the next leader learns of the loss only by reconciliation
		m.restartAgent()
		app = pool(t, cfg)
		replaced(6)
		assert.NoError(t, app.Stop(t.Context()))
	})
}

// awaitFile runs tasks that finish once the file named in their data exists.
type awaitFile struct{}

func (awaitFile) Run(ctx context.Context, t *executor.Task) executor.Result {
	t.Running()
	for retry.Sleep(ctx, 10*time.Millisecond) {
		if _, err := os.Stat(string(t.Info.Data)); err == nil {
			return executor.Result{State: mesos.TASK_FINISHED, Data: []byte("found")}
		}
	}
	return executor.Result{State: mesos.TASK_KILLED}
}

func init() {
	if os.Getenv("AWAIT_FILE_EXECUTOR") == "" {
		return
	}
	cfg, err := agent.ConfigFromEnv(os.Getenv)
	if err == nil {
		err = executor.Run(context.Background(), executor.Config{Mesos: cfg}, awaitFile{})
	}
	if err != nil {
		panic(err)
	}
	os.Exit(0)
}

func TestAFineGrainedTaskSurvivesRestartsOnEachMesos(t *testing.T) {
	program, err := os.Executable()
	assert.NoError(t, err)
	onEachRestartable(t, func(t *testing.T, m restartable) {
		file := filepath.Join(t.TempDir(), "finish")
		tasks := &threeTasks{todo: []string{file}, results: make(chan string, 100)}
		cfg := m.config(t, map[string]string{"spark.mesos.executor.checkpoint": "true"})
		cfg.Scheduler = tasks
		cfg.Executor = func(backend.AgentExecutorSpec) (*mesos.ExecutorInfo, error) {
			return &mesos.ExecutorInfo{Command: &mesos.CommandInfo{Value: new("AWAIT_FILE_EXECUTOR=1 exec '" + program + "'")}}, nil
		}
		app, err := backend.NewFine(cfg)
		assert.NoError(t, err)
		defer app.Close()
		assert.NoError(t, app.Start(t.Context()))
		testutil.WaitUntil(t, "a running task", func() bool { return app.Status().Running == 1 })
		m.restartMaster()
		m.restartAgent()
		assert.NoError(t, os.WriteFile(file, nil, 0o600))
		testutil.WaitUntil(t, "the result", func() bool { return len(tasks.results) > 0 })
		if got := <-tasks.results; got != "found" {
			t.Errorf("result = %q, want found", got)
		}
		assert.NoError(t, app.Stop(t.Context()))
	})
}
