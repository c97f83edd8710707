package backend

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// A plan reaches Mesos as Spark would send it: the latest executor comes first, and what is
// declined without a filter is left to Mesos' own default.
func TestPlansReachMesos(t *testing.T) {
	s := newSuite(t, "spark.executor.cores", "4", "spark.cores.max", "8", "spark.mesos.gpus.max", "1")
	s.offer(offerOf("1", execMem, 3))
	assert.Equal(t, "refusal", s.refused("o1"), unset)
	s.offer(offerOf("2", 2*execMem, 8))
	tasks := s.launched("o2")
	if len(tasks) != 2 {
		t.Fatalf("launched %d tasks, want 2: %v", len(tasks), tasks)
	}
	if tasks[0].TaskID.Value != "1" || tasks[1].TaskID.Value != "0" {
		t.Errorf("task IDs = %s and %s, want 1 and 0", tasks[0].TaskID.Value, tasks[1].TaskID.Value)
	}
	if sum(tasks[1], "cpus") != 4 {
		t.Errorf("the second task has %v cpus, want 4", sum(tasks[1], "cpus"))
	}
	s.offer(offerOf("3", execMem, 4))
	assert.Equal(t, "refusal at the maximum", s.refused("o3"), 2*time.Minute)
	assert.Equal(t, "capability", s.mesos.Framework.GPUs, true)
}

func TestFrameworkInfoMatchesSpark(t *testing.T) {
	f := newSuite(t, "spark.mesos.role", "eng", "spark.mesos.driver.frameworkId", "preset", "spark.mesos.driver.failoverTimeout", "3600.0").mesos.Framework
	if f.Name != "test-mesos-dynamic-alloc" || f.User != "u" || f.Hostname != "dhost" {
		t.Errorf("name, user and host = %q, %q, %q, want test-mesos-dynamic-alloc, u, dhost", f.Name, f.User, f.Hostname)
	}
	if f.ID != "preset" || f.Roles[0] != "eng" {
		t.Errorf("ID and roles = %q, %q, want preset, eng", f.ID, f.Roles)
	}
	assert.Equal(t, "GPUs", f.GPUs, false)
	if f.WebUIURL != "http://webui" {
		t.Errorf("web UI URL = %q, want http://webui", f.WebUIURL)
	}
	if f.FailoverTimeout != time.Hour {
		t.Errorf("failover timeout = %v, want 1h", f.FailoverTimeout)
	}
	f = newSuite(t, "spark.mesos.driver.webui.url", "http://other").mesos.Framework
	assert.Equal(t, "URL", f.WebUIURL, "http://other")
}

func TestMesosSupportsKillingAndLimitingExecutors(t *testing.T) {
	s := newSuite(t)
	s.offer(offerOf("1", execMem, 4))
	s.launched("o1")
	s.do(s.RequestTotalExecutors(t.Context(), Totals{Executors: 0}))
	s.do(s.KillExecutors(t.Context(), "0"))
	s.called("KILL", 1)
	assert.Equal(t, "the executor", s.mesos.Calls("KILL")[0].IDs[0], "0")
	s.offer(offerOf("2", execMem, 4))
	assert.Equal(t, "refusal", s.refused("o2"), unset)
	s.do(s.RequestTotalExecutors(t.Context(), Totals{Executors: 2}))
	s.offer(offerOf("3", execMem, 4))
	s.launched("o3")
}

func TestMesosSupportsKillingAndRelaunchingTasksWithExecutors(t *testing.T) {
	s := newSuite(t)
	s.offer(offerOf("1", execMem+1024, 4), offerOf("2", execMem+1024, 1))
	s.launched("o1")
	s.mesos.Update("0", "s1", mesos.TASK_KILLED)
	s.called("REVIVE", 1)
	again := offerOf("1", execMem+1024, 4)
	again.ID.Value = "o3"
	s.offer(again)
	s.launched("o3")
}

func TestSupportsSparkSchedulerMinRegisteredResourcesRatio(t *testing.T) {
	s := newSuite(t, "spark.cores.max", "1", "spark.scheduler.minRegisteredResourcesRatio", "1.0")
	s.offer(offerOf("1", execMem, 1))
	s.launched("o1")
	assert.Equal(t, "ready before", s.SufficientResourcesRegistered(), false)
	s.do(s.ExecutorRegistered("0", 1))
	assert.Equal(t, "ready after", s.SufficientResourcesRegistered(), true)
	s.mesos.Update("0", "s1", mesos.TASK_FAILED)
	testutil.WaitUntil(t, "not ready again", func() bool { return !s.SufficientResourcesRegistered() })
}

func TestSupportsDataLocalityWithDynamicAllocation(t *testing.T) {
	var passed atomic.Int64 // of a clock that stands still otherwise
	began := time.Now()
	s := suiteWith(t, func(c *Config) {
		c.Clock = func() time.Time { return began.Add(time.Duration(passed.Load())) }
	}, "spark.dynamicAllocation.enabled", "true", "spark.locality.wait", "1s")
	waitOut := func() { passed.Add(int64(2 * time.Second)) }
	number := 0
	ask := func(n string) string {
		number++
		o := offerOf(n, execMem*2, 4)
		o.ID.Value = fmt.Sprintf("o%s-%d", n, number)
		s.offer(o)
		return o.ID.Value
	}
	hosts := map[string]int{"hosts10": 4, "hosts11": 4}
	s.do(s.RequestTotalExecutors(t.Context(), Totals{Executors: 2, Hosts: hosts}))
	s.refused(ask("1"))
	s.refused(ask("2"))
	s.launched(ask("10"))
	waitOut()
	s.launched(ask("1"))
	hosts["hosts12"] = 1
	s.do(s.RequestTotalExecutors(t.Context(), Totals{Executors: 3, Hosts: hosts}))
	s.refused(ask("3"))
	waitOut()
	hosts["hosts13"] = 1
	s.do(s.RequestTotalExecutors(t.Context(), Totals{Executors: 4, Hosts: hosts}))
	s.refused(ask("3"))
	s.launched(ask("13"))
	waitOut()
	s.launched(ask("2"))
}

func TestAnAgentWithTwoFailuresGetsNoMoreExecutors(t *testing.T) {
	now := time.Now()
	clock := func() time.Time { return now }
	s := suiteWith(t, func(c *Config) { c.Clock = clock }, "spark.excludeOnFailure.timeout", "10m")
	for i := range 2 {
		o := offerOf("1", execMem, 4)
		o.ID.Value = fmt.Sprintf("try%d", i)
		s.offer(o)
		s.launched(o.ID.Value)
		s.mesos.Update(fmt.Sprint(i), "s1", mesos.TASK_FAILED)
		s.in(fmt.Sprint(i), fsm.ExecutorFailed)
	}
	s.offer(offerOf("1", execMem, 4), offerOf("2", execMem, 4))
	s.launched("o2")
	assert.Equal(t, "refusal", s.refused("o1"), unset)
	st := s.Status()
	assert.Equal(t, "count", st.HeldBack[framework.ReasonExcluded], 1)
	if len(st.Exclusions) != 1 || st.Exclusions[0].AgentId != "s1" || st.Exclusions[0].Failures != 2 {
		t.Errorf("exclusions = %v, want only agent s1, with 2 failures", st.Exclusions)
	}
	if a, _ := s.current(); a.Excluded("s1", "", now.Add(10*time.Minute).UnixMilli()) != nil {
		t.Error("it does not expire")
	}
	again := offerOf("1", execMem, 4)
	again.ID.Value = "again"
	s.offer(again)
	s.refused("again")
	testutil.WaitUntil(t, "the problem", func() bool { return errors.Is(s.Status().Problem, ErrAllExcluded) })
}

func TestImpossibleRequestsAreRefused(t *testing.T) {
	s := newSuite(t, "spark.cores.max", "4")
	var wrong *InvalidError
	for _, want := range []Totals{
		{Executors: -1}, {Executors: math.MaxInt32 + 1}, {Profiles: []Profile{{ID: 0, Total: 1}}},
		{Profiles: []Profile{{ID: 1, Total: -1}}}, {Profiles: []Profile{{ID: 1, Total: 1, Cores: 5}}},
		{Profiles: []Profile{{ID: 1, Cores: -2}}}, {Profiles: []Profile{{ID: 1}, {ID: 1}}},
	} {
		if err := s.RequestTotalExecutors(t.Context(), want); !errors.As(err, &wrong) {
			t.Errorf("RequestTotalExecutors(%+v) = %v, want a %T", want, err, wrong)
		}
	}
	s.do(s.RequestTotalExecutors(t.Context(), Totals{Profiles: []Profile{{ID: 1, Cores: 5}}})) // Spark repeats what it no longer wants
	for _, id := range []string{"0", "x", "", "-1"} {
		if err := s.KillExecutors(t.Context(), id); !errors.Is(err, ErrUnknownExecutor) {
			t.Errorf("KillExecutors(%q) = %v, want ErrUnknownExecutor", id, err)
		}
	}
	if err := s.ExecutorRegistered("0", -1); !errors.As(err, &wrong) {
		t.Errorf("ExecutorRegistered with -1 cores = %v, want a %T", err, wrong)
	}
	if err := s.ExcludeHost(t.Context(), "h", -1, ""); !errors.As(err, &wrong) {
		t.Errorf("ExcludeHost with a negative duration = %v, want a %T", err, wrong)
	}
}

func TestRequestsBeforeStartAreRefused(t *testing.T) {
	state := fsm.New()
	c, err := New(Config{State: state, Log: &fake.Log{State: state}, Master: "m:5050", Context: contextWith(), Logger: testLogger()})
	if err != nil {
		t.Fatal(err)
	}
	if err := c.KillExecutors(t.Context(), "0"); !errors.Is(err, ErrNotStarted) {
		t.Errorf("KillExecutors = %v, want ErrNotStarted", err)
	}
	if err := c.RequestTotalExecutors(t.Context(), Totals{}); !errors.Is(err, ErrNotStarted) {
		t.Errorf("RequestTotalExecutors = %v, want ErrNotStarted", err)
	}
	if id := c.ApplicationID(); len(id) <= len("spark-application-") {
		t.Errorf("ApplicationID = %q, want spark-application- and a suffix", id)
	}
	if !c.SufficientResourcesRegistered() {
		t.Error("without spark.cores.max anything is enough")
	}
	c.Close()
	for name, cfg := range map[string]Config{
		"no log": {State: state, Master: "m", Context: contextWith()}, "no master": {State: state, Log: &fake.Log{}, Context: contextWith()},
		"bad master": {State: state, Log: &fake.Log{}, Master: "http://", Context: contextWith()}, "no context": {State: state, Log: &fake.Log{}, Master: "m"},
		"no driver": {State: state, Log: &fake.Log{}, Master: "m", Context: Context{AppName: "a", SparkHome: "/s"}},
	} {
		if _, err := New(cfg); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

func TestStopKillsAndTearsDown(t *testing.T) {
	s := newSuite(t)
	s.offer(offerOf("1", execMem, 4))
	s.launched("o1")
	done := make(chan error)
	go func() { done <- s.Stop(t.Context()) }()
	s.called("KILL", 1)
	s.offer(offerOf("2", execMem, 4))
	s.refused("o2")
	if len(s.mesos.Calls("TEARDOWN")) > 0 {
		t.Fatal("torn down while an executor lives")
	}
	s.mesos.Update("0", "s1", mesos.TASK_KILLED)
	s.do(<-done)
	s.called("TEARDOWN", 1)
	s.do(s.Stop(t.Context())) // ignored
	if st := s.Status(); st.Framework != fsm.FrameworkTornDown || st.Live != 0 {
		t.Errorf("after Stop, the framework is %v with %d live executors, want it torn down with none", st.Framework, st.Live)
	}
	if err := s.RequestTotalExecutors(t.Context(), Totals{Executors: 1}); !errors.Is(err, ErrStopped) {
		t.Errorf("RequestTotalExecutors after Stop = %v, want ErrStopped", err)
	}
}

func TestStopDoesNotWaitForever(t *testing.T) {
	s := newSuite(t, "spark.mesos.coarse.shutdownTimeout", "50ms")
	s.offer(offerOf("1", execMem, 4))
	s.launched("o1")
	s.do(s.Stop(t.Context()))
	s.in("0", fsm.ExecutorKilled)
}

// launchesFail lets every ACCEPT fail in this way.
func (s *suite) launchesFail(kind error) {
	s.mesos.React(func(c fake.Call) error {
		if c.Name == "ACCEPT" {
			return &mesosutil.CallError{Call: c.Name, Kind: kind}
		}
		return nil
	})
}

// The agent is skipped for a moment, and has not failed.
func TestALaunchThatMesosDidNotTakeIsNotHeldAgainstTheAgent(t *testing.T) {
	s := newSuite(t)
	s.launchesFail(mesosutil.ErrStaleOffer)
	s.offer(offerOf("1", execMem, 4))
	s.in("0", fsm.ExecutorLost)
	testutil.WaitUntil(t, "the count of drops", func() bool {
		x := s.Status().Exclusions
		return len(x) == 1 && x[0].Drops == 1 && x[0].Failures == 0 && !x[0].Excluded
	})
}

func TestALaunchWithoutAnAnswerIsFenced(t *testing.T) {
	s := newSuite(t)
	first := s.mesos
	s.launchesFail(mesosutil.ErrCallOutcomeUnknown)
	s.offer(offerOf("1", execMem, 4))
	<-first.Ended
	testutil.WaitUntil(t, "another subscription", func() bool { return s.Status().Subscribed })
	s.in("0", fsm.ExecutorLaunching) // until Mesos says what became of it
}

// Mesos offers agents with GPUs only to frameworks that ask for them.
func TestAStageWithGPUsChangesTheSubscription(t *testing.T) {
	subscriptions := make(chan *fake.Mesos, 2)
	s := suiteWith(t, func(c *Config) {
		subscribe := c.NewMesos
		c.NewMesos = func(f scheduler.Framework, gate func(context.Context) error) (Mesos, error) {
			m, err := subscribe(f, gate)
			subscriptions <- m.(*fake.Mesos)
			return m, err
		}
	})
	first := <-subscriptions
	s.do(s.RequestTotalExecutors(t.Context(), Totals{Profiles: []Profile{{ID: 1, Total: 1, GPUs: 2}}}))
	select {
	case second := <-subscriptions:
		if first.Framework.GPUs || !second.Framework.GPUs {
			t.Errorf("GPU capability = %t, then %t, want it only in the second subscription", first.Framework.GPUs, second.Framework.GPUs)
		}
		if second.Framework.ID == "" || second.Framework.ID != first.Framework.ID {
			t.Errorf("framework ID = %q, then %q, want the same non-empty ID", first.Framework.ID, second.Framework.ID)
		}
	case <-time.After(waitTimeout):
		t.Fatal("the subscription goes on without GPUs")
	}
	s.offer(offerOf("1", execMem, 1, gpusOf(2)))
	s.launched("o1")
}

func TestProfilesHaveResourcesOfTheirOwn(t *testing.T) {
	s := newSuite(t)
	s.do(s.RequestTotalExecutors(t.Context(), Totals{Profiles: []Profile{{ID: 2, Total: 1, Cores: 3, HeapMiB: 2048, GPUs: 1}}}))
	s.offer(offerOf("1", 8192, 8))
	s.refused("o1")
	assert.Equal(t, "count", s.Status().HeldBack[framework.ReasonGPUs], 1)
	s.offer(offerOf("2", 8192, 8, gpusOf(2)))
	tasks := s.launched("o2")
	if len(tasks) != 1 || sum(tasks[0], "cpus") != 3 || sum(tasks[0], "mem") != 2432 || sum(tasks[0], "gpus") != 1 {
		t.Errorf("launched %v, want one task with 3 cpus, 2432 MiB and 1 GPU", tasks)
	}
	if heap, _ := variable(tasks[0].Command, "SPARK_EXECUTOR_MEMORY"); heap != "2048m" || !strings.Contains(commandOf(tasks[0]), "--resourceProfileId 2") {
		t.Errorf("heap = %s and command = %s, want 2048m and --resourceProfileId 2", heap, commandOf(tasks[0]))
	}
	s.do(s.RequestTotalExecutors(t.Context(), Totals{Profiles: []Profile{{ID: 3, Total: 1, HeapMiB: 2048, OverheadMiB: 1000}}}))
	s.offer(offerOf("3", 8192, 8))
	tasks = s.launched("o3")
	assert.Equal(t, "the number of tasks with an overhead of their own", len(tasks), 1)
	assert.Equal(t, "the memory with an overhead of its own", sum(tasks[0], "mem"), 3048)
	s.do(s.RequestTotalExecutors(t.Context(), Totals{Profiles: []Profile{{ID: 4, Total: 1, OverheadMiB: 700}}}))
	s.offer(offerOf("4", 8192, 8))
	tasks = s.launched("o4")
	assert.Equal(t, "the number of tasks with the heap of the application", len(tasks), 1)
	assert.Equal(t, "the memory with the heap of the application", sum(tasks[0], "mem"), 1724)
	s.do(s.RequestTotalExecutors(t.Context(), Totals{Profiles: []Profile{{ID: 5, Total: 1, Resources: "fpga:2"}}}))
	s.offer(offerOf("5", 8192, 8, mesosutil.NewScalarResource("fpga", 1, "", nil)))
	s.refused("o5")
	s.offer(offerOf("6", 8192, 8, mesosutil.NewScalarResource("fpga", 3, "", nil)))
	tasks = s.launched("o6")
	assert.Equal(t, "the number of tasks with FPGAs", len(tasks), 1)
	assert.Equal(t, "the task's FPGAs", sum(tasks[0], "fpga"), 2)
}

func TestStatusSaysThatAnExecutorFitsNoAgent(t *testing.T) {
	s := newSuite(t, "spark.executor.cores", "16")
	s.offer(offerOf("1", execMem, 4))
	s.refused("o1")
	var large *OversizedError
	testutil.WaitUntil(t, "the problem", func() bool { return errors.As(s.Status().Problem, &large) })
	if large.Cores != 16 || large.LargestCores != 4 {
		t.Errorf("the problem reports %v cores needed and %v on the largest agent, want 16 and 4", large.Cores, large.LargestCores)
	}
	if s.Status().HeldBack[framework.ReasonCores] != 1 {
		t.Errorf("held back = %v, want 1 offer for lack of cores", s.Status().HeldBack)
	}
	s.offer(offerOf("2", execMem, 16))
	s.launched("o2")
	testutil.WaitUntil(t, "the problem to go away", func() bool { return s.Status().Problem == nil })
}

func TestARaisedTotalRevivesOffersAndAnIdleApplicationSuppressesThem(t *testing.T) {
	s := suiteWith(t, func(c *Config) { c.SuppressAfter = time.Millisecond }, "spark.dynamicAllocation.enabled", "true")
	s.offer(offerOf("1", execMem, 4))
	s.refused("o1")
	s.called("SUPPRESS", 1)
	assert.Equal(t, "revivals", len(s.mesos.Calls("REVIVE")), 0)
	s.do(s.RequestTotalExecutors(t.Context(), Totals{Executors: 1}))
	s.called("REVIVE", 1)
}

func TestEndedExecutorsAreReportedToTheScheduler(t *testing.T) {
	tasks := new(fakeTasks)
	s := suiteWith(t, func(c *Config) { c.Scheduler = tasks })
	s.offer(offerOf("1", execMem, 4))
	s.launched("o1")
	s.mesos.Update("0", "s1", mesos.TASK_LOST)
	tasks.wantTold(t, "executors lost", lostTo, "0: Executor finished with state LOST")
}

func TestWatchReportsExistingExecutorsAndThenChanges(t *testing.T) {
	s := newSuite(t)
	s.offer(offerOf("1", execMem, 4))
	s.launched("o1")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	events := make(chan ExecutorEvent, 8)
	done := make(chan error)
	go func() {
		done <- s.Watch(ctx, func(e ExecutorEvent) error { events <- e; return nil })
	}()
	if e := <-events; e.Event != "" || e.Executor.TaskID() != "0" {
		t.Errorf("first event = %+v, want the existing executor 0 without a transition", e)
	}
	s.mesos.Update("0", "s1", mesos.TASK_RUNNING)
	if e := <-events; e.Event != fsm.EventRunning || e.From != fsm.ExecutorLaunching || e.Executor.State != fsm.ExecutorRunning {
		t.Errorf("second event = %+v, want the transition from launching to running", e)
	}
	cancel()
	if err := <-done; !errors.Is(err, context.Canceled) {
		t.Errorf("canceled Watch = %v, want context.Canceled", err)
	}
	enough := errors.New("enough")
	if err := s.Watch(t.Context(), func(ExecutorEvent) error { return enough }); !errors.Is(err, enough) {
		t.Errorf("Watch = %v, want the callback's error %q", err, enough)
	}
}

func TestARemovedFrameworkEndsTheApplication(t *testing.T) {
	tasks, again := new(fakeTasks), false
	s := suiteWith(t, func(c *Config) {
		c.Scheduler = tasks
		subscribe := c.NewMesos
		c.NewMesos = func(f scheduler.Framework, gate func(context.Context) error) (Mesos, error) {
			m, err := subscribe(f, gate)
			if again {
				m.(*fake.Mesos).End <- scheduler.ErrFrameworkRemoved
			}
			again = true
			return m, err
		}
	})
	s.offer(offerOf("1", execMem, 4))
	s.launched("o1")
	s.mesos.End <- scheduler.ErrFrameworkRemoved
	s.in("0", fsm.ExecutorLost)
	testutil.WaitUntil(t, "the reason", func() bool { return errors.Is(s.Status().Err, ErrFrameworkRemoved) })
	tasks.wantTold(t, "errors", func(f *fakeTasks) []string { return f.errors }, "Mesos error: mesos has removed the framework")
}

func TestAWatcherFollowsOnlyTheExecutorsOfItsApplication(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSuite(t)
		other := suiteWith(t, func(c *Config) {
			c.AppID = "other"
			c.State, c.Log = s.cfg.State, s.cfg.Log
		})
		events := make(chan string, 10)
		go func() {
			_ = s.Watch(t.Context(), func(e ExecutorEvent) error {
				events <- fmt.Sprint(e.Executor.Host, " ", e.Executor.State)
				return nil
			})
		}()
		pass(time.Second)
		s.do(s.RequestTotalExecutors(t.Context(), Totals{Executors: 1}))
		other.offer(offerOf("2", execMem, 1))
		s.offer(offerOf("1", execMem, 1))
		pass(time.Second)
		assert.Equal(t, "events", len(events), 1)
		assert.Equal(t, "the launch", <-events, fmt.Sprint("hosts1 ", fsm.ExecutorLaunching))
		s.cfg.Log.(*fake.Log).WithoutFeed(func() {
			_, err := s.propose(t.Context(), fsmpb.NumberKillExecutors, s.killCommand([]string{"0"}))
			s.do(err)
		})
		assert.Equal(t, "the executor after a gap", <-events, fmt.Sprint("hosts1 ", fsm.ExecutorDraining))
	})
}

func TestARemovalIsReportedOnceHoweverManyChangesAreMissed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tasks := new(fakeTasks)
		s := suiteWith(t, func(c *Config) { c.Scheduler = tasks })
		s.mesos.End <- scheduler.ErrFrameworkRemoved
		pass(time.Second)
		s.Close()
		next := assert.Must(New(s.cfg))
		defer next.Close()
		assert.ErrorIs(t, "Start", next.Start(t.Context()), ErrFrameworkRemoved)
		s.cfg.Log.(*fake.Log).WithoutFeed(func() { s.do(next.ExcludeHost(t.Context(), "h", 0, "")) })
		tasks.note(func() { assert.Equal(t, "reported errors", len(tasks.errors), 1) })
	})
}

func TestMaintenanceIsAnnouncedOnlyToTheExecutorsOnItsAgent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSuite(t)
		s.offer(free(1, 1)...)
		pass(time.Second)
		start := time.Now().Add(time.Minute)
		s.mesos.Stream <- scheduler.EventInverseOffers{Offers: []mesos.InverseOffer{{
			AgentID: &mesos.AgentID{Value: "s2"}, Unavailability: mesos.Unavailability{Start: mesos.TimeInfo{Nanoseconds: start.UnixNano()}},
		}}}
		pass(time.Second)
		assert.Equal(t, "the maintenance on s1", s.Executors()[0].MaintenanceMs, 0)
		assert.Equal(t, "the maintenance on s2", s.Executors()[1].MaintenanceMs, start.UnixMilli())
	})
}

func TestOffersBeyondOneStepsLaunchesAreAskedForAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSuite(t, "spark.executor.cores", "1")
		pass(time.Second)
		before := len(s.mesos.Calls("REVIVE"))
		s.offer(free(slices.Repeat([]float64{1}, launchesPerStep+1)...)...)
		pass(3 * time.Second)
		assert.Equal(t, "executors", s.Status().Live, launchesPerStep)
		assert.Equal(t, "further REVIVEs", len(s.mesos.Calls("REVIVE"))-before, 1)
	})
}

func TestACommandThatCannotBeBuiltLaunchesNothing(t *testing.T) {
	s := suiteWith(t, func(c *Config) {
		c.Command = func(ExecutorSpec) (*mesos.CommandInfo, error) { return nil, errors.New("no image") }
	})
	s.offer(offerOf("1", execMem, 1))
	s.refused("o1")
	assert.ErrorContains(t, s.Status().Problem, "no image")
	assert.Equal(t, "executors", s.Status().Live, 0)
}

func TestTheConfiguredKillGraceAlsoAppliesToExecutorsThatMigrateData(t *testing.T) {
	app := &application{cfg: Config{KillGrace: new(time.Minute)}, settings: settingsOf(t, nil, pairs(
		"spark.decommission.enabled=true spark.storage.decommission.enabled=true spark.executor.decommission.signal=TERM")...)}
	assert.Equal(t, "the grace period", *app.killGrace(), time.Minute)
}

func TestOffersAreAskedForAgainAfterTheWaitForAPreferredHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSuite(t, "spark.dynamicAllocation.enabled", "true", "spark.locality.wait", "30s")
		s.do(s.RequestTotalExecutors(t.Context(), Totals{Executors: 1, Hosts: map[string]int{"elsewhere": 1}}))
		pass(5 * time.Second)
		s.offer(free(1)...)
		pass(5 * time.Second)
		before := len(s.mesos.Calls("REVIVE"))
		pass(30 * time.Second)
		assert.Equal(t, "further REVIVEs", len(s.mesos.Calls("REVIVE"))-before, 1)
	})
}

func TestAnOversizedExecutorIsReportedWithAllItsResources(t *testing.T) {
	for name, p := range map[string]Profile{
		"memory": {ID: 3, Total: 1, Cores: 2, HeapMiB: 5000, OverheadMiB: 1, GPUs: 1},
		"GPUs":   {ID: 3, Total: 1, Cores: 2, HeapMiB: 1000, OverheadMiB: 1, GPUs: 3},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newSuite(t)
			s.do(s.RequestTotalExecutors(t.Context(), Totals{Profiles: []Profile{p}}))
			s.offer(offerOf("1", 5000, 4, gpusOf(2)))
			pass(time.Second)
			got, found := errors.AsType[*OversizedError](s.Status().Problem)
			if !found {
				t.Fatalf("with too much %s: got %v, want an OversizedError", name, s.Status().Problem)
			}
			assert.Equal(t, "the problem with "+name, *got, OversizedError{
				Profile: 3, Cores: 2, MemMiB: p.HeapMiB + 1, GPUs: int64(p.GPUs), LargestCores: 4, LargestMemMiB: 5000, LargestGPUs: 2,
			})
		})
	}
}
