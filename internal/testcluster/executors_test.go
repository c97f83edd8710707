package testcluster_test

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

// scaled starts a cluster with an application that has n executors, and returns their
// processes.
func scaled(t *testing.T, n int64) (h *hosting, pids map[string]int) {
	t.Helper()
	h = newHosting(t, testcluster.Options{})
	h.WaitReady()
	h.register(application("a"))
	h.scale("a", n)
	return h, h.running("a", int(n))
}

// crashes runs do, and waits until the leader has crashed at a failpoint.
func (h *hosting) crashes(place string, do func()) (dead *testcluster.Node) {
	h.tb.Helper()
	fp := h.Arm("app-"+place, testcluster.ActionCrash)
	do()
	return h.WaitTriggered(fp)
}

// kept checks that these executors still have their processes.
func (h *hosting) kept(before, after map[string]int, executors ...string) {
	h.tb.Helper()
	for _, e := range executors {
		if after[e] != before[e] {
			h.tb.Errorf("executor %s is process %d, was %d", e, after[e], before[e])
		}
	}
}

// runs waits until an executor runs. Before, the state may still be that before a
// failure.
func (h *hosting) runs(executor string) {
	h.tb.Helper()
	h.WaitReady().WaitState("executor "+executor+" to run", func(s *fsm.State) bool {
		e, _ := s.Executor("a", executor)
		return e != nil && e.State == fsm.ExecutorRunning
	})
}

// An acknowledged request to scale takes effect wherever the leader dies, and no
// executor is started twice.
func TestScalingTakesEffectWhereverTheLeaderCrashes(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		h, before := scaled(t, 1)
		n := int64(1)
		for _, place := range []string{
			framework.FailTotalsCommitted, framework.FailIntentCommitted, framework.FailAccepted, framework.FailStatusReceived,
			framework.FailStatusCommitted,
		} {
			t.Log(place)
			n++
			dead := h.crashes(place, func() { h.scale("a", n) })
			after := h.running("a", int(n))
			h.kept(before, after, "0")
			dead.Start()
			h.Same()
		}
	})
}

func TestTheNextLeaderSendsACommittedKillOfAnExecutor(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		h, before := scaled(t, 3)
		h.scale("a", 2)
		h.crashes(framework.FailKillCommitted, func() {
			h.ok("POST", "/v1/apps/a/kill", api.AppKill{Executors: []string{"1"}}, nil)
		})
		h.kept(before, h.running("a", 2), "0", "2")
		h.gone(map[string]int{"1": before["1"]})
	})
}

// Its last status is not lost, and it is replaced once.
func TestAnExecutorsFailureIsRecordedDespiteALeaderCrash(t *testing.T) {
	for _, place := range []string{framework.FailStatusReceived, framework.FailStatusCommitted} {
		subtest(t, place, func(t *testing.T) {
			h, before := scaled(t, 2)
			h.WaitAcknowledged() // nothing is under way
			dead := h.crashes(place, h.WaitRuns("a-0", 1)[0].Kill)
			h.runs("2") // in its place
			h.kept(before, h.running("a", 2), "1")
			dead.Start()
			h.Same()
			if e, _ := dead.State().Executor("a", "0"); e.State != fsm.ExecutorFailed {
				t.Errorf("executor on the restarted node = %+v, want state %s", e, fsm.ExecutorFailed)
			}
		})
	}
}

func TestTheNextLeaderFinishesStoppingAnApplication(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		h, pids := scaled(t, 2)
		h.crashes(framework.FailKillCommitted, func() { h.ok("DELETE", "/v1/apps/a", nil, nil) })
		h.await("a", "end", func(st api.AppStatus) bool { return st.State == api.AppStopped && st.Live == 0 })
		h.gone(pids)
	})
}

// The old executor ends although it has been replaced.
func TestAReplacedExecutorIsKilledWhenItsAgentReturns(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		h, before := scaled(t, 1)
		old, _ := h.WaitReady().State().Executor("a", "0")
		h.Must(h.Mesos.LoseAgent(old.AgentID))
		h.runs("1") // in its place
		h.Must(h.Mesos.ReturnAgent(old.AgentID))
		h.gone(before)
	})
}
