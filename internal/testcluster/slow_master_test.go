package testcluster_test

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/dev/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

// These tests have a master that is slow to list its frameworks, and so to say which cluster owns them.

func (h *hosting) delayLists(d time.Duration) {
	h.Mesos.SetFaults(localmesos.Faults{ListDelay: func() time.Duration { return d }})
}

// restoreWithDelay returns a new cluster with the backup. The master is slow from the restore on.
func (s *site) restoreWithDelay(t *testing.T, d time.Duration) *hosting {
	c := newHosting(t, testcluster.Options{ShareMesosWith: s.Cluster, Conf: s.conf})
	c.WaitReady()
	s.delayLists(d)
	c.Must(clientOf(t, c.Cluster).RestoreSnapshot(c.Ctx(), bytes.NewReader(s.backup)))
	return c
}

func (h *hosting) warnings() string {
	var c api.Cluster
	h.ok("GET", "/v1/cluster", nil, &c)
	return fmt.Sprint(c.Nodes)
}

func (h *hosting) runningTasks() (n int) {
	for _, task := range h.Mesos.Tasks() {
		if task.State == "TASK_RUNNING" {
			n++
		}
	}
	return n
}

func (h *hosting) framework() fsm.Framework { return h.Leader().State().Framework() }

func (h *hosting) reinstate(t *testing.T) {
	_, err := clientOf(t, h.Cluster).Reinstate(h.Ctx())
	h.Must(err)
}

func TestACopyWaitsForASlowMasterAndYields(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s := newSite(t, nil)
		undisturbed := s.keepsTasks()
		spare := s.restoreWithDelay(t, 35*time.Second)
		assert.Contains(t, spare.warnings(), "waits up to two minutes", "Confirm the owner")
		time.Sleep(35 * time.Second)
		spare.wantYieldedTo(s.id())
		assert.NotContains(t, spare.warnings(), "Confirm the owner")
		undisturbed()
	})
}

func TestAFailoverTakesOneAnswerOfASlowMaster(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		h := newHosting(t, testcluster.Options{})
		leader := h.WaitReady()
		h.delayLists(12 * time.Second)
		leader.Crash()
		time.Sleep(14 * time.Second)
		assert.Equal(t, "whether the next leader has subscribed", h.Leader().Inside().LeaderStatus().Subscribed, true)
		assert.Equal(t, "the ownership", h.framework().Owner, fsm.Ownership{})
	})
}

func TestAnUnansweredHeirKillsNoUnknownTaskUntilItIsConfirmed(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s := newSite(t, nil)
		s.halt()
		undisturbed := s.keepsTasks()
		heir := s.restoreWithDelay(t, time.Hour)
		time.Sleep(100 * time.Second)
		assert.Equal(t, "the framework within the two minutes", heir.framework().State, fsm.FrameworkDisconnected)
		time.Sleep(time.Minute) // for the application too
		assert.Equal(t, "the framework after the two minutes", heir.framework().State, fsm.FrameworkSubscribed)
		assert.Contains(t, heir.warnings(), "kills no unknown task")
		undisturbed()

		s.delayLists(0) // the answer is now the cluster's own labels
		heir.halt()()
		assert.Contains(t, heir.warnings(), "kills no unknown task")
		undisturbed()

		heir.reinstate(t)
		time.Sleep(5 * time.Second)
		assert.Equal(t, "the running tasks: the backup's driver and executor", heir.runningTasks(), 2)
		assert.Equal(t, "the ownership", heir.framework().Owner, fsm.Ownership{Generation: 1})
		assert.NotContains(t, heir.warnings(), "Confirm the owner")
	})
}

func TestAnOperatorEndsTheWaitForASlowMaster(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s := newSite(t, nil)
		s.halt()
		heir := s.restoreWithDelay(t, time.Hour)
		heir.reinstate(t)
		time.Sleep(6 * time.Second)
		assert.Equal(t, "the framework", heir.framework().State, fsm.FrameworkSubscribed)
		assert.Equal(t, "the running tasks: the backup's driver and executor", heir.runningTasks(), 2)
		assert.NotContains(t, heir.warnings(), "Confirm the owner")
	})
}

func TestProductionTakesItsFrameworkBackFromAnUnansweredCopy(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s := newSite(t, nil)
		undisturbed := s.keepsTasks()
		spare := s.restoreWithDelay(t, time.Hour)
		time.Sleep(90 * time.Second)
		s.delayLists(0) // the copy's question stays unanswered
		time.Sleep(30 * time.Second)
		spare.wantYieldedTo(s.id())
		assert.Equal(t, "production's framework", s.framework().State, fsm.FrameworkSubscribed)
		undisturbed()
	})
}

func TestAReplacedClusterThatIsNotAnsweredSparesItsHeirsTasks(t *testing.T) {
	held := map[string]string{sparkconf.HoldCommandSet.Name: "10"}
	for name, conf := range map[string]map[string]string{"upgraded": nil, "held": held} {
		subtest(t, name, func(t *testing.T) {
			old := newSite(t, conf)
			boot := old.halt()
			heir := old.restored(t)
			heir.addWork("later", 3)
			heir.halt()
			old.delayLists(time.Hour)
			boot()
			time.Sleep(35 * time.Second)
			assert.Equal(t, "the old cluster's framework", old.framework().State, fsm.FrameworkSubscribed)
			assert.Equal(t, "whether the state has the doubt", old.framework().Owner.Unconfirmed, conf == nil)
			old.ok("DELETE", "/v1/apps/app", nil, nil) // its teardown would kill the heir's executors
			time.Sleep(20 * time.Second)
			assert.Equal(t, "the running tasks: the heir's two drivers, and the two executors that it has added", old.runningTasks(), 4)
		})
	}
}

func TestAnUnconfirmedClusterStillKillsAnEarlierAttemptOfItsOwn(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		h := newHosting(t, testcluster.Options{})
		id := h.Submit(h.WaitReady(), testcluster.Submission{Key: "stream", Supervise: true})
		agent := h.WaitDriverState(id, fsm.DriverRunning).Current().AgentID
		h.delayLists(time.Hour)
		h.Mesos.CutStreams()
		time.Sleep(35 * time.Second)
		assert.Contains(t, h.warnings(), "kills no unknown task")
		h.Must(h.Mesos.LoseAgent(agent))
		h.WaitRuns("stream", 2)
		h.Must(h.Mesos.ReturnAgent(agent))
		time.Sleep(5 * time.Second)
		assert.Equal(t, "the running tasks", h.runningTasks(), 1)
	})
}
