package placement_test

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/placement"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/operator"
)

const ownRole = "drivers"

// allocated returns the cores that a role holds.
func (s *simulation) allocated(role string) (cores float64) {
	for _, j := range s.jobs {
		for i, p := range j.parts {
			if i == 0 && role == "" || i > 0 && role == j.role {
				cores += p.size.CPUs
			}
		}
	}
	return cores
}

func (s *simulation) quotaOf(role string) float64 { return cmp.Or(s.quotas[role], math.Inf(1)) }

func (s *simulation) withinQuotas(j *job) bool {
	cores := map[string]float64{"": j.driver.CPUs}
	cores[j.role] += j.executor.CPUs
	return cores[""] <= s.quotaOf("") && cores[j.role] <= s.quotaOf(j.role)
}

// cutToQuota does what Mesos' allocator does: it visits the agents in a random order, and offers what is left of the quota.
func (s *simulation) cutToQuota(offers []mesos.Offer) []mesos.Offer {
	if s.quotas[""] > 0 {
		left := s.quotas[""] - s.allocated("")
		for _, i := range s.Perm(len(offers)) {
			cpus := offers[i].Resources[0].Scalar
			cpus.Value = min(cpus.Value, left)
			left -= cpus.Value
		}
	}
	return offers
}

// freeFor returns what the executors of a job may use of a machine.
func (s *simulation) freeFor(j *job, m *machine) launch.Amounts {
	free := m.free
	for _, c := range claimsIn(s.plan.Jobs) {
		for _, r := range c.Rooms {
			if r.Agent == m.id && c.Driver != j.id && len(j.parts) > 1 && (!r.Driver || !c.Launched) {
				free = minus(free, launch.Amounts{CPUs: r.Cores(), MemMiB: float64(r.MemMiB)})
			}
		}
	}
	free.CPUs = min(free.CPUs, s.quotaOf(j.role)-s.allocated(j.role))
	return free
}

func role(name string, limit, allocated float64) operator.Role {
	return operator.Role{Name: name, Limit: map[string]float64{"cpus": limit}, Allocated: map[string]float64{"cpus": allocated}}
}

func (s *simulation) askMaster(at *planner.Snapshot) *planner.MasterState {
	var list []operator.Role
	for _, name := range slices.Sorted(maps.Keys(s.quotas)) {
		list = append(list, role(cmp.Or(name, ownRole), s.quotas[name], s.allocated(name)))
	}
	var agents []operator.Agent
	for _, m := range s.machines {
		agents = append(agents, operator.Agent{ID: m.id, State: operator.Active, Attributes: map[string]any{"rack": m.rack}, Resources: []operator.Resource{
			{Name: "cpus", Role: "*", Total: m.total.CPUs, Used: m.total.CPUs - m.free.CPUs},
			{Name: "mem", Role: "*", Total: m.total.MemMiB, Used: m.total.MemMiB - m.free.MemMiB},
		}})
	}
	return planner.NewMasterState(ownRole, planner.MasterResponse{Before: at, After: at, Roles: list, Agents: agents})
}

func TestEveryJobOfABurstFinishesUnderMesosQuotas(t *testing.T) {
	for seed := range seeds() {
		s := newSimulation(t, seed)
		s.quotas = map[string]float64{s.pick("", "other"): float64(2 + s.IntN(8)), s.pick("", "other"): float64(2 + s.IntN(8))}
		if !s.finishesBurst() {
			t.Errorf("seed %d is stuck:\n%s", seed, s)
		}
	}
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
