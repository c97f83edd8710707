package planner

import (
	"fmt"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

func listedWithCores(id string, state mesosapi.State, role string, cores float64) mesosapi.Agent {
	return mesosapi.Agent{ID: id, State: state, Resources: []mesosapi.Resource{{Name: "cpus", Role: role, Total: cores}}}
}

func TestAStrandedReservationDoesNotTakeAwayOneThatMesosOffers(t *testing.T) {
	for limit, want := range map[float64]float64{8: 8, 12: 8, 20: 12} {
		s := &Snapshot{View: fsm.New().View()}
		m := NewMasterState("batch", MasterResponse{
			Before: s, After: s,
			Roles:  []mesosapi.Role{{Name: "batch", Limit: map[string]float64{"cpus": limit}}},
			Agents: []mesosapi.Agent{listedWithCores("old", mesosapi.Drained, "batch", 8), listedWithCores("new", mesosapi.Active, "batch", 8)},
		})
		if got := m.quotas[0].limit.Minus(m.quotas[0].foreign).Cores(); got != want {
			t.Errorf("a limit of %v leaves %v cores, want %v", limit, got, want)
		}
	}
}

func TestAnAgentThatIsNeverOfferedEndsNoDeadlock(t *testing.T) {
	s := &Snapshot{View: fsm.New().View(), Now: time.Unix(1000, 0)}
	answer := MasterResponse{Before: s, After: s, Agents: []mesosapi.Agent{
		listedWithCores("offered", mesosapi.Active, "*", 2), listedWithCores("silent", mesosapi.Active, "*", 8),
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

// listing returns a snapshot without work, after the master has reported these roles and agents to the role "batch".
func listing(roles []mesosapi.Role, listed ...mesosapi.Agent) *Snapshot {
	s := &Snapshot{Rules: Rules{Role: "batch"}, View: fsm.New().View(), Now: time.Unix(1000, 0), WallTime: time.Unix(1e6, 0)}
	s.Master = NewMasterState(s.Role, MasterResponse{Before: s, After: s, Roles: roles, Agents: listed})
	agents := NewAgentTracker(s.View, OfferScope{})
	agents.ObserveMaster(s.Master, s, s.Now.Add(OfferTTL))
	s.Agents = agents.Snapshot()
	return s
}

func cpus(n float64) map[string]float64 { return map[string]float64{"cpus": n} }

func TestWhichListedAgentsAreUsable(t *testing.T) {
	window := func(begin, end int64) func(*mesosapi.Agent) {
		return func(a *mesosapi.Agent) {
			a.Maintenance = mesosapi.Window{Begin: time.Unix(1e6+begin, 0), End: time.Unix(1e6+end, 0)}
		}
	}
	for name, c := range map[string]struct {
		change func(*mesosapi.Agent)
		want   int
	}{
		"active":                {func(*mesosapi.Agent) {}, 1},
		"drained":               {func(a *mesosapi.Agent) { a.State = mesosapi.Drained }, 0},
		"without an ID":         {func(a *mesosapi.Agent) { a.ID = "" }, 0},
		"in maintenance":        {window(-60, 60), 0},
		"after its maintenance": {window(-60, -30), 1},
		"long before it":        {window(1e6, 2e6), 1},
	} {
		a := listedWithCores("a", mesosapi.Active, "*", 8)
		c.change(&a)
		assert.Equal(t, name, listing(nil, a).Agents.Inventory().Schedulable.Len(), c.want)
	}
}

func TestARefinedReservationIsNotCountedOn(t *testing.T) {
	a := listedWithCores("a", mesosapi.Active, "batch", 8)
	a.Refined = []mesosapi.Resource{{Name: "cpus", Role: "batch", Total: 3, Used: 1}, {Name: "cpus", Role: "web", Total: 2}}
	a.Resources[0].Used = 1
	got := listing(nil, a).Agents.All[0]
	assert.Equal(t, "the free cores", got.Free(OfferScope{}).Cores(), 5)
	assert.Equal(t, "all cores", got.Capacity(OfferScope{}).Cores(), 5)
}

func TestOnlyReservationsThatAreChargedButNotOfferedAreStranded(t *testing.T) {
	for role, want := range map[string]float64{"*": 0, "batch": 0, "batch/nested": 4, "web": 0} {
		resp := MasterResponse{Agents: []mesosapi.Agent{listedWithCores("a", mesosapi.Active, role, 4)}}
		assert.Equal(t, role, resp.StrandedReservations(&mesosapi.Role{Name: "batch", Limit: cpus(10)}).Cores(), want)
	}
}

func TestMesosKeepsRoomForTheUnmetGuaranteesOfOtherTopLevelRoles(t *testing.T) {
	s := listing([]mesosapi.Role{
		{Name: "eng", Guarantee: cpus(4), Exclusive: true}, {Name: "eng/etl", Guarantee: cpus(3), Exclusive: true},
		{Name: "web", Guarantee: cpus(3), Consumed: cpus(1), Exclusive: true},
	}, listedWithCores("a", mesosapi.Active, "*", 10))
	p := newPlanning(s)
	for _, c := range []struct {
		role, quota string
		cores       float64
	}{
		{"", "", 4}, {"eng", "eng", 8}, {"web", "web", 6}, {"eng/other", "eng/", 4}, {"eng/etl/x", "eng/etl/", 4},
	} {
		q := p.quotasOf(c.role)[0].quota
		assert.Equal(t, "the quota of "+c.role, q.role, c.quota)
		assert.Equal(t, "the cores of "+c.role, q.limit.Cores(), c.cores)
	}
	assert.Equal(t, "an ordinary role can be offered more", s.Master.allowsMoreThan(cores(5), ""), false)
	assert.Equal(t, "a role with a guarantee can be offered more", s.Master.allowsMoreThan(cores(5), "eng"), true)
}

func TestWithoutAListTheAgentsOfARoleWithRoomOfItsOwnAreUnknown(t *testing.T) {
	roles := []mesosapi.Role{{Name: "web", Exclusive: true}, {Name: "batch", Exclusive: true}}
	for role, want := range map[string]bool{"": false, "web": true, "web/a": true, "batch/a": false, "other": false} {
		l := newPlanning(listing(roles)).firstExecutor(&Need{OfferScope: OfferScope{Role: role}})
		assert.Equal(t, "unknown for "+role, l.agentsUnknown, want)
	}
	s := listing(nil)
	s.Master = nil
	p := newPlanning(s)
	assert.Equal(t, "unknown without the roles", p.firstExecutor(&Need{OfferScope: OfferScope{Role: "other"}}).agentsUnknown, true)
	assert.Equal(t, "the list is wanted", p.out.WantsAgents, true)
}

func TestAFirstExecutorWithGPUsCountsOnListedAgentsWithGPUs(t *testing.T) {
	a := listedWithCores("a", mesosapi.Active, "*", 8)
	a.Resources = append(a.Resources, mesosapi.Resource{Name: "gpus", Role: "*", Total: 1})
	for _, c := range []struct {
		gpus                     float64
		driversAccept, oversized bool
	}{{1, false, false}, {0, false, true}, {0, true, false}} {
		s := listing(nil, a)
		s.Agents.DriverScope.AcceptsGPUs = c.driversAccept
		p := newPlanning(s)
		l := p.firstExecutor(&Need{Size: room.Of(1, 0, c.gpus)})
		assert.Equal(t, fmt.Sprintf("%+v: it fits nowhere", c), p.isOversized(room.Size{}, &l), c.oversized)
		assert.Equal(t, fmt.Sprintf("%+v: the list is wanted", c), p.out.WantsAgents, c.gpus > 0)
	}
}

func TestAnExecutorSharesOnlyTheQuotaOfItsOwnRoleWithItsDriver(t *testing.T) {
	roles := []mesosapi.Role{{Name: "batch", Limit: cpus(4)}, {Name: "web", Limit: cpus(4)}}
	s := listing(roles, listedWithCores("a", mesosapi.Active, "*", 8))
	for role, want := range map[string]bool{"": true, "web": false} {
		executor := &launch{Need: Need{Size: room.Of(4, 0, 0), OfferScope: OfferScope{Role: role}}}
		assert.Equal(t, "oversized in the role "+role, newPlanning(s).isOversized(room.Of(1, 0, 0), executor), want)
	}
}
