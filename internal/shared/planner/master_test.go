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
		m := NewMasterState("batch", MasterResponse{
			Before: s, After: s,
			Roles:  []operator.Role{{Name: "batch", Limit: map[string]float64{"cpus": limit}}},
			Agents: []operator.Agent{listedWithCores("old", operator.Drained, "batch", 8), listedWithCores("new", operator.Active, "batch", 8)},
		})
		if got := m.quotas[0].limit.Minus(m.quotas[0].foreign).Cores(); got != want {
			t.Errorf("a limit of %v leaves %v cores, want %v", limit, got, want)
		}
	}
}

func TestAnAgentThatIsNeverOfferedEndsNoDeadlock(t *testing.T) {
	s := &Snapshot{View: fsm.New().View(), Now: time.Unix(1000, 0)}
	answer := MasterResponse{Before: s, After: s, Agents: []operator.Agent{
		listedWithCores("offered", operator.Active, "*", 2), listedWithCores("silent", operator.Active, "*", 8),
	}}
	agents := NewAgentTracker(s.View, OfferScope{})
	offer := mesos.Offer{AgentID: mesos.AgentID{Value: "offered"}}
	offer.Resources = []mesos.Resource{mesosutil.NewScalarResource("cpus", 2, "", nil)}
	for i, want := range []bool{true, true, false} {
		agents.ObserveMaster(NewMasterState("", answer), s, s.Now.Add(OfferTTL))
		agents.ObserveOffers(OfferScope{}, []mesos.Offer{offer}, s.Now)
		s.Agents = agents.Snapshot()

		waiter := &Waiter{App: new(fsm.App), Executor: Need{Size: room.Of(3, 0, 0)}}
		if _, fits := NewIdleCluster(*s, answer).DeadlockModel(s.View).NextNeed(waiter); fits != want {
			t.Errorf("after %d s, the executor could fit: %t, want %t", 10*i, fits, want)
		}
		s.Now = s.Now.Add(10 * time.Second)
	}
}
