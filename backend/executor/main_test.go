package executor_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"go.uber.org/goleak"

	"github.com/ha-dispatcher/ha-dispatcher/backend/executor"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/tasks"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/agent"
)

// runnerEnv makes this test program an executor with the named Runner.
const runnerEnv = "HA_DISPATCHER_TEST_RUNNER"

func TestMain(m *testing.M) {
	if kind := os.Getenv(runnerEnv); kind != "" {
		os.Exit(runExecutor(kind))
	}
	goleak.VerifyTestMain(m)
}

func runExecutor(kind string) int {
	cfg, err := agent.ConfigFromEnv(os.Getenv)
	if err == nil {
		runners := map[string]executor.Runner{"commands": executor.Commands{Dir: cfg.Sandbox}, "words": words{}}
		cfg.SubscriptionBackoffMax, cfg.RetryInterval = 10*time.Millisecond, 100*time.Millisecond
		err = executor.Run(context.Background(), executor.Config{
			Mesos: cfg, MaxTasks: 3, Logger: slog.New(slog.NewTextHandler(os.Stderr, nil))}, runners[kind])
	}
	switch {
	case err == nil:
		return 0
	case errors.Is(err, agent.ErrAgentLost):
		return 5
	}
	fmt.Fprintln(os.Stderr, err)
	return 1
}

// words is a Runner for tasks whose data is one word, which selects the
// behaviour.
type words struct{}

func (words) Run(ctx context.Context, t *executor.Task) executor.Result {
	switch string(t.Info.Data) {
	case "panic":
		panic("on purpose")
	case "stateless":
		return executor.Result{Data: []byte("all")}
	case "report":
		t.Report([]byte("half"))
		return executor.Result{State: mesos.TASK_FINISHED, Data: []byte("all")}
	case "large":
		t.Running()
		return executor.Result{State: mesos.TASK_FINISHED, Data: make([]byte, agent.MaxStatusBytes+1)}
	case "send":
		t.Running()
		if err := t.Send(ctx, []byte("hello from "+t.ID())); err != nil {
			return executor.Result{State: mesos.TASK_FAILED, Message: err.Error()}
		}
		return executor.Result{State: mesos.TASK_FINISHED}
	case "wait":
		t.Running()
		<-ctx.Done()
		return executor.Result{State: mesos.TASK_FINISHED, Message: "asked to end"}
	case "deaf":
		t.Running()
		<-t.Overdue()
		return executor.Result{State: mesos.TASK_FINISHED, Message: "made to end"}
	}
	return executor.Result{State: mesos.TASK_FAILED, Message: "what is " + string(t.Info.Data)}
}

const waitTimeout = time.Minute // reached only if something is wrong

// testFramework runs tasks on an executor that is this test's program.
type testFramework struct {
	*tasks.Framework
	info *mesos.ExecutorInfo
}

func schedule(t *testing.T, addr, runner string) *testFramework {
	t.Helper()
	return &testFramework{tasks.Subscribe(t, addr), tasks.Executor("e", os.Args[:1], runnerEnv, runner)}
}

// launch runs a task with this data: a word or a command.
func (s *testFramework) launch(id string, data any, change ...func(*mesos.TaskInfo)) {
	task := mesos.TaskInfo{Executor: s.info}
	if word, is := data.(string); is {
		task.Data = []byte(word)
	} else {
		task.Data = assert.Must(json.Marshal(data))
	}
	for _, f := range change {
		f(&task)
	}
	s.Launch(id, task)
}

func wantText(t *testing.T, st mesos.TaskStatus, text string) {
	t.Helper()
	if !strings.Contains(st.GetMessage(), text) {
		t.Errorf("message %q, want %q", st.GetMessage(), text)
	}
}
