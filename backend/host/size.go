package host

import (
	"strings"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/mesossize"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// checkSize refuses an application whose executors an agent may be unable to start. Errors: *InvalidError.
func checkSize(s *completed, set *backend.Settings) error {
	task, err := sampleTask(s, set)
	if err != nil {
		return invalidFrom(err, "properties")
	}
	if t := mesossize.LargestExecArg(task); !t.Fits() {
		return invalid("properties", "'properties': executors would be too large to start: %s. %s", t.Problem(), t.Largest.Remedy())
	}
	return nil
}

// sampleTask returns a task with an executor's command and container, and generous placeholders for ids, the
// host name and log links.
func sampleTask(s *completed, set *backend.Settings) (*mesos.TaskInfo, error) {
	container, err := mesosutil.ParseContainer(sparkconf.View(s.backend.Context.Conf).Lookup)
	if err != nil {
		return nil, err
	}
	id, link := strings.Repeat("x", 100), strings.Repeat("x", 400)
	if s.fine {
		executor, err := set.AgentExecutor(backend.AgentExecutorSpec{AppID: id, ExecutorID: id, Host: id})
		return &mesos.TaskInfo{Executor: executor}, err
	}
	command, err := set.Command(backend.ExecutorSpec{
		AppID: id, ExecutorID: "1000000", Host: id, AgentID: id, Logs: map[string]string{"stdout": link, "stderr": link, "sandbox": link},
	})
	return &mesos.TaskInfo{Command: command, Container: container.Info()}, err
}
