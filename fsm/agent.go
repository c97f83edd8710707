package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/taskfault"
)

// This file has what an application knows about the agents that it uses: which are excluded, where launches are delayed
// after failures, which executors must leave because their agent is going down, and which agents have run an executor
// (App.Agents).
//
// App.Exclusions has one entry for each agent or host with such a history. Despite its name, an entry excludes its
// agent only if Excluded is set; otherwise it counts failures and holds a delay. The list is sorted for findExclusion,
// and it and its entries are immutable, so every update goes through a copy. Its times are in log time.

// applyExcludeHost excludes a host or a single agent for an application or, with c.Lift, admits it again.
func applyExcludeHost(t *txn, c *fsmpb.ExcludeHost) *fsmpb.Result {
	switch {
	case (c.Host == "") == (c.AgentId == ""):
		return refuse(CodeMalformed, "an exclusion names either a host or an agent")
	case len(c.Host)+len(c.AgentId) > maxName:
		return refuse(CodeMalformed, "host or agent is longer than %d bytes", maxName)
	case !validTime(c.UntilMs):
		return refuse(CodeMalformed, "end of the exclusion out of range")
	}
	a, r := t.activeApp(c.AppId)
	if r != nil {
		return r
	}
	if c.Lift {
		return t.liftExclusions(a, c)
	}
	x := &Exclusion{AgentId: c.AgentId, Host: c.Host, Excluded: true, UntilMs: c.UntilMs, Reason: clip(c.Reason)}
	next := *a
	next.Exclusions = t.withExclusion(a.Exclusions, x)
	if len(next.Exclusions) > maxExclusions {
		return refuse(CodeQueueFull, "application %s has %d exclusions already; lift some", a.ID, maxExclusions)
	}
	t.setApp(&next, "exclude", x.Reason)
	return &fsmpb.Result{AppId: a.ID}
}

// liftExclusions lifts the exclusion of an agent, or those of a host and its agents, and forgets their failures.
func (t *txn) liftExclusions(a *App, c *fsmpb.ExcludeHost) *fsmpb.Result {
	next := *a
	next.Exclusions = slices.DeleteFunc(slices.Clone(a.Exclusions), func(x *Exclusion) bool {
		switch {
		case c.AgentId != "":
			return x.AgentId == c.AgentId
		case t.set < commandset.AgentRestartsSince:
			return x.AgentId == "" && x.Host == c.Host
		}
		// Spark encloses IPv6 addresses in brackets, and Mesos does not.
		return x.Host != "" && strings.Trim(x.Host, "[]") == strings.Trim(c.Host, "[]")
	})
	if len(next.Exclusions) == len(a.Exclusions) {
		return &fsmpb.Result{Code: uint32(CodeUnchanged), AppId: a.ID}
	}
	t.setApp(&next, "admit", c.Reason)
	return &fsmpb.Result{AppId: a.ID}
}

// findExclusion returns the index of the entry for an agent or, if agentID is empty, for a host, and whether the entry
// exists. If it does not, the index is where it belongs. Entries for hosts have no agent id, and so come first.
func findExclusion(list []*Exclusion, agentID, host string) (int, bool) {
	type target struct{ agentID, host string }
	return slices.BinarySearchFunc(list, target{agentID, host}, func(x *Exclusion, key target) int {
		if c := cmp.Compare(x.AgentId, key.agentID); c != 0 || x.AgentId != "" {
			return c
		}
		return cmp.Compare(x.Host, key.host)
	})
}

// withExclusion returns a copy of the list without its expired entries, and with x in place of any entry for the same
// agent or host.
func (t *txn) withExclusion(list []*Exclusion, x *Exclusion) []*Exclusion {
	next := slices.DeleteFunc(slices.Clone(list), func(o *Exclusion) bool { return exclusionExpired(o, t.logMs()) })
	i, found := findExclusion(next, x.AgentId, x.Host)
	if found {
		next[i] = x
		return next
	}
	return slices.Insert(next, i, x)
}

// exclusionExpired reports whether x has ended at the log time nowMs. An entry without UntilMs never expires.
func exclusionExpired(x *Exclusion, nowMs int64) bool { return x.UntilMs != 0 && x.UntilMs <= nowMs }

// failureWindowMs is how long a failure counts against an agent. It is also how
// long an executor must run before its failure no longer counts: after that long,
// the agent is not to blame.
const failureWindowMs = 3_600_000

// The values of TaskStatus.Reason in mesos.proto v1 for a task that has ended because its agent was down or drained.
const (
	reasonAgentDisconnected     = 10
	reasonAgentRemoved          = 11
	reasonAgentRestarted        = 12
	reasonReregistrationTimeout = 24
	reasonAgentDraining         = 34
)

// The delays on an agent after failures and refusals, in milliseconds.
const (
	initialBackoffMs = 1000   // doubles with each further delay
	refusalWaitMaxMs = 60_000 // the maximum after launches that Mesos has refused

	unregisteredWaitMs = 10_000 // after fsmpb.ReasonUnregistered, so that other agents can be offered first
)

// FailedMs returns when an executor of the application last failed on an agent, in log time, or 0.
func (a *App) FailedMs(agentID string) int64 {
	if i, found := findExclusion(a.Exclusions, agentID, ""); found {
		return a.Exclusions[i].FailedMs
	}
	return 0
}

// handleUnrequestedEnd decides how the end of an executor that was neither killed nor preempted affects further
// launches on its agent. Depending on whose fault the end was, and on the application's options, it delays them, counts
// a failure toward an exclusion, or does nothing.
func (t *txn) handleUnrequestedEnd(e *Executor) {
	if t.set < commandset.FaultsSince {
		agentLost := t.set >= commandset.AgentRestartsSince && lostWithAgent(e.Last)
		if !agentLost && (e.State == ExecutorFailed || e.State == ExecutorLost) {
			t.countFailure(e)
		}
		return
	}
	a, _ := t.records.apps.Get(e.AppID)
	backsOff := a.Options.GetMaxBackoffMs() > 0
	switch cause := taskfault.OfCommandSet(t.set, e.Last, e.StartedMs != 0); {
	case cause.Fault == taskfault.Refusal:
		t.delayLaunches(e, initialBackoffMs, refusalWaitMaxMs, coalesceDelays)
	// The infrastructure's fault is no failure, unless the agent is suspect and the application is coarse-grained.
	case cause.Fault == taskfault.Infrastructure && (!cause.AgentSuspect || a.FineGrained):
		if e.RunningMs == 0 { // it may happen to every launch, so avoid a tight loop
			t.delayLaunches(e, dropWaitMs, dropWaitMaxMs, coalesceDelays)
		}
	case backsOff:
		// An executor that has finished is replaced like one that has failed, so it needs the delay too, unless it was
		// told to leave.
		if cause.Fault != taskfault.None || e.LeaveReason == "" {
			t.backOffAgent(e)
		}
	case cause.Fault != taskfault.None:
		t.countFailure(e)
	}
}

// backOffAgent delays launches on the agent of an executor that has ended by itself, for an application that prefers backoff to
// exclusions. The delay doubles each time, up to AppOptions.MaxBackoffMs, but executors that end during a delay don't prolong
// it. The series starts over if the executor had run for that maximum, or if the last delay ended long ago.
func (t *txn) backOffAgent(e *Executor) {
	a, _ := t.records.apps.Get(e.AppID)
	x := t.copyAgentEntry(a, e)
	if x == nil || e.AgentID == "" || x.NotBeforeMs > t.logMs() {
		return
	}
	maxMs := a.Options.MaxBackoffMs
	ranLong := e.RunningClockMs > 0 && t.clockMs-e.RunningClockMs >= maxMs
	if ranLong || t.logMs()-x.NotBeforeMs >= failureWindowMs+maxMs {
		x.Failures = 0
	}
	const maxDoublings = 30 // keeps the shift from overflowing
	backoffMs := int64(initialBackoffMs) << min(x.Failures, maxDoublings)
	x.NotBeforeMs = t.logMs() + min(backoffMs, maxMs)
	x.Failures++
	x.FailedMs = t.clockMs
	next := *a
	next.Exclusions = t.withExclusion(a.Exclusions, x)
	t.setApp(&next, "failure", e.Reason)
}

// lostWithAgent reports whether a task ended only because its agent restarted or was unreachable. Only entries
// before FaultsSince use it.
func lostWithAgent(st *Status) bool {
	if !st.GetHasReason() {
		return false
	}
	switch st.Reason {
	case reasonAgentDisconnected, reasonAgentRemoved, reasonAgentRestarted, reasonReregistrationTimeout:
		return true
	case reasonReconciliation:
		// The master reports such a loss only once, so a new leader may just find the task missing.
		// A real failure is kept until it is acknowledged.
		return TaskState(st.State) != fsmpb.TaskFailed
	}
	return false
}

// countFailure counts an executor's failure against its agent, and excludes the agent at App.MaxAgentFailures. The
// count starts over if the previous failure is older than failureWindowMs.
func (t *txn) countFailure(e *Executor) {
	a, _ := t.records.apps.Get(e.AppID)
	if a.MaxAgentFailures <= 0 || e.AgentID == "" {
		return
	}
	if e.RunningClockMs > 0 && t.clockMs-e.RunningClockMs >= failureWindowMs {
		return
	}
	x := t.copyAgentEntry(a, e)
	if x == nil {
		return
	}
	if x.FailedMs > 0 && t.clockMs-x.FailedMs >= failureWindowMs && !x.Excluded {
		x.Failures = 0
	}
	x.FailedMs = t.clockMs
	event := "failure"
	x.Failures++
	if !x.Excluded && x.Failures >= uint32(a.MaxAgentFailures) {
		event = "exclude"
		x.Excluded = true
		x.Reason = fmt.Sprintf("%d executors failed on it", x.Failures)
		if a.ExcludeMs > 0 {
			x.UntilMs = t.logMs() + a.ExcludeMs
		}
		t.recordEvent(&ClusterEvent{What: fsmpb.JournalHostExcluded, Subject: a.ID, Message: e.Host + ": " + x.Reason})
	}
	next := *a
	next.Exclusions = t.withExclusion(a.Exclusions, x)
	t.setApp(&next, event, x.Reason)
}

// copyAgentEntry returns a modifiable copy of the entry for e's agent, or a blank entry if there is none or it has expired.
// The caller stores it with withExclusion. It returns nil if the agent has no entry and the list is full.
func (t *txn) copyAgentEntry(a *App, e *Executor) *Exclusion {
	x := &Exclusion{AgentId: e.AgentID, Host: e.Host}
	i, found := findExclusion(a.Exclusions, e.AgentID, "")
	switch {
	case found && !exclusionExpired(a.Exclusions[i], t.logMs()):
		old := a.Exclusions[i]
		x.Failures, x.Excluded, x.UntilMs, x.Reason = old.Failures, old.Excluded, old.UntilMs, old.Reason
		x.Drops, x.NotBeforeMs, x.FailedMs = old.Drops, old.NotBeforeMs, old.FailedMs
	case !found && len(a.Exclusions) >= maxExclusions:
		return nil
	}
	return x
}

// countDrop delays further launches on an agent that a launch never reached, so
// that they aren't retried in a tight loop. This doesn't count as an executor
// failure.
func (t *txn) countDrop(e *Executor) {
	a, _ := t.records.apps.Get(e.AppID)
	coalesce := a.FineGrained // the tasks of one ACCEPT are dropped together
	t.delayLaunches(e, dropWaitMs, dropWaitMaxMs, coalesce)
}

// coalesceDelays is the argument of delayLaunches that leaves a delay in progress as it is.
const coalesceDelays = true

// delayLaunches delays launches on an executor's agent. The delay starts at initialMs, and doubles with each call up to
// maxMs, until forgetDrops resets it. With coalesce, a call during a delay does nothing.
func (t *txn) delayLaunches(e *Executor, initialMs, maxMs int64, coalesce bool) {
	a, _ := t.records.apps.Get(e.AppID)
	x := t.copyAgentEntry(a, e)
	if x == nil || e.AgentID == "" || (coalesce && x.NotBeforeMs > t.logMs()) {
		return
	}
	previousMs := x.NotBeforeMs // from FaultsSince on, a new delay never shortens this one
	const maxDoublings = 10     // keeps the shift from overflowing
	backoffMs := initialMs << min(x.Drops, maxDoublings)
	x.NotBeforeMs = t.logMs() + min(backoffMs, maxMs)
	if t.set >= commandset.FaultsSince {
		x.NotBeforeMs = max(x.NotBeforeMs, previousMs)
	}
	x.Drops++
	next := *a
	next.Exclusions = t.withExclusion(a.Exclusions, x)
	t.setApp(&next, "drop", e.Reason)
}

// forgetDrops resets the delay of delayLaunches for the agent of an executor that has started running, which proves
// that launches reach the agent. It deletes the agent's entry if nothing else is left in it.
func (t *txn) forgetDrops(e *Executor) {
	a, _ := t.records.apps.Get(e.AppID)
	i, found := findExclusion(a.Exclusions, e.AgentID, "")
	if !found || a.Exclusions[i].Drops == 0 {
		return
	}
	x := t.copyAgentEntry(a, e)
	x.Drops, x.NotBeforeMs = 0, 0
	next := *a
	next.Exclusions = t.withExclusion(a.Exclusions, x)
	if x.Failures == 0 && !x.Excluded {
		next.Exclusions = slices.DeleteFunc(next.Exclusions, func(o *Exclusion) bool { return o == x })
	}
	t.records.apps.Set(next.ID, &next)
}

// EventMaintenance is the event of an executor whose agent Mesos is going to take down. Its state does
// not change.
const EventMaintenance = "maintenance"

// EventLeave is the event of an executor that must leave its agent for a reason other than scheduled
// maintenance. Its state does not change.
const EventLeave = "leave"

// The values of Executor.LeaveReason. They are stored as codes since release 0.5.0, so they must not change.
const (
	leaveForMaintenance = "its agent is scheduled for maintenance"
	leaveForDrain       = "an operator drained its agent (DRAIN_AGENT)"
)

// giveNotice marks next, a modifiable copy of an executor, as having to leave by a deadline (0: unknown).
// Its driver then decommissions it, and its replacement may be launched while it still runs. giveNotice
// reports whether anything changed.
func (t *txn) giveNotice(next *Executor, byMs int64, reason string) bool {
	a, _ := t.records.apps.Get(next.AppID)
	switch {
	case t.set < commandset.LeavingSince, a.FineGrained:
		return false
	case next.LeaveReason == reason && next.LeaveByMs == byMs:
		return false
	case next.LeaveReason != "" && next.LeaveReason != reason && next.LeaveByMs <= byMs:
		return false // the more urgent notice stands
	}
	next.LeaveReason, next.LeaveByMs = reason, byMs
	return true
}

// isDrained reports whether Mesos is killing a task, or has killed it, because of DRAIN_AGENT. Frameworks get no other
// warning, and are not told how long a grace period the operator allows.
func isDrained(st *Status) bool { return st.HasReason && st.Reason == reasonAgentDraining }

// applyAnnounceMaintenance records when the listed agents will be taken down, and gives notice to the application's
// live executors on them. Executors that already have the same time are skipped, which makes the command idempotent.
func applyAnnounceMaintenance(t *txn, c *fsmpb.AnnounceMaintenance) *fsmpb.Result {
	starts := make(map[string]int64, len(c.Agents))
	for _, m := range c.Agents {
		if m.AgentId == "" || m.StartMs <= 0 || !validTime(m.StartMs) {
			return refuse(CodeMalformed, "a maintenance needs an agent and the time when it begins")
		}
		starts[m.AgentId] = m.StartMs
	}
	a, r := t.activeApp(c.AppId)
	if r != nil {
		return r
	}
	r = &fsmpb.Result{Code: uint32(CodeUnchanged), AppId: a.ID}
	for _, e := range t.liveOf(a.ID) {
		start, found := starts[e.AgentID]
		if !found || e.MaintenanceMs == start {
			continue
		}
		next := *e
		next.MaintenanceMs = start
		t.giveNotice(&next, start, leaveForMaintenance)
		t.indexExecutor(&next)
		t.emitExecutorChange(&next, EventMaintenance, e.State)
		r.Code = uint32(CodeOK)
	}
	return r
}

// recordAgent adds the agent of a running executor to App.Agents. It emits no change. It does nothing for an entry
// without a log time, because such an entry comes from a release that doesn't know App.Agents.
func (t *txn) recordAgent(e *Executor) {
	a, _ := t.records.apps.Get(e.AppID)
	i, found := findAgent(a.Agents, e.AgentID)
	if t.clockMs == 0 || a.FineGrained || found || len(a.Agents) >= maxExclusions {
		return
	}
	next := *a
	next.Agents = slices.Insert(slices.Clone(a.Agents), i, &Agent{Id: e.AgentID, Host: e.Host})
	t.records.apps.Set(next.ID, &next)
}

// findAgent does a binary search for an agent in App.Agents.
func findAgent(list []*Agent, id string) (int, bool) {
	return slices.BinarySearchFunc(list, id, func(a *Agent, id string) int { return cmp.Compare(a.Id, id) })
}
