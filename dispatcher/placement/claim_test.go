package placement_test

import (
	"math"
	"slices"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/state/claim"
)

// Some jobs never end, and start before or after a large one begins to wait. Small jobs keep arriving.
func TestJobsThatNeverEndStopOnlyThoseThatCannotFitBesideThem(t *testing.T) {
	for seed := range seeds() {
		s := newSimulation(t, seed)
		var endless []*job
		addEndless := func() {
			if j := (&job{queue: "etl", user: "ann", driver: s.requirements(2), work: math.MaxInt}); s.couldFinish(j) {
				s.submitJob(j, 1)
				endless = append(endless, j)
			}
			s.place(1)
			s.step()
		}
		addEndless()
		earlier := slices.DeleteFunc(slices.Clone(endless), func(j *job) bool { return len(j.parts) == 0 })
		large := &job{queue: "etl", user: "ann", driver: s.requirements(6), work: 1}
		s.submitJob(large, 0)
		beganMs := s.nowMs
		s.check = func(p *planner.Plan) {
			// Nothing is expected to end once it has run for holdFor and half of the wait.
			for _, j := range endless {
				if d, _ := s.state.Driver(j.id); len(j.parts) > 0 && !slices.Contains(earlier, j) &&
					s.nowMs-d.Current().LaunchedMs > max(holdFor.Milliseconds(), (s.nowMs-beganMs)/2) {
					earlier = append(earlier, j)
				}
			}
			ofLarge := func(c *planner.Claim) bool { return c.Driver == large.id && !c.Launched }
			if slices.ContainsFunc(claimsIn(p.Jobs), ofLarge) && !s.fitsBeside(large, earlier) {
				t.Fatalf("seed %d: room is kept in vain for %s:\n%s", seed, large.id, s)
			}
		}
		for n := range 150 {
			if small := (&job{queue: s.pick("etl", "default"), user: "bob", driver: s.requirements(2), work: 1 + s.IntN(5)}); n < 30 && len(s.jobs) < 10 {
				s.submitJob(small, 0)
			}
			if s.step(); n == 3 {
				addEndless()
			}
		}
		for _, j := range s.jobs {
			if len(j.parts) == 0 && s.fitsBeside(j, endless) {
				t.Fatalf("seed %d: %s could run, but waits:\n%s", seed, j.id, s)
			}
		}
	}
}

// fitsBeside reports whether a command could run if only those of the others did that run now.
func (s *simulation) fitsBeside(j *job, others []*job) bool {
	others = slices.DeleteFunc(slices.Clone(others), func(o *job) bool { return len(o.parts) == 0 })
	for a, q := range s.limitsOf(j) {
		running, total := 1, j.driver.Amounts()
		for _, o := range others {
			if o.queue == a.Queue || o.user == a.User {
				running, total = running+1, total.Plus(o.driver.Amounts())
			}
		}
		if !within(q, running, total.CPUs, total) {
			return false
		}
	}
	return slices.ContainsFunc(s.machines, func(m *machine) bool {
		room := m.total
		for _, o := range others {
			if o.parts[0].on == m {
				room = minus(room, o.driver.Amounts())
			}
		}
		return m.suits(j.driver, room)
	})
}

func TestLaterDriversTakeWhatAClaimLeaves(t *testing.T) {
	q := newQueue(t)
	large := q.submit(0, needs(1, 60000))
	q.launch(q.submit(0, needs(1, 60000)), "x")
	q.submit(0, needs(1, 1000))
	noMemory := q.submit(0, needs(1, 0))
	q.nowMs += holdAfter.Milliseconds()
	p := q.decideAmong(nil, offer("o", "x", scalars(7, 5000)...))
	wantPlan(t, p, "x: "+noMemory)
	claims := claimsIn(claim.In(p.Claims))
	if len(claims) != 1 || claims[0].Driver != large {
		t.Errorf("claims = %+v, want one of %s", claims, large)
	}
}

// guarantee commits a claim for a driver on one agent, and for its executor on another.
func (q *queue) guarantee(id, driver, executor string, cores float64) {
	q.apply(fsm.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "default", GuaranteedCores: 3}})
	rooms := []*fsmpb.Room{{AgentId: driver, Cores: 1, MemMib: 1024, Driver: true}, {AgentId: executor, Cores: cores, MemMib: 1024}}
	q.apply(fsm.NumberEnforceGuarantees, &fsmpb.EnforceGuarantees{Claims: []*fsm.Claim{{Queue: "default", DriverId: id, Rooms: rooms}}})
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
