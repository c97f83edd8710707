package fsm

import (
	"bytes"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/taskfault"
)

// How many ended executors or tasks are kept per application. The limit for tasks is higher, because a new
// leader looks them up when it receives their status updates.
const (
	retainedExecutors = 200
	retainedTasks     = 2000
)

func (a *App) retained() uint64 {
	if a.FineGrained {
		return retainedTasks
	}
	return retainedExecutors
}

func applyLaunchExecutors(t *txn, c *fsmpb.LaunchExecutors) *fsmpb.Result {
	a, r := t.activeApp(c.AppId)
	if r != nil {
		return r
	}
	if fw := a.Framework.State; fw != FrameworkSubscribed && fw != FrameworkDisconnected {
		return refuse(CodeNotReady, "no executor of %s can be launched: its framework is %s", a.ID, fw)
	}
	live := make(map[uint32]int64)
	t.records.liveOf(a.ID, func(e *Executor) bool {
		if e.LeaveReason == "" {
			live[e.Profile]++
		}
		return true
	})
	r = &fsmpb.Result{AppId: a.ID}
	for _, l := range c.Launches {
		lr := &fsmpb.LaunchResult{}
		if refused := t.launchExecutor(c.AppId, l, live); refused != nil {
			lr.Code, lr.Message = refused.Code, refused.Message
		}
		r.Launches = append(r.Launches, lr)
	}
	return r
}

func (t *txn) launchExecutor(appID string, l *fsmpb.ExecutorLaunch, live map[uint32]int64) *fsmpb.Result {
	a, _ := t.records.apps.Get(appID)
	switch {
	case l.Number != a.NextNumber:
		return refuse(CodeConflict, "application %s is at executor %d, not %d", a.ID, a.NextNumber, l.Number)
	case live[l.Profile] >= a.Total(l.Profile):
		return refuse(CodeConflict, "application %s has %d executors of profile %d already, and wants no more", a.ID, live[l.Profile], l.Profile)
	case a.FineGrained && t.set >= commandset.PortableArchivesSince: // no release could restore the result
		return refuse(CodeIllegal, "application %s is fine-grained, so its tasks start its executors", a.ID)
	case len(l.AgentId)+len(l.Host) > maxText:
		return refuse(CodeMalformed, "names in the launch of %d are longer than %d bytes", l.Number, maxText)
	case l.Cores < 0 || l.MemMib < 0 || l.Gpus < 0:
		return refuse(CodeMalformed, "negative resources of executor %d", l.Number)
	}
	if r := t.withinLimits(a.Accounts(), UsageOf(float64(l.Cores), l.MemMib)); r != nil {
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
	t.executorChanged(e, EventLaunch, "")
	_ = t.observe(e) // only the launch of a task can be refused
	return nil
}

func applyKillExecutors(t *txn, c *fsmpb.KillExecutors) *fsmpb.Result {
	a, r := t.knownApp(c.AppId)
	if r != nil {
		return r
	}
	var kill []*Executor
	for _, id := range c.TaskIds {
		n, valid := executorNumber(id)
		switch e, found := t.records.executors.Get(executorKey(a.ID, n)); {
		case !valid || !found && n >= a.NextNumber:
			return refuse(CodeNotFound, "application %s never had an executor %s; no executor is killed", a.ID, clip(id))
		case found && !e.State.Terminal():
			kill = append(kill, e)
		}
	}
	if len(kill) == 0 {
		return &fsmpb.Result{Code: uint32(CodeUnchanged), AppId: a.ID}
	}
	for _, e := range kill {
		e, _ = t.records.executors.Get(executorKey(a.ID, e.Number)) // it may be listed twice
		t.fireExecutor(e, new(*e), executorEvent{name: EventKill, reason: c.Reason})
	}
	return &fsmpb.Result{Code: uint32(CodeOK), AppId: a.ID}
}

func applyRecordExecutorStatuses(t *txn, c *fsmpb.RecordExecutorStatuses) *fsmpb.Result {
	a, r := t.knownApp(c.AppId)
	if r != nil {
		return r
	}
	r = &fsmpb.Result{AppId: a.ID}
	for _, st := range c.Statuses {
		t.result, st.Result = st.Result, nil
		r.Statuses = append(r.Statuses, t.recordExecutorStatus(a.ID, st))
	}
	t.result = nil
	return r
}

// recordExecutorStatus records a task status. A status of an ended executor
// changes nothing and isn't counted (upstream counts a failure twice if it is
// reported twice). If the task is still alive, the caller is told to kill it.
func (t *txn) recordExecutorStatus(appID string, st *Status) *fsmpb.StatusResult {
	state := TaskState(st.State)
	if !state.known() || len(st.TaskId)+len(st.AgentId)+len(st.ExecutorId)+len(st.Uuid) > maxText {
		return &fsmpb.StatusResult{Code: uint32(CodeMalformed)}
	}
	st.Message = clip(st.Message)
	a, _ := t.records.apps.Get(appID)
	n, valid := executorNumber(st.TaskId)
	e, found := t.records.executors.Get(executorKey(appID, n))
	switch {
	case !valid || !found && n >= a.NextNumber:
		return &fsmpb.StatusResult{Code: uint32(CodeUnknownTask), Kill: state.Alive()}
	case !found:
		return &fsmpb.StatusResult{Code: uint32(CodeStale), Kill: state.Alive()}
	case len(st.Uuid) > 0 && e.Last != nil && bytes.Equal(e.Last.Uuid, st.Uuid):
		return &fsmpb.StatusResult{Code: uint32(CodeDuplicate), Kill: e.State.Terminal() && state.Alive()}
	case e.State.Terminal():
		return &fsmpb.StatusResult{Code: uint32(CodeStale), Kill: state.Alive()}
	}
	next := *e
	next.Last = st
	if state.Alive() && state != TaskStaging && next.StartedMs == 0 {
		next.StartedMs = t.timeMs
	}
	if state == TaskRunning && next.RunningMs == 0 {
		next.RunningMs, next.RunningClockMs = t.timeMs, t.clockMs
	}
	event := t.executorEventOf(e, st)
	if event == "" {
		t.indexExecutor(&next)
		return &fsmpb.StatusResult{}
	}
	notified := drained(st) && t.giveNotice(&next, 0, leaveForDrain)
	if r := t.fireExecutor(e, &next, executorEvent{name: event, status: st}); r != nil {
		return &fsmpb.StatusResult{Code: r.Code}
	}
	if notified && next.State == e.State { // otherwise, the change of state has announced it
		t.executorChanged(&next, EventLeave, e.State)
	}
	if e.RunningMs == 0 && next.RunningMs != 0 && a.Options.GetReportRunning() {
		_ = t.observe(&next) // only a launch can be refused
	}
	if event == EventRunning && e.RunningMs == 0 {
		t.forgetDrops(&next)
		t.recordAgent(&next)
	}
	return &fsmpb.StatusResult{}
}

// executorEventOf maps a status to a lifecycle event, or "" if there is none.
func (t *txn) executorEventOf(e *Executor, st *Status) string {
	switch state := TaskState(st.State); {
	case state == TaskStaging:
		return ""
	case state == TaskStarting:
		return EventStarting
	case state.Alive():
		return EventRunning
	case state == TaskFinished:
		return EventFinished
	case state == TaskKilled:
		return EventEnded
	case t.lacksUser(st, e.StartedMs):
		return EventFailed
	case e.StartedMs == 0 && neverStarted(st):
		return EventDropped
	case e.StartedMs == 0 && e.Uploads && taskfault.MayBeAFailedFetch(st): // a node may have been down
		return EventDropped
	case t.set >= commandset.FaultsSince:
		if taskfault.OfCommandSet(t.set, st, e.StartedMs != 0).Fault != taskfault.Infrastructure {
			return EventFailed
		}
	case state == TaskFailed, state == TaskGone, state == TaskGoneByOperator: // as in Spark
		return EventFailed
	}
	return EventLost
}

// endAll ends the live executors of an application whose framework no longer exists.
func (t *txn) endAll(a *App, event, why string) {
	for _, e := range t.liveOf(a.ID) {
		next := *e
		next.Reason = why
		t.fireExecutor(e, &next, executorEvent{name: event})
	}
}

func (t *txn) liveOf(appID string) (list []*Executor) {
	t.records.liveOf(appID, func(e *Executor) bool {
		list = append(list, e)
		return true
	})
	return list
}

func (t *txn) indexExecutor(e *Executor) {
	key := executorKey(e.AppID, e.Number)
	t.records.executors.Set(key, e)
	if e.State.Terminal() {
		t.unindexLive(key)
		t.records.ended.Set(executorKey(e.AppID, e.EndSeq), e)
	} else if _, replaced := t.records.live.Set(key, e); !replaced {
		t.records.chargeExecutor(e, 1)
	}
}

func (t *txn) unindexLive(key string) {
	if e, found := t.records.live.Delete(key); found {
		t.records.chargeExecutor(e, -1)
	}
}

// trimExecutors deletes the executor of an application that ended first, if there
// are too many. EndSeq has no gaps, so a single lookup is enough.
func (t *txn) trimExecutors(appID string) {
	a, _ := t.records.apps.Get(appID)
	if a.NextEnd <= a.retained()+1 {
		return
	}
	if old, found := t.records.ended.Get(executorKey(appID, a.NextEnd-1-a.retained())); found {
		t.dropExecutor(appID, old.Number)
	}
}

func (t *txn) dropExecutor(appID string, number uint64) {
	key := executorKey(appID, number)
	if e, found := t.records.executors.Delete(key); found {
		t.unindexLive(key)
		t.records.ended.Delete(executorKey(appID, e.EndSeq))
	}
}

func (t *txn) executorChanged(e *Executor, event string, from ExecutorState) {
	t.emit(Change{
		Kind: ChangeExecutor, ID: e.AppID, Event: event, From: string(from), To: string(e.State),
		TaskID: e.TaskID(), Reason: e.Reason, Executor: e,
	})
}
