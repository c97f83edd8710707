package query

import (
	"cmp"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/agenthealth"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/taskfault"
)

// This file reports the agents on which drivers and executors fail, and those that are paused. Any reader may get the
// results, so for a job in a private queue, they only point to that job.

const (
	// missingUserWindow is for how long MissingUser reports a failed launch.
	missingUserWindow = 15 * time.Minute
	// maxLaunchError limits the error that is shown for an agent, in bytes.
	maxLaunchError = 600
)

// pointerIfPrivate returns where to read why a job has failed, if it is in a private queue, and otherwise "".
func pointerIfPrivate(v *fsm.View, id, queue string) string {
	if !v.Quota(queue, "").GetPrivate() {
		return ""
	}
	return "for the cause, see " + id + " in " + fsm.Account{Queue: queue}.String()
}

// MissingUser returns a warning about the latest launch of a driver or an executor that has recently failed because its
// agent lacks the task's Unix user, or "" if there is none.
func MissingUser(v *fsm.View, now time.Time) string {
	latest := &agenthealth.Launch{Attempt: new(fsm.Attempt)}
	for l := range agenthealth.Launches(v, now.Add(-missingUserWindow)) {
		if l.EndedMs > latest.EndedMs && taskfault.LacksUser(l.Last, l.StartedMs != 0) {
			latest = l
		}
	}
	if latest.Last == nil {
		return ""
	}
	details := ", because " + taskfault.ExplainUser(latest.Last, latest.AgentHost)
	if pointer := pointerIfPrivate(v, latest.ID, latest.Queue); pointer != "" {
		details = "; " + pointer
	}
	return Redact("a launch failed at " + Time(latest.EndedMs).Format("15:04:05 UTC") + details)
}

// LaunchError returns the error that is shown for the agent of a failed attempt.
func LaunchError(a *fsm.Attempt) string { return fsmpb.Clip(AttemptFailure(a), maxLaunchError) }

// FailingAgents returns the agents on which work keeps failing, by host. They include those that are excluded for everybody,
// and those that have failed a team's trial.
func FailingAgents(v *fsm.View, now time.Time) (failing []api.FailingAgent) {
	byID := make(map[string]api.FailingAgent)
	for _, x := range v.AgentExclusions() {
		if x.UntilMs == 0 || (x.Team != "" && (x.Count == 1 || byID[x.AgentId].ExcludedUntil != nil)) {
			continue
		}
		a := api.FailingAgent{
			ID: x.AgentId, Host: x.Host, Launches: int(x.Failures), LastFailedAt: Time(x.SinceMs),
			LastError: cmp.Or(pointerIfPrivate(v, x.Job, x.Queue), x.Reason),
		}
		if x.Team == "" {
			a.ExcludedUntil = new(Time(x.SinceMs).Add(agenthealth.Duration(x)))
		}
		byID[a.ID] = a
	}
	evidence := agenthealth.Collect(v, now)
	for id, a := range evidence.Agents {
		if stored, excluded := byID[id]; len(a.Failures) > 0 && (excluded || evidence.IsFailing(a)) {
			last := a.Failures[len(a.Failures)-1]
			byID[id] = api.FailingAgent{
				ID: id, Host: a.Host, Launches: max(len(a.Failures), stored.Launches), LastFailedAt: Time(last.EndedMs),
				LastError: cmp.Or(pointerIfPrivate(v, last.ID, last.Queue), LaunchError(last.Attempt)), ExcludedUntil: stored.ExcludedUntil,
			}
		}
	}
	for _, a := range byID {
		failing = append(failing, a)
	}
	slices.SortFunc(failing, func(a, b api.FailingAgent) int { return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(a.ID, b.ID)) })
	return failing
}

// PausedAgents returns the pauses of agents and hosts, the oldest first.
func PausedAgents(v *fsm.View) (paused []api.PausedAgent) {
	for _, x := range v.AgentExclusions() {
		if x.Paused {
			paused = append(paused, api.PausedAgent{ID: x.AgentId, Host: x.Host, Since: Time(x.SinceMs), By: x.User, Note: Redact(x.Reason)})
		}
	}
	return paused
}
