package zkmigrate

import (
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/importapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func TestEveryFieldOfAStatusIsImported(t *testing.T) {
	testutil.KeepsEveryField(t, func(s *importapi.Status) *importapi.Status {
		return statusOf(&mesos.TaskStatus{
			State: new(mesos.TaskState(s.State)), Message: &s.Message, Timestamp: &s.Timestamp, UUID: s.UUID,
			Source: new(mesos.TaskStatus_Source(*s.Source)), Reason: new(mesos.TaskStatus_Reason(*s.Reason)),
			AgentID: &mesos.AgentID{Value: s.AgentID}, ExecutorID: &mesos.ExecutorID{Value: s.ExecutorID},
		})
	}, "")
}
