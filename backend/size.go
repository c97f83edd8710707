package backend

import (
	"fmt"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/mesossize"
)

// startable returns an error if no agent could start the executor of a task.
func startable(task *mesos.TaskInfo) error {
	if t := mesossize.LargestExecArg(task); !t.MayFit() {
		return fmt.Errorf("executors are too large to start: %s. %s", t.Problem(), t.Largest.Remedy())
	}
	return nil
}

// fitting returns how many tasks, from the first on, fit into a call of this size.
func fitting(tasks []mesos.TaskInfo, limit int) int {
	room := mesossize.Budget{Limit: limit}
	for i := range tasks {
		if !room.Take(mesossize.Task(&tasks[i])) {
			return i
		}
	}
	return len(tasks)
}
