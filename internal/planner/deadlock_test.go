package planner

import (
	"fmt"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestAWaiterOccupiesOnlyThePlacesInWhichItHoldsRoom(t *testing.T) {
	w := newWorld(t, 8)
	w.ask("ann", "etl", 1, 2, 4)
	s := w.situation()
	ann, _ := s.View.App("ann")
	waiter := &Waiter{App: ann, Executor: Need{Size: cores(4), OfferScope: OfferScope{Role: "eng/etl"}}}
	m := NewIdleCluster(s, MasterResponse{}).DeadlockModel(s.View)
	for _, c := range []struct {
		wait Wait
		want bool
	}{
		{Wait{Cause: FirstExecutor}, true},
		{Wait{Cause: AccountLimit, Account: fsm.Account{Queue: "etl"}}, true},
		{Wait{Cause: AccountLimit, Account: fsm.Account{Queue: "ml"}}, false},
		{Wait{Cause: MesosQuota, Role: "eng"}, true},
		{Wait{Cause: MesosQuota, Role: "web"}, false},
	} {
		assert.Equal(t, fmt.Sprint(c.wait), m.Occupies(waiter, c.wait), c.want)
	}
	w.do(fsmpb.NumberStopApp, &fsmpb.StopApp{AppId: "ann"})
	m = NewIdleCluster(w.situation(), MasterResponse{}).DeadlockModel(w.state.View())
	assert.Equal(t, "work that is ending occupies the agents", m.Occupies(waiter, Wait{Cause: FirstExecutor}), false)
}

func TestAWaiterCountsOnlyTowardTheQuotaOfItsRole(t *testing.T) {
	w := newWorld(t, 8)
	w.ask("ann", "etl", 1, 2, 4)
	s := w.situation()
	ann, _ := s.View.App("ann")
	waiterIn := func(role string) *Waiter {
		return &Waiter{App: ann, Executor: Need{Size: cores(4), OfferScope: OfferScope{Role: role}}}
	}
	roles := []mesosapi.Role{{Name: "eng", Limit: cpus(6)}, {Name: "web", Limit: cpus(6)}}
	m := NewIdleCluster(s, MasterResponse{Roles: roles}).DeadlockModel(s.View)
	m.AddWaiter(waiterIn("eng"))
	assert.Equal(t, "the wait in its role", m.WaitOf(waiterIn("eng")).Cause, MesosQuota)
	assert.Equal(t, "the wait in another role", m.WaitOf(waiterIn("web")).Cause, NoWait)
	m.RemoveWaiter(waiterIn("eng"))
	assert.Equal(t, "the wait without it", m.WaitOf(waiterIn("eng")).Cause, NoWait)
}

func TestATaskNeedsANewExecutorOnlyIfItsAgentIsKnownToBeGone(t *testing.T) {
	w := newWorld(t, 8)
	s, listed := w.situation(), []mesosapi.Agent{{ID: "0", State: mesosapi.Active, Resources: resourcesOfRole("*", 8, 0)}}
	for name, c := range map[string]struct {
		agents []mesosapi.Agent
		on     string
		want   int64
	}{"its agent is there": {listed, "0", 1}, "its agent is gone": {listed, "1", 3}, "the agents are unknown": {nil, "1", 1}} {
		waiter := &Waiter{App: &fsm.App{AgentExecutors: []*fsm.AgentExecutor{{AgentId: c.on}}}, Executor: Need{Size: cores(2)}, Task: cores(1)}
		size, _ := NewIdleCluster(s, MasterResponse{Agents: c.agents}).DeadlockModel(s.View).NextNeed(waiter)
		assert.Equal(t, name, size, cores(c.want))
	}
}
