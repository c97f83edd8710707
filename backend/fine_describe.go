package backend

import (
	"fmt"
	"slices"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
)

// This file finds the ExecutorInfo that the tasks on each offered agent must carry. It builds the description
// (fine_command.go), and checks its fingerprint against that of the executor that is running there, if any.

// executorDescription is the ExecutorInfo for the tasks on one agent, with its fingerprint.
type executorDescription struct {
	info        *mesos.ExecutorInfo
	fingerprint uint64
}

// executorKey identifies a running executor by its agent and its first task. The zero value stands for a new executor
// on any agent.
type executorKey struct {
	agentID   string
	firstTask uint64
}

// executorKey returns the key of the agent's executor in finePolicy.checked.
func (ao *agentOffers) executorKey() executorKey {
	if ao.executor == nil {
		return executorKey{}
	}
	return executorKey{ao.agentID, ao.executor.First}
}

// followRelease makes describeExecutors check all executors again once the members have agreed on a new release of the
// program.
func (f *finePolicy) followRelease(a *fsm.App) {
	if release := f.fine.workerRelease(a); release != f.release {
		f.release = release
		clear(f.checked)
	}
}

// describeExecutors declines the agents of a plan whose executor cannot be described or was started with other
// settings. An outdated executor is ended once it has no tasks, so that a new one can replace it. describeExecutors
// returns the descriptions that it has built, by agent, and the reason for the last decline, if any.
//
// A description may contain a whole jar, and most agents get no task. Spark's executor and a Worker can be described on
// all agents or on none. So unless the program has its own Config.Executor, each executor is checked only once, and
// later descriptions are left to describeChosen.
func (f *finePolicy) describeExecutors(a *fsm.App, plan *finePlan) (descriptions map[string]executorDescription, problem error) {
	descriptions = make(map[string]executorDescription)
	plan.usable = slices.DeleteFunc(plan.usable, func(ao *agentOffers) bool {
		if f.checked[ao.executorKey()] {
			return false
		}
		desc, err := f.describeAgent(a, ao)
		if err == nil {
			err = checkStartable(&mesos.TaskInfo{Executor: desc.info})
		}
		switch {
		case err != nil:
			f.fine.cfg.Logger.Error("cannot build a valid ExecutorInfo for this agent; "+
				"declining its offers", "agent", ao.agentID, "error", err)
			problem = err
			plan.decline(ao, framework.ReasonExecutor, &f.fine.settings.refuse.Offer)
			return true
		case ao.executor != nil && ao.executor.Fingerprint != desc.fingerprint:
			problem = fmt.Errorf("the executor on %s was started with other settings or by an earlier release; "+
				"it gets no new tasks, and will be replaced once its running tasks have ended", ao.agentID)
			if !f.hasLiveTask(ao.agentID, anyTask) {
				f.markLost(ao.agentID, "it was started with other settings", 0)
			}
			plan.decline(ao, framework.ReasonOther, nil)
			return true
		}
		descriptions[ao.agentID] = desc
		if f.fine.cfg.Executor == nil {
			if len(f.checked) >= maxAgents {
				clear(f.checked)
			}
			f.checked[ao.executorKey()] = true
		}
		return false
	})
	return descriptions, problem
}

// describeChosen adds the missing entries to descriptions for the agents that have been given tasks.
func (f *finePolicy) describeChosen(a *fsm.App, plan *finePlan, descriptions map[string]executorDescription) (err error) {
	for _, ao := range plan.usable {
		if _, found := descriptions[ao.agentID]; len(ao.tasks) > 0 && !found {
			if descriptions[ao.agentID], err = f.describeAgent(a, ao); err != nil {
				return err
			}
		}
	}
	return nil
}

// describeAgent describes the executor on an agent. If one is running and the current settings don't yield its
// fingerprint, describeAgent tries the descriptions of the last release. If none matches either, it returns the current
// description, and the caller sees that the fingerprints differ.
func (f *finePolicy) describeAgent(a *fsm.App, ao *agentOffers) (desc executorDescription, err error) {
	var resources []mesos.Resource
	if ao.executor != nil {
		if resources, err = decodeResources(ao.executor); err != nil {
			return desc, err
		}
	}
	spec := AgentExecutorSpec{a.Framework.ID, ao.agentID, ao.host}
	desc.info, desc.fingerprint, err = f.fine.settings.agentExecutor(f.fine.build.executor, spec, resources)
	desc.fingerprint += uint64(f.release) // so that a new release of the program makes the running executors outdated
	if ao.executor != nil && (err != nil || ao.executor.Fingerprint != desc.fingerprint) {
		if info := f.fine.settings.runningExecutor(ao.executor.Fingerprint-uint64(f.release), spec, resources); info != nil {
			return executorDescription{info, ao.executor.Fingerprint}, nil
		}
	}
	return desc, err
}
