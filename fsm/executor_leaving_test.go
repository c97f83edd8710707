package fsm

import (
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func byDrain(st *Status) { st.HasReason, st.Reason = true, reasonAgentDraining }

func (n *node) maintain(agent string, startMs int64) {
	n.t.Helper()
	n.ok(fsmpb.NumberAnnounceMaintenance,
		&fsmpb.AnnounceMaintenance{AppId: "app", Agents: []*fsmpb.Maintenance{{AgentId: agent, StartMs: startMs}}})
}

func TestALeavingExecutorMakesRoomForExactlyOneReplacement(t *testing.T) {
	for name, notify := range map[string]func(*node){
		"maintenance": func(n *node) { n.maintain("a1", n.now+1000) },
		"drain":       func(n *node) { n.execStatus("app", "0", fsmpb.TaskKilling, byDrain) },
	} {
		for set, want := range map[uint32]Code{commandset.LeavingSince - 1: CodeConflict, commandset.LeavingSince: CodeOK} {
			n := newNode(t)
			n.set = set
			n.app("app", 1)
			n.execStatus("app", n.executor("app", "a1"), fsmpb.TaskRunning)
			notify(n)
			r := n.ok(fsmpb.NumberLaunchExecutors, &fsmpb.LaunchExecutors{AppId: "app", Launches: []*fsmpb.ExecutorLaunch{{Number: 1}, {Number: 2}}})
			assert.Equal(t, name+": first launch", Code(r.Launches[0].Code), want)
			assert.Equal(t, name+": second launch", Code(r.Launches[1].Code), CodeConflict)
		}
	}
}

func TestADrainOverridesMaintenanceAndIsNamedAsTheCause(t *testing.T) {
	n := newNode(t)
	n.set = commandset.LeavingSince
	n.app("app", 1)
	id := n.executor("app", "a1")
	n.execStatus("app", id, fsmpb.TaskRunning)
	n.maintain("a1", 5000)
	assert.Equal(t, "deadline", n.wantExecutor("app", id, ExecutorRunning).LeaveByMs, 5000)

	next := n.s.Feed().Next()
	n.execStatus("app", id, fsmpb.TaskKilling, byDrain)
	n.execStatus("app", id, fsmpb.TaskKilling, byDrain)
	if changes, _, _ := n.s.Feed().Since(next, 0); len(changes) != 1 || changes[0].Event != EventLeave {
		t.Errorf("changes = %+v, want one %s event", changes, EventLeave)
	}
	n.maintain("a1", 6000)
	assert.Equal(t, "reason", n.wantExecutor("app", id, ExecutorRunning).LeaveReason, leaveForDrain)

	n.execStatus("app", id, fsmpb.TaskKilled, byDrain)
	if got := n.wantExecutor("app", id, ExecutorKilled).Reason; !strings.Contains(got, "DRAIN_AGENT") {
		t.Errorf("reason = %q, want it to name DRAIN_AGENT", got)
	}
}
