package backend

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

func saying(reason mesos.TaskStatus_Reason, message string) func(*mesos.TaskStatus) {
	return func(st *mesos.TaskStatus) { st.Reason, st.Message = &reason, &message }
}

// launchedPool returns a pool whose only worker has just been launched.
func launchedPool(t *testing.T) (s *suite, task string) {
	s = suiteWith(t, func(c *Config) {
		withWorker(Worker{Args: []string{"/worker"}})(c)
		c.Log.(*fake.Log).Clocked.Store(true)
	})
	s.do(s.RequestTotalExecutors(t.Context(), Totals{Executors: 1}))
	s.offer(offerOf("1", 1000, 8))
	return s, s.launched("o1")[0].TaskID.Value
}

func TestARefusedLaunchIsExplained(t *testing.T) {
	s, task := launchedPool(t)
	s.mesos.Update(task, "s1", mesos.TASK_ERROR, saying(mesos.REASON_TASK_UNAUTHORIZED, "Not authorized to launch as user 'u'"))
	wantProblem(t, s.Status, "Not authorized to launch as user 'u'; check the ACLs")
}

func TestAnAgentsRefusalDoesNotRevealTheTask(t *testing.T) {
	s, task := launchedPool(t)
	dump := `Framework fw is not authorized to launch task name: "a 0" command { environment { value: "hunter2" } }`
	s.mesos.Update(task, "s1", mesos.TASK_ERROR, saying(mesos.REASON_TASK_UNAUTHORIZED, dump))
	wantProblem(t, s.Status, "is not authorized to launch task 0 on this agent; check")
}

func TestARefusedSubscriptionIsAProblem(t *testing.T) {
	s, _ := launchedPool(t)
	s.mesos.Stream <- scheduler.EventDisconnected{Err: mesosutil.ErrUnauthorized}
	wantProblem(t, s.Status, mesosutil.ErrUnauthorized.Error())
}

func TestAReconciliationDoesNotHideAReboot(t *testing.T) {
	s, task := launchedPool(t)
	s.mesos.Update(task, "s1", mesos.TASK_RUNNING)
	s.mesos.Update(task, "s1", mesos.TASK_FAILED, saying(mesos.REASON_RECONCILIATION, ""), func(st *mesos.TaskStatus) { st.UUID = nil })
	rebooted := saying(mesos.REASON_EXECUTOR_TERMINATED, "Abnormal executor termination: unknown container")
	s.mesos.Update(task, "s1", mesos.TASK_FAILED, rebooted)
	testutil.WaitUntil(t, "the end", func() bool { return s.Status().Live == 0 })
	assert.Equal(t, "state", s.Executors()[0].State, fsm.ExecutorLost)
}

func TestPropertiesThatDoNothingForAWorkerGetAWarning(t *testing.T) {
	for property, want := range map[string]string{
		"spark.mesos.rol":                "did you mean spark.mesos.role?",
		"spark.executor.instanses":       "did you mean spark.executor.instances?",
		"spark.executorEnv.A":            "set Worker.Env",
		"spark.task.resource.gpu.amount": "TaskDescription.GPUs",
		"spark.task.cpus":                "no effect in coarse-grained mode",
		"spark.executor.cores":           "because Worker.CPUs is set",
		"spark.mesos.role":               "",
		"spark.cores.max":                "",
	} {
		var out bytes.Buffer
		log := &fake.Log{State: fsm.New()}
		_, err := New(Config{
			State: log.State, Log: log, Master: "127.0.0.1:1", Logger: slog.New(slog.NewTextHandler(&out, nil)),
			Context: Context{AppName: "a", Conf: map[string]string{property: "1"}}, Worker: &Worker{Args: []string{"/worker"}, CPUs: 1},
		})
		if got := out.String(); err != nil || !strings.Contains(got, want) || strings.Count(got, "\n") != min(len(want), 1) {
			t.Errorf("%s: %v; the log is %q, want %q", property, err, got, want)
		}
	}
}
