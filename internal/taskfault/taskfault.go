// Package taskfault decides from a Mesos status update who is at fault for the end of a task. It is the one place for
// this decision, so that retries, the exclusion of agents, Spark's count of failures, a program's events and all
// explanations agree.
//
// The rules follow master.cpp and slave.cpp of Mesos 1.11. fsm.State.Apply depends on them, so a change needs a new
// command set.
package taskfault

import (
	"math"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// Fault is who is to blame for the end of a task.
type Fault int

// The faults.
const (
	None           Fault = iota // the task is alive, has finished, or was killed
	Task                        // the task itself: its command, its files, its limits or its worker
	Infrastructure              // the task's agent, the master or the network
	Refusal                     // the master or the agent does not accept the launch
)

// Cause is what a status reveals about the end of a task.
type Cause struct {
	Fault Fault
	// Explicit reports that Mesos has named the fault. Otherwise, a failure is presumed to be the task's.
	Explicit bool
	// ExecutorEnded reports that the task's executor has ended too, or cannot be reached.
	ExecutorEnded bool
	// AgentSuspect reports that the agent is up, but may do the same to every task.
	AgentSuspect bool
}

// The values of TaskState in mesos.proto that are not always the infrastructure's fault. The remaining states (LOST,
// UNREACHABLE, GONE, GONE_BY_OPERATOR and UNKNOWN) always are.
const (
	stateStarting = 0
	stateRunning  = 1
	stateFinished = 2
	stateFailed   = 3
	stateKilled   = 4
	stateStaging  = 6
	stateError    = 7
	stateKilling  = 8
	stateDropped  = 9
)

// The values of TaskStatus.Reason in mesos.proto with which an agent ends a task that it could not start.
const (
	reasonExecutorTerminated  = 1
	reasonGCError             = 4
	reasonLaunchFailed        = 21
	reasonUpdateFailed        = 22
	reasonRegistrationTimeout = 23
)

// reasons has a row for each TaskStatus.Reason in mesos.proto. A row's Fault and Explicit apply only to TASK_FAILED,
// and the Fault None means that Mesos never sends the reason with that state. The other fields apply to all states.
var reasons = map[int32]Cause{
	0:  {Fault: Task},                                                    // COMMAND_EXECUTOR_FAILED
	1:  {Fault: Task, ExecutorEnded: true},                               // EXECUTOR_TERMINATED; but see IsHostReboot
	2:  {},                                                               // EXECUTOR_UNREGISTERED
	3:  {},                                                               // FRAMEWORK_REMOVED
	4:  {},                                                               // GC_ERROR
	5:  {},                                                               // INVALID_FRAMEWORKID
	6:  {},                                                               // INVALID_OFFERS
	7:  {},                                                               // MASTER_DISCONNECTED
	8:  {Fault: Task, Explicit: true, ExecutorEnded: true},               // CONTAINER_LIMITATION_MEMORY
	9:  {Fault: Task},                                                    // RECONCILIATION, which hides the real reason
	10: {ExecutorEnded: true},                                            // AGENT_DISCONNECTED
	11: {ExecutorEnded: true},                                            // AGENT_REMOVED
	12: {},                                                               // AGENT_RESTARTED
	13: {ExecutorEnded: true},                                            // AGENT_UNKNOWN
	14: {},                                                               // TASK_INVALID
	15: {},                                                               // TASK_UNAUTHORIZED
	16: {},                                                               // TASK_UNKNOWN
	17: {ExecutorEnded: true, AgentSuspect: true},                        // CONTAINER_PREEMPTED
	18: {},                                                               // RESOURCES_UNKNOWN
	19: {Fault: Task, Explicit: true, ExecutorEnded: true},               // CONTAINER_LIMITATION
	20: {Fault: Task, Explicit: true, ExecutorEnded: true},               // CONTAINER_LIMITATION_DISK
	21: {Fault: Task, Explicit: true, ExecutorEnded: true},               // CONTAINER_LAUNCH_FAILED; but see AgentBroken
	22: {ExecutorEnded: true, AgentSuspect: true},                        // CONTAINER_UPDATE_FAILED
	23: {Fault: Task, ExecutorEnded: true},                               // EXECUTOR_REGISTRATION_TIMEOUT
	24: {ExecutorEnded: true},                                            // EXECUTOR_REREGISTRATION_TIMEOUT
	25: {},                                                               // TASK_GROUP_INVALID
	26: {},                                                               // TASK_GROUP_UNAUTHORIZED
	27: {Fault: Infrastructure, ExecutorEnded: true, AgentSuspect: true}, // IO_SWITCHBOARD_EXITED
	28: {},                                                               // TASK_CHECK_STATUS_UPDATED
	29: {},                                                               // TASK_HEALTH_CHECK_STATUS_UPDATED
	30: {},                                                               // TASK_KILLED_DURING_LAUNCH
	31: {ExecutorEnded: true},                                            // AGENT_REMOVED_BY_OPERATOR
	32: {Fault: Task},                                                    // AGENT_REREGISTERED, which hides the real reason
	33: {Fault: Task, Explicit: true},                                    // MAX_COMPLETION_TIME_REACHED
	34: {ExecutorEnded: true},                                            // AGENT_DRAINING
}

// Of returns the cause of the end that st reports, by the latest rules. started says whether the task's process had
// been started.
func Of(st *fsmpb.Status, started bool) Cause { return OfCommandSet(math.MaxUint32, st, started) }

// OfCommandSet is like Of, but follows the rules of the given command set. Package fsm must use it, with the set of
// the log entry, so that every release computes the same state from that entry.
func OfCommandSet(set uint32, st *fsmpb.Status, started bool) Cause {
	var c Cause
	if st.GetHasReason() {
		c = reasons[st.Reason]
	}
	switch st.GetState() {
	case stateStaging, stateStarting, stateRunning, stateKilling, stateFinished, stateKilled:
		c.Fault, c.Explicit = None, false
	case stateFailed:
		if IsHostReboot(st, started) {
			c.Fault, c.Explicit = Infrastructure, true
		} else if set >= commandset.BrokenAgentsSince && AgentBroken(st) {
			c.Fault, c.AgentSuspect = Infrastructure, true
		} else if c.Fault == None {
			c.Fault = Task
		}
	case stateError:
		c.Fault, c.Explicit = Refusal, true
		if isExecutorChanged(st.Message) || isAuthorizerFailure(st.Message) {
			c.Fault = Infrastructure
		}
	default:
		c.Fault, c.Explicit = Infrastructure, true
		if LacksUser(st, started) {
			c.Fault = Refusal
		}
	}
	return c
}

// IsHostReboot reports whether a task has failed because its host rebooted. Mesos has no reason code for that: the agent
// just finds that the container is missing. The agent sends the same message if it cannot create this kind of
// container, so only a task that had started counts.
func IsHostReboot(st *fsmpb.Status, started bool) bool {
	return started && st.GetState() == stateFailed && st.HasReason && st.Reason == reasonExecutorTerminated &&
		strings.HasSuffix(st.Message, "Abnormal executor termination: unknown container")
}

// LaunchFailed reports whether a task has ended because its agent could not start it. It does not tell whose fault that
// was. An executor sends TASK_STARTING before it starts the task's process, and an agent delivers updates in order, so
// a task that was not seen to start has not run.
func LaunchFailed(st *fsmpb.Status, started bool) bool {
	if started || !st.GetHasReason() || st.State == stateKilled {
		return false
	}
	switch st.Reason {
	case reasonExecutorTerminated, reasonGCError, reasonLaunchFailed, reasonUpdateFailed, reasonRegistrationTimeout:
		return true
	}
	return false
}

// LaunchTimedOut reports whether the agent has given up on a task's container because it was too slow to start. If the
// agent was still fetching files or pulling the image, it reports only that the launch was "discarded".
func LaunchTimedOut(st *fsmpb.Status) bool {
	discarded := st.GetReason() == reasonLaunchFailed && strings.HasPrefix(st.Message, "Failed to launch container: discarded")
	return discarded || st.GetReason() == reasonRegistrationTimeout
}

// agentFailures are the prefixes of the agent's error messages for the steps of a launch that don't depend on the task.
var agentFailures = []string{
	"Failed to make the containerizer runtime directory", "Failed to checkpoint ", "Could not checkpoint ", "Failed to fork",
	"Secret generation failed",
}

// AgentBroken reports whether a task has failed because its agent cannot create containers. Mesos gives the same reason
// as for a missing file or image, so only the message tells them apart.
func AgentBroken(st *fsmpb.Status) bool {
	message := strings.TrimPrefix(st.GetMessage(), "Failed to launch container: ")
	return st.GetState() == stateFailed && st.HasReason && st.Reason == reasonLaunchFailed &&
		slices.ContainsFunc(agentFailures, func(start string) bool { return strings.HasPrefix(message, start) })
}

// LacksUser reports whether an agent has dropped a task because it does not know the task's Unix user, or may not switch
// to it. Mesos has no reason code for that: the agent just fails to give the sandbox to that user.
func LacksUser(st *fsmpb.Status, started bool) bool {
	return !started && st.GetState() == stateDropped && st.HasReason && st.Reason == reasonExecutorTerminated &&
		strings.Contains(st.Message, chownFailed)
}

// chownFailed precedes the user and the error in the message of a status for which LacksUser is true.
const chownFailed = "Failed to chown directory to "

// ExplainUser rewords the message of a status for which LacksUser is true. The result is part of the replicated state,
// so the wording must be the same on all nodes.
func ExplainUser(st *fsmpb.Status, host string) string {
	_, userAndError, _ := strings.Cut(st.Message, chownFailed)
	return "the agent on " + host + " cannot run tasks as the user " + userAndError +
		"; make sure that the user exists there, and that the agent runs as root"
}

// MayBeAFailedFetch reports whether a task that has not started may have failed because its files could not be fetched.
// Mesos has no reason code for that, so it is assumed of any failure that ends the executor, unless the container has
// exceeded a limit.
func MayBeAFailedFetch(st *fsmpb.Status) bool {
	c := Of(st, false /* started */)
	exceededLimit := c.Fault == Task && c.Explicit && st.GetReason() != reasonLaunchFailed
	return st.GetState() == stateFailed && c.ExecutorEnded && !exceededLimit
}

// isExecutorChanged reports whether message means that the master has found a task invalid only because the executor on
// its agent ended, or was replaced, while the launch was on its way.
func isExecutorChanged(message string) bool {
	return strings.Contains(message, "required by task and its executor is more than available") ||
		strings.Contains(message, "ExecutorInfo is not compatible with existing ExecutorInfo")
}

// isAuthorizerFailure reports whether message means that Mesos could not determine if a launch is allowed, as opposed
// to having denied it.
func isAuthorizerFailure(message string) bool {
	return strings.HasPrefix(message, "Failed to authorize") || strings.HasPrefix(message, "Authorization failure")
}
