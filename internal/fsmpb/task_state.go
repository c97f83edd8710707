package fsmpb

// TaskState is a Mesos task state, numbered as in mesos.proto v1.
type TaskState int32

// The task states of Mesos 1.11.
const (
	TaskStarting       TaskState = 0
	TaskRunning        TaskState = 1
	TaskFinished       TaskState = 2
	TaskFailed         TaskState = 3
	TaskKilled         TaskState = 4
	TaskLost           TaskState = 5
	TaskStaging        TaskState = 6
	TaskError          TaskState = 7
	TaskKilling        TaskState = 8
	TaskDropped        TaskState = 9
	TaskUnreachable    TaskState = 10
	TaskGone           TaskState = 11
	TaskGoneByOperator TaskState = 12
	TaskUnknown        TaskState = 13
)

// Alive reports whether Mesos knows the task to be starting, running or being killed.
func (s TaskState) Alive() bool {
	switch s {
	case TaskStarting, TaskRunning, TaskStaging, TaskKilling:
		return true
	}
	return false
}

// Silent reports whether the state means that Mesos has no contact with the task's agent, which may return with the task.
func (s TaskState) Silent() bool { return s == TaskUnreachable || s == TaskUnknown }

// Final reports whether the task has finished, failed, been killed or been rejected. For lost tasks, see Gone.
func (s TaskState) Final() bool {
	switch s {
	case TaskFinished, TaskFailed, TaskKilled, TaskError:
		return true
	}
	return false
}

// Gone reports whether the state means that Mesos has lost the task. This includes TASK_UNREACHABLE: a framework that
// is not partition-aware gets TASK_LOST instead, and Spark's dispatcher acts on that.
func (s TaskState) Gone() bool {
	switch s {
	case TaskLost, TaskDropped, TaskUnreachable, TaskGone, TaskGoneByOperator, TaskUnknown:
		return true
	}
	return false
}

// Known reports whether Mesos defines this state.
func (s TaskState) Known() bool { return s >= TaskStarting && s <= TaskUnknown }
