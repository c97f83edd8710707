package fsm

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// This file launches the tasks of fine-grained applications. A task is stored as an Executor, and runs inside an
// AgentExecutor, the application's one Mesos executor on that agent. The first task on an agent adds the AgentExecutor,
// and EndAgentExecutor removes it.

// The limits of fine-grained applications. They are part of the log's contract.
const (
	maxAgentExecutors = 10_000
	maxResources      = 32 << 10 // bytes, per executor
	maxCPUs           = 1e6
	maxTaskMemMiB     = math.MaxInt32
)

// applyLaunchTasks is applyLaunchExecutors for the tasks of a fine-grained application. The first task makes an
// application fine-grained, unless it has asked for executors or had any.
func applyLaunchTasks(t *txn, c *fsmpb.LaunchTasks) *fsmpb.Result {
	a, r := t.activeApp(c.AppId)
	switch {
	case r != nil:
		return r
	case len(a.Totals) > 0 || t.hasHadExecutors(a):
		return refuse(CodeIllegal, "application %s wants executors, and runs no tasks of its own", a.ID)
	case a.Framework.State != FrameworkSubscribed && a.Framework.State != FrameworkDisconnected:
		return refuse(CodeNotReady, "no task of %s can be launched: its framework is %s", a.ID, a.Framework.State)
	}
	r = &fsmpb.Result{AppId: a.ID}
	for _, l := range c.Launches {
		refused := t.launchTask(c, l)
		r.Launches = append(r.Launches, &fsmpb.LaunchResult{Code: refused.GetCode(), Message: refused.GetMessage()})
	}
	return r
}

// hasHadExecutors reports whether an application is coarse-grained and has launched an executor.
func (t *txn) hasHadExecutors(a *App) bool {
	if a.FineGrained || t.set < commandset.SkippedNumbersSince {
		return !a.FineGrained && a.NextNumber > 0
	}
	// NextNumber proves nothing, because goBack may have skipped numbers. Look for an executor that has ended or is live.
	for range t.records.liveOf(a.ID) {
		return true
	}
	return a.NextEnd > 1 // NextEnd starts at 1
}

// launchTask records the intent to launch one task, and returns nil or the refusal. If the task is the first on its agent, it
// also adds the AgentExecutor. The application chooses the numbers of its tasks, which may have gaps but must ascend.
func (t *txn) launchTask(c *fsmpb.LaunchTasks, l *fsmpb.ExecutorLaunch) *fsmpb.Result {
	a, _ := t.records.apps.Get(c.AppId)
	var memMiB int64
	if t.set >= commandset.TaskMemorySince {
		memMiB = l.MemMib
	}
	switch {
	case l.Number < a.NextNumber:
		return refuse(CodeConflict, "application %s is at task %d; %d cannot be used any more", a.ID, a.NextNumber, l.Number)
	case l.Number >= math.MaxInt64:
		return refuse(CodeMalformed, "task ids end below %d", uint64(math.MaxInt64))
	case l.AgentId == "" || len(l.AgentId) > maxName || len(l.Host)+len(l.Name) > maxText:
		return refuse(CodeMalformed, "names in the launch of %d are missing, or longer than %d bytes", l.Number, maxText)
	case !finite(l.Cpus) || l.Cpus < 0 || l.Cpus > maxCPUs:
		return refuse(CodeMalformed, "cpus of task %d are out of range", l.Number)
	case memMiB < 0 || memMiB > maxTaskMemMiB:
		return refuse(CodeMalformed, "memory of task %d is out of range", l.Number)
	}
	next := *a
	next.NextNumber = l.Number + 1
	next.FineGrained = true
	newExecutor, refused := t.executorFor(a, c, l)
	if refused != nil {
		return refused
	}
	if r := t.checkLimits(a.Accounts(), UsageOf(l.Cpus, memMiB).Plus(UsageOf(newExecutor.GetCpus(), newExecutor.GetMemMib()))); r != nil {
		return r
	}
	e := &Executor{
		AppID: a.ID, Number: l.Number, State: ExecutorLaunching, AgentID: l.AgentId, Host: l.Host,
		FrameworkID: a.Framework.ID, LaunchedMs: t.timeMs, CPUs: l.Cpus, MemMiB: memMiB, Name: l.Name, First: l.Executor,
	}
	if t.set >= commandset.ProgramsSince {
		e.Key = clip(l.Key)
	}
	if t.set >= commandset.TaskDevicesSince {
		if l.Gpus < 0 || l.Gpus > Unlimited || len(l.Ports) > commandset.MaxTaskPorts {
			return refuse(CodeMalformed, "GPUs or ports of task %d are out of range", l.Number)
		}
		e.GPUs, e.Ports = l.Gpus, portList(l.Ports)
	}
	// This is the last check, because the observer takes its own approval as a launch. The text of its error may differ
	// between nodes, so that must not get into the result.
	if t.observe(e, nil) != nil {
		return refuse(CodeConflict, "the program has refused the launch of task %d", l.Number)
	}
	if newExecutor != nil {
		t.records.chargeAgentExecutors(a, []*AgentExecutor{newExecutor}, addCharge)
		i, _ := findAgentExecutor(a.AgentExecutors, l.AgentId)
		next.AgentExecutors = slices.Insert(slices.Clone(a.AgentExecutors), i, newExecutor)
	}
	t.records.apps.Set(next.ID, &next)
	if newExecutor != nil {
		t.emit(Change{Kind: ChangeApp, ID: a.ID, Event: EventExecutorAdded, TaskID: l.AgentId, App: &next})
	}
	t.indexExecutor(e)
	t.emitExecutorChange(e, EventLaunch, "")
	t.beginTrial(e.AgentID, a)
	return nil
}

// portList formats ports for Executor.Ports.
func portList(ports []uint32) string {
	texts := make([]string, len(ports))
	for i, port := range ports {
		texts[i] = strconv.FormatUint(uint64(port), 10)
	}
	return strings.Join(texts, ",")
}

// The events of changes to an application's executor on an agent. The change's
// TaskID is the agent id.
const (
	EventExecutorAdded = "executor added"
	EventExecutorEnded = "executor ended"
)

// executorFor returns the AgentExecutor that the launch l starts, or nil if the task runs on the agent's existing one.
// It returns a refusal if l was planned for another executor than the existing one, or if c describes no valid new one.
func (t *txn) executorFor(a *App, c *fsmpb.LaunchTasks, l *fsmpb.ExecutorLaunch) (*AgentExecutor, *fsmpb.Result) {
	if x := a.OnAgent(l.AgentId); x != nil {
		if x.First != l.Executor {
			return nil, refuse(CodeConflict, "the executor on agent %s is another one by now", l.AgentId)
		}
		return nil, nil
	}
	i := slices.IndexFunc(c.Executors, func(x *AgentExecutor) bool {
		return x.AgentId == l.AgentId && x.First == l.Number && x.First == l.Executor
	})
	if i < 0 {
		return nil, refuse(CodeConflict, "there is no executor on agent %s, and task %d does not start one", l.AgentId, l.Number)
	}
	x := c.Executors[i]
	size := 0 // in bytes; the extra byte for each resource also limits the number of empty ones
	for _, r := range x.Resources {
		size += len(r) + 1
	}
	switch {
	case !finite(x.Cpus) || x.Cpus < 0 || x.Cpus > maxCPUs || x.MemMib < 0 || size > maxResources:
		return nil, refuse(CodeMalformed, "resources of the executor on agent %s are out of range", l.AgentId)
	case len(a.AgentExecutors) >= maxAgentExecutors:
		return nil, refuse(CodeQueueFull, "application %s has %d executors already", a.ID, maxAgentExecutors)
	}
	return &AgentExecutor{
		AgentId: l.AgentId, Host: l.Host, First: l.Number, Cpus: x.Cpus, MemMib: x.MemMib,
		SinceMs: t.timeMs, FrameworkId: a.Framework.ID, Resources: x.Resources, Fingerprint: x.Fingerprint,
	}, nil
}

// findAgentExecutor does a binary search for an agent in App.AgentExecutors.
func findAgentExecutor(list []*AgentExecutor, agentID string) (int, bool) {
	return slices.BinarySearchFunc(list, agentID, func(x *AgentExecutor, id string) int { return cmp.Compare(x.AgentId, id) })
}

// applyEndAgentExecutor removes the AgentExecutor of an agent, and fires EventLost on the tasks that were live there.
// c.First tells the executor from its successors on the same agent, which makes the command idempotent.
func applyEndAgentExecutor(t *txn, c *fsmpb.EndAgentExecutor) *fsmpb.Result {
	a, r := t.knownApp(c.AppId)
	if r != nil {
		return r
	}
	i, found := findAgentExecutor(a.AgentExecutors, c.AgentId)
	if !found || a.AgentExecutors[i].First != c.First {
		return &fsmpb.Result{Code: uint32(CodeUnchanged), AppId: a.ID}
	}
	next := *a
	t.releaseAgentExecutors(&next, a.AgentExecutors[i:i+1])
	next.AgentExecutors = slices.Delete(slices.Clone(a.AgentExecutors), i, i+1)
	t.records.apps.Set(next.ID, &next)
	reason := clip(c.Reason)
	t.emit(Change{Kind: ChangeApp, ID: a.ID, Event: EventExecutorEnded, TaskID: c.AgentId, Reason: reason, App: &next})
	for _, e := range t.liveOf(a.ID) {
		if e.AgentID != c.AgentId {
			continue
		}
		after := *e
		after.Reason = cmp.Or(e.Reason, reason)
		t.fireExecutor(e, &after, executorEvent{name: EventLost})
	}
	// If the executor fails to start, don't restart it in a tight loop. The backoff ends when a task runs on
	// its successor.
	t.countDrop(&Executor{AppID: a.ID, AgentID: c.AgentId, Host: a.AgentExecutors[i].Host, Reason: reason})
	return &fsmpb.Result{AppId: a.ID}
}

// releaseAgentExecutors stops charging the accounts of next, a modifiable copy of an application, for executors that
// end now, and adds their cost to next. The caller removes them from next.AgentExecutors.
func (t *txn) releaseAgentExecutors(next *App, ended []*AgentExecutor) {
	t.records.chargeAgentExecutors(next, ended, removeCharge)
	for _, x := range ended {
		t.addCost(next, UsageOf(x.Cpus, x.MemMib), x.SinceMs)
	}
}
