package fsm

import (
	"bytes"
	"fmt"
	"iter"
	"slices"
	"strconv"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// This file has the record of an executor, applies the commands that launch and kill executors and record their status
// updates, and stores the records. The tasks of a fine-grained application use the same record and lifecycle
// (executor_lifecycle.go); only their launch differs (executor_task.go).

// Executor is an executor of an application or, in fine-grained mode, a task on
// the Mesos executor of its agent. It is immutable.
type Executor struct {
	AppID       string
	Number      uint64 // unique within the application, and never reused
	State       ExecutorState
	Profile     uint32 // the executor's resource profile; 0: the default one
	AgentID     string
	Host        string
	Cores       int64
	MemMiB      int64
	GPUs        int64
	FrameworkID string  // the framework that launched it
	LaunchedMs  int64   // when the intent was committed
	StartedMs   int64   // first status of a live task; 0 if none yet
	RunningMs   int64   // first TASK_RUNNING; 0 if none yet
	EndedMs     int64   // 0 until terminal
	EndSeq      uint64  // order of ending within the application; 0 until terminal
	Last        *Status // the latest status; nil if none yet
	Dropped     bool    // it never started
	Reason      string  // why it ended or is being killed

	Uploads bool `json:",omitempty"` // the executor's agent fetches uploaded files from the nodes

	RunningClockMs int64 `json:",omitempty"` // RunningMs in log time
	MaintenanceMs  int64 `json:",omitempty"` // when its agent will be taken down, in Unix time; 0: not announced

	LeaveReason string `json:",omitempty"` // why it must leave its agent; empty: it may stay
	LeaveByMs   int64  `json:",omitempty"` // when it must have left, in Unix time; 0: unknown
	PreemptedBy string `json:",omitempty"` // the queue that takes its room
	KillClockMs int64  `json:",omitempty"` // when the preemption kills it, in log time

	// Only set for tasks in fine-grained mode.
	CPUs  float64 `json:",omitempty"`
	Name  string  `json:",omitempty"`
	First uint64  `json:",omitempty"` // AgentExecutor.First of the executor it runs on
	Key   string  `json:",omitempty"` // see backend.TaskDescription
	Ports string  `json:",omitempty"` // ascending, separated by commas
}

// TaskID returns the executor's task id, which is also its Spark executor id. It
// is unique within the application, and so within its framework.
func (e *Executor) TaskID() string { return strconv.FormatUint(e.Number, 10) }

// Executor returns an executor of an application if it is still kept.
func (v *View) Executor(appID, taskID string) (*Executor, bool) {
	if v.hidesApp(appID) {
		return nil, false
	}
	return v.records.executor(appID, taskID)
}

// Executors visits an application's executors that are still kept, by number.
func (v *View) Executors(appID string, visit func(*Executor) bool) {
	if !v.hidesApp(appID) {
		v.records.executorsOf(appID)(visit)
	}
}

// Live visits an application's executors that have not ended, by number.
func (v *View) Live(appID string, visit func(*Executor) bool) {
	if !v.hidesApp(appID) {
		v.records.liveOf(appID)(visit)
	}
}

// Executor returns an executor of an application, without the cost of a View.
func (s *State) Executor(appID, taskID string) (*Executor, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.records.executor(appID, taskID)
}

// applyLaunchExecutors records the leader's intents to launch executors. The leader must not send a task to Mesos
// before its intent is committed. Each launch succeeds or is refused on its own, and has a result at the same index.
func applyLaunchExecutors(t *txn, c *fsmpb.LaunchExecutors) *fsmpb.Result {
	a, r := t.activeApp(c.AppId)
	if r != nil {
		return r
	}
	if fw := a.Framework.State; fw != FrameworkSubscribed && fw != FrameworkDisconnected {
		return refuse(CodeNotReady, "no executor of %s can be launched: its framework is %s", a.ID, fw)
	}
	// Count the executors of each profile. One that must leave is not counted, so that its replacement can start while it runs.
	live := make(map[uint32]int64)
	for e := range t.records.liveOf(a.ID) {
		if e.LeaveReason == "" {
			live[e.Profile]++
		}
	}
	r = &fsmpb.Result{AppId: a.ID}
	for _, l := range c.Launches {
		refused := t.launchExecutor(c.AppId, l, live)
		r.Launches = append(r.Launches, &fsmpb.LaunchResult{Code: refused.GetCode(), Message: refused.GetMessage()})
	}
	return r
}

// launchExecutor records one intent, and returns nil or the refusal. live has the number of executors of each profile,
// and is incremented. The launch must have exactly the next number, so a repeated intent is refused.
func (t *txn) launchExecutor(appID string, l *fsmpb.ExecutorLaunch, live map[uint32]int64) *fsmpb.Result {
	a, _ := t.records.apps.Get(appID) // each launch of the batch stores a new version
	switch {
	case l.Number != a.NextNumber:
		return refuse(CodeConflict, "application %s is at executor %d, not %d", a.ID, a.NextNumber, l.Number)
	case live[l.Profile] >= a.Total(l.Profile):
		return refuse(CodeConflict, "application %s has %d executors of profile %d already, and wants no more",
			a.ID, live[l.Profile], l.Profile)
	case a.FineGrained && t.set >= commandset.PortableArchivesSince: // no release could restore the result
		return refuse(CodeIllegal, "application %s is fine-grained, so its tasks start its executors", a.ID)
	case len(l.AgentId)+len(l.Host) > maxText:
		return refuse(CodeMalformed, "names in the launch of %d are longer than %d bytes", l.Number, maxText)
	case l.Cores < 0 || l.MemMib < 0 || l.Gpus < 0:
		return refuse(CodeMalformed, "negative resources of executor %d", l.Number)
	}
	if r := t.checkLimits(a.Accounts(), UsageOf(float64(l.Cores), l.MemMib)); r != nil {
		return r
	}
	live[l.Profile]++
	next := *a
	next.NextNumber++
	t.records.apps.Set(next.ID, &next)
	e := &Executor{
		AppID: a.ID, Number: l.Number, State: ExecutorLaunching, Profile: l.Profile,
		AgentID: l.AgentId, Host: l.Host, Cores: l.Cores, MemMiB: l.MemMib, GPUs: l.Gpus,
		FrameworkID: a.Framework.ID, LaunchedMs: t.timeMs, Uploads: l.Uploads && t.set >= commandset.BundlesSince,
	}
	t.indexExecutor(e)
	t.emitExecutorChange(e, EventLaunch, "")
	t.beginTrial(e.AgentID, a)
	_ = t.observe(e, nil) // only the launch of a task can be refused
	return nil
}

// applyKillExecutors makes the listed executors DRAINING, after which the leader kills their tasks. Executors that have
// ended are skipped. If any of the ids was never assigned, the command is refused and kills none.
func applyKillExecutors(t *txn, c *fsmpb.KillExecutors) *fsmpb.Result {
	a, r := t.knownApp(c.AppId)
	if r != nil {
		return r
	}
	var kill []*Executor
	for _, id := range c.TaskIds {
		n, wellFormed := executorNumber(id)
		switch e, found := t.records.executors.Get(executorKey(a.ID, n)); {
		case !wellFormed || (!found && n >= a.NextNumber):
			return refuse(CodeNotFound, "application %s never had an executor %s; no executor is killed", a.ID, clip(id))
		case found && !e.State.Terminal():
			kill = append(kill, e)
		}
	}
	if len(kill) == 0 {
		return &fsmpb.Result{Code: uint32(CodeUnchanged), AppId: a.ID}
	}
	for _, e := range kill {
		e, _ = t.records.executors.Get(executorKey(a.ID, e.Number)) // e is stale if it is listed twice
		t.fireExecutor(e, new(*e), executorEvent{name: EventKill, reason: c.Reason})
	}
	return &fsmpb.Result{Code: uint32(CodeOK), AppId: a.ID}
}

// applyRecordExecutorStatuses records a batch of status updates in order. Each has a result at the same index.
func applyRecordExecutorStatuses(t *txn, c *fsmpb.RecordExecutorStatuses) *fsmpb.Result {
	a, r := t.knownApp(c.AppId)
	if r != nil {
		return r
	}
	r = &fsmpb.Result{AppId: a.ID}
	for _, st := range c.Statuses {
		r.Statuses = append(r.Statuses, t.recordExecutorStatus(a.ID, st))
	}
	return r
}

// recordExecutorStatus records one status update, and fires the event that executorEventOf chooses. A status of an
// executor that has ended changes nothing and isn't counted, whereas Spark counts a failure twice if it is reported
// twice. If such a task is still alive, the result tells the leader to kill it.
func (t *txn) recordExecutorStatus(appID string, st *Status) *fsmpb.StatusResult {
	result := st.Result
	st.Result = nil // a task's result is passed to the observer, but is not kept in the state
	state := TaskState(st.State)
	if !state.Known() || len(st.TaskId)+len(st.AgentId)+len(st.ExecutorId)+len(st.Uuid) > maxText {
		return &fsmpb.StatusResult{Code: uint32(CodeMalformed)}
	}
	st.Message = clip(st.Message)
	a, _ := t.records.apps.Get(appID)
	n, wellFormed := executorNumber(st.TaskId)
	e, found := t.records.executors.Get(executorKey(appID, n))
	switch {
	case !wellFormed || (!found && n >= a.NextNumber):
		return &fsmpb.StatusResult{Code: uint32(CodeUnknownTask), Kill: state.Alive()}
	case !found: // it has ended and been deleted
		return &fsmpb.StatusResult{Code: uint32(CodeStale), Kill: state.Alive()}
	case len(st.Uuid) > 0 && e.Last != nil && bytes.Equal(e.Last.Uuid, st.Uuid):
		return &fsmpb.StatusResult{Code: uint32(CodeDuplicate), Kill: e.State.Terminal() && state.Alive()}
	case e.State.Terminal():
		return &fsmpb.StatusResult{Code: uint32(CodeStale), Kill: state.Alive()}
	}
	next := *e
	next.Last = st
	if state.Alive() && state != fsmpb.TaskStaging && next.StartedMs == 0 {
		next.StartedMs = t.timeMs
	}
	if state == fsmpb.TaskRunning && next.RunningMs == 0 {
		next.RunningMs, next.RunningClockMs = t.timeMs, t.clockMs
	}
	event := t.executorEventOf(e, st)
	if event == "" {
		t.indexExecutor(&next)
		return &fsmpb.StatusResult{}
	}
	notified := isDrained(st) && t.giveNotice(&next, 0, leaveForDrain)
	if r := t.fireExecutor(e, &next, executorEvent{name: event, status: st, result: result}); r != nil {
		return &fsmpb.StatusResult{Code: r.Code}
	}
	if notified && next.State == e.State { // otherwise, the change of state has announced it
		t.emitExecutorChange(&next, EventLeave, e.State)
	}
	if e.RunningMs == 0 && next.RunningMs != 0 && a.Options.GetReportRunning() {
		_ = t.observe(&next, result) // only a launch can be refused
	}
	if event == EventRunning && e.RunningMs == 0 {
		t.forgetDrops(&next)
		t.recordAgent(&next)
	}
	return &fsmpb.StatusResult{}
}

// endLiveExecutors fires event, which must end an executor, on all live executors of an application whose framework no
// longer exists.
func (t *txn) endLiveExecutors(a *App, event, reason string) {
	for _, e := range t.liveOf(a.ID) {
		next := *e
		next.Reason = reason
		t.fireExecutor(e, &next, executorEvent{name: event})
	}
}

// How many ended executors or tasks are kept per application. The limit for tasks is higher, because a new
// leader looks them up when it receives their status updates.
const (
	retainedExecutors = 200
	retainedTasks     = 2000
)

// retentionLimit returns how many of the application's ended executors or tasks are kept.
func (a *App) retentionLimit() uint64 {
	if a.FineGrained {
		return retainedTasks
	}
	return retainedExecutors
}

// trimExecutors deletes the executor of an application that ended first, if there are too many. It is called for every
// end, and EndSeq has no gaps, so a single lookup is enough.
func (t *txn) trimExecutors(appID string) {
	a, _ := t.records.apps.Get(appID)
	if a.NextEnd <= a.retentionLimit()+1 {
		return
	}
	if old, found := t.records.ended.Get(executorKey(appID, a.NextEnd-1-a.retentionLimit())); found {
		t.dropExecutor(appID, old.Number)
	}
}

// dropExecutor deletes an executor from all indexes.
func (t *txn) dropExecutor(appID string, number uint64) {
	key := executorKey(appID, number)
	if e, found := t.records.executors.Delete(key); found {
		t.unindexLive(key)
		t.records.ended.Delete(executorKey(appID, e.EndSeq))
	}
}

// indexExecutor stores e, which must not be modified afterward, and emits no change. An executor is charged to its
// application's accounts for exactly as long as it is in trees.live.
func (t *txn) indexExecutor(e *Executor) {
	key := executorKey(e.AppID, e.Number)
	t.records.executors.Set(key, e)
	if e.State.Terminal() {
		t.unindexLive(key)
		t.records.ended.Set(executorKey(e.AppID, e.EndSeq), e)
	} else if _, replaced := t.records.live.Set(key, e); !replaced {
		t.records.chargeExecutor(e, addCharge)
	}
}

// unindexLive removes an executor from trees.live, if it is there, and stops charging for it.
func (t *txn) unindexLive(key string) {
	if e, found := t.records.live.Delete(key); found {
		t.records.chargeExecutor(e, removeCharge)
	}
}

// emitExecutorChange emits a change for the stored executor e. from is its previous state, or "" at its launch.
func (t *txn) emitExecutorChange(e *Executor, event string, from ExecutorState) {
	t.emit(Change{
		Kind: ChangeExecutor, ID: e.AppID, Event: event, From: string(from), To: string(e.State),
		TaskID: e.TaskID(), Reason: e.Reason, Executor: e,
	})
}

// liveOf returns an application's live executors by number. Unlike with trees.liveOf, the caller may store executors
// while it iterates.
func (t *txn) liveOf(appID string) []*Executor {
	return slices.Collect(t.records.liveOf(appID))
}

// executorNumber parses a task id in the form that TaskID returns.
func executorNumber(taskID string) (uint64, bool) {
	n, err := strconv.ParseUint(taskID, 10, 64)
	return n, err == nil && strconv.FormatUint(n, 10) == taskID
}

// executorKey returns a key that orders executors by application and number. Application ids contain no slashes, and 20
// digits hold any uint64.
func executorKey(appID string, number uint64) string {
	return fmt.Sprintf("%s/%020d", appID, number)
}

// executor finds an application's executor by its task id. A malformed id is not found.
func (t *trees) executor(appID, taskID string) (*Executor, bool) {
	n, wellFormed := executorNumber(taskID)
	if !wellFormed {
		return nil, false
	}
	return t.executors.Get(executorKey(appID, n))
}

// executorsOf yields all of an application's executors that are still kept, by number.
func (t *trees) executorsOf(appID string) iter.Seq[*Executor] { return scanApp(t.executors, appID) }

// liveOf yields an application's executors that have not ended, by number. The loop must not store executors.
func (t *trees) liveOf(appID string) iter.Seq[*Executor] { return scanApp(t.live, appID) }

// scanApp yields one application's executors in a tree that is keyed by executorKey.
func scanApp(tree orderedMap[string, *Executor], appID string) iter.Seq[*Executor] {
	return func(yield func(*Executor) bool) {
		tree.Ascend(executorKey(appID, 0), func(_ string, e *Executor) bool { return e.AppID == appID && yield(e) })
	}
}

// executorToPB converts an executor for a snapshot. It and executorFromPB must copy every field, or a node that
// restores a snapshot would differ from one that applied the log.
func executorToPB(e *Executor) *fsmpb.Executor {
	return &fsmpb.Executor{
		AppId: e.AppID, Number: e.Number, State: string(e.State), Profile: e.Profile,
		AgentId: e.AgentID, Host: e.Host, Cores: e.Cores, MemMib: e.MemMiB, Gpus: e.GPUs, FrameworkId: e.FrameworkID,
		LaunchedMs: e.LaunchedMs, StartedMs: e.StartedMs, RunningMs: e.RunningMs, EndedMs: e.EndedMs, EndSeq: e.EndSeq,
		Last: e.Last, Dropped: e.Dropped, Uploads: e.Uploads, Reason: e.Reason,
		Cpus: e.CPUs, Name: e.Name, Executor: e.First, Key: e.Key, RunningClockMs: e.RunningClockMs, MaintenanceMs: e.MaintenanceMs,
		LeaveReason: e.LeaveReason, LeaveByMs: e.LeaveByMs, PreemptedBy: e.PreemptedBy, KillClockMs: e.KillClockMs, Ports: e.Ports,
	}
}

func executorFromPB(p *fsmpb.Executor) *Executor {
	return &Executor{
		AppID: p.AppId, Number: p.Number, State: ExecutorState(p.State), Profile: p.Profile,
		AgentID: p.AgentId, Host: p.Host, Cores: p.Cores, MemMiB: p.MemMib, GPUs: p.Gpus, FrameworkID: p.FrameworkId,
		LaunchedMs: p.LaunchedMs, StartedMs: p.StartedMs, RunningMs: p.RunningMs, EndedMs: p.EndedMs, EndSeq: p.EndSeq,
		Last: p.Last, Dropped: p.Dropped, Uploads: p.Uploads, Reason: p.Reason,
		CPUs: p.Cpus, Name: p.Name, First: p.Executor, Key: p.Key, RunningClockMs: p.RunningClockMs, MaintenanceMs: p.MaintenanceMs,
		LeaveReason: p.LeaveReason, LeaveByMs: p.LeaveByMs, PreemptedBy: p.PreemptedBy, KillClockMs: p.KillClockMs, Ports: p.Ports,
	}
}
