package query

import (
	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// Status converts a task status to its API form, using Mesos' names. It returns nil for nil.
func Status(st *fsm.Status) *api.TaskStatus {
	if st == nil {
		return nil
	}
	out := &api.TaskStatus{
		State: mesos.TaskState(st.State).String(), Message: Redact(st.Message), AgentID: st.AgentId,
	}
	const year10000 = 253402300800 // JSON timestamps cannot represent it
	if st.Timestamp > 0 && st.Timestamp < year10000 {
		out.At = OptionalTime(int64(st.Timestamp * 1000))
	}
	if st.HasSource {
		out.Source = mesos.TaskStatus_Source(st.Source).String()
	}
	if st.HasReason {
		out.Reason = mesos.TaskStatus_Reason(st.Reason).String()
	}
	if st.HasHealthy {
		out.Healthy = new(st.Healthy)
	}
	return out
}
