package dispatcher_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// apply writes a command to the log, bypassing the service.
func (s *stage) apply(n fsmpb.Number, body proto.Message) *fsmpb.Result {
	s.t.Helper()
	var id fsm.RequestID
	copy(id[:], fmt.Sprintf("test%012d", s.log.Entries()+1))
	data, err := fsm.Encode(n, fsm.Stamp{RequestID: id, TimeMs: time.Now().UnixMilli()}, body)
	if err != nil {
		s.t.Fatal(err)
	}
	out, err := s.log.Propose(context.Background(), data)
	if err != nil {
		s.t.Fatal(err)
	}
	r, err := fsmpb.DecodeResult(out)
	if err == nil {
		err = fsm.ResultError(r)
	}
	if err != nil {
		s.t.Fatal(err)
	}
	return r
}

func TestInverseOffersAreDeclined(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, m *fake.Mesos) {
		m.Stream <- scheduler.EventInverseOffers{Offers: []mesos.InverseOffer{{OfferID: mesos.OfferID{Value: "i1"}}, {OfferID: mesos.OfferID{Value: "i2"}}}}
		if c := s.want(m, "DECLINE_INVERSE"); len(c.IDs) != 2 || c.IDs[1] != "i2" || c.Refuse != 2*time.Minute {
			t.Errorf("declined the inverse offers %q for %v, want i1 and i2 for 2m", c.IDs, c.Refuse)
		}
	})
}

func TestNoDriverStartsWhereMaintenanceIsNear(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, m *fake.Mesos) {
		id := s.submit(nil)
		for _, c := range []struct {
			wait   time.Duration
			answer string
		}{{59 * time.Minute, "DECLINE"}, {61 * time.Minute, "ACCEPT"}} {
			o := offer(c.answer, "agent", scalars(4, 8192)...)
			o.Unavailability = &mesos.Unavailability{Start: mesos.TimeInfo{Nanoseconds: time.Now().Add(c.wait).UnixNano()}}
			m.Stream <- scheduler.EventOffers{Offers: []mesos.Offer{o}}
			if call := s.want(m, c.answer); c.answer == "DECLINE" {
				if call.Refuse != 5*time.Second {
					t.Errorf("refused for %v, which may outlast the window", call.Refuse)
				}
				s.in(id, fsm.DriverQueued)
			}
		}
	})
}

// Spark loses part of the offer, and keeps a record without a reason that breaks
// its page.
func TestADriverWhoseTaskCannotBeBuiltFailsWithoutAffectingOthers(t *testing.T) {
	badLabels, err := dispatcher.EncodeSpec(&launch.Description{
		Name: "d", Command: "true", Cores: 1, MemoryMiB: 100, Queue: "default",
		Properties: []launch.KV{{Key: launch.KeyLabels, Value: "nocolon"}},
	})
	assert.NoError(t, err)
	for name, c := range map[string]struct {
		spec   []byte
		reason string
	}{
		"its specification cannot be read": {[]byte("\xff"), "specification cannot be decoded"},
		"its task cannot be made":          {badLabels, "label"},
	} {
		t.Run(name, staged(nil, func(t *testing.T, s *stage, m *fake.Mesos) {
			bad := s.apply(fsmpb.NumberSubmitDriver,
				&fsmpb.SubmitDriver{IdPrefix: "bad-", Cores: 1, MemMib: 100, Supervise: true, Spec: c.spec}).DriverId
			good := s.submit(map[string]string{"spark.driver.cores": "3"})
			offers(m, "o") // four cpus
			if a := s.want(m, "ACCEPT"); !cmp.Equal(a.IDs, []string{good}) || !cmp.Equal(a.Offers, []string{"o"}) {
				t.Errorf("launched %q on the offers %q, want only %s on o", a.IDs, a.Offers, good)
			}
			d := s.in(bad, fsm.DriverError)
			if !strings.Contains(d.Reason, c.reason) {
				t.Errorf("reason = %q, want it to contain %q", d.Reason, c.reason)
			}
			if len(d.Attempts) != 0 {
				t.Errorf("the driver has %d attempts, want none", len(d.Attempts))
			}
			if d.FinishedMs == 0 {
				t.Error("the driver has no finish time")
			}
		}))
	}
}

// launched creates n drivers in state LAUNCHING.
func (s *stage) launched(n int) (tasks []string) {
	s.t.Helper()
	body := &fsmpb.LaunchDrivers{}
	for range n {
		id := s.apply(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: "d-", Cores: 1, MemMib: 100}).DriverId
		body.Launches = append(body.Launches, &fsmpb.Launch{DriverId: id, TaskId: id, AgentId: "agent"})
		tasks = append(tasks, id)
	}
	for _, l := range s.apply(fsmpb.NumberLaunchDrivers, body).Launches {
		if fsm.Code(l.Code).Refused() {
			s.t.Fatalf("a launch was refused: %s", l.Message)
		}
	}
	return tasks
}

// Spark asks about all drivers in a single message, and only when it registers.
func TestEverySubscriptionReconcilesExplicitlyInBatchesThenImplicitly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t, func(c *dispatcher.Config) {
			c.ReconcileAgain = time.Hour
			c.Policy = fsm.DefaultPolicy()
			c.Policy.MaxDrivers = 10_000
		})
		first := s.subscribed()
		s.launched(1100)
		next := first
		for _, how := range []string{"the master is back", "another session"} {
			if how == "the master is back" {
				next.Stream <- scheduler.EventDisconnected{Err: errBroken}
			} else {
				next.End <- errBroken
				<-next.Ended
				next = s.session()
			}
			next.Stream <- scheduler.EventSubscribed{FrameworkID: next.Framework.ID, Resubscribed: true}
			asked := make(map[string]bool)
			var sizes []int
			for len(sizes) == 0 || sizes[len(sizes)-1] > 0 {
				c := s.want(next, "RECONCILE")
				sizes = append(sizes, len(c.IDs))
				for _, id := range c.IDs {
					asked[id] = true
				}
			}
			if diff := cmp.Diff([]int{500, 500, 100, 0}, sizes); diff != "" || len(asked) != 1100 {
				t.Errorf("%s: reconciled %d tasks, want 1100; batch sizes (-want +got):\n%s", how, len(asked), diff)
			}
			s.quiet(next, "RECONCILE")
		}
	})
}

// If asked about a task before its ACCEPT arrives, Mesos would report it as
// unknown, and the driver would be launched twice. A KILL would have no effect.
func TestNothingOvertakesAnAccept(t *testing.T) {
	for _, name := range []string{"KILL", "RECONCILE"} {
		t.Run(name, staged(func(c *dispatcher.Config) { c.LaunchQuiet, c.ReconcileAgain = time.Millisecond, time.Millisecond }, func(t *testing.T, s *stage, m *fake.Mesos) {
			accepting, hold := make(chan struct{}), make(chan struct{})
			release := sync.OnceFunc(func() { close(hold) })
			t.Cleanup(release)
			s.onCall(func(c fake.Call) error {
				if c.Name == "ACCEPT" {
					close(accepting)
					<-hold
				}
				return nil
			})
			id := s.submit(nil)
			offers(m, "o")
			<-accepting
			if name == "KILL" {
				s.kill(id)
			}
			s.quiet(m, name)
			release()
			if c := s.want(m, name); !cmp.Equal(c.IDs, []string{id}) {
				t.Errorf("%s names %q, want only %s", name, c.IDs, id)
			}
		}))
	}
}

func TestSparksThreeGaugesCountDrivers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := prometheus.NewRegistry()
		s := newStage(t, func(c *dispatcher.Config) { c.Registerer = reg })
		m := s.subscribed()
		large := map[string]string{"spark.driver.cores": "100"}
		first, second := s.submit(large), s.submit(large)
		id := s.submit(map[string]string{"spark.driver.supervise": "true"})
		running := s.submit(nil)
		offers(m, "o")
		s.want(m, "ACCEPT")
		m.Update(running, "agent", mesos.TASK_RUNNING)
		m.Update(id, "agent", mesos.TASK_FAILED)
		s.in(id, fsm.DriverRetrying)
		gauges := func(want map[string]float64) {
			t.Helper()
			testutil.WaitUntil(s.t, fmt.Sprint(want), func() bool {
				families, err := reg.Gather()
				assert.NoError(t, err)
				equal := 0
				for _, f := range families {
					if v, known := want[f.GetName()]; known && f.Metric[0].GetGauge().GetValue() == v {
						equal++
					}
				}
				return equal == len(want)
			})
		}
		const unplaced = "ha_dispatcher_unplaced_drivers"
		gauges(map[string]float64{
			"ha_dispatcher_waiting_drivers": 2, "ha_dispatcher_launched_drivers": 1, "ha_dispatcher_retry_drivers": 1,
			unplaced: 2, "ha_dispatcher_impossible_drivers": 2, "ha_dispatcher_queue_room": 9998,
		})
		for _, gone := range []string{id, first, second} {
			s.kill(gone)
		}
		gauges(map[string]float64{unplaced: 0})
		s.submit(large)
		offers(m, "p")
		gauges(map[string]float64{unplaced: 1})
		s.depose()
		gauges(map[string]float64{unplaced: 0}) // the next leader counts it
	})
}

func TestDriversLearnTheAddressesOfAllMembers(t *testing.T) {
	onStage(t, configured(t, props{launch.KeyDriverMaster: launch.PluginScheme}), func(t *testing.T, s *stage, m *fake.Mesos) {
		for _, id := range []string{"n0", "n1", "removed", "silent"} {
			n := &fsm.Node{Id: id, RestUrl: "http://" + id + ":7077"}
			if id == "silent" {
				n.RestUrl = ""
			}
			s.apply(fsmpb.NumberUpsertNode, &fsmpb.UpsertNode{Node: n})
		}
		s.log.SetMembers("n0", "n1", "silent", "new")
		_, err := s.svc.Submit(t.Context(), launch.Submission{AppResource: "http://h/app.jar", MainClass: "Main", Properties: props{"spark.app.name": "d"}}, dispatcher.Request{})
		assert.NoError(t, err)
		offers(m, "o")
		if line := s.want(m, "ACCEPT").Tasks[0].Command.GetValue(); !strings.Contains(line, " --master spark+mesos://n1:7077,n0:7077 ") {
			t.Errorf("command line = %s, want --master spark+mesos://n1:7077,n0:7077", line)
		}
	})
}

// Each configuration key must take effect, either in Apply or in the leader.
func TestKeysReachThePolicyAndTheLeader(t *testing.T) {
	conf := sparkconf.New(map[string]string{
		"spark.mesos.maxDrivers": "7", "spark.mesos.retainedDrivers": "8", "spark.mesos.cluster.retry.wait.max": "9",
		"spark.mesos.dispatcher.maxDrivers.countLaunched": "true", "spark.mesos.dispatcher.supervise.maxRetries": "3",
		"spark.mesos.dispatcher.supervise.resetAfter": "10m", "spark.mesos.dispatcher.supervise.retryOn": "failed,TASK_LOST,gone",
		"spark.mesos.dispatcher.unreachable": "wait", "spark.mesos.dispatcher.requestsKept": "11",
		"spark.mesos.rejectOfferDuration": "77s", "spark.mesos.dispatcher.reconcileInterval": "5m",
		"spark.mesos.dispatcher.holdAfter": "0", "spark.mesos.dispatcher.holdFor": "2m",
	})
	c, err := dispatcher.ConfigOf(conf)
	assert.NoError(t, err)
	want := &fsm.Policy{
		MaxDrivers: 7, RetainedDrivers: 8, RetryWaitMaxS: 9, MaxDriversCountsLaunched: true, MaxRetries: 3,
		BackoffResetMs: 600_000, RetryOn: 1<<fsmpb.TaskFailed | 1<<fsmpb.TaskLost | 1<<fsmpb.TaskGone, WaitForUnreachable: true, DedupWindow: 11,
	}
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t, func(d *dispatcher.Config) { d.Policy = c.Policy }) // fails the test if Apply refuses the policy
		if got := s.state.Policy(); !proto.Equal(want, got) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
	if c.RejectOffer != 77*time.Second {
		t.Errorf("RejectOffer = %v, want 77s", c.RejectOffer)
	}
	if c.ReconcileEvery != 5*time.Minute {
		t.Errorf("ReconcileEvery = %v, want 5m", c.ReconcileEvery)
	}
	if c.HoldAfter >= 0 || c.HoldFor != 2*time.Minute {
		t.Errorf("HoldAfter = %v and HoldFor = %v, want a negative value and 2m", c.HoldAfter, c.HoldFor)
	}
	plain, err := dispatcher.ConfigOf(sparkconf.New(nil))
	assert.NoError(t, err)
	assert.Equal(t, "the default time to reject an offer", plain.RejectOffer, 120*time.Second)
	assert.Equal(t, "the default limit on drivers", plain.Policy.MaxDrivers, 10_000)
	assert.Equal(t, "the default number of retained drivers", plain.Policy.RetainedDrivers, 200)
	assert.Equal(t, "the default longest wait for a retry", plain.Policy.RetryWaitMaxS, 60)
	assert.Equal(t, "the default limit on retries", plain.Policy.MaxRetries, 0)
	assert.Equal(t, "the default time that resets the backoff", plain.Policy.BackoffResetMs, 0)
	assert.Equal(t, "the default causes of a retry", plain.Policy.RetryOn, 0)
	assert.Equal(t, "waiting for unreachable drivers by default", plain.Policy.WaitForUnreachable, false)
	for key, bad := range map[string]string{
		"spark.mesos.maxDrivers": "-1", "spark.mesos.retainedDrivers": "x", "spark.mesos.cluster.retry.wait.max": "0",
		"spark.mesos.dispatcher.supervise.retryOn": "FINISHED", "spark.mesos.dispatcher.unreachable": "maybe",
		"spark.mesos.dispatcher.supervise.resetAfter": "-5s",
	} {
		if _, err := dispatcher.PolicyOf(sparkconf.New(map[string]string{key: bad})); err == nil {
			t.Errorf("%s=%s is accepted", key, bad)
		}
	}
}

// spark.mesos.driver.supervise.maxRetries applies to a single submission (SPARK-24075).
func TestASubmissionLimitsItsOwnRetries(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, m *fake.Mesos) {
		id := s.launch(m, map[string]string{"spark.driver.supervise": "true", "spark.mesos.driver.supervise.maxRetries": "1"})
		m.Update(id, "agent", mesos.TASK_FAILED)
		s.in(id, fsm.DriverRetrying)
		offers(m, "o2") // held back until the retry is due
		s.want(m, "REVIVE")
		offers(m, "o3")
		s.want(m, "ACCEPT")
		m.Update(id+"-retry-1", "agent", mesos.TASK_FAILED)
		if d := s.in(id, fsm.DriverFailed); !strings.HasPrefix(d.Reason, "gave up after 1 retries") {
			t.Errorf(`reason = %q, want the prefix "gave up after 1 retries"`, d.Reason)
		}
		for _, wrong := range []string{"-1", "x"} {
			_, err := s.svc.Submit(t.Context(), launch.Submission{Properties: map[string]string{
				"spark.mesos.dispatcher.command": "true", "spark.mesos.driver.supervise.maxRetries": wrong}}, dispatcher.Request{})
			if err == nil || !strings.Contains(err.Error(), "spark.mesos.driver.supervise.maxRetries") {
				t.Errorf("Submit with maxRetries=%s = %v, want an error that names the key", wrong, err)
			}
		}
	})
}

// After a long idle time, Spark's dispatcher still receives offers and declines them.
func TestKillingTheOnlyQueuedDriverSuppressesOffersAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t, func(c *dispatcher.Config) { c.SuppressAfter = 5 * time.Millisecond })
		m := s.session()
		m.Subscribe()
		offers(m, "o1")
		s.want(m, "SUPPRESS")
		id := s.submit(map[string]string{"spark.driver.cores": "100"})
		s.want(m, "REVIVE")
		s.kill(id)
		s.want(m, "SUPPRESS")
		resubscribe(m) // begins without offers; see scheduler.Config.Suppressed
		s.quiet(m, "SUPPRESS", "REVIVE")
	})
}

// For a status without a reason, Spark prints the first one in the enum.
func TestEachStatusIsLoggedWithTheReasonThatMesosGave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log testutil.LogBuffer
		s := newStage(t, func(c *dispatcher.Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
		m := s.subscribed()
		id := s.launch(m, nil)
		m.Update(id, "agent", mesos.TASK_RUNNING)
		m.Stream <- scheduler.EventUpdate{Status: mesos.TaskStatus{TaskID: mesos.TaskID{Value: id}, State: new(mesos.TASK_FAILED), Reason: new(mesos.REASON_CONTAINER_LIMITATION_MEMORY), Message: new("too much")}}
		s.in(id, fsm.DriverFailed)
		for _, want := range []string{
			"msg=status part=leader task=" + id + ` state=TASK_RUNNING reason="" message="" outcome=`,
			"msg=status part=leader task=" + id + ` state=TASK_FAILED reason=REASON_CONTAINER_LIMITATION_MEMORY message="too much" outcome=`,
		} {
			testutil.WaitUntil(s.t, want, func() bool { return strings.Contains(log.String(), want) })
		}
	})
}

func TestAnEndedSubscriptionIsReportedAndRetried(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, m *fake.Mesos) {
		testutil.WaitUntil(s.t, "subscribed", func() bool { return s.leader.Status().Subscribed })
		m.End <- fmt.Errorf("framework is not authorized: %w", errBroken)
		testutil.WaitUntil(s.t, "a status that says why", func() bool {
			st := s.leader.Status()
			return !st.Subscribed && st.Err != nil && strings.Contains(st.Err.Error(), "not authorized")
		})
		s.subscribed()
		testutil.WaitUntil(s.t, "subscribed", func() bool { st := s.leader.Status(); return st.Subscribed && st.Err == nil })
	})
}

func TestTheLogSuspectsARestartedDispatcherWhenTheFrameworkIsTaken(t *testing.T) {
	var log testutil.LogBuffer
	onStage(t, func(c *dispatcher.Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) }, func(t *testing.T, s *stage, m *fake.Mesos) {
		m.End <- errBroken // another cause, which must not count
		// The leader takes the framework back at once at first, and later only after a pause.
		for taken := range 8 {
			m = s.subscribed()
			if got := strings.Count(log.String(), "Spark's dispatcher was restarted"); got != taken {
				t.Fatalf("the log names a restarted dispatcher %d times, want %d:\n%s", got, taken, log.String())
			}
			m.End <- scheduler.ErrFailedOver
		}
	})
}
