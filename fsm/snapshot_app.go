package fsm

import "github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"

func frameworkToPB(f Framework) *fsmpb.Framework {
	return &fsmpb.Framework{
		State: string(f.State), Id: f.ID, Master: f.Master, Message: f.Message, SinceMs: f.SinceMs, Restored: f.Restored, Former: f.Former,
		Retired: f.Retired, Owner: ownershipToPB(f.Owner),
	}
}

func frameworkFromPB(p *fsmpb.Framework) Framework {
	return Framework{
		State: FrameworkState(p.GetState()), ID: p.GetId(), Master: p.GetMaster(), Message: p.GetMessage(), SinceMs: p.GetSinceMs(),
		Restored: p.GetRestored(), Former: p.GetFormer(), Retired: p.GetRetired(), Owner: ownershipFromPB(p.GetOwner()),
	}
}

func appToPB(a *App) *fsmpb.App {
	return &fsmpb.App{
		Id: a.ID, Seq: a.Seq, Name: a.Name, Spec: a.Spec, User: a.User,
		Framework: frameworkToPB(a.Framework), Checkpoint: a.Checkpoint,
		Totals: a.Totals, TotalsMs: a.TotalsMs, Hosts: a.Hosts, TotalsClockMs: a.TotalsClockMs,
		Exclusions: a.Exclusions, MaxAgentFailures: a.MaxAgentFailures, ExcludeMs: a.ExcludeMs,
		NextNumber: a.NextNumber, NextEnd: a.NextEnd,
		Stopped: a.Stopped, StopReason: a.StopReason, RegisteredMs: a.RegisteredMs, StoppedMs: a.StoppedMs,
		FailoverTimeoutMs: a.FailoverTimeoutMs, Heard: a.Heard, HeardMs: a.HeardMs,
		FineGrained: a.FineGrained, AgentExecutors: a.AgentExecutors, Agents: a.Agents, ExcludedHosts: a.ExcludedHosts,
		SecretSalt: a.SecretSalt, SecretHash: a.SecretHash, RegisteredBy: a.RegisteredBy, Origin: originToPB(a.Origin),
		Owner: a.Owner, Options: a.Options, Spent: a.Spent,
	}
}

func appFromPB(p *fsmpb.App) *App {
	return &App{
		ID: p.Id, Seq: p.Seq, Name: p.Name, Spec: p.Spec, User: p.User,
		Framework: frameworkFromPB(p.Framework), Checkpoint: p.Checkpoint,
		Totals: p.Totals, TotalsMs: p.TotalsMs, Hosts: p.Hosts, TotalsClockMs: p.TotalsClockMs,
		Exclusions: p.Exclusions, MaxAgentFailures: p.MaxAgentFailures, ExcludeMs: p.ExcludeMs,
		NextNumber: p.NextNumber, NextEnd: p.NextEnd,
		Stopped: p.Stopped, StopReason: p.StopReason, RegisteredMs: p.RegisteredMs, StoppedMs: p.StoppedMs,
		FailoverTimeoutMs: p.FailoverTimeoutMs, Heard: p.Heard, HeardMs: p.HeardMs,
		FineGrained: p.FineGrained, AgentExecutors: p.AgentExecutors, Agents: p.Agents, ExcludedHosts: p.ExcludedHosts,
		SecretSalt: p.SecretSalt, SecretHash: p.SecretHash, RegisteredBy: p.RegisteredBy, Origin: originFromPB(p.Origin),
		Owner: p.Owner, Options: p.Options, Spent: p.Spent,
	}
}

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

// invalidAppRecord returns why an application in a snapshot is invalid or inconsistent with the counters in
// s, or "" if it is valid.
func invalidAppRecord(a *App, s *scalars) string {
	if !a.Framework.State.known() {
		return "unknown state of its framework " + string(a.Framework.State)
	}
	switch {
	case invalidDriverID(a.ID) != "":
		return invalidDriverID(a.ID)
	case a.Seq == 0 || a.Seq >= s.nextAppSeq:
		return "its sequence number is out of range"
	case a.NextEnd == 0 || a.MaxAgentFailures < 0 || !validTime(a.ExcludeMs) || !validTime(a.Options.GetMaxBackoffMs()):
		return "one of its counters or timeouts is missing or out of range"
	case !validTime(a.FailoverTimeoutMs) || !validTime(a.HeardMs) || a.Hosted() != (a.Heard > 0):
		return "the heartbeat count or timeout of its driver is missing or out of range"
	}
	for i, x := range a.Exclusions {
		if at, found := findExclusion(a.Exclusions, x.AgentId, x.Host); !found || at != i {
			return "exclusions are out of order"
		}
	}
	for i, g := range a.Agents {
		if at, found := findAgent(a.Agents, g.Id); !found || at != i {
			return "agents are out of order"
		}
	}
	if why := invalidAgentExecutors(a); why != "" {
		return why
	}
	return invalidTotals(a.Totals, a.Hosts, a.ExcludedHosts)
}

// invalidExecutor returns why an executor in a snapshot is invalid or inconsistent with its application, or
// "" if it is valid. Applications are restored before executors.
func (t *trees) invalidExecutor(e *Executor) string {
	a, found := t.apps.Get(e.AppID)
	switch {
	case !found:
		return "its application is missing"
	case e.Number >= a.NextNumber || !finite(e.CPUs):
		return "its ID has not been assigned yet, or its CPU count is not a finite number"
	case e.State.Terminal() && (e.EndSeq == 0 || e.EndSeq >= a.NextEnd):
		return "it has ended, but its position among the ended executors is out of range"
	}
	if x := a.OnAgent(e.AgentID); a.FineGrained && !e.State.Terminal() && (x == nil || x.First != e.First) {
		return "the executor that it runs on is missing"
	}
	switch e.State {
	case ExecutorLaunching, ExecutorStarting, ExecutorRunning, ExecutorDraining:
	case ExecutorFinished, ExecutorFailed, ExecutorKilled, ExecutorLost:
	default:
		return "unknown state " + string(e.State)
	}
	return ""
}
