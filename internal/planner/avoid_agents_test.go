package planner

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// failLaunches lets a driver's launch fail on each agent in turn, and waits until the driver is due again.
func (w *world) failLaunches(id string, agents ...string) {
	for _, agent := range agents {
		d, _ := w.state.Driver(id)
		l := &fsmpb.Launch{DriverId: id, Attempt: d.NextAttempt, TaskId: fsm.TaskID(id, d.NextAttempt), AgentId: agent}
		w.do(fsmpb.NumberLaunchDrivers, &fsmpb.LaunchDrivers{Launches: []*fsmpb.Launch{l}})
		failed := &fsm.Status{TaskId: l.TaskId, State: int32(fsmpb.TaskDropped), Reason: 21, HasReason: true}
		w.do(fsmpb.NumberRecordStatuses, &fsmpb.RecordStatuses{Statuses: []*fsm.Status{failed}})
		w.now = w.now.Add(time.Second)
	}
}

// placements lists the launches of a plan as DRIVER@AGENT, followed by the agent of the first executor, if any.
func placements(p *Plan) string {
	var all []string
	for _, a := range p.Accepts {
		for i, d := range a.Drivers {
			all = append(all, strings.TrimSuffix(fmt.Sprint(d.ID, "@", a.AgentID, "+", a.ExecutorAgents[i]), "+"))
		}
	}
	return strings.Join(all, " ")
}

func TestWhereADriverGoesAfterFailedLaunches(t *testing.T) {
	for _, test := range []struct {
		name   string
		agents []int64
		busy   string
		failed string
		waited time.Duration
		want   string
	}{
		{"another agent", []int64{2, 2}, "", "0", 0, "d@1"},
		{"a third agent", []int64{2, 2, 2}, "", "0 1", 0, "d@2"},
		{"a busy agent", []int64{2, 2}, "1", "0", 14 * time.Minute, ""},
		{"too small an agent", []int64{2, 1}, "", "0", 0, "d@0"},
		{"in turns", []int64{2, 2}, "", "1 0", 0, "d@1"},
		{"in turns with a busy agent", []int64{2, 2}, "1", "1 0", 0, ""},
		{"after a long wait", []int64{2, 2}, "1", "0", 15 * time.Minute, "d@0"},
		{"before the second wait is over", []int64{2, 2}, "1", "0 0", 59 * time.Minute, ""},
		{"after the fourth wait", []int64{2, 2}, "1", "0 0 0 0", 16 * time.Hour, "d@0"},
		{"the last launch", []int64{2, 2}, "1", "0 0 0 0 0", 63 * time.Hour, ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			w := newWorld(t, test.agents...)
			w.others[test.busy] = 2
			w.queueDriver("d", "", 2)
			w.failLaunches("d", strings.Fields(test.failed)...)
			w.now = w.now.Add(test.waited)
			plan := Make(w.offering())
			assert.Equal(t, "the launches", placements(plan), test.want)
			if test.want == "" && (!plan.WantsAgents || plan.ReplanAt.IsZero()) {
				t.Errorf("the plan wants the agents: %t, and another at %v; want both, to notice if the other agent goes",
					plan.WantsAgents, plan.ReplanAt)
			}
		})
	}
}

func TestAFailedLaunchDoesNotHoldBackEqualDrivers(t *testing.T) {
	w := newWorld(t, 2, 2)
	w.others["1"] = 2
	w.queueDriver("failed", "", 2)
	w.failLaunches("failed", "0")
	w.queueDriver("new", "", 2)
	assert.Equal(t, "the launches", placements(Make(w.offering())), "new@0")
}

func TestAFirstExecutorGetsNoRoomWhereItsDriverHasFailed(t *testing.T) {
	w := newWorld(t, 8, 4)
	w.submit("d", "", 1, 2)
	w.failLaunches("d", "0")
	s := w.offering()
	s.Driver = w.situation().Driver
	assert.Equal(t, "the launches", placements(Make(s)), "d@1+1")
}

func TestADriverDoesNotWaitForTheAgentThatItsExecutorNeeds(t *testing.T) {
	w := newWorld(t, 2, 4)
	w.submit("d", "", 1, 4)
	w.failLaunches("d", "0")
	s := w.offering()
	s.Driver = w.situation().Driver
	assert.Equal(t, "the launches", placements(Make(s)), "d@0+1")
}

func TestADriverWaitsBrieflyForTheListOfAgentsBeforeItTriesTheSameAgent(t *testing.T) {
	w := newWorld(t, 2)
	w.queueDriver("d", "", 2)
	w.failLaunches("d", "0")
	unlisted := func() string {
		s := w.offering()
		s.Agents.listedUntil = time.Time{}
		return placements(Make(s))
	}
	assert.Equal(t, "the launches at once", unlisted(), "")
	w.now = w.now.Add(agentListTimeout)
	assert.Equal(t, "the launches later", unlisted(), "d@0")
}

func TestALastLaunchWaitsForAnAgentThatIsKnownToWork(t *testing.T) {
	for _, test := range []struct {
		name, own, others string
		finished          bool
		want              string
	}{
		{"an earlier launch", "2 2 2 2", "", false, "d@1"},
		{"the last launch", "2 2 2 2 2", "", false, ""},
		{"between two jobs", "2 2 2 2 2", "", true, ""},
		{"after the typos of others", "2 2 2 2 2", "0 0", false, ""},
		{"if that agent has broken too", "2 2 2 2 2", "0 0 0", false, "d@1"},
	} {
		w := newWorld(t, 2, 2, 2)
		w.queueDriver("running", "", 2)
		w.start("running", "")
		w.reportDriver("running", fsmpb.TaskRunning)
		if test.finished {
			w.reportDriver("running", fsmpb.TaskFinished)
			w.others["0"] = 2
		}
		w.queueDriver("d", "", 2)
		w.failLaunches("d", strings.Fields(test.own)...)
		w.queueDriver("large", "", 3)
		w.failLaunches("large", strings.Fields(test.others)...)
		assert.Equal(t, test.name, placements(Make(w.offering())), test.want)
	}
}

func TestADriverWaitsTenMinutesForAnAgentThatIsLost(t *testing.T) {
	for _, test := range []struct {
		name      string
		lostCores int64
		waited    time.Duration
		want      string
	}{
		{"at first", 2, 9 * time.Minute, ""},
		{"later", 2, 10 * time.Minute, "d@0"},
		{"if the agent was too small", 1, 0, "d@0"},
	} {
		w := newWorld(t, 2, test.lostCores)
		w.others["1"] = test.lostCores
		w.queueDriver("d", "", 2)
		w.failLaunches("d", "0")
		s := w.offering()
		agents := s.Agents.Tracker()
		agents.ObserveLoss("1", s.Now)
		s.Agents, s.Now = agents.Snapshot(), s.Now.Add(test.waited)
		assert.Equal(t, test.name, placements(Make(s)), test.want)
	}
}
