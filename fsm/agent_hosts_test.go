package fsm

import (
	"slices"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// A driver excludes hosts beside the exclusions of others. A request names all of its own
// or none, and may leave the totals as they are.
func TestTheDriverReplacesItsExcludedHosts(t *testing.T) {
	n := newNode(t)
	n.app("app", 1)
	n.ok(NumberExcludeHost, &fsmpb.ExcludeHost{AppId: "app", Host: "c", Reason: "by an operator"})
	excluding := func(hosts ...string) *fsmpb.Hosts { return &fsmpb.Hosts{Names: hosts} }
	for _, c := range []struct {
		request *fsmpb.SetTotals
		total   int64
		are     []string
	}{
		{&fsmpb.SetTotals{Totals: []*ProfileTotal{{Total: 2}}, Excluded: excluding("b", "a")}, 2, []string{"a", "b", "c"}},
		{&fsmpb.SetTotals{Totals: []*ProfileTotal{{Total: 3}}}, 3, []string{"a", "b", "c"}},
		{&fsmpb.SetTotals{KeepTotals: true, Excluded: excluding("d")}, 3, []string{"c", "d"}},
		{&fsmpb.SetTotals{KeepTotals: true, Excluded: excluding()}, 3, []string{"c"}},
	} {
		c.request.AppId = "app"
		n.ok(NumberSetTotals, c.request)
		a, _ := n.s.App("app")
		var excluded []string
		for _, host := range []string{"a", "b", "c", "d"} {
			if a.Excluded("agent", host, n.logMs()) != nil {
				excluded = append(excluded, host)
			}
		}
		if !slices.Equal(excluded, c.are) || a.Total(0) != c.total {
			t.Errorf("%v: excluded hosts %q and total %d, want %q and %d", c.request, excluded, a.Total(0), c.are, c.total)
		}
	}
}

func TestMaintenanceIsAnnouncedToEachExecutorOfTheAgentOnce(t *testing.T) {
	n := newNode(t)
	n.app("app", 3)
	there, elsewhere := n.executor("app", "a1"), n.executor("app", "a2")
	n.execStatus("app", there, TaskRunning)
	announce := func(startMs int64) (Code, []Change) {
		next := n.s.Feed().Next()
		r := n.do(NumberAnnounceMaintenance, &fsmpb.AnnounceMaintenance{AppId: "app", Agents: []*fsmpb.Maintenance{{AgentId: "a1", StartMs: startMs}}})
		changes, _, _ := n.s.Feed().Since(next, 0)
		return Code(r.Code), changes
	}
	for _, startMs := range []int64{n.now + 5, n.now + 7} {
		code, changes := announce(startMs)
		assert.Equal(t, "outcome", code, CodeOK)
		assert.Equal(t, "len(changes)", len(changes), 1)
		assert.Equal(t, "changes[0].Event", changes[0].Event, EventMaintenance)
		assert.Equal(t, "changes[0].Executor.MaintenanceMs", changes[0].Executor.MaintenanceMs, startMs)
		if code, changes = announce(startMs); code != CodeUnchanged || len(changes) != 0 {
			t.Errorf("again: %v, %+v; want CodeUnchanged and no changes", code, changes)
		}
	}
	n.wantExecutor("app", there, ExecutorRunning)
	if e := n.wantExecutor("app", elsewhere, ExecutorLaunching); e.MaintenanceMs != 0 {
		t.Errorf("an executor on another agent has MaintenanceMs %d, want 0", e.MaintenanceMs)
	}
	n.wantUnchanged(func() {
		if code, _ := announce(-1); code != CodeMalformed {
			t.Errorf("got %v, want %v", code, CodeMalformed)
		}
	})
}
