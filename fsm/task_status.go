package fsm

import (
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// This file defines the states that Mesos reports for the tasks of drivers and executors, and what a status proves.

// Status is the part of a TaskStatus that the state keeps. It is immutable.
type Status = fsmpb.Status

// TaskState is a Mesos task state, numbered as in mesos.proto v1.
type TaskState = fsmpb.TaskState

// The values of TaskStatus.Reason in mesos.proto v1 that can show that a task never started.
const (
	reasonReconciliation = 9
	reasonInvalidOffers  = 6
)

// sourceExecutor is Mesos' SOURCE_EXECUTOR.
const sourceExecutor = 2

// bootstrapFailed reports whether a task could not download the Spark plug-in, and so ended before it started the
// driver. Executors never send TASK_DROPPED, so this status means that the leader substituted it for the executor's
// TASK_FAILED.
func bootstrapFailed(st *Status) bool {
	return TaskState(st.State) == fsmpb.TaskDropped && st.HasSource && st.Source == sourceExecutor
}

// neverStarted reports whether a status proves that an attempt that has not been seen
// to start never reached an executor. Either the master dropped the launch or,
// asked after a failover, it reports that a reachable agent doesn't know the
// task. TASK_UNKNOWN and TASK_GONE_BY_OPERATOR prove nothing: the agent is away
// and may have run the task.
func neverStarted(st *Status) bool {
	state := TaskState(st.State)
	if state == fsmpb.TaskDropped {
		return true
	}
	if (state != fsmpb.TaskLost && state != fsmpb.TaskGone) || !st.HasReason {
		return false
	}
	return st.Reason == reasonInvalidOffers || st.Reason == reasonReconciliation
}
