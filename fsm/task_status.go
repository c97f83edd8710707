package fsm

import (
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// This file defines the states that Mesos reports for the tasks of drivers and executors, and what a status proves.

// Status is the part of a TaskStatus that the state keeps. It is immutable.
type Status = fsmpb.Status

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

// The values of TaskStatus.Reason in mesos.proto v1 that can show that a task never started.
const (
	ReasonReconciliation = 9
	ReasonInvalidOffers  = 6
)

// Alive reports whether a task in this state has, or may have, a process.
func (s TaskState) Alive() bool {
	switch s {
	case TaskStarting, TaskRunning, TaskStaging, TaskKilling:
		return true
	}
	return false
}

// final reports whether a task in this state has ended for good, unlike one on an
// agent that may return.
func (s TaskState) final() bool {
	switch s {
	case TaskFinished, TaskFailed, TaskKilled, TaskError:
		return true
	}
	return false
}

// gone reports whether the state means that Mesos has lost the task. This includes TASK_UNREACHABLE: a framework that
// is not partition-aware gets TASK_LOST instead, and Spark's dispatcher acts on that.
func (s TaskState) gone() bool {
	switch s {
	case TaskLost, TaskDropped, TaskUnreachable, TaskGone, TaskGoneByOperator, TaskUnknown:
		return true
	}
	return false
}

// known reports whether Mesos defines this state.
func (s TaskState) known() bool { return s >= TaskStarting && s <= TaskUnknown }

// sourceExecutor is Mesos' SOURCE_EXECUTOR.
const sourceExecutor = 2

// bootstrapFailed reports whether a task could not download the Spark plug-in, and so ended before it started the
// driver. Executors never send TASK_DROPPED, so this status means that the leader substituted it for the executor's
// TASK_FAILED.
func bootstrapFailed(st *Status) bool {
	return TaskState(st.State) == TaskDropped && st.HasSource && st.Source == sourceExecutor
}

// neverStarted reports whether a status proves that an attempt that has not been seen
// to start never reached an executor. Either the master dropped the launch or,
// asked after a failover, it reports that a reachable agent doesn't know the
// task. TASK_UNKNOWN and TASK_GONE_BY_OPERATOR prove nothing: the agent is away
// and may have run the task.
func neverStarted(st *Status) bool {
	state := TaskState(st.State)
	if state == TaskDropped {
		return true
	}
	if (state != TaskLost && state != TaskGone) || !st.HasReason {
		return false
	}
	return st.Reason == ReasonInvalidOffers || st.Reason == ReasonReconciliation
}
