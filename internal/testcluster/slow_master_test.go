package testcluster_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

// These tests have a master that is slow with its lists, and so to say which cluster owns a framework, or where an agent is.

func (h *hosting) delayLists(d time.Duration) {
	h.Mesos.SetFaults(localmesos.Faults{Delay: func(isList bool) time.Duration {
		if isList {
			return d
		}
		return 0
	}})
}

// restoreWithDelay returns a new cluster with the backup. The master is slow from the restore on.
func (s *site) restoreWithDelay(t *testing.T, d time.Duration) *hosting {
	c := newHosting(t, testcluster.Options{ShareMesosWith: s.Cluster, Conf: s.conf})
	c.WaitReady()
	s.delayLists(d)
	c.Must(clientOf(t, c.Cluster).RestoreSnapshot(c.Ctx(), bytes.NewReader(s.backup)))
	resume(t, c.Cluster)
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
	testutil.Slow(t)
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
		assert.Equal(t, "the ownership", heir.framework().Owner, fsm.Ownership{Generation: 1001})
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
	testutil.Slow(t)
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
	testutil.Slow(t)
	inVirtualTime(t, func(t *testing.T) {
		old := newSite(t, nil)
		boot := old.halt()
		heir := old.restored(t)
		heir.addWork("later", 3)
		heir.halt()
		old.delayLists(time.Hour)
		boot()
		time.Sleep(35 * time.Second)
		assert.Equal(t, "the old cluster's framework", old.framework().State, fsm.FrameworkSubscribed)
		assert.Equal(t, "whether the state has the doubt", old.framework().Owner.Unconfirmed, true)
		old.ok("DELETE", "/v1/apps/app", nil, nil)
		time.Sleep(20 * time.Second)
		assert.Equal(t, "the running tasks", old.runningTasks(), 4) // the heir's two drivers, and the two executors that it has added
	})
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

func TestProductionLosesNothingToACopyWhileTheMasterNeverAnswers(t *testing.T) {
	testutil.Slow(t)
	inVirtualTime(t, func(t *testing.T) {
		s := &site{hosting: newHosting(t, testcluster.Options{})}
		s.WaitReady()
		app := application("app")
		app.FailoverTimeoutMs = 100_000
		s.register(app)
		s.addWork("old", 2)
		var backup bytes.Buffer
		s.Must(clientOf(t, s.Cluster).SaveSnapshot(s.Ctx(), &backup))
		s.backup = backup.Bytes()
		later := s.Submit(s.WaitReady(), testcluster.Submission{Key: "later", Supervise: true})
		s.WaitDriverState(later, fsm.DriverRunning)
		pass := func(d time.Duration) {
			for range d / (5 * time.Second) {
				s.ok("POST", "/v1/apps/app/heartbeat", nil, nil) // the driver knows only production
				time.Sleep(5 * time.Second)
			}
		}

		spare := s.restoreWithDelay(t, time.Hour)
		pass(2 * time.Minute)
		assert.Equal(t, "the copy's framework", spare.framework().State, fsm.FrameworkSubscribed)
		s.End("old", 0)
		s.End("later", 0)
		pass(time.Minute)
		for _, key := range []string{"old", "later"} {
			s.WaitDriverState(fsm.DriverOfTask(s.Journal.RunsOf(key)[0].TaskID), fsm.DriverFinished)
			assert.Equal(t, "the runs of "+key, len(s.Journal.RunsOf(key)), 1)
		}
		subscribed := s.framework().SinceMs
		pass(2 * time.Minute)
		assert.Equal(t, "the time of production's latest subscription", s.framework().SinceMs, subscribed)
		assert.Equal(t, "the running executors", s.runningTasks(), 2)
	})
}

func TestAnApplicationWithAnotherClustersFrameworkKillsNothingWithoutAnAnswer(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s := newSite(t, nil)
		undisturbed := s.keepsTasks()
		other := newHosting(t, testcluster.Options{ShareMesosWith: s.Cluster})
		other.WaitReady()
		s.delayLists(time.Hour)
		other.register(application("twin", sparkconf.FrameworkID.Name, s.status("app").ApplicationID))
		time.Sleep(40 * time.Second)
		assert.Contains(t, other.warnings(), "application twin", "kills no unknown task")
		undisturbed()
	})
}

// blockingLists makes the master answer nothing else for this long whenever it lists its frameworks, as Mesos does. Like Mesos, it
// then serves the other requests in the order of their arrival. It returns the number of requests for the list so far.
func (h *hosting) blockingLists(d time.Duration) (questions *atomic.Int32) {
	questions = new(atomic.Int32)
	var mu sync.Mutex
	var busyUntil time.Time
	h.Mesos.SetFaults(localmesos.Faults{Delay: func(isList bool) time.Duration {
		mu.Lock()
		defer mu.Unlock()
		if isList {
			questions.Add(1)
			busyUntil = time.Now().Add(d)
		}
		if time.Now().Before(busyUntil) {
			busyUntil = busyUntil.Add(time.Millisecond)
		}
		return time.Until(busyUntil)
	}})
	return questions
}

func TestALeaderSubscribesAlthoughItsQuestionBlocksTheMaster(t *testing.T) {
	for blocked, unconfirmed := range map[time.Duration]bool{8 * time.Second: false, 12 * time.Second: false, 45 * time.Second: true} {
		subtest(t, blocked.String(), func(t *testing.T) {
			h := newHosting(t, testcluster.Options{})
			first := h.WaitReady()
			time.Sleep(10 * time.Second) // after a subscription, each node asks for the framework's user
			first.Crash()
			questions := h.blockingLists(blocked)
			leader := h.Leader()
			time.Sleep(blocked - time.Second)
			assert.Equal(t, "the number of questions", questions.Load(), 1)
			time.Sleep(5 * time.Second)
			assert.Equal(t, "whether the same leader has subscribed", leader.Inside().LeaderStatus().Subscribed, true)
			h.delayLists(0)
			assert.Equal(t, "whether it is unconfirmed", h.framework().Owner.Unconfirmed, unconfirmed)
		})
	}
}

func TestOutputIsFollowedToItsEndAlthoughTheMasterIsSlow(t *testing.T) {
	testutil.Slow(t)
	for _, delay := range []time.Duration{7 * time.Second, 50 * time.Second} {
		t.Run(delay.String(), func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				h := newHosting(t, testcluster.Options{})
				id := h.Submit(h.WaitReady(), testcluster.Submission{Key: "job"})
				h.WaitDriverState(id, fsm.DriverRunning)
				h.End("job", 0)
				h.WaitDriverState(id, fsm.DriverFinished)
				h.delayLists(delay)
				c := assert.Must(client.New(client.Config{
					Dialer: h.Loopback, Servers: []string{h.Node(0).Inside().RESTURL(), h.Node(1).Inside().RESTURL()},
					KeepTrying: func(error) bool { return true }, // as for submit --follow
				}))
				defer c.Close()
				ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
				defer cancel()
				assert.NoError(t, c.Logs(ctx, io.Discard, id, client.LogOptions{Follow: true}))
			})
		})
	}
}

func TestAgentsAreListedFromTheLogWhileTheMasterHangs(t *testing.T) {
	testutil.Slow(t)
	inVirtualTime(t, func(t *testing.T) {
		h := newHosting(t, testcluster.Options{})
		h.WaitReady()
		h.delayLists(10 * time.Minute)
		c := clientOf(t, h.Cluster)
		for range 6 { // while the timeout for the master grows
			list, err := c.Agents(t.Context(), client.AgentOptions{})
			assert.NoError(t, err)
			assert.Equal(t, "the list is from the log", list.FromLog, true)
			time.Sleep(time.Minute)
		}
	})
}

func TestAFailureIsDiagnosedAlthoughTheMasterIsSlow(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		h := newHosting(t, testcluster.Options{})
		id := h.Submit(h.WaitReady(), testcluster.Submission{Key: "job"})
		h.WaitDriverState(id, fsm.DriverRunning)
		h.delayLists(12 * time.Second)
		h.End("job", 1)
		h.WaitDriverState(id, fsm.DriverFailed)
		time.Sleep(time.Minute)
		assert.Equal(t, "the failure has a diagnosis", h.WaitDriverState(id, fsm.DriverFailed).Attempts[0].Failure != nil, true)
	})
}
