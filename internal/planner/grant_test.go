package planner

import (
	"fmt"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// taskGrant returns the grant of a task with one core, and of its Mesos executor with another.
func taskGrant(number uint64, agent string) Grant {
	return Grant{
		Launches:  []*fsmpb.ExecutorLaunch{{Number: number, AgentId: agent, Cpus: 1, MemMib: 1024}},
		Executors: []*fsm.AgentExecutor{{AgentId: agent, Cpus: 1, MemMib: 1024}},
	}
}

func TestNoDriverIsLaunchedInTheRoomOfAGrant(t *testing.T) {
	for name, prepare := range map[string]func(*world){
		"under a Mesos quota": func(w *world) { w.quota = 4 },
		"under a limit": func(w *world) {
			w.do(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "etl", TotalCores: 4}})
		},
	} {
		for _, c := range []struct {
			tentative, guaranteed bool
			agent                 string
		}{{false, false, "0"}, {true, false, "0"}, {true, true, "0"}, {false, false, "unknown"}, {true, false, "unknown"}} {
			for n, want := range map[int64]string{1: "job", 2: ""} {
				w := newWorld(t, 8)
				prepare(w)
				if c.guaranteed {
					w.do(fsmpb.NumberSetQuota, &fsmpb.SetQuota{
						Quota: &fsm.Quota{Queue: "etl", GuaranteedCores: 4}, Keep: &fsmpb.QuotaFields{TotalCores: true},
					})
				}
				w.ask("ann", "etl", 1, 1, 1)
				w.queueDriver("job", "etl", n)
				s, g := w.offering(), taskGrant(1, c.agent)
				g.Tentative = c.tentative
				s.Uncommitted = UncommittedIn(s.View, map[string]Grant{"ann": g, "ended": g}, []*fsm.Driver{{ID: "forgotten"}})
				assert.Equal(t, fmt.Sprintf("%s, %+v, %d cores", name, c, n), launchedBy(Make(s)), want)
			}
		}
	}
}

func TestAnApplicationHasItsGrantedMesosExecutorsInTheOrderOfTheirAgents(t *testing.T) {
	s := &Snapshot{Uncommitted: Uncommitted{final: map[string]Grant{"app": taskGrant(4, "a")}}}
	a := s.withGrant(&fsm.App{ID: "app", AgentExecutors: []*fsm.AgentExecutor{{AgentId: "b"}, {AgentId: "c"}}})
	assert.Equal(t, "the executor is found", a.OnAgent("a") != nil, true)
	assert.Equal(t, "the next number", a.NextNumber, 5)
	assert.Equal(t, "an empty grant is committed", Grant{}.IsCommitted(a), true)
}

func TestAJobGoesBeforeLaterClaimsOnlyIfTheyAreSpeculative(t *testing.T) {
	own := &Claim{Rooms: []Room{{Size: cores(3)}}}
	for name, c := range map[string]struct {
		later Claim
		want  int64
	}{
		"it waits for work to end": {Claim{Stage: StageRunning}, 1},
		"its room is free":         {Claim{Stage: StageRunning, Satisfied: true}, 4},
		"it has a guarantee":       {Claim{Stage: StageGuaranteed}, 4},
		"it has a nomination":      {Claim{Stage: StageRunning, nomination: nomination{agent: "a"}}, 4},
	} {
		c.later.rank = 1
		kept, _ := claimedByOthers(own, false, cores(4), []roomClaim{{&c.later, cores(4)}})
		assert.Equal(t, name, kept, cores(c.want))
	}
}

func TestALimitOnMemoryAloneDoesNotLimitCores(t *testing.T) {
	a := Allowance{Limits: []Wait{{Quota: &fsm.Quota{TotalMemMib: 1024}}, {Quota: &fsm.Quota{TotalCores: 8}, Used: cores(1).Usage()}}}
	assert.Equal(t, "the cores", a.MaxCores(cores(2).Usage()), 5)
	assert.Equal(t, "the cores of an unlimited size", room.Size{MemMiB: 1}.AsLimit().Quota().TotalCores, 0)
}

func TestAGuaranteedDriverKeepsItsRoomUntilItRuns(t *testing.T) {
	w := newWorld(t, 8, 8)
	w.guarantee("etl", 8)
	w.ask("ann", "", 1, 1, 1)
	w.submit("job", "etl", 1, 2)
	w.start("job", "")
	kept := func() room.Size {
		s := w.situation()
		ann, _ := s.View.App("ann")
		allowed := Make(s).Allowance(s.View, ann, "", Uncommitted{})
		first, _ := allowed.ClaimedOn("0", cores(8))
		second, _ := allowed.ClaimedOn("1", cores(8))
		return first.Plus(second)
	}
	assert.Equal(t, "kept while it is launching", kept(), cores(3))
	w.reportDriver("job", fsmpb.TaskRunning)
	assert.Equal(t, "kept once it runs", kept(), cores(2))
}
