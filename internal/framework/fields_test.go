package framework_test

import (
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fill"
)

// The test starts from fsm.Status, because mesos.TaskStatus is recursive and cannot be filled.
func TestEveryFieldOfAStatusIsRecorded(t *testing.T) {
	want := fill.New[fsm.Status]()
	st := &mesos.TaskStatus{
		TaskID: mesos.TaskID{Value: want.TaskId}, State: new(mesos.TaskState(want.State)), Message: &want.Message,
		Source: new(mesos.TaskStatus_Source(want.Source)), Reason: new(mesos.TaskStatus_Reason(want.Reason)),
		AgentID: &mesos.AgentID{Value: want.AgentId}, ExecutorID: &mesos.ExecutorID{Value: want.ExecutorId},
		Timestamp: &want.Timestamp, UUID: want.Uuid, Healthy: &want.Healthy,
	}
	want.Result = nil // the session adds it; see Config.MaxResultBytes
	fill.Written(t, framework.StatusOf(st), "Result")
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
