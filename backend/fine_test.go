package backend

import (
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

func because(r mesos.TaskStatus_Reason) func(*mesos.TaskStatus) {
	return func(st *mesos.TaskStatus) { st.Reason = &r }
}

func withData(text string) func(*mesos.TaskStatus) {
	return func(st *mesos.TaskStatus) { st.Data = []byte(text) }
}

func addedTo(f *fakeTasks) []string { return f.added }

func lostTo(f *fakeTasks) []string { return f.lost }

// TestTheExecutorIsAddedOnce: Spark tells of it with each launch on its agent.
func TestTheExecutorIsAddedOnce(t *testing.T) {
	s := newFineSuite(t, nil)
	one := s.run(1, "1")
	two := s.run(2, "1")
	if !one.Executor.Equal(two.Executor) {
		t.Errorf("executors differ:\n%v\n%v", one.Executor, two.Executor)
	}
	s.run(3, "2")
	s.told("executors added", addedTo, "s1 hosts1 7", "s2 hosts2 7")
	if st := s.Status(); len(st.AgentExecutors) != 2 || st.CPUs != 5 || st.Live != 3 {
		t.Errorf("status has %d executors, %v cpus and %d live tasks, want 2, 5 and 3", len(st.AgentExecutors), st.CPUs, st.Live)
	}
}

func TestAStatusIsReportedBeforeItIsAcknowledged(t *testing.T) {
	s := newFineSuite(t, nil)
	s.run(1, "1")
	s.status(1, "1", mesos.TASK_RUNNING)
	st := s.status(1, "1", mesos.TASK_FINISHED, withData("result"))
	up := s.ended(1, mesosutil.TaskFinished)
	assert.Equal(t, "data", string(up.Data), "result")
	assert.Equal(t, "agent", up.ExecutorID, "s1")
	s.mesos.Stream <- scheduler.EventUpdate{Status: st} // its acknowledgement got lost
	s.called("ACKNOWLEDGE", 3)
	if got := s.tasks.ends()[1]; len(got) != 1 {
		t.Errorf("reported ends of task 1 = %v, want exactly one", got)
	}
	s.tasks.mu.Lock()
	defer s.tasks.mu.Unlock()
	assert.Equal(t, "first update", s.tasks.updates[0].State, mesosutil.TaskRunning)
}

func TestMesosStatesAreReportedAsSparkStates(t *testing.T) {
	s := newFineSuite(t, nil)
	for i, c := range []struct {
		state mesos.TaskState
		want  mesosutil.SparkTaskState
	}{
		{mesos.TASK_FINISHED, mesosutil.TaskFinished}, {mesos.TASK_FAILED, mesosutil.TaskFailed}, {mesos.TASK_KILLED, mesosutil.TaskKilled},
		{mesos.TASK_LOST, mesosutil.TaskLost}, {mesos.TASK_ERROR, mesosutil.TaskLost}, {mesos.TASK_DROPPED, mesosutil.TaskLost},
		{mesos.TASK_UNREACHABLE, mesosutil.TaskLost}, {mesos.TASK_UNKNOWN, mesosutil.TaskLost}, {mesos.TASK_GONE, mesosutil.TaskFailed},
		{mesos.TASK_GONE_BY_OPERATOR, mesosutil.TaskFailed},
	} {
		id := int64(10 * i)
		agent := string(rune('a' + i))
		s.run(id, agent)
		s.status(id, agent, c.state)
		s.ended(id, c.want)
	}
}

// TestAStatusWithANonNumericTaskIDIsAcknowledgedAndIgnored: Spark's driver stops at it.
func TestAStatusWithANonNumericTaskIDIsAcknowledgedAndIgnored(t *testing.T) {
	s := newFineSuite(t, nil)
	for _, id := range []string{"x", "", "-1", "01", "1 ", "99999999999999999999", "7"} {
		s.mesos.Stream <- scheduler.EventUpdate{Status: mesos.TaskStatus{TaskID: mesos.TaskID{Value: id}, State: new(mesos.TASK_RUNNING), UUID: []byte(id + "u")}}
	}
	s.called("ACKNOWLEDGE", 7)
	s.tasks.mu.Lock()
	defer s.tasks.mu.Unlock()
	if len(s.tasks.updates) != 0 {
		t.Errorf("the scheduler got the updates %v, want none", s.tasks.updates)
	}
}

func TestTasksOfAnExecutorThatIsGoneAreLost(t *testing.T) {
	s := newFineSuite(t, func(c *Config) { c.LossWait = 50 * time.Millisecond })
	s.mesosAnswers(mesos.TASK_GONE)
	s.run(1, "1")
	s.run(2, "1")
	s.run(3, "2")
	s.status(1, "1", mesos.TASK_RUNNING)
	s.mesos.Stream <- scheduler.EventFailure{AgentID: "s1", ExecutorID: "s1", Status: new(9 << 8)}
	s.ended(1, mesosutil.TaskLost)
	s.ended(2, mesosutil.TaskLost)
	s.told("executors lost", lostTo, "s1: executor exited with status 9")
	if len(s.tasks.ends()[3]) != 0 {
		t.Error("a task elsewhere is lost with it")
	}
	assert.Equal(t, "executor", s.run(4, "1").Executor.ExecutorID.Value, "s1")
	s.told("executors added", addedTo, "s1 hosts1 7", "s2 hosts2 7", "s1 hosts1 7")
	t.Run("and of an agent", func(t *testing.T) {
		s.mesos.Stream <- scheduler.EventFailure{AgentID: "s2"}
		s.ended(3, mesosutil.TaskLost)
		s.told("executors lost", lostTo, "s1: executor exited with status 9", "s2: agent lost")
	})
	s.mesos.Stream <- scheduler.EventFailure{AgentID: "s1", ExecutorID: "s1"}
	s.told("executors lost", lostTo, "s1: executor exited with status 9", "s2: agent lost", "s1: executor lost")
}

// TestAResultThatIsOnItsWayIsNotLostWithTheExecutor: the agent sends the last
// status of each task when the one before is acknowledged.
func TestAResultThatIsOnItsWayIsNotLostWithTheExecutor(t *testing.T) {
	s := newFineSuite(t, func(c *Config) { c.LossWait = time.Hour })
	s.run(1, "1")
	s.status(1, "1", mesos.TASK_RUNNING)
	s.mesos.Stream <- scheduler.EventFailure{AgentID: "s1", ExecutorID: "s1", Status: new(9)}
	s.offer(s.offerAgain("1", "o9"))
	assert.Equal(t, "refusal", s.refused("o9"), unset)
	s.status(1, "1", mesos.TASK_FINISHED, withData("result"))
	assert.Equal(t, "data", string(s.ended(1, mesosutil.TaskFinished).Data), "result")
	s.told("executors lost", lostTo, "s1: executor terminated with signal 9")
	assert.Equal(t, "held back", s.Status().HeldBack[framework.ReasonLost], 1)
}

func TestAnExecutorEndsWhenATaskStatusReportsItTerminated(t *testing.T) {
	s := newFineSuite(t, func(c *Config) { c.LossWait = 10 * time.Millisecond })
	s.mesosAnswers(mesos.TASK_GONE)
	s.run(1, "1")
	s.status(1, "1", mesos.TASK_FAILED) // by itself
	s.ended(1, mesosutil.TaskFailed)
	s.run(2, "1")
	s.run(3, "1")
	if got := s.Status().AgentExecutors[0].First; got != 1 {
		t.Errorf("a task that fails takes the executor with it: %d", got)
	}
	s.status(2, "1", mesos.TASK_GONE, because(mesos.REASON_EXECUTOR_TERMINATED))
	s.ended(2, mesosutil.TaskFailed)
	s.ended(3, mesosutil.TaskLost)
	testutil.WaitUntil(t, "the end of the executor", func() bool { return len(s.Status().AgentExecutors) == 0 })
}

// Mesos removes the executors of a killed agent at once, and only says so in the statuses of their tasks.
func TestAnExecutorIsLostWhenItsAgentDisconnects(t *testing.T) {
	s := newFineSuite(t, nil)
	s.run(1, "1")
	s.status(1, "1", mesos.TASK_RUNNING)
	s.status(1, "1", mesos.TASK_LOST, because(mesos.REASON_AGENT_DISCONNECTED), func(st *mesos.TaskStatus) { st.Message = new("disconnected") })
	s.told("executors lost", lostTo, "s1: disconnected")
}

// Tasks that end with their executor would count as failures, so it goes after them.
func TestTheExecutorOfADrainedAgentIsShutDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFineSuite(t, nil)
		s.run(0, "1")
		s.run(1, "1")
		for task := range 2 {
			s.status(int64(task), "1", mesos.TASK_KILLED, because(mesos.REASON_AGENT_DRAINING))
			synctest.Wait()
			assert.Equal(t, "SHUTDOWNs", len(s.mesos.Calls("SHUTDOWN")), task)
		}
		s.told("executors lost", lostTo, "s1: its agent is drained")
	})
}

func TestBeforeAMaintenanceExecutorsFinishTheirTasksAndEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFineSuite(t, nil)
		s.mesosAnswers(mesos.TASK_GONE)
		announce := func(agent string) {
			s.mesos.Stream <- scheduler.EventInverseOffers{Offers: []mesos.InverseOffer{{
				OfferID: mesos.OfferID{Value: "i" + agent}, AgentID: &mesos.AgentID{Value: agent},
				Unavailability: mesos.Unavailability{Start: mesos.TimeInfo{Nanoseconds: time.Now().Add(30 * time.Minute).UnixNano()}},
			}}}
		}
		for id, agent := range []string{"1", "2"} {
			s.run(int64(id), agent)
			s.status(int64(id), agent, mesos.TASK_RUNNING)
			announce("s" + agent)
		}
		time.Sleep(10 * time.Minute)
		assert.Equal(t, "agreed", len(s.mesos.Calls("ACCEPT_INVERSE")), 2)
		assert.Equal(t, "SHUTDOWNs", len(s.mesos.Calls("SHUTDOWN")), 0)
		s.status(0, "1", mesos.TASK_FINISHED)
		s.ended(0, mesosutil.TaskFinished)
		time.Sleep(time.Second)
		assert.Equal(t, "SHUTDOWNs while the result may be fetched", len(s.mesos.Calls("SHUTDOWN")), 0)
		time.Sleep(time.Minute)
		assert.Equal(t, "SHUTDOWNs after that", len(s.mesos.Calls("SHUTDOWN")), 1)

		s.mesos.Stream <- scheduler.EventFailure{AgentID: "s2"} // nothing is left to wait for
		time.Sleep(time.Minute)
		assert.Equal(t, "ends", len(s.tasks.ends()[1]), 1)
	})
}

func TestTheTaskShortageReflectsTheLatestOffers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFineSuite(t, nil)
		s.offer(offerOf("1", execMem, 2))
		synctest.Wait()
		assert.Equal(t, "agents with room", s.Shortage().Agents[""], 1)
		assert.Equal(t, "cores for a task and its executor", s.Shortage().Needs.Cores, 2)
		s.give(TaskDescription{ID: 0, ExecutorID: "s1", CPUs: 7})
		s.offer(s.offerAgain("1", "all"))
		synctest.Wait()
		assert.Equal(t, "full agents", s.Shortage().Agents[framework.ReasonCores], 1)
		assert.Equal(t, "cores for a task", s.Shortage().Needs.Cores, 1)
	})
}

func TestTasksCanHaveFractionsOfCores(t *testing.T) {
	s := newFineSuite(t, nil, "spark.task.cpus", "0.5")
	assert.Equal(t, "cpus", mesosutil.ScalarSum(s.run(1, "1").Resources, "cpus"), 0.5)
}

func TestALostExecutorIsReportedEvenIfItsEventWasMissed(t *testing.T) {
	s := newFineSuite(t, func(c *Config) { c.LossWait, c.Feed = time.Millisecond, fake.Overrun{Feed: c.State.Feed()} })
	s.mesosAnswers(mesos.TASK_GONE)
	s.run(1, "1")
	s.mesos.Stream <- scheduler.EventFailure{AgentID: "s1"}
	s.ended(1, mesosutil.TaskLost)
	s.told("executors lost", lostTo, "s1: its end was missed")
}

func TestAnExecutorThatDoesNotRespondIsShutDown(t *testing.T) {
	s := newFineSuite(t, nil)
	s.run(1, "1")
	s.status(1, "1", mesos.TASK_RUNNING)
	s.ShutDown("s1", "s2") // there is none on s2
	s.called("SHUTDOWN", 1)
	s.status(1, "1", mesos.TASK_FAILED, because(mesos.REASON_EXECUTOR_TERMINATED))
	s.ended(1, mesosutil.TaskFailed)
	s.told("executors lost", lostTo, "s1: it did not respond to the driver")
}

func TestAShutdownThatWasRequestedOfAFollowerIsNotCarriedOutWhenItLeads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFineSuite(t, nil)
		s.run(1, "1")
		s.status(1, "1", mesos.TASK_RUNNING)
		s.Close()
		s.Fine = assert.Must(NewFine(s.cfg))
		s.ShutDown("s1")
		s.begin(s.Fine)
		testutil.WaitUntil(t, "the subscription", func() bool { return s.Status().Subscribed })
		time.Sleep(5 * time.Second)
		assert.Equal(t, "the calls of SHUTDOWN", len(s.mesos.Calls("SHUTDOWN")), 0)
	})
}

func TestALaunchThatIsDroppedStartsNoExecutor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFineSuite(t, nil)
		s.run(1, "1")
		s.status(1, "1", mesos.TASK_DROPPED)
		s.ended(1, mesosutil.TaskLost)
		s.told("executors lost", lostTo, "s1: its first task never reached it")
		s.offer(s.offerAgain("1", "o2"))
		assert.Equal(t, "refusal", s.refused("o2"), unset) // for a moment
		assert.Equal(t, "held back", s.Status().HeldBack[framework.ReasonDropped], 1)
		s.called("REVIVE", 1)
	})
}

func TestKillTaskKillsKnownTasksAndRefusesOthers(t *testing.T) {
	s := newFineSuite(t, func(c *Config) { c.KillAgain = 5 * time.Millisecond })
	ctx := t.Context()
	for _, id := range []int64{0, 7, -1, math.MaxInt64} {
		if err := s.KillTask(ctx, id); !errors.Is(err, ErrUnknownTask) {
			t.Errorf("kill of %d: %v", id, err)
		}
	}
	s.run(1, "1")
	s.status(1, "1", mesos.TASK_RUNNING)
	s.do(s.KillTask(ctx, 1))
	s.called("KILL", 3)
	s.status(1, "1", mesos.TASK_FAILED) // killed, however it shows
	s.ended(1, mesosutil.TaskKilled)
	s.do(s.KillTask(ctx, 1))
}

func TestOffersAreRevivedOnRequest(t *testing.T) {
	s := newFineSuite(t, nil)
	revived := func() int { return len(s.mesos.Calls("REVIVE")) }
	testutil.WaitUntil(t, "the first REVIVE of the subscription", func() bool { return revived() == 1 })
	s.offer(offerOf("1", execMem, 4))
	assert.Equal(t, "refusal", s.refused("o1"), unset)
	if revived() != 1 {
		t.Error("revived though nobody asked")
	}
	s.ReviveOffers()
	testutil.WaitUntil(t, "REVIVE", func() bool { return revived() == 2 })
}

// An application that waits asks for offers every second, which would end the filters of all agents.
func TestAgentsThatDoNotMeetTheConstraintsStayRefused(t *testing.T) {
	s := newFineSuite(t, nil, "spark.mesos.constraints", "rack:a")
	testutil.WaitUntil(t, "the first REVIVE of the subscription", func() bool { return len(s.mesos.Calls("REVIVE")) == 1 })
	s.offer(offerOf("1", execMem, 4))
	assert.Equal(t, "refusal", s.refused("o1"), 2*time.Minute)
	s.ReviveOffers()
	s.offer(offerOf("3", execMem, 4))
	s.refused("o3") // by now, ReviveOffers has been handled
	fits := offerOf("2", execMem, 0)
	fits.Attributes = []mesos.Attribute{{Name: "rack", Type: mesos.TEXT, Text: &mesos.Value_Text{Value: "a"}}}
	s.offer(fits)
	assert.Equal(t, "refusal", s.refused("o2"), unset)
	assert.Equal(t, "REVIVEs", len(s.mesos.Calls("REVIVE")), 1)
	s.ReviveOffers()
	testutil.WaitUntil(t, "REVIVE", func() bool { return len(s.mesos.Calls("REVIVE")) == 2 })
}

func TestFineGrainedSettingsAreValidated(t *testing.T) {
	s := newFineSuite(t, nil)
	assert.Equal(t, "parallelism", s.DefaultParallelism(), 8)
	assert.Equal(t, "concurrent tasks", s.MaxNumConcurrentTasks(), 0)
	assert.Equal(t, "sufficient", s.SufficientResourcesRegistered(), true)
	assert.Equal(t, "application", s.ApplicationID(), s.mesos.Framework.ID)
	set := fineSettings(t, Context{SparkHome: "/path"}, "spark.default.parallelism", "3", "spark.mesos.mesosExecutor.cores", "0.25")
	assert.Equal(t, "parallelism", set.defaultParallelism, 3)
	assert.Equal(t, "cores", set.AgentExecutorCores, 0.25)
	for key, value := range map[string]string{
		"spark.task.cpus": "0", "spark.default.parallelism": "many", "spark.mesos.mesosExecutor.cores": "-1",
		"spark.executor.uri": "/-rf", "spark.mesos.executor.home": "/opt/my spark",
	} {
		var bad *InvalidError
		if _, err := parseSettings(Context{AppName: "a", SparkHome: "/p", Conf: props(key, value)}, fineGrained); !errors.As(err, &bad) || bad.Key != key {
			t.Errorf("%s=%s: got error %v, want an InvalidError for that key", key, value, err)
		}
	}
	var bad *InvalidError
	_, err := parseSettings(Context{AppName: "a", Conf: props("spark.executor.uri", "/s.tgz")}, fineGrained)
	if !errors.As(err, &bad) {
		t.Fatalf("without a home: got the error %v, want an InvalidError", err)
	}
	assert.Equal(t, "the key at fault without a home", bad.Key, sparkconf.ExecutorHome.Name)
}

// TestAnExecutorWithDifferentSettingsIsReplaced: Mesos takes no task that describes its
// executor in another way than the one that runs.
func TestAnExecutorWithDifferentSettingsIsReplaced(t *testing.T) {
	word := "old"
	s := newFineSuite(t, func(c *Config) {
		c.Executor = func(AgentExecutorSpec) (*mesos.ExecutorInfo, error) {
			return &mesos.ExecutorInfo{Command: &mesos.CommandInfo{Value: &word}}, nil
		}
	})
	s.run(1, "1")
	s.restarted(func() { word = "new" })
	s.offer(s.offerAgain("1", "o8"))
	assert.Equal(t, "refusal", s.refused("o8"), unset)
	if err := s.Status().Problem; err == nil || !strings.Contains(err.Error(), "other settings") {
		t.Errorf(`problem = %v, want one that mentions "other settings"`, err)
	}
	s.status(1, "1", mesos.TASK_FINISHED)
	s.ended(1, mesosutil.TaskFinished)
	s.offer(s.offerAgain("1", "o9"))
	assert.Equal(t, "refusal", s.refused("o9"), unset)
	s.told("executors lost", lostTo, "s1: it was started with other settings")
	s.called("SHUTDOWN", 1)
	assert.Equal(t, "command", s.run(2, "1").Executor.Command.GetValue(), "new")
}

// restarted is the application in another process, after a change.
func (s *fineSuite) restarted(change func()) {
	s.t.Helper()
	s.Close()
	change()
	before := s.tasks.adoptions()
	var err error
	s.Fine, err = NewFine(s.cfg)
	s.do(err)
	s.begin(s.Fine)
	testutil.WaitUntil(s.t, "the adoption", func() bool { return s.tasks.adoptions() > before })
	testutil.WaitUntil(s.t, "the subscription", func() bool { return s.Status().Subscribed })
}

func TestAnApplicationCannotStartInTheOtherMode(t *testing.T) {
	s := newFineSuite(t, nil)
	ctx := t.Context()
	n, body := fsmpb.NumberRegisterApp, &fsmpb.RegisterApp{AppId: "other", Name: "n", Totals: []*fsm.ProfileTotal{{Total: 1}}}
	_, err := s.propose(ctx, n, body)
	s.do(err)
	cfg := s.cfg
	cfg.AppID, cfg.Scheduler = "other", s.tasks
	f, err := NewFine(cfg)
	s.do(err)
	defer f.Close()
	if err := f.Start(ctx); !errors.Is(err, ErrOtherMode) {
		t.Errorf("Start = %v, want ErrOtherMode", err)
	}
}

func TestStopTearsDownAFineGrainedApplication(t *testing.T) {
	s := newFineSuite(t, nil)
	s.run(1, "1")
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	s.do(s.Stop(ctx))
	st := s.Status()
	if st.Framework != fsm.FrameworkTornDown || st.Live != 0 || len(st.AgentExecutors) != 0 {
		t.Errorf("after Stop, the framework is %v with %d live tasks and %d executors, want it torn down with none",
			st.Framework, st.Live, len(st.AgentExecutors))
	}
	if err := s.KillTask(ctx, 1); err != nil {
		t.Errorf("a kill of what is over: %v", err)
	}
}

func TestARemovedFrameworkIsReportedToTheScheduler(t *testing.T) {
	s := newFineSuite(t, nil)
	s.run(1, "1")
	_, err := s.propose(t.Context(), fsmpb.NumberAppFrameworkEvent, &fsmpb.AppFrameworkEvent{
		AppId: "app", Event: &fsmpb.FrameworkEvent{Event: fsm.FrameworkRemove, Message: "gone"},
	})
	s.do(err)
	s.told("errors", func(f *fakeTasks) []string { return f.errors }, "Mesos error: gone")
	s.ended(1, mesosutil.TaskLost)
}

// The answer to a question says how a task ended, and not what came of it.
func TestAResultSurvivesAStatusThatOvertakesIt(t *testing.T) {
	s := newFineSuite(t, func(c *Config) { c.LaunchQuiet = time.Hour })
	for i, state := range []mesos.TaskState{mesos.TASK_FINISHED, mesos.TASK_FAILED} {
		id := int64(i)
		s.run(id, "1")
		s.status(id, "1", state, func(st *mesos.TaskStatus) { st.UUID = nil })
		s.status(id, "1", state, withData("result or error"))
		assert.Equal(t, "data", string(s.ended(id, mesosutil.SparkState(state)).Data), "result or error")
	}
}

func TestANewLeaderAdoptsExistingTasksAndExecutors(t *testing.T) {
	s := newFineSuite(t, nil)
	s.run(1, "1")
	s.run(4, "2")
	s.status(1, "1", mesos.TASK_FINISHED)
	s.ended(1, mesosutil.TaskFinished)
	s.restarted(func() {})
	s.tasks.mu.Lock()
	a := s.tasks.adopted[len(s.tasks.adopted)-1]
	s.tasks.mu.Unlock()
	live := AdoptedTask{4, "task", "s2", "hosts2", 1, mesosutil.TaskLaunching}
	ended := AdoptedTask{1, "task", "s1", "hosts1", 1, mesosutil.TaskFinished}
	if a.NextTaskID != 5 {
		t.Errorf("next task ID = %d, want 5", a.NextTaskID)
	}
	if !slices.Equal(a.Live, []AdoptedTask{live}) {
		t.Errorf("adopted live tasks = %+v, want only %+v", a.Live, live)
	}
	if !slices.Equal(a.Ended, []AdoptedTask{ended}) {
		t.Errorf("adopted ended tasks = %+v, want only %+v", a.Ended, ended)
	}
	if !slices.Equal(a.Executors, []AdoptedExecutor{{"s1", "hosts1"}, {"s2", "hosts2"}}) {
		t.Errorf("adopted executors = %+v, want s1 on hosts1 and s2 on hosts2", a.Executors)
	}
	s.status(4, "2", mesos.TASK_FAILED)
	s.ended(4, mesosutil.TaskFailed)
}
