package driverplan_test

import (
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
)

const ownRole = "drivers"

func role(name string, limit, allocated float64) mesosapi.Role {
	return mesosapi.Role{Name: name, Limit: map[string]float64{"cpus": limit}, Allocated: map[string]float64{"cpus": allocated}}
}

// underQuota adds to s that the drivers have the role own, and that Mesos has listed r.
func underQuota(s planner.Snapshot, own string, r mesosapi.Role) planner.Snapshot {
	s.Role = own
	s.Master = planner.NewMasterState(own, planner.MasterResponse{Roles: []mesosapi.Role{r}, Before: &s, After: &s})
	return s
}

func TestADriverSaysThatItWaitsForAMesosQuota(t *testing.T) {
	q := newQueue(t)
	q.launch(q.spark(needs(1, 1024)), "x")
	id := q.spark(needs(1, 1024))
	p := planner.Make(underQuota(q.situation(nil, cores("x", 2), cores("y", 2)), "batch", role("batch", 4, 2))) // another framework has a core
	wantPlan(t, p)
	cut := underQuota(q.situation(nil, cores("x", 2), cores("y", 2)), "batch", role("batch", 2, 2))
	cut.Offers = nil
	if p := planner.Make(cut); p.NumBlocked != 1 {
		t.Errorf("without offers under a full quota, NumBlocked = %d, want 1", p.NumBlocked)
	}
	const want = "Mesos role 'batch' uses 3 of 4 cores in total, and this driver with one executor needs 2"
	if why, _ := q.why(p, id); !strings.HasSuffix(why, want) {
		t.Errorf("the reason is %q, want it to end in %q", why, want)
	}
}

func TestTheQuotaOfARoleDoesNotLimitNestedRoles(t *testing.T) {
	q := newQueue(t)
	id := q.submit(0, needs(4, 1024))
	s := underQuota(q.situation(nil, cores("x", 8)), "batch/spark", role("batch", 2, 0))
	wantPlan(t, planner.Make(s), "x: "+id)
}

func TestJobsThatAreTooLargeForAMesosQuotaDoNotFillIt(t *testing.T) {
	q := newQueue(t)
	first, _, sound := q.spark(needs(4, 1024)), q.spark(needs(4, 1024)), q.spark(needs(1, 1024))
	s := underQuota(q.situation(nil, cores("x", 4)), ownRole, role(ownRole, 4, 0))
	wantPlan(t, planner.Make(s), "x: "+first+" "+sound)
}
