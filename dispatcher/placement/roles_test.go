package placement_test

import (
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/placement"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/operator"
)

const ownRole = "drivers"

func role(name string, limit, allocated float64) operator.Role {
	return operator.Role{Name: name, Limit: map[string]float64{"cpus": limit}, Allocated: map[string]float64{"cpus": allocated}}
}

func TestADriverSaysThatItWaitsForAMesosQuota(t *testing.T) {
	q := newQueue(t)
	q.launch(q.spark(needs(1, 1024)), "x")
	d, _ := q.state.Driver(q.spark(needs(1, 1024)))
	need, _ := q.need(d)
	s, _ := q.situation(nil, cores("x", 2), cores("y", 2))
	s.Roles = placement.NewRoles("batch", []operator.Role{role("batch", 4, 2)}, nil, s.View, q.need) // another framework has a core
	wantPlan(t, placement.Decide(s))
	cut := s
	cut.Offers, cut.Roles = nil, placement.NewRoles("batch", []operator.Role{role("batch", 2, 2)}, nil, s.View, q.need)
	if p := placement.Decide(cut); p.Reserved != 1 {
		t.Errorf("without offers under a full quota, Reserved = %d, want 1", p.Reserved)
	}
	const want = "Mesos role 'batch' uses 3 of 4 cores in total, and this driver with one executor needs 2"
	if why := placement.NewExplainer(s, nil).Limit(d, need); !strings.HasSuffix(why, want) {
		t.Errorf("Limit = %q, want it to end in %q", why, want)
	}
}

func TestTheQuotaOfARoleDoesNotLimitNestedRoles(t *testing.T) {
	q := newQueue(t)
	id := q.submit(0, needs(4, 1024))
	s, _ := q.situation(nil, cores("x", 8))
	s.Roles = placement.NewRoles("batch/spark", []operator.Role{role("batch", 2, 0)}, nil, s.View, q.need)
	wantPlan(t, placement.Decide(s), "x: "+id)
}

func TestJobsThatAreTooLargeForAMesosQuotaDoNotFillIt(t *testing.T) {
	q := newQueue(t)
	first, _, sound := q.spark(needs(4, 1024)), q.spark(needs(4, 1024)), q.spark(needs(1, 1024))
	s, _ := q.situation(nil, cores("x", 4))
	s.Roles = placement.NewRoles(ownRole, []operator.Role{role(ownRole, 4, 0)}, nil, s.View, q.need)
	wantPlan(t, placement.Decide(s), "x: "+first+" "+sound)
}
