package planner

import (
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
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

// Another framework may keep the agent's offers, or ours may not have asked for any.
func TestAnAgentThatIsNotOfferedLosesItsFreeRoomButNotItsSize(t *testing.T) {
	s := &Snapshot{View: fsm.New().View(), Now: time.Unix(1000, 0)}
	agents := NewAgents(s.View, Audience{})
	offerCores := func(id string, cores float64) {
		resources := []mesos.Resource{mesosutil.NewScalarResource("cpus", cores, "", nil)}
		agents.Offered(Audience{}, []mesos.Offer{{AgentID: mesos.AgentID{Value: id}, Resources: resources}}, s.Now)
	}
	master := NewMaster("batch", Answer{
		Before: s, After: s,
		Agents: []operator.Agent{listedWithCores("large", operator.Active, "*", 8), listedWithCores("small", operator.Active, "*", 2)},
	})
	offerCores("small", 2)
	for range 3 {
		s.Now = s.Now.Add(OffersCountFor)
		agents.Listed(master, s, s.Now.Add(OffersCountFor))
	}
	if free := agents.Known().All[0].Free(Audience{}).Cores(); free != 0 {
		t.Errorf("%v cores are free without an offer, want 0", free)
	}
	if !agents.Known().Inventory().mayFit(&Need{Size: room.Of(4, 0, 0)}) {
		t.Error("a job that fits only the large agent counts as impossible")
	}
	offerCores("large", 8)
	if free := agents.Known().All[0].Free(Audience{}).Cores(); free != 8 {
		t.Errorf("%v cores are free after the first offer, want 8", free)
	}
}
