package backend

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

func TestAShortageNamesTheGPUsAndResourcesThatAreMissing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSuite(t, pairs("spark.executor.resource.gpu.amount=2 spark.mesos.gpus.max=4 spark.executor.cores=1 "+
			"spark.executor.resource.fpga.amount=1 spark.executor.resource.nic.amount=2")...)
		s.offer(offerOf("1", execMem, 8), offerOf("2", execMem, 2, gpusOf(1)))
		pass(time.Second)
		assert.Equal(t, "custom resources", s.Shortage().Resources, "fpga:1;nic:2")
		assert.Equal(t, "the largest agent", s.Shortage().Largest, Room{2, execMem, 1})
		assert.ErrorContains(t, s.Status().Problem, "needs 2 GPUs, but no agent has been seen with more than 1 free")
		s.mesos.Stream <- scheduler.EventFailure{AgentID: "s1", ExecutorID: "0"}
		s.mesos.Stream <- scheduler.EventFailure{AgentID: "s2"}
		pass(time.Second)
		assert.Equal(t, "the largest agent that is left", s.Shortage().Largest, Room{8, execMem, 0})
		for agent, want := range []bool{false, true} {
			s.offer(offerOf(fmt.Sprint(3+agent), execMem, 1, gpusOf(2),
				mesosutil.NewScalarResource("fpga", 1, "", nil), mesosutil.NewScalarResource("nic", 2, "", nil)))
			pass(time.Second)
			assert.Equal(t, "the maximum of GPUs is reached", s.Shortage().MaxGPUs, want)
		}
		s.do(s.Stop(t.Context()))
		assert.Equal(t, "the shortage after Stop", s.Shortage(), nil)
	})
}

func TestOnlyARegisteredApplicationThatRunsHasAShortage(t *testing.T) {
	cfg := new(suite).config(func(c *Config) { c.Scheduler = new(fakeTasks) }, nil)
	coarse, fine := assert.Must(New(cfg)), assert.Must(NewFine(cfg))
	assert.Equal(t, "the shortage of executors", coarse.Shortage(), nil)
	assert.Equal(t, "the shortage of tasks", fine.Shortage(), nil)
	assert.Equal(t, "the problem", coarse.Status().Problem, nil)
	assert.ErrorIs(t, "KillTask", fine.KillTask(t.Context(), 1), ErrNotStarted)
	withTask(t, "stopped", func(s *fineSuite) {
		s.do(s.Stop(s.t.Context()))
		assert.Equal(s.t, "the shortage", s.Shortage(), nil)
	})
}

func TestAnAgentIsNoLongerReportedAsClaimedOnceTheClaimIsMet(t *testing.T) {
	app := &application{agents: map[string]agentSummary{"s1": {reason: reasonClaimed, free: Room{Cores: 4}}}}
	counts, largest, _ := app.countAgents(new(fsm.App), Room{}, time.Now())
	assert.Equal(t, "full agents", counts[framework.ReasonCores], 1)
	assert.Equal(t, "the largest room", largest, Room{})
}

func TestThePlannerCountsOnlyAgentsWithAnExecutorsCustomResources(t *testing.T) {
	need, _ := settingsOf(t, nil, "spark.executor.resource.fpga.amount", "2").smallestExecutor(new(fsm.ProfileTotal))
	for amount, want := range map[float64]bool{1: false, 2: true} {
		free := []mesos.Resource{mesosutil.NewScalarResource("fpga", amount, "", nil)}
		assert.Equal(t, fmt.Sprint("an agent with ", amount, " fits"), need.Predicate(nil, free), want)
	}
}
