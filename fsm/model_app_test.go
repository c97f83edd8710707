package fsm

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// app draws a command for one of two applications, one of which runs tasks.
func (e *entries) app(s *State, pick func(string, int) int) (Number, proto.Message) {
	id := []string{"coarse", "fine"}[pick("app", 2)]
	a, found := s.App(id)
	if !found && id == "coarse" && pick("hosted", 2) == 0 {
		return fsmpb.NumberHostApp, hostedApp(id)
	}
	if !found {
		c := &fsmpb.RegisterApp{AppId: id, Name: "n", MaxAgentFailures: 2, ExcludeMs: 3000}
		if id == "coarse" {
			c.Totals = []*ProfileTotal{{Total: int64(pick("total", 4))}}
		}
		return fsmpb.NumberRegisterApp, c
	}
	events := []string{FrameworkSubscribe, FrameworkSubscribe, FrameworkSubscribe, FrameworkDisconnect, FrameworkRemove, FrameworkReset}
	if a.Framework.State != FrameworkSubscribed && pick("subscribe", 2) == 0 {
		return fsmpb.NumberAppFrameworkEvent, &fsmpb.AppFrameworkEvent{AppId: id, Event: &fsmpb.FrameworkEvent{
			Event: events[pick("event", 6)], FrameworkId: "fw", Master: "m",
		}}
	}
	agent := fmt.Sprintf("a%d", pick("agent", 3))
	task := fmt.Sprint(int(a.NextNumber) - pick("back", 5))
	switch pick("app command", 16) {
	case 0, 1, 2:
		l := &fsmpb.ExecutorLaunch{Number: a.NextNumber + uint64(pick("gap", 3)), AgentId: agent, Cpus: 1, Executor: a.NextNumber}
		c := &fsmpb.LaunchTasks{AppId: id, Executors: []*AgentExecutor{{AgentId: agent, First: l.Number, Cpus: 1}}}
		if l.Executor = l.Number; a.OnAgent(agent) != nil && pick("other executor", 8) > 0 {
			l.Executor = a.OnAgent(agent).First
		}
		c.Launches = []*fsmpb.ExecutorLaunch{l, {Number: l.Number + 1, AgentId: agent, Cpus: 0.5, Executor: l.Executor}}
		return fsmpb.NumberLaunchTasks, c
	case 3:
		return fsmpb.NumberLaunchExecutors, &fsmpb.LaunchExecutors{AppId: id,
			Launches: []*fsmpb.ExecutorLaunch{{Number: a.NextNumber, AgentId: agent, Cores: 1}}}
	case 4, 5, 6, 7:
		st := &Status{TaskId: task, State: int32(pick("state", 15)), Uuid: []byte{byte(pick("uuid", 5))}}
		st.HasReason, st.Reason = true, int32([]int{0, reasonReconciliation, reasonInvalidOffers}[pick("reason", 3)])
		return fsmpb.NumberRecordExecutorStatuses, &fsmpb.RecordExecutorStatuses{AppId: id, Statuses: []*Status{st}}
	case 8:
		return fsmpb.NumberKillExecutors, &fsmpb.KillExecutors{AppId: id, TaskIds: []string{task}, Reason: "asked"}
	case 9:
		c := &fsmpb.EndAgentExecutor{AppId: id, AgentId: agent, Reason: "lost"}
		if x := a.OnAgent(agent); x != nil {
			c.First = x.First + uint64(pick("other executor", 4)/3)
		}
		return fsmpb.NumberEndAgentExecutor, c
	case 10:
		return fsmpb.NumberSetTotals, &fsmpb.SetTotals{AppId: id, Totals: []*ProfileTotal{{Total: int64(pick("total", 5))}}}
	case 11:
		return fsmpb.NumberKeepApp, &fsmpb.KeepApp{AppId: id}
	case 12:
		return fsmpb.NumberExpireApp, &fsmpb.ExpireApp{AppId: id, Heard: a.Heard - uint64(pick("heard before", 3)), Reason: "away"}
	case 15:
		refs := []*fsmpb.ExecutorRef{{AppId: id, Number: a.NextNumber - 1}}
		return fsmpb.NumberEnforceGuarantees, &fsmpb.EnforceGuarantees{
			Claims: []*Claim{{Queue: defaultQueue, AppId: "fine"}}, Preemptions: []*fsmpb.Preemption{{Executors: refs}}, Overdue: refs, GraceMs: int64(pick("grace", 2)),
		}
	case 13:
		return fsmpb.NumberAnnounceMaintenance, &fsmpb.AnnounceMaintenance{AppId: id,
			Agents: []*fsmpb.Maintenance{{AgentId: agent, StartMs: e.now}}}
	}
	if pick("stop", 6) == 0 {
		return fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: id, Reason: "asked"}
	}
	return fsmpb.NumberExcludeHost, &fsmpb.ExcludeHost{AppId: id, AgentId: agent, UntilMs: e.now + 500, Lift: pick("lift", 2) == 0}
}
