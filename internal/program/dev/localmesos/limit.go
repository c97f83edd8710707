package localmesos

import (
	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/mesossize"
)

// agentVariables is roughly how many bytes a real agent adds to the argument that starts a task.
const agentVariables = 2 << 10

// withinLimit returns spec unless the task would exceed Linux's argument limit on a real agent. In that case it
// returns a process that fails the same way, exiting with the error number E2BIG.
func withinLimit(spec processSpec, task *mesos.TaskInfo) processSpec {
	if mesossize.LargestExecArg(task).Size+agentVariables <= mesossize.MaxArgument {
		return spec
	}
	spec.path, spec.env = "/bin/sh", nil
	spec.args = []string{"sh", "-c", `echo "Failed to os::execvpe on path 'mesos-containerizer': 7" >&2; exit 7`}
	return spec
}
