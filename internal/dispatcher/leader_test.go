package dispatcher_test

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/board"
	"github.com/ha-dispatcher/ha-dispatcher/internal/secret"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestOffersAreDeclinedAndSuppressedWhileNothingWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t, func(c *dispatcher.Config) {
			c.RejectOffer, c.SuppressAfter = 77*time.Second, 5*time.Millisecond
		})
		m := s.session()
		m.Subscribe()
		s.want(m, "REVIVE") // once, to know the agents
		offers(m, "o1")
		if c := s.want(m, "DECLINE"); c.Refuse != 77*time.Second || c.IDs[0] != "o1" {
			t.Errorf("declined %q for %v, want o1 for 77s", c.IDs, c.Refuse)
		}
		s.want(m, "SUPPRESS")
		s.quiet(m, "SUPPRESS", "REVIVE")
		id := s.submit(nil)
		s.want(m, "REVIVE")
		s.quiet(m, "REVIVE")
		offers(m, "o2")
		if c := s.want(m, "ACCEPT"); c.IDs[0] != id {
			t.Errorf("launched %q, want %s", c.IDs, id)
		}
		s.want(m, "SUPPRESS")
	})
}

func TestOffersAreRevivedOncePerNewRequirement(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, m *fake.Mesos) {
		offers(m, "o1")
		s.want(m, "DECLINE")
		s.submit(map[string]string{"spark.driver.cores": "100"})
		s.want(m, "REVIVE")
		offers(m, "o2") // doesn't help
		s.want(m, "DECLINE")
		s.quiet(m, "REVIVE") // Mesos would only send the same offer again
		s.submit(nil)
		s.want(m, "REVIVE")
	})
}

func TestTheEndOfATurnRevivesOffers(t *testing.T) {
	onStage(t, func(c *dispatcher.Config) { c.HoldAfter, c.HoldFor = time.Millisecond, time.Hour }, func(t *testing.T, s *stage, m *fake.Mesos) {
		if err := s.svc.SetQuota(t.Context(), api.QuotaChange{Queue: "default", Cores: new(2.0)}, dispatcher.Request{}); err != nil {
			t.Fatal(err)
		}
		small := s.submit(map[string]string{"spark.driver.cores": "1"})
		large := s.submit(map[string]string{"spark.driver.cores": "2"})
		offers(m, "first")
		s.in(small, fsm.DriverLaunching)
		time.Sleep(time.Second)
		s.submit(map[string]string{"spark.driver.cores": "1"})
		time.Sleep(time.Second)
		offers(m, "declined")
		time.Sleep(time.Second)
		claim := board.Of(s.leader.Claims()).Claims()[0]
		assert.Equal(t, "the driver whose turn it is", claim.Driver, large)
		assert.Equal(t, "the cores that it awaits", claim.Usage.Cores, 2)
		before := len(m.Calls("REVIVE"))
		if _, err := s.svc.Kill(t.Context(), large, dispatcher.Request{}); err != nil {
			t.Fatal(err)
		}
		if time.Sleep(time.Second); len(m.Calls("REVIVE")) == before {
			t.Error("the driver behind it has to wait until Mesos repeats the offer")
		}
	})
}

// Two drivers fall due one after the other, and each one triggers a REVIVE. The
// offers that arrived for the first were declined for two minutes.
func TestEachDueRetryRevivesOffers(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, m *fake.Mesos) {
		var ids []string
		for range 2 {
			id := s.launch(m, map[string]string{"spark.driver.supervise": "true"})
			m.Update(id, "agent", mesos.TASK_FAILED)
			s.in(id, fsm.DriverRetrying)
			offers(m, "p"+id)
			s.want(m, "DECLINE")
			time.Sleep(100 * time.Millisecond) // so that they don't fall due together
			ids = append(ids, id)
		}
		for _, id := range ids {
			s.want(m, "REVIVE")
			offers(m, "q"+id)
			if c := s.want(m, "ACCEPT"); c.IDs[0] != fsm.TaskID(id, 1) {
				t.Errorf("%+v, want %s", c, id)
			}
		}
	})
}

func TestCommitsPrecedeAcceptAndAcknowledge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t, nil)
		s.onCall(func(c fake.Call) error {
			switch c.Name {
			case "ACCEPT":
				if d, _ := s.state.Driver(c.IDs[0]); d.State != fsm.DriverLaunching {
					t.Errorf("the driver's state at the ACCEPT: got %s, want %s", d.State, fsm.DriverLaunching)
				} else if got := d.Current().TaskID; got != c.IDs[0] {
					t.Errorf("the driver's task at the ACCEPT: got %s, want %s", got, c.IDs[0])
				}
			case "ACKNOWLEDGE":
				if d, _ := s.state.Driver(c.IDs[0]); d.Current().Last == nil {
					t.Errorf("ACKNOWLEDGE of what is not committed: %+v", d)
				}
			}
			return nil
		})
		m := s.subscribed()
		id := s.launch(m, nil)
		for _, st := range []mesos.TaskState{mesos.TASK_STARTING, mesos.TASK_RUNNING, mesos.TASK_FINISHED} {
			m.Update(id, "agent", st)
			s.want(m, "ACKNOWLEDGE")
		}
		s.in(id, fsm.DriverFinished)
	})
}

func TestAFailedAcceptIsRetriedOrReconciled(t *testing.T) {
	fails := func(kind error) func(fake.Call) error {
		done := false
		return func(c fake.Call) error {
			if c.Name != "ACCEPT" || done {
				return nil
			}
			done = true
			return &mesosutil.CallError{Call: "ACCEPT", Kind: kind}
		}
	}
	t.Run("surely not taken", staged(nil, func(t *testing.T, s *stage, m *fake.Mesos) {
		s.onCall(fails(mesosutil.ErrMasterGone))
		id := s.submit(nil)
		offers(m, "o")
		if c := s.want(m, "DECLINE"); c.IDs[0] != "o" { // Mesos still counts it as used
			t.Errorf("declined %q, want the offer o", c.IDs)
		}
		if d := s.in(id, fsm.DriverQueued); !d.Attempts[0].Dropped {
			t.Errorf("first attempt = %+v, want it dropped", d.Attempts[0])
		}
		s.want(m, "REVIVE")
		offers(m, "p")
		if c := s.want(m, "ACCEPT"); c.IDs[0] != fsm.TaskID(id, 1) {
			t.Errorf("launched %q, want %s", c.IDs, fsm.TaskID(id, 1))
		}
	}))
	t.Run("nobody knows", staged(nil, func(t *testing.T, s *stage, m *fake.Mesos) {
		s.onCall(fails(mesosutil.ErrCallOutcomeUnknown))
		id := s.submit(nil)
		offers(m, "o")
		next := s.session() // the fence
		<-m.Ended
		s.in(id, fsm.DriverLaunching)
		next.Subscribe()
		if c := s.want(next, "RECONCILE"); len(c.IDs) != 1 || c.IDs[0] != id {
			t.Errorf("reconciled %q, want only %s", c.IDs, id)
		}
		next.Update(id, "agent", mesos.TASK_RUNNING)
		s.in(id, fsm.DriverRunning)
	}))
}

// If a plan is truncated, the rest of an accepted offer is wanted back at once.
func TestDriversBeyondOnePlanLaunchOnTheNextOffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, m := withQueue(t, 4100)
		all := func(id string) scheduler.EventOffers {
			return scheduler.EventOffers{Offers: []mesos.Offer{offer(id, "agent", scalars(1000, 1e7)...)}}
		}
		m.Stream <- all("o1")
		c := s.want(m, "ACCEPT")
		assert.Equal(t, "the tasks on the first offer", len(c.IDs), 4096)
		assert.Equal(t, "how long the rest of the first offer is refused", c.Refuse, 0)
		m.Stream <- all("o2")
		c = s.want(m, "ACCEPT")
		assert.Equal(t, "the tasks on the second offer", len(c.IDs), 4)
		if c.Refuse == 0 {
			t.Error("how long the rest of the second offer is refused: got 0, want some time")
		}
	})
}

// A log that hangs must not keep a deposed leader from stopping.
func TestADeposedLeaderStopsEvenIfTheLogHangs(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, m *fake.Mesos) {
		s.submit(nil)
		asked := make(chan struct{}, 10)
		s.log.Intercept(func(ctx context.Context) error {
			asked <- struct{}{}
			<-ctx.Done()
			return ctx.Err()
		}, nil)
		offers(m, "o")
		<-asked
		stopped := make(chan struct{})
		go func() {
			s.depose()
			close(stopped)
		}()
		select {
		case <-stopped:
		case <-time.After(10 * time.Second):
			t.Fatal("it does not stop")
		}
		if st := s.leader.Status(); st.Leading {
			t.Errorf("status of the deposed leader = %+v, want Leading false", st)
		}
	})
}

// If it is unknown whether an intent or status was committed, the session ends at
// once, and the next one starts from the state.
func TestADriverIsLaunchedAfterACommitWithUnknownOutcome(t *testing.T) {
	for _, done := range []bool{true, false} {
		t.Run(fmt.Sprintf("carried out=%v", done), staged(func(c *dispatcher.Config) { c.Resubscribe = time.Hour }, func(t *testing.T, s *stage, m *fake.Mesos) {
			id := s.submit(nil)
			if done {
				s.log.Intercept(nil, func() error { return raftstore.ErrOutcomeUnknown })
			} else {
				s.log.Intercept(func(context.Context) error { return raftstore.ErrOutcomeUnknown }, nil)
			}
			offers(m, "o")
			<-m.Ended
			s.log.Intercept(nil, nil)
			next := s.session()
			next.Subscribe()
			c := s.want(next, "RECONCILE")
			if done != (len(c.IDs) == 1) {
				t.Errorf("asked about %q", c.IDs)
			}
			if done {
				next.Stream <- scheduler.EventUpdate{Status: mesos.TaskStatus{TaskID: mesos.TaskID{Value: id}, State: new(mesos.TASK_GONE), Reason: new(mesos.REASON_RECONCILIATION)}}
			}
			offers(next, "p")
			testutil.WaitUntil(t, "its launch", func() bool {
				if _, revived := next.Next("REVIVE"); revived { // a driver has fallen due later
					offers(next, "again")
				}
				return len(next.Calls("ACCEPT")) > 0
			})
		}))
	}
}

func TestStatusThatWasNotCommittedIsNotAcknowledged(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, m *fake.Mesos) {
		id := s.launch(m, nil)
		s.log.Intercept(func(context.Context) error { return raftstore.ErrNoLeader }, nil)
		m.Update(id, "agent", mesos.TASK_RUNNING)
		<-m.Ended
		s.log.Intercept(nil, nil)
		if acks := m.Calls("ACKNOWLEDGE"); len(acks) > 0 {
			t.Errorf("acknowledgements = %+v, want none", acks)
		}
		next := s.subscribed()
		next.Update(id, "agent", mesos.TASK_RUNNING)
		s.want(next, "ACKNOWLEDGE")
	})
}

// An unresponsive Mesos costs one timeout per batch, not one per update.
func TestAcknowledgementsStopWhenMesosIsAway(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, m *fake.Mesos) {
		var tried, away = make(chan string, 100), make(chan bool, 100)
		s.onCall(func(c fake.Call) error {
			if c.Name != "ACKNOWLEDGE" {
				return nil
			}
			tried <- c.IDs[0]
			if <-away {
				return &mesosutil.CallError{Call: "ACKNOWLEDGE", Kind: mesosutil.ErrCallOutcomeUnknown}
			}
			return nil
		})
		for i := range 50 {
			m.Update(fmt.Sprint("t", i), "agent", mesos.TASK_RUNNING)
		}
		synctest.Wait()
		inProgress := len(tried) // the others are queued
		for range inProgress {
			away <- true
		}
		close(away)
		synctest.Wait()
		m.Update("last", "agent", mesos.TASK_RUNNING)
		synctest.Wait()
		if got := len(tried); got != inProgress+1 || got > 50 {
			t.Errorf("%d of 51 were tried, want the %d in progress and the last one", got, inProgress)
		}
	})
}

func TestDeposedLeaderDoesNotTakeTheSubscriptionBack(t *testing.T) {
	onStage(t, func(c *dispatcher.Config) { c.Resubscribe = time.Hour }, func(t *testing.T, s *stage, m *fake.Mesos) {
		s.log.Depose()
		m.End <- scheduler.ErrFailedOver
		<-m.Ended
		select {
		case next := <-s.sessions:
			if next.Gate(t.Context()) == nil {
				t.Error("subscribes again, and its gate is open")
			}
		case <-time.After(50 * time.Millisecond):
		}
	})
}

// A driver that may get executors from the nodes registers its application with a secret. The
// log has only the hash.
func TestOnlyDriversThatNeedASecretGetOne(t *testing.T) {
	onStage(t, func(c *dispatcher.Config) { c.Launch.DriverMaster = launch.PluginScheme }, func(t *testing.T, s *stage, m *fake.Mesos) {
		spark := map[string]string{"spark.mesos.dispatcher.command": "", "spark.mesos.executor.home": "/spark"}
		secretOf := func(conf map[string]string) (text string, hash []byte) {
			t.Helper()
			id := s.submit(conf)
			offers(m, "for "+id)
			for _, v := range s.want(m, "ACCEPT").Tasks[0].Command.Environment.Variables {
				if v.Name == launch.DriverSecretVariable {
					text = v.GetValue()
				}
			}
			return text, s.in(id, fsm.DriverLaunching).Current().SecretHash
		}
		if text, _ := secretOf(nil); text == "" {
			t.Error("a shell command, which may run spark-submit, got none")
		}
		libmesos := maps.Clone(spark)
		libmesos[launch.KeyDriverMaster] = "mesos://m:5050"
		text, hash := secretOf(libmesos)
		assert.Equal(t, "the secret of a driver with executors from Mesos", text, "")
		if hash != nil {
			t.Errorf("the hash of a driver with executors from Mesos: got %v, want none", hash)
		}
		one, hash := secretOf(spark)
		other, _ := secretOf(spark)
		if !secret.Matches(hash, one) {
			t.Errorf("the hash: got %x, want that of the secret %q", hash, one)
		}
		if one == other {
			t.Errorf("the secrets of two drivers: got %q twice, want different ones", one)
		}
	})
}

// A driver that waits in a backup may have been launched since. Its agent may be the last to
// register with a new Mesos master.
func TestDriversFromABackupWaitUntilMesosKnowsAllTasks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		before := newStage(t, nil)
		before.subscribed()
		old := before.submit(nil)
		s := before.restored(nil)
		s.resume()
		m := s.subscribed()
		offers(m, "o1")
		time.Sleep(time.Hour)
		if d, _ := s.state.Driver(old); d.State != fsm.DriverQueued {
			t.Fatalf("the driver is %s, but it may already run", d.State)
		}
		if p := s.svc.Waiting(t.Context(), s.in(old, fsm.DriverQueued)); !strings.Contains(p.Reason, "may still run") {
			t.Errorf("it waits because %s", p.Reason)
		}
		s.launch(m, nil) // a new one does not wait
		s.quiet(m, "ACCEPT")
		m.Update("ha-dispatcher-last-task", "", mesos.TASK_UNKNOWN)
		s.revived(m)
		offers(m, "o2")
		if c := s.want(m, "ACCEPT"); c.IDs[0] != old {
			t.Errorf("launched %q, want the restored driver %s", c.IDs, old)
		}
		// Mesos may have removed the framework of the driver's application since the backup.
		if used := s.state.Framework().ID + "-" + old; s.in(old, fsm.DriverLaunching).Current().FrameworkID == used {
			t.Errorf("its application has the framework %s again", used)
		}
	})
}

// An operator drains the agent: Mesos reports its tasks as killed.
func TestADrainedAgentCountsAsLost(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, m *fake.Mesos) {
		supervised := map[string]string{"spark.driver.supervise": "true"}
		restarts, killed, ends := s.launch(m, supervised), s.launch(m, supervised), s.launch(m, nil)
		all := []string{restarts, killed, ends}
		for _, id := range all {
			m.Update(id, "agent", mesos.TASK_RUNNING)
			s.in(id, fsm.DriverRunning)
		}
		s.kill(killed)
		for _, id := range all {
			m.Update(id, "agent", mesos.TASK_KILLED, func(st *mesos.TaskStatus) { st.Reason = mesos.REASON_AGENT_DRAINING.Enum() })
		}
		s.in(restarts, fsm.DriverRetrying)
		s.in(killed, fsm.DriverKilled)
		s.in(ends, fsm.DriverLost)
	})
}

func TestALeaderSubscribesOnlyAsALiveAndCommittedFramework(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, m *fake.Mesos) {
		s.launch(m, nil)
		m.End <- scheduler.ErrFrameworkRemoved
		time.Sleep(time.Second)
		if len(s.sessions) > 0 {
			t.Fatal("it subscribes as the removed framework")
		}
		s.log.BeforeNext(func() error { // the reset succeeds, but the commit of the new ID does not
			s.log.RefuseNext()
			return nil
		})
		assert.NoError(t, s.svc.ResetFramework(t.Context()))
		id := s.session().Framework.ID
		if id == "" {
			t.Error("the ID that it subscribes with: got none, want one")
		}
		assert.Equal(t, "the ID that it subscribes with", id, s.state.Framework().ID)
	})
}

func TestALeaderThatCannotCommitStaysAwayFromMesos(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, _ *fake.Mesos) {
		s.depose()
		s.log.RefuseNext()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := s.leader.Lead(ctx, 1); err == nil || len(s.sessions) > 0 {
			t.Errorf("Lead = %v after %d subscriptions, want an error and none", err, len(s.sessions))
		}
	})
}

func TestALeaderActsOnChangesThatItsFeedHasLost(t *testing.T) {
	t.Run("a submission", staged(nil, func(_ *testing.T, s *stage, m *fake.Mesos) {
		s.submit(props{"spark.driver.cores": "100"})
		s.quiet(m, "ACCEPT")
		s.log.WithoutFeed(func() {
			s.submit(nil)
			s.quiet(m, "ACCEPT")
			offers(m, "too small for the first")
			s.want(m, "DECLINE")
		})
		s.revived(m)
		offers(m, "o")
		s.want(m, "ACCEPT")
	}))
	t.Run("a time limit", staged(nil, func(_ *testing.T, s *stage, _ *fake.Mesos) {
		s.members("n1")
		var id string
		s.log.WithoutFeed(func() { id = s.submit(props{sparkconf.MaxQueueTime.Name: "10s"}) })
		time.Sleep(10 * time.Second)
		s.in(id, fsm.DriverKilled)
	}))
	t.Run("a schedule", staged(declaringETL, func(t *testing.T, s *stage, _ *fake.Mesos) {
		s.log.WithoutFeed(func() { s.everyMinute() })
		time.Sleep(time.Minute)
		if s.state.View().Len() == 0 {
			t.Error("it has no run")
		}
	}))
}

func TestResumingAQueueRevivesOffers(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, m *fake.Mesos) {
		assert.NoError(t, s.svc.SetQuota(t.Context(), api.QuotaChange{Queue: "default", Paused: new(true)}, dispatcher.Request{}))
		s.submit(nil)
		s.quiet(m, "ACCEPT")
		offers(m, "o")
		s.quiet(m, "ACCEPT")
		assert.NoError(t, s.svc.SetQuota(t.Context(), api.QuotaChange{Queue: "default", Paused: new(false)}, dispatcher.Request{}))
		s.want(m, "REVIVE")
	})
}

func TestARejectedDriverKeepsItsSecretsAndReturnsItsOffer(t *testing.T) {
	spec, err := dispatcher.EncodeSpec(&launch.Description{
		Name: "d", Command: "true", Cores: 1, MemoryMiB: 100, Queue: "default",
		Properties: []launch.KV{{Key: launch.KeyLabels, Value: "hush-hush-42"}, {Key: "spark.password", Value: "hush-hush-42"}},
	})
	assert.NoError(t, err)
	onStage(t, configured(t, nil), func(t *testing.T, s *stage, m *fake.Mesos) {
		id := s.apply(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: "bad-", Cores: 1, MemMib: 100, Spec: spec}).DriverId
		s.submit(props{"spark.driver.cores": "100"})
		s.quiet(m, "DECLINE")
		offers(m, "o")
		synctest.Wait()
		if d := s.in(id, fsm.DriverError); strings.Contains(d.Reason, "hush") {
			t.Errorf("the reason %q has the secret", d.Reason)
		}
		if len(m.Calls("DECLINE")) == 0 {
			t.Error("no other framework can have the offer")
		}
	})
}

func TestTwoDriversDoNotGetTheSamePartOfAnOffer(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, m *fake.Mesos) {
		s.submit(nil)
		s.submit(nil)
		m.Offer(offer("o", "agent", append(scalars(1, 8192), mesosutil.NewScalarResource("cpus", 1, "reserved", nil))...))
		tasks := s.want(m, "ACCEPT").Tasks
		if len(tasks) != 2 || mesos.Resources(tasks[0].Resources).String() == mesos.Resources(tasks[1].Resources).String() {
			t.Errorf("got %+v, want two tasks, of which one has the reserved core", tasks)
		}
	})
}

func TestARetiredLeaderLeavesMesosAndStaysAway(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, _ *fake.Mesos) {
		s.members("n1")
		s.apply(fsmpb.NumberSetRetired, &fsmpb.SetRetired{Retired: true, EvenIfSubscribed: true})
		time.Sleep(time.Second)
		st := s.leader.Status()
		assert.Equal(t, "the retired leader is leading", st.Leading, false)
		if len(s.sessions) > 0 {
			t.Errorf("the new sessions: got %d, want none", len(s.sessions))
		}
	})
}

func TestNoDriverIsLaunchedIfItsLogEntryIsRefused(t *testing.T) {
	onStage(t, nil, func(_ *testing.T, s *stage, m *fake.Mesos) {
		s.submit(nil)
		synctest.Wait()
		s.log.Garbled.Store(true)
		offers(m, "o")
		s.quiet(m, "ACCEPT")
	})
}
