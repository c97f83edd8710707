package dispatcher_test

import (
	"maps"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// everyMinute sets a schedule in the queue etl, and returns it after its first time.
func (s *stage) everyMinute() func() *fsm.Schedule {
	s.log.Clocked.Store(true)
	_, err := s.svc.SetSchedule(s.t.Context(), "s", dispatcher.ScheduleTimes{Cron: "@every 1m"}, launch.Submission{Properties: map[string]string{
		"spark.app.name": "job", "spark.mesos.dispatcher.command": "true", "spark.mesos.dispatcher.queue": "etl",
	}}, 0, dispatcher.Request{})
	assert.NoError(s.t, err)
	time.Sleep(time.Minute + time.Second)
	return func() *fsm.Schedule {
		now, _ := s.state.View().Schedule("s")
		return now
	}
}

func declaringETL(c *dispatcher.Config) { c.Launch.Queues = map[string]float64{"etl": 3} }

func TestARunIsNotSkippedForOneThatEndedWhileMesosWasAway(t *testing.T) {
	onStage(t, declaringETL, func(t *testing.T, s *stage, m *fake.Mesos) {
		schedule := s.everyMinute()
		first := schedule().Runs[0]
		offers(m, "o")
		s.in(first, fsm.DriverLaunching)
		m.Update(first, "agent", mesos.TASK_RUNNING)
		time.Sleep(50 * time.Second)
		resubscribe(m)
		time.Sleep(20 * time.Second)
		got := schedule()
		assert.Equal(t, "the number of runs before Mesos has answered", len(got.Runs), 1)
		assert.Equal(t, "the skipped runs before Mesos has answered", got.Skipped, 0)
		m.Update(first, "agent", mesos.TASK_FINISHED)
		time.Sleep(time.Second)
		if got := schedule(); len(got.Runs) != 2 || got.Skipped != 0 {
			t.Errorf("schedule afterwards = %+v, want 2 runs and none skipped", got)
		}
	})
}

func TestALeaderCommitsThePrioritiesOfQueues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &fake.Log{State: fsm.New()}
		log.Clocked.Store(true)
		s := newStageOn(t, log, declaringETL)
		s.subscribed()
		if all := s.state.Policy().QueuePriorities; len(all) != 1 || all[0].Queue != "etl" || all[0].Priority != 3 {
			t.Errorf("queue priorities = %v, want only etl with 3", all)
		}
	})
}

func TestTheOverlapRuleWaitsForMesosButNotForALostAgent(t *testing.T) {
	for name, answers := range map[string]bool{"the run goes on": true, "its agent is silent": false} {
		t.Run(name, staged(declaringETL, func(t *testing.T, s *stage, m *fake.Mesos) {
			schedule := s.everyMinute()
			offers(m, "o")
			first := s.want(m, "ACCEPT").IDs[0]
			m.Stream <- scheduler.EventDisconnected{Err: errBroken}
			time.Sleep(61 * time.Second)
			if got := schedule(); got.Skipped != 0 {
				t.Fatalf("without a subscription: %+v", got)
			}
			m.Subscribe()
			if answers {
				m.Update(first, "agent", mesos.TASK_RUNNING)
			} else {
				time.Sleep(30 * time.Second)
			}
			time.Sleep(time.Second)
			if got := schedule(); got.Skipped != 1 {
				t.Errorf("got %+v, want one time skipped", got)
			}
		}))
	}
}

func TestTheNoteOfAPauseIsStoredWithoutTheSchedulesSecrets(t *testing.T) {
	onStage(t, configured(t, nil), func(t *testing.T, s *stage, _ *fake.Mesos) {
		s.members("n1")
		sub := launch.Submission{Properties: maps.Clone(command.Properties)}
		sub.Properties["spark.password"] = "hush-hush-42"
		assert.NoError(t, errorOnly(s.svc.SetSchedule(t.Context(), "s", dispatcher.ScheduleTimes{Cron: "@daily"}, sub, 0, dispatcher.Request{})))
		assert.NoError(t, s.svc.PauseSchedule(t.Context(), "s", "hush-hush-42 has leaked", dispatcher.Request{}))
		if got, _ := s.state.View().Schedule("s"); strings.Contains(got.Note, "hush") {
			t.Errorf("the note is %q", got.Note)
		}
	})
}

func TestTheNotesOfSchedulesAndAgentsAreRedactedWithTheNodesPattern(t *testing.T) {
	withPattern := func(c *dispatcher.Config) { c.Launch.Redaction = regexp.MustCompile("pin") }
	onStage(t, withPattern, func(t *testing.T, s *stage, _ *fake.Mesos) {
		const note, want = "new pin=hunter33", "new pin=" + redact.Mask
		s.members("n1")
		s.schedule("s", "@yearly")
		assert.NoError(t, s.svc.PauseSchedule(t.Context(), "s", note, dispatcher.Request{}))
		assert.NoError(t, s.svc.PauseAgent(t.Context(), "agent", "host", note, dispatcher.Request{}))
		paused, _ := s.state.View().Schedule("s")
		assert.Equal(t, "the schedule's note", paused.Note, want)
		assert.Equal(t, "the agent's note", s.state.View().AgentExclusions()[0].Reason, want)
	})
}

func TestAnExtraRunAtAWholeSecondIsNotTakenForAScheduledOne(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, _ *fake.Mesos) {
		s.members("n1")
		s.schedule("s", "@yearly")
		time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second)))
		id, err := s.svc.RunSchedule(t.Context(), "s", dispatcher.Request{})
		assert.NoError(t, err)
		assert.Equal(t, "an extra run", schedule.IsExtraRun(s.in(id, fsm.DriverQueued).Run.TimeMs), true)
		assert.ErrorContains(t, errorOf(s.svc.RunUncertain(t.Context(), "s", time.Now(), dispatcher.Request{})), "not uncertain")
	})
}
