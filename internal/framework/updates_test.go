package framework_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func withResult(size int) func(*mesos.TaskStatus) {
	return func(st *mesos.TaskStatus) { st.Data = make([]byte, size) }
}

// The master's response has no result, and the agent may die before it resends its own update.
func TestATaskStaysLiveAndIsReconciledUntilItsResultArrives(t *testing.T) {
	for _, end := range []mesos.TaskState{mesos.TASK_FINISHED, mesos.TASK_FAILED, mesos.TASK_KILLED} {
		run(t, func(r *rig) { r.cfg.MaxResultBytes = 10 }, func(r *rig) {
			m, task := r.subscribe(), r.launch(0)
			m.Update(task, "agent", end, func(st *mesos.TaskStatus) { st.UUID = nil })
			pass(5 * time.Second)
			if r.cfg.Record.Task(task).State != framework.TaskLive {
				t.Errorf("%s: the task has ended without its result", end)
			}
			m.Update(task, "agent", end, withResult(10))
			pass(time.Minute)
			r.want("asked", r.seconds("RECONCILE", task), "[0 1 3]")
		})
	}
}

func TestResultsStayWithinTheLimitOfALogEntry(t *testing.T) {
	const limit = 300 << 10
	run(t, func(r *rig) {
		r.cfg.MaxResultBytes = limit
		r.cfg.Log = fake.Limited{Log: r.log, MaxBytes: 1 << 20}
	}, func(r *rig) {
		sizes := []int{limit, limit, limit, limit, limit + 1}
		for i := range sizes {
			r.launch(uint64(i))
		}
		r.slowLog()
		m := r.subscribe()
		for i, size := range sizes {
			m.Update(fmt.Sprint(i), "agent", mesos.TASK_FINISHED, withResult(size))
		}
		pass(time.Second)
		for i, size := range sizes {
			want := fsm.ExecutorFinished
			if size > limit {
				want = fsm.ExecutorFailed
			}
			if e, _ := r.state.Executor(app, fmt.Sprint(i)); e.State != want {
				t.Errorf("a task with a result of %d bytes is %s, want %s", size, e.State, want)
			}
		}
	})
}

func TestAllStatusesBehindASlowCheckAreRecordedWhenItEnds(t *testing.T) {
	run(t, func(r *rig) {
		r.cfg.CheckStatus = func(st *fsm.Status) func(context.Context) {
			if string(st.Uuid) != "0" {
				return nil
			}
			return func(context.Context) { time.Sleep(time.Second) }
		}
	}, func(r *rig) {
		const n = 300 // more than one step commits
		m := r.subscribe()
		for i := range n {
			m.Update("7", "agent", mesos.TASK_FAILED, func(st *mesos.TaskStatus) { st.UUID = fmt.Append(nil, i) })
		}
		pass(2 * time.Second)
		if got := len(m.Calls("ACKNOWLEDGE")); got != n {
			t.Errorf("%d statuses were acknowledged, want %d", got, n)
		}
	})
}

// refusedStatuses is a record whose statuses the state refuses.
type refusedStatuses struct{ appRecord }

func (refusedStatuses) StatusCommand([]*fsm.Status) (fsmpb.Number, proto.Message) {
	return fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: "none"}
}

func TestARefusedStatusIsNotAcknowledged(t *testing.T) {
	run(t, func(r *rig) { r.cfg.Record = refusedStatuses{appRecord{r.state}} }, func(r *rig) {
		r.subscribe().Update("0", "agent", mesos.TASK_FINISHED)
		pass(time.Second)
		r.want("acknowledged", r.seconds("ACKNOWLEDGE", "0"), "[]")
	})
}

// The test starts from fsm.Status, because mesos.TaskStatus is recursive and cannot be filled.
func TestEveryFieldOfAStatusIsRecorded(t *testing.T) {
	want := testutil.Filled[fsm.Status]()
	st := &mesos.TaskStatus{
		TaskID: mesos.TaskID{Value: want.TaskId}, State: new(mesos.TaskState(want.State)), Message: &want.Message,
		Source: new(mesos.TaskStatus_Source(want.Source)), Reason: new(mesos.TaskStatus_Reason(want.Reason)),
		AgentID: &mesos.AgentID{Value: want.AgentId}, ExecutorID: &mesos.ExecutorID{Value: want.ExecutorId},
		Timestamp: &want.Timestamp, UUID: want.Uuid, Healthy: &want.Healthy,
	}
	want.Result = nil // the session adds it; see Config.MaxResultBytes
	testutil.WritesEveryField(t, framework.StatusOf(st), "Result")
	for _, omit := range []func(){
		func() {},
		func() { want.Healthy = false },
		func() { st.Healthy, want.HasHealthy = nil, false },
		func() { st.Source, want.HasSource, want.Source = nil, false, 0 },
		func() { st.Reason, want.HasReason, want.Reason = nil, false, 0 },
	} {
		omit()
		if got := framework.StatusOf(st); !proto.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	}
}

func TestABatchHasItsFirstItemHoweverLarge(t *testing.T) {
	size := func(st *fsm.Status) int { return len(st.Uuid) }
	large := &fsm.Status{Uuid: make([]byte, framework.MaxBatchBytes+1)}
	assert.Equal(t, "the length", framework.BatchLen([]*fsm.Status{large, {}}, 10, size), 1)
}

func TestACheckDelaysOnlyTheStatusesOfItsTask(t *testing.T) {
	run(t, func(r *rig) {
		r.cfg.CheckStatus = func(st *fsm.Status) func(context.Context) {
			if st.State != int32(mesos.TASK_STARTING) {
				return nil
			}
			return func(context.Context) { time.Sleep(time.Second) }
		}
	}, func(r *rig) {
		m := r.subscribe()
		m.Update(r.launch(0), "agent", mesos.TASK_STARTING)
		m.Update("0", "agent", mesos.TASK_RUNNING)
		m.Update(r.launch(1), "agent", mesos.TASK_RUNNING)
		pass(2 * time.Second)
		m.Update("0", "agent", mesos.TASK_FINISHED)
		pass(time.Second)
		r.want("acknowledged the checked task", r.seconds("ACKNOWLEDGE", "0"), "[1 1 2]")
		r.want("acknowledged the other task", r.seconds("ACKNOWLEDGE", "1"), "[0]")
	})
}

func TestEachStatusInABatchGetsItsOwnResult(t *testing.T) {
	run(t, func(r *rig) { r.launch(0) }, func(r *rig) {
		m := <-r.sessions
		r.slowLog()
		m.Subscribe()
		m.Update("0", "agent", mesos.TASK_RUNNING)
		m.Update("77", "agent", mesos.TASK_RUNNING)
		pass(500 * time.Millisecond)
		r.want("killed the known task", r.seconds("KILL", "0"), "[]")
		r.want("killed the unknown task", r.seconds("KILL", "77"), "[0]")
	})
}

// redactedStatuses is a record that removes a secret from the messages of statuses.
type redactedStatuses struct{ appRecord }

func (r redactedStatuses) StatusCommand(all []*fsm.Status) (fsmpb.Number, proto.Message) {
	for i, st := range all {
		all[i] = proto.CloneOf(st)
		all[i].Message = strings.ReplaceAll(st.Message, "hunter2", "***")
	}
	return r.appRecord.StatusCommand(all)
}

func TestTheMessageOfAStatusIsLoggedAsTheRecordHasRedactedIt(t *testing.T) {
	var log testutil.LogBuffer
	run(t, func(r *rig) {
		r.cfg.Record, r.cfg.Logger = redactedStatuses{appRecord{r.state}}, slog.New(slog.NewTextHandler(&log, nil))
	}, func(r *rig) {
		r.subscribe().Update(r.launch(0), "agent", mesos.TASK_FAILED, func(st *mesos.TaskStatus) {
			st.Message = new("Failed to fetch /hunter2/a.jar")
		})
		pass(time.Second)
	})
	assert.Contains(t, log.String(), "Failed to fetch /***/a.jar")
	assert.NotContains(t, log.String(), "hunter2")
}
