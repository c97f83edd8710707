package planner

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/operator"
)

func listedWithCores(id string, state operator.State, role string, cores float64) operator.Agent {
	return operator.Agent{ID: id, State: state, Resources: []operator.Resource{{Name: "cpus", Role: role, Total: cores}}}
}

func TestAStrandedReservationDoesNotTakeAwayOneThatMesosOffers(t *testing.T) {
	for limit, want := range map[float64]float64{8: 8, 12: 8, 20: 12} {
		s := &Snapshot{View: fsm.New().View()}
		m := NewMaster("batch", Answer{
			Before: s, After: s,
			Roles:  []operator.Role{{Name: "batch", Limit: map[string]float64{"cpus": limit}}},
			Agents: []operator.Agent{listedWithCores("old", operator.Drained, "batch", 8), listedWithCores("new", operator.Active, "batch", 8)},
		})
		if got := m.quotas[0].limit.Minus(m.quotas[0].others).Cores(); got != want {
			t.Errorf("a limit of %v leaves %v cores, want %v", limit, got, want)
		}
	}
}
