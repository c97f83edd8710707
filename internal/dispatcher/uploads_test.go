package dispatcher_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
)

func TestAFailedFetchIsRepeatedFiveTimesWithOtherNodes(t *testing.T) {
	onStage(t, bootstrapping(nil), func(t *testing.T, s *stage, m *fake.Mesos) {
		s.members("n1", "n2")
		s.announce("n1", "A")
		s.announce("n2", "A")
		sum := strings.Repeat("a", 64)
		add := &fsmpb.AddFile{File: &fsmpb.File{Sha256: sum}}
		_, err := propose.WithRetry(t.Context(), s.log, fsmpb.NumberAddFile, propose.Stamp(time.Now(), "", ""), add)
		assert.NoError(t, err)
		id, previous := s.submit(props{"spark.files": "upload://" + sum + "/run"}), ""
		reasons := []mesos.TaskStatus_Reason{mesos.REASON_CONTAINER_LAUNCH_FAILED, mesos.REASON_EXECUTOR_REGISTRATION_TIMEOUT}
		for n := range 6 {
			s.in(id, fsm.DriverQueued)
			time.Sleep(10 * time.Second) // longer than any back-off
			offers(m, fmt.Sprint("offer-", n))
			task := s.want(m, "ACCEPT").Tasks[0]
			node, _, _ := strings.Cut(task.Command.URIs[1].Value, "/v1/") // after the application
			if node == previous {
				t.Errorf("attempt %d fetches from %q again, want another node", n, node)
			}
			previous = node
			// After a failover, the master's answer to RECONCILE overtakes the agent's update.
			m.Update(task.TaskID.Value, "agent", mesos.TASK_FAILED, func(st *mesos.TaskStatus) { st.Reason, st.UUID = mesos.REASON_RECONCILIATION.Enum(), nil })
			m.Update(task.TaskID.Value, "agent", mesos.TASK_FAILED, func(st *mesos.TaskStatus) { st.Reason = &reasons[n%2] })
		}
		s.in(id, fsm.DriverFailed)
	})
}

func TestOutputIsHiddenWhileItHasAValidTokenForUploads(t *testing.T) {
	onStage(t, bootstrapping(new("fetched")), func(t *testing.T, s *stage, m *fake.Mesos) {
		s.members("n1")
		s.announce("n1", "A")
		sum := strings.Repeat("a", 64)
		s.apply(fsmpb.NumberAddFile, &fsmpb.AddFile{File: &fsmpb.File{Sha256: sum}})
		id := s.launch(m, props{"spark.files": "upload://" + sum + "/run"})
		_, _, err := s.svc.Output(t.Context(), mesosapi.TaskFile{TaskID: id}, 0)
		assert.ErrorIs(t, "before the start", err, dispatcher.ErrNoOutput)
		m.Update(id, "agent", mesos.TASK_RUNNING)
		s.in(id, fsm.DriverRunning)
		data, _, err := s.svc.Output(t.Context(), mesosapi.TaskFile{TaskID: id}, 0)
		assert.NoError(t, err)
		assert.Equal(t, "output", string(data), "fetched")
	})
}
