package backend

import (
	"cmp"
	"maps"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
)

// LeaderStatus is the state of this node's connection to Mesos while it leads.
type LeaderStatus struct {
	Leading    bool
	Subscribed bool
	Err        error // why it is not subscribed, if known
}

// Reason says in a few words why an offer is not used, such as "too few cpus".
type Reason = framework.Reason

// Status is the state of an application as this node sees it.
type Status struct {
	LeaderStatus
	ApplicationID string // the framework id; empty before it is known
	Framework     fsm.FrameworkState
	Stopped       bool
	Totals        []*fsm.ProfileTotal
	Live          int   // executors that have not ended
	Running       int   // live executors that Mesos has reported as running
	Draining      int   // live executors that are being killed
	Cores, GPUs   int64 // held by the live ones
	// HeldBack counts the declined offers by reason, since this node became the leader.
	HeldBack map[Reason]uint64
	// Problem is why no executor starts, if known: for example an *OversizedError, a failed start, or an error in
	// building the command. It wraps raftstore.ErrNoneAble if this node cannot do the work and cannot hand over.
	Problem    error
	Exclusions []*fsm.Exclusion

	// In fine-grained mode Live, Running and Draining count tasks.
	CPUs           float64 // held by tasks and by the executors under them
	AgentExecutors []*fsm.AgentExecutor
}

// Status returns the current status of the application.
func (app *application) Status() Status { return app.StatusIn(app.cfg.State.View()) }

// StatusIn is like Status, but for the given view.
func (app *application) StatusIn(v *fsm.View) Status {
	out := StatusOf(v, app.cfg.AppID)
	dutyErr := app.duty.Load().problem()
	app.mu.Lock()
	defer app.mu.Unlock()
	out.HeldBack = maps.Clone(app.declineCounts)
	engineStatus := app.engine.Status()
	out.LeaderStatus = LeaderStatus{engineStatus.Leading, engineStatus.Subscribed, engineStatus.Err}
	out.Problem = app.mainProblem(v, cmp.Or(dutyErr, app.problem), engineStatus.Err)
	return out
}

// mainProblem returns Status.Problem. recorded is the latest problem that the node has recorded, and subscribeErr is why
// the node is not subscribed; either may be nil. The caller must hold app.mu.
func (app *application) mainProblem(v *fsm.View, recorded, subscribeErr error) error {
	switch cannotRun := cmp.Or(app.lifecycleProblem(v), app.ownershipErr()); {
	case cannotRun != nil:
		return cannotRun
	case subscribeErr == nil: // failures of executors matter only while nothing is wrong with the subscription
		return app.explainProblem(v, recorded)
	case app.cfg.Worker != nil && framework.IsSubscriptionRefused(subscribeErr):
		return subscribeErr
	}
	return recorded
}

// StatusOf returns the status of an application from a view alone, without the fields that only the
// leader knows.
func StatusOf(v *fsm.View, appID string) (out Status) {
	a, found := v.App(appID)
	if !found {
		return out
	}
	out.ApplicationID, out.Framework, out.Stopped = a.Framework.ID, a.Framework.State, a.Stopped
	out.Totals, out.Exclusions = a.Totals, a.Exclusions
	for _, x := range a.AgentExecutors {
		out.CPUs += x.Cpus
	}
	out.AgentExecutors = a.AgentExecutors
	for e := range liveOf(v, a.ID) {
		out.Live++
		out.CPUs += e.CPUs
		out.Cores += e.Cores
		out.GPUs += e.GPUs
		switch e.State {
		case fsm.ExecutorRunning:
			out.Running++
		case fsm.ExecutorDraining:
			out.Draining++
		}
	}
	return out
}

// Executors returns the application's live executors and those that ended most recently, ordered by
// number.
func (app *application) Executors() []*fsm.Executor {
	v := app.cfg.State.View()
	return slices.Collect(func(yield func(*fsm.Executor) bool) { v.Executors(app.cfg.AppID, yield) })
}
