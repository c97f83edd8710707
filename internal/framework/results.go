package framework

import (
	"fmt"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// addResult implements Config.MaxResultBytes and Config.AwaitFailures. It reports whether the update may be committed: a task
// must not end in the log while Mesos has yet to send its result, or the reason for its failure.
func (s *Session) addResult(u update) (commit bool) {
	limit, st := s.engine.cfg.MaxResultBytes, u.received
	awaited := limit > 0 || s.engine.cfg.AwaitFailures && st.GetState() == mesos.TASK_FAILED
	switch {
	case !awaited || fsm.TaskState(st.GetState()).Alive() || s.engine.cfg.Record.Task(st.TaskID.Value).State == TaskEnded:
	case !IsConclusive(st.GetState(), st.UUID):
		s.calls.onStatus(st.TaskID.Value)
		s.ReconcileUntilConclusive(st.TaskID.Value, u.stored.AgentId)
		return false
	case limit == 0:
	case len(st.Data) > limit:
		u.stored.State = int32(mesos.TASK_FAILED)
		u.stored.Message = fmt.Sprintf("its result has %d bytes, but the limit is %d; store it elsewhere, and return its address", len(st.Data), limit)
	default:
		u.stored.Result = st.Data
	}
	return true
}
