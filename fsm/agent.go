package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/taskfault"
)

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
	if next.Exclusions = t.withExclusion(a.Exclusions, x); len(next.Exclusions) > maxExclusions {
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

// findExclusion returns the index of the exclusion for an agent or, if agentID is empty, for a host.
func findExclusion(list []*Exclusion, agentID, host string) (int, bool) {
	return slices.BinarySearchFunc(list, [2]string{agentID, host}, func(x *Exclusion, key [2]string) int {
		if c := cmp.Compare(x.AgentId, key[0]); c != 0 || x.AgentId != "" {
			return c
		}
		return cmp.Compare(x.Host, key[1])
	})
}

// withExclusion returns a copy of the list with x added and expired entries removed.
func (t *txn) withExclusion(list []*Exclusion, x *Exclusion) []*Exclusion {
	next := slices.DeleteFunc(slices.Clone(list), func(o *Exclusion) bool { return expired(o, t.logMs()) })
	i, found := findExclusion(next, x.AgentId, x.Host)
	if found {
		next[i] = x
		return next
	}
	return slices.Insert(next, i, x)
}

func expired(x *Exclusion, nowMs int64) bool { return x.UntilMs != 0 && x.UntilMs <= nowMs }

// failureWindowMs is how long a failure counts against an agent. It is also how
// long an executor must run before its failure no longer counts: after that long,
// the agent is not to blame.
const failureWindowMs = 3_600_000

// Mesos' reasons for ending a task because its agent was down or drained.
const (
	reasonAgentDisconnected     = 10
	reasonAgentRemoved          = 11
	reasonAgentRestarted        = 12
	reasonReregistrationTimeout = 24
	reasonAgentDraining         = 34
)

// The delays on an agent after failures and refusals, in milliseconds.
const (
	backoffMs        = 1000 // the first; each further one is twice as long
	refusalWaitMaxMs = 60_000
)

// countEnd decides what an end that nobody asked for means for further launches on its agent.
func (t *txn) countEnd(e *Executor) {
	if t.set < commandset.FaultsSince {
		unlucky := t.set >= commandset.AgentRestartsSince && lostWithAgent(e.Last)
		if !unlucky && (e.State == ExecutorFailed || e.State == ExecutorLost) {
			t.countFailure(e)
		}
		return
	}
	a, _ := t.records.apps.Get(e.AppID)
	backsOff := a.Options.GetMaxBackoffMs() > 0
	switch cause := taskfault.OfCommandSet(t.set, e.Last, e.StartedMs != 0); {
	case cause.Fault == taskfault.Refusal:
		t.delayLaunches(e, backoffMs, refusalWaitMaxMs, true)
	case cause.Fault == taskfault.Infrastructure && (!cause.AgentSuspect || a.FineGrained): // only executors count as failures
		if e.RunningMs == 0 { // it may happen to every launch
			t.delayLaunches(e, dropWaitMs, dropWaitMaxMs, true)
		}
	case backsOff:
		if cause.Fault != taskfault.None || e.LeaveReason == "" { // one that has finished is replaced like one that has failed
			t.backOffAgent(e)
		}
	case cause.Fault != taskfault.None:
		t.countFailure(e)
	}
}

// backOffAgent delays launches on the agent of an executor that has ended by itself. Executors that end during a delay don't
// prolong it. The delays start again from the shortest if the executor had run for as long as the longest.
func (t *txn) backOffAgent(e *Executor) {
	a, _ := t.records.apps.Get(e.AppID)
	x := t.failuresOn(a, e)
	if x == nil || e.AgentID == "" || x.NotBeforeMs > t.logMs() {
		return
	}
	longest := a.Options.MaxBackoffMs
	if e.RunningClockMs > 0 && t.clockMs-e.RunningClockMs >= longest || t.logMs()-x.NotBeforeMs >= failureWindowMs+longest {
		x.Failures = 0
	}
	x.NotBeforeMs = t.logMs() + min(int64(backoffMs)<<min(x.Failures, 30), longest)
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
	case ReasonReconciliation:
		// The master reports such a loss only once, so a new leader may just find the task missing.
		// A real failure is kept until it is acknowledged.
		return TaskState(st.State) != TaskFailed
	}
	return false
}

// countFailure counts an executor's failure against its agent, and excludes the
// agent if there are too many. Expired failures don't count.
func (t *txn) countFailure(e *Executor) {
	a, _ := t.records.apps.Get(e.AppID)
	if a.MaxAgentFailures <= 0 || e.AgentID == "" {
		return
	}
	if e.RunningClockMs > 0 && t.clockMs-e.RunningClockMs >= failureWindowMs {
		return
	}
	x := t.failuresOn(a, e)
	if x == nil {
		return
	}
	if x.FailedMs > 0 && t.clockMs-x.FailedMs >= failureWindowMs && !x.Excluded {
		x.Failures = 0
	}
	x.FailedMs = t.clockMs
	event := "failure"
	if x.Failures++; !x.Excluded && x.Failures >= uint32(a.MaxAgentFailures) {
		event, x.Excluded = "exclude", true
		x.Reason = fmt.Sprintf("%d executors failed on it", x.Failures)
		if a.ExcludeMs > 0 {
			x.UntilMs = t.logMs() + a.ExcludeMs
		}
		t.recordEvent(&ClusterEvent{What: JournalHostExcluded, Subject: a.ID, Message: e.Host + ": " + x.Reason})
	}
	next := *a
	next.Exclusions = t.withExclusion(a.Exclusions, x)
	t.setApp(&next, event, x.Reason)
}

// failuresOn returns a modifiable copy of the failure record of an executor's agent. It returns nil if the
// agent has no record and the list is full.
func (t *txn) failuresOn(a *App, e *Executor) *Exclusion {
	x := &Exclusion{AgentId: e.AgentID, Host: e.Host}
	i, found := findExclusion(a.Exclusions, e.AgentID, "")
	switch {
	case found && !expired(a.Exclusions[i], t.logMs()):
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
	t.delayLaunches(e, dropWaitMs, dropWaitMaxMs, a.FineGrained) // the tasks of one ACCEPT are dropped together
}

// delayLaunches delays launches on an executor's agent, for twice as long each time until one of them runs. together
// means that ends during a delay don't prolong it.
func (t *txn) delayLaunches(e *Executor, firstMs, longestMs int64, together bool) {
	a, _ := t.records.apps.Get(e.AppID)
	x := t.failuresOn(a, e)
	if x == nil || e.AgentID == "" || together && x.NotBeforeMs > t.logMs() {
		return
	}
	pending := x.NotBeforeMs
	x.NotBeforeMs = t.logMs() + min(firstMs<<min(x.Drops, 10), longestMs)
	if t.set >= commandset.FaultsSince {
		x.NotBeforeMs = max(x.NotBeforeMs, pending)
	}
	x.Drops++
	next := *a
	next.Exclusions = t.withExclusion(a.Exclusions, x)
	t.setApp(&next, "drop", e.Reason)
}

// forgetDrops is called when an executor runs, which proves that launches reach
// its agent.
func (t *txn) forgetDrops(e *Executor) {
	a, _ := t.records.apps.Get(e.AppID)
	i, found := findExclusion(a.Exclusions, e.AgentID, "")
	if !found || a.Exclusions[i].Drops == 0 {
		return
	}
	x := t.failuresOn(a, e)
	x.Drops, x.NotBeforeMs = 0, 0
	next := *a
	if next.Exclusions = t.withExclusion(a.Exclusions, x); x.Failures == 0 && !x.Excluded {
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

// The values of Executor.LeaveReason.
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

// drained reports whether Mesos is killing a task, or has killed it, because of DRAIN_AGENT. Frameworks get
// no other warning, and are not told how long a grace period the operator allows.
func drained(st *Status) bool { return st.HasReason && st.Reason == reasonAgentDraining }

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
		t.executorChanged(&next, EventMaintenance, e.State)
		r.Code = uint32(CodeOK)
	}
	return r
}

// recordAgent records that an executor ran on an agent. It emits no change, and
// does nothing for entries of earlier releases, which don't know this field.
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

func findAgent(list []*Agent, id string) (int, bool) {
	return slices.BinarySearchFunc(list, id, func(a *Agent, id string) int { return cmp.Compare(a.Id, id) })
}
