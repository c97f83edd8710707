package localmesos_test

import (
	"strings"
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/taskfault"
)

const missingUser = "no-such-user"

func TestAnAgentDropsATaskWhoseUserItLacksOnEachMesos(t *testing.T) {
	onEachMesos(t, setting{switchesUser: true}, func(t *testing.T, _ eachMesos, f *framework) {
		command, custom := shell("command", "true"), onExecutor(executorInfo("e", "plain"), "custom", "finish")
		command.Command.User, custom.Executor.Command.User = new(missingUser), new(missingUser)
		for _, task := range []mesos.TaskInfo{command, custom} {
			f.launch(task)
			s := f.reaches(task.TaskID.Value, mesos.TASK_DROPPED)
			st := &fsmpb.Status{State: int32(s.GetState()), HasReason: s.Reason != nil, Reason: int32(s.GetReason()), Message: s.GetMessage()}
			if !taskfault.LacksUser(st, false) {
				t.Errorf("%s: got the status %v, want one that is recognized as a missing user", task.TaskID.Value, st)
			} else if why := taskfault.ExplainUser(st, "h"); !strings.Contains(why, "as the user '"+missingUser+"'") {
				t.Errorf("%s: got the explanation %q, want it to name the user %q", task.TaskID.Value, why, missingUser)
			}
		}
	})
}
