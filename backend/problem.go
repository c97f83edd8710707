package backend

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/taskfault"
)

// This file finds Status.Problem, the most specific reason why no executor starts. It combines what the leader has
// learned from offers with the failures of executors that the replicated state records.

// setProblem records why the policy launches nothing, for Status.Problem. A nil error clears it.
func (app *application) setProblem(err error) {
	app.mu.Lock()
	defer app.mu.Unlock()
	app.problem = err
}

// setProblemIfNone is like setProblem, but keeps a problem that is already known.
func (app *application) setProblemIfNone(err error) {
	app.mu.Lock()
	defer app.mu.Unlock()
	app.problem = cmp.Or(app.problem, err)
}

// startFailureRetention is how long after the end of its backoff a refused launch is still reported as a problem. It
// also applies to an executor that failed to start, if executors work on other agents.
const startFailureRetention = time.Minute

var (
	errNoneChosen  = errors.New("Program.HasTasks reports work, but Schedule chose no task for the latest offers; check that an agent has the resources and attributes that it looks for")
	errConstraints = errors.New("no offered agent meets spark.mesos.constraints; compare them with the agents' attributes")
)

// lifecycleProblem returns why an application with a Worker asks Mesos for nothing: it is not started, is stopped, or
// has lost its framework. It returns nil for an application without a Worker. The caller must hold app.mu.
func (app *application) lifecycleProblem(v *fsm.View) error {
	a, found := v.App(app.cfg.AppID)
	switch {
	case app.cfg.Worker == nil:
	case !found:
		return ErrNotStarted
	case a.Stopped:
		return ErrStopped
	case isRemoved(a):
		return fmt.Errorf("%w; call StartAgain to continue", ErrFrameworkRemoved)
	}
	return nil
}

// noneMeetsConstraints reports whether agents have been offered, and the constraints have ruled out all of them. The
// caller must hold app.mu.
func (app *application) noneMeetsConstraints() bool {
	for _, agent := range app.agents {
		if agent.reason != framework.ReasonConstraints {
			return false
		}
	}
	return len(app.agents) > 0
}

// explainProblem returns the most specific reason why no executor starts. problem is what the leader has learned from
// offers, and may be nil. The failures of executors in the state replace it or add to it. The caller must hold app.mu.
func (app *application) explainProblem(v *fsm.View, problem error) error {
	a, found := v.App(app.cfg.AppID)
	if !found || a.Stopped {
		return problem
	}
	now := app.cfg.LogTime()
	if e := latestRefusal(v, a); e != nil && now.Add(-startFailureRetention).UnixMilli() < a.NotBeforeMs(e.AgentID) {
		if taskfault.LacksUser(e.Last, e.StartedMs != 0) {
			return errors.New(taskfault.ExplainUser(e.Last, e.Host))
		}
		return fmt.Errorf(
			"mesos refused the launch on %s: %s; check the ACLs of the master and that agent, and the settings that Mesos names",
			e.Host, strings.TrimSpace(e.Last.Message))
	}
	if e := latestInBackoff(v, a, now); e != nil {
		wait := time.UnixMilli(a.NotBeforeMs(e.AgentID)).Sub(now).Truncate(time.Second) + time.Second
		return fmt.Errorf("the next worker on %s starts in %v, because worker %d ended there: %s; read stderr in its sandbox",
			e.Host, wait, e.Number, strings.TrimSpace(e.Reason))
	}
	switch {
	case problem == nil && app.cfg.Worker != nil && app.noneMeetsConstraints():
		return errConstraints
	case a.FineGrained && (problem == nil || errors.Is(problem, errNoneChosen)):
		if e := latestFailedStart(v, a, now); e != nil {
			return fmt.Errorf("the executor on %s ended before it started a task: %s", e.Host, app.failureText(e))
		}
	// Wrap the error only for a Worker, because other programs may compare it with ==.
	case app.cfg.Worker != nil && errors.Is(problem, ErrAllExcluded):
		if e := latestFailure(v, a); e != nil {
			return fmt.Errorf("%w; executor %d failed on %s: %s", problem, e.Number, e.Host, app.failureText(e))
		}
	}
	return problem
}

// failureText says why an executor has ended, and what to do about it.
func (app *application) failureText(e *fsm.Executor) string {
	program := "its command"
	if worker := app.cfg.Worker; worker != nil {
		program = worker.Args[0]
	}
	return fmt.Sprintf("%s; check that %s can run on that agent, and read stderr in the executor's sandbox",
		strings.TrimSpace(cmp.Or(e.Last.GetMessage(), e.Reason, "Mesos gave no reason")), program)
}

// latestFailure returns the latest executor that has failed after Mesos accepted it, or whose agent is broken. It
// returns nil if there is none.
func latestFailure(v *fsm.View, a *fsm.App) (latest *fsm.Executor) {
	for e := range executorsOf(v, a.ID) {
		if (e.State == fsm.ExecutorFailed && !wasRefused(e)) || taskfault.AgentBroken(e.Last) {
			latest = e
		}
	}
	return latest
}

// latestFailedStart returns the latest fine-grained task whose executor failed to start, on an agent where no task has
// started since, or nil. While executors work on other agents, only a recent failure counts.
func latestFailedStart(v *fsm.View, a *fsm.App, now time.Time) (latest *fsm.Executor) {
	if !slices.ContainsFunc(a.Exclusions, func(x *fsm.Exclusion) bool { return x.Drops > 0 }) {
		return nil // the end of an executor counts as a drop, so there is nothing to find
	}
	failed := make(map[string]*fsm.Executor) // by agent
	anyExecutorWorks := false
	for e := range executorsOf(v, a.ID) {
		switch {
		case e.StartedMs != 0 || e.State == fsm.ExecutorFinished:
			delete(failed, e.AgentID)
			x := a.OnAgent(e.AgentID)
			anyExecutorWorks = anyExecutorWorks || (x != nil && x.First == e.First)
		case e.Number == e.First && endedWithExecutor(e):
			failed[e.AgentID] = e
		}
	}
	for agent, e := range failed {
		recent := now.Add(-startFailureRetention).UnixMilli() < a.NotBeforeMs(agent)
		if (recent || !anyExecutorWorks) && (latest == nil || e.Number > latest.Number) {
			latest = e
		}
	}
	return latest
}

// endedWithExecutor reports whether Mesos blames a task's end on its executor.
func endedWithExecutor(e *fsm.Executor) bool {
	cause := causeOf(e)
	return cause.ExecutorEnded && (cause.Fault == taskfault.Task || taskfault.AgentBroken(e.Last))
}

// wasRefused reports whether Mesos has refused to launch an executor or a task.
func wasRefused(e *fsm.Executor) bool { return causeOf(e).Fault == taskfault.Refusal }

// latestRefusal returns the latest launch that Mesos has refused, unless a later one has been started.
func latestRefusal(v *fsm.View, a *fsm.App) (latest *fsm.Executor) {
	if !slices.ContainsFunc(a.Exclusions, func(x *fsm.Exclusion) bool { return x.Drops > 0 }) {
		return nil // a refusal counts as a drop, so there is nothing to find
	}
	for e := range executorsOf(v, a.ID) {
		if wasRefused(e) {
			latest = e
		} else if e.StartedMs != 0 {
			latest = nil
		}
	}
	return latest
}

// latestInBackoff returns the latest executor that has exited by itself on an agent whose Worker.MaxBackoff delay has
// not passed yet. It returns nil if there is none, or if the application has all the executors that it wants.
func latestInBackoff(v *fsm.View, a *fsm.App, now time.Time) (latest *fsm.Executor) {
	if a.Options.GetMaxBackoffMs() == 0 {
		return nil
	}
	var live, wanted int64
	for e := range executorsOf(v, a.ID) {
		if !e.State.Terminal() {
			live++
		} else if _, exited := ExitOf(e); exited && a.NotBeforeMs(e.AgentID) > now.UnixMilli() {
			latest = e
		}
	}
	for _, t := range a.Totals {
		wanted += t.Total
	}
	if live >= wanted { // other agents have taken over
		return nil
	}
	return latest
}
