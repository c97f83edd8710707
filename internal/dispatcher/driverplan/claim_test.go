package driverplan_test

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
)

func TestLaterDriversTakeWhatAClaimLeaves(t *testing.T) {
	q := newQueue(t)
	large := q.submit(0, needs(1, 60000))
	q.launch(q.submit(0, needs(1, 60000)), "x")
	q.submit(0, needs(1, 1000))
	noMemory := q.submit(0, needs(1, 0))
	q.nowMs += holdAfter.Milliseconds()
	p := q.decideAmong(nil, offer("o", "x", scalars(7, 5000)...))
	wantPlan(t, p, "x: "+noMemory)
	claims := claimsIn(p.Jobs)
	if len(claims) != 1 || claims[0].Driver != large {
		t.Errorf("claims = %+v, want one of %s", claims, large)
	}
}

// guarantee commits a claim for a driver on one agent, and for its executor on another.
func (q *queue) guarantee(id, driver, executor string, cores float64) {
	q.apply(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "default", GuaranteedCores: 3}})
	rooms := []*fsmpb.Room{{AgentId: driver, Cores: 1, MemMib: 1024, Driver: true}, {AgentId: executor, Cores: cores, MemMib: 1024}}
	q.apply(fsmpb.NumberEnforceGuarantees, &fsmpb.EnforceGuarantees{Claims: []*fsm.Claim{{Queue: "default", DriverId: id, Rooms: rooms}}})
}

func TestAGuaranteedDriverLeavesItsExecutorsRoomAlone(t *testing.T) {
	q := newQueue(t)
	id := q.spark(needs(2, 1024))
	q.guarantee(id, "y", "x", 2)
	wantPlan(t, q.decideAmong(nil, cores("x", 2), cores("y", 1)), "y: "+id)
}

func TestAGuaranteeComesBeforeEarlierDrivers(t *testing.T) {
	q := newQueue(t)
	q.spark(needs(1, 1024))
	id := q.spark(needs(1, 1024))
	q.guarantee(id, "x", "x", 1)
	wantPlan(t, q.decideAmong(nil, cores("x", 2)), "x: "+id)
}

// claimsIn returns the claims that keep any room.
func claimsIn(jobs map[string]*planner.Claim) (all []*planner.Claim) {
	for _, c := range jobs {
		if c.Usage != (fsm.Usage{}) {
			all = append(all, c)
		}
	}
	return all
}
