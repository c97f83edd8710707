package backendtest_test

import (
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"strconv"
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/backend/backendtest"
	"github.com/ha-dispatcher/ha-dispatcher/backend/executor"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/agent"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/mesostest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// ledger records every event of its tasks, and repeats the lost ones.
type ledger struct {
	Waiting  []string
	Events   []backend.TaskEvent // without results
	Results  map[string]int      // their total size, by key
	Canceled []int64
}

type entry struct {
	Add    []string
	Cancel []int64
	Task   *backend.TaskEvent
}

type ledgerCluster = storetest.Cluster[*backend.Framework[ledger, entry, bool]]

var errUnwanted = errors.New("no longer wanted")

func (l *ledger) apply(e entry) (bool, error) {
	l.Waiting, l.Canceled = append(l.Waiting, e.Add...), append(l.Canceled, e.Cancel...)
	if e.Task == nil {
		return true, nil
	}
	t := *e.Task
	l.Waiting = slices.DeleteFunc(l.Waiting, func(key string) bool { return key == t.Key })
	switch {
	case t.Key == "refused":
		return false, errUnwanted
	case t.State == mesosutil.TaskLost:
		l.Waiting = append(l.Waiting, t.Key)
	case t.State != mesosutil.TaskLaunching:
		if l.Results == nil {
			l.Results = map[string]int{}
		}
		l.Results[t.Key] += len(t.Result)
	}
	t.Result = nil
	l.Events = append(l.Events, t)
	return true, nil
}

var ledgerProgram = backend.Program[ledger, entry, bool]{
	Apply:    (*ledger).apply,
	OnTask:   func(t backend.TaskEvent) entry { return entry{Task: &t} },
	HasTasks: func(l *ledger) bool { return len(l.Waiting) > 0 },
	Kill:     func(l *ledger) []int64 { return l.Canceled },
	Schedule: func(l *ledger, offers []backend.WorkerOffer) (tasks []backend.TaskDescription) {
		for _, key := range l.Waiting[:min(len(l.Waiting), offers[0].Cores)] {
			tasks = append(tasks, backend.TaskDescription{Key: key, ExecutorID: offers[0].ExecutorID})
		}
		return tasks
	},
}

// sizer returns as many bytes as a task's name says. Other tasks run until they are killed.
type sizer struct{}

func (sizer) Run(ctx context.Context, t *executor.Task) executor.Result {
	if n, err := strconv.Atoi(t.Info.Name); err == nil {
		return executor.Result{State: mesos.TASK_FINISHED, Data: make([]byte, n)}
	}
	t.Running()
	<-ctx.Done()
	return executor.Result{State: mesos.TASK_KILLED}
}

func init() {
	if os.Getenv("LEDGER_WORKER") == "" {
		return
	}
	cfg, err := agent.ConfigFromEnv(os.Getenv)
	var runner executor.Runner = sizer{}
	if os.Getenv("LEDGER_WORKER") == "commands" {
		runner = executor.Commands{Dir: cfg.Sandbox, MaxOutput: 100}
	}
	if err != nil || executor.Run(context.Background(), executor.Config{Mesos: cfg}, runner) != nil {
		os.Exit(1)
	}
	os.Exit(0)
}

func ledgerConfig() backend.Config {
	self, _ := os.Executable()
	return backend.Config{
		Context: backend.Context{AppName: "ledger"},
		Worker:  &backend.Worker{Args: []string{self}, Env: map[string]string{"LEDGER_WORKER": "1"}},
	}
}

func startLedger(t *testing.T, cfg backend.Config, opts storetest.Options) (*mesostest.Mesos, *ledgerCluster) {
	t.Helper()
	m := mesostest.Start(t, mesostest.Options{Resources: "cpus:33;mem:1024", VirtualTime: true})
	m.SimulateExecutors(func(ctx context.Context, cfg agent.Config) error {
		return executor.Run(ctx, executor.Config{Mesos: cfg}, sizer{})
	})
	opts.ErrorsWithChanges = []error{errUnwanted} // a refused task no longer waits
	return m, backendtest.Replicate(t, m, cfg, ledgerProgram, opts)
}

func enter(t *testing.T, c *ledgerCluster, e entry) {
	t.Helper()
	if _, err := c.Leader().Inside().Do(c.Ctx(), e); err != nil {
		t.Fatal(err)
	}
}

// awaitLedger returns a copy of the ledger once it fulfills a condition.
func awaitLedger(t *testing.T, c *ledgerCluster, fulfilled func(*ledger) bool) (out ledger) {
	t.Helper()
	err := c.Leader().Inside().Wait(c.Ctx(), func(l *ledger) bool {
		out = ledger{Events: slices.Clone(l.Events), Results: maps.Clone(l.Results)}
		return fulfilled(l)
	})
	if err != nil {
		t.Fatalf("%v; the ledger is %+v", err, out)
	}
	return out
}

// wantResults waits for the tasks with these keys, and checks that each has one launch, one end and one result.
func wantResults(t *testing.T, c *ledgerCluster, keys ...string) {
	t.Helper()
	l := awaitLedger(t, c, func(l *ledger) bool { return len(l.Results) >= len(keys) })
	for _, key := range keys {
		if got := strconv.Itoa(l.Results[key]); got != key {
			t.Errorf("the results of task %s have %s bytes, want %[1]s", key, got)
		}
	}
	states := map[int64][]mesosutil.SparkTaskState{}
	for _, e := range l.Events {
		states[e.ID] = append(states[e.ID], e.State)
	}
	for id, got := range states {
		if len(got) != 2 || got[0] != mesosutil.TaskLaunching || !got[1].Finished() {
			t.Errorf("task %d had the events %v, want its launch and its end", id, got)
		}
	}
}
