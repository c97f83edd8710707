package dispatcher_test

import (
	"context"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
)

// restored ends a stage, and returns a new one that leads with a backup of its state.
func (s *stage) restored(tune func(*dispatcher.Config)) *stage {
	s.depose()
	state := fsm.New()
	fake.Restore(state, s.state)
	next := newStageWith(s.t, state, tune)
	next.log.Clocked.Store(s.log.Clocked.Load())
	return next
}

// resume ends the pause.
func (s *stage) resume() {
	s.t.Helper()
	assert.NoError(s.t, s.svc.Resume(s.t.Context(), s.state.View().Pause().GetId(), ""))
}

// reportAll ends Mesos' list of tasks.
func reportAll(m *fake.Mesos) { m.Update("ha-dispatcher-last-task", "", mesos.TASK_UNKNOWN) }

// Since the backup, one driver may have started and the other may have finished, both in time.
func TestTimeLimitsInABackupApplyOnceMesosHasReportedItsTasks(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, m *fake.Mesos) {
		s.members("n1")
		running := s.launch(m, props{sparkconf.MaxRunTime.Name: "10s"})
		m.Update(running, "agent", mesos.TASK_RUNNING)
		s.in(running, fsm.DriverRunning)
		waiting := s.submit(props{sparkconf.MaxQueueTime.Name: "10s"})
		s = s.restored(nil)
		m = s.subscribed()
		time.Sleep(time.Minute)
		s.in(running, fsm.DriverRunning)
		s.in(waiting, fsm.DriverQueued)

		s.log.RefuseNext()
		reportAll(m)
		m = s.subscribed()
		reportAll(m)
		offers(m, "o")
		s.quiet(m, "ACCEPT")
		s.in(running, fsm.DriverKilling)
		s.in(waiting, fsm.DriverQueued)
		s.resume()
		offers(m, "p")
		s.quiet(m, "ACCEPT")
		s.in(waiting, fsm.DriverKilled)
	})
}

func TestARunInABackupHoldsItsScheduleUntilMesosHasReportedItsTasks(t *testing.T) {
	onStage(t, declaringETL, func(t *testing.T, s *stage, _ *fake.Mesos) {
		first := s.everyMinute()().Runs[0]
		s = s.restored(declaringETL)
		m := s.subscribed()
		time.Sleep(90 * time.Second)
		s.in(first, fsm.DriverQueued)
		got, _ := s.state.View().Schedule("s")
		assert.Equal(t, "the number of runs before Mesos has answered", len(got.Runs), 1)
		assert.Equal(t, "the skipped runs before Mesos has answered", got.Skipped, 0)
		reportAll(m)
		time.Sleep(5 * time.Second)
		got, _ = s.state.View().Schedule("s")
		assert.Equal(t, "the number of runs while the cluster is paused", len(got.Runs), 1)
		s.resume()
		time.Sleep(time.Second)
		if got, _ := s.state.View().Schedule("s"); len(got.Runs) != 2 {
			t.Errorf("got %+v, want a run for the time after the restore", got)
		}
	})
}

func TestTheFrameworkThatABackupReplacesIsTornDown(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, former *fake.Mesos) {
		other := newStage(t, nil)
		other.subscribed()
		s.depose()
		fake.Restore(s.state, other.state)
		s = newStageWith(t, s.state, nil)
		m := s.session()
		defer close(m.Stream)
		if m.Framework.ID != former.Framework.ID {
			t.Fatalf("it subscribes as %s, and leaves the tasks of %s running", m.Framework.ID, former.Framework.ID)
		}
		m.Subscribe()
		s.want(m, "TEARDOWN")
		s.log.Depose()
		if m.Gate(t.Context()) == nil {
			t.Error("a deposed leader could do the same")
		}
	})
}

func TestARecoveredScheduleEndsTheRunsThatMesosDoesNotHave(t *testing.T) {
	onStage(t, declaringETL, func(t *testing.T, s *stage, _ *fake.Mesos) {
		_, err := s.svc.SetSchedule(t.Context(), "other", daily, command, 0, dispatcher.Request{})
		assert.NoError(t, err)
		adopted, err := s.svc.RunSchedule(t.Context(), "other", dispatcher.Request{})
		assert.NoError(t, err)
		stored := s.everyMinute()
		first := stored().Runs[0]
		s.depose()
		s.state.Recover(time.Now())
		s = newStageOn(t, s.log, declaringETL)
		s.resume()
		m := s.subscribed()
		time.Sleep(90 * time.Second)
		s.in(first, fsm.DriverQueued)

		m.Update(adopted, "agent", mesos.TASK_RUNNING)
		reportAll(m)
		time.Sleep(5 * time.Second)
		if got := stored(); len(got.Runs) != 2 {
			t.Fatalf("got the runs %q, want another one for the time after the recovery", got.Runs)
		}
		d := s.in(first, fsm.DriverKilled)
		assert.Equal(t, "the old run is uncertain", d.Run.Uncertain, true)
		assert.Equal(t, "the old run's reason", d.Reason, schedule.UncertainReason)
		s.in(adopted, fsm.DriverRunning)
	})
}

func TestALaunchIsConfirmedAfterARecovery(t *testing.T) {
	onStage(t, nil, func(t *testing.T, before *stage, m *fake.Mesos) {
		id := before.submit(nil)
		before.start(m, id)
		before.depose()
		before.state.Recover(time.Now())
		s := newStageOn(t, before.log, func(c *dispatcher.Config) {
			c.LiveTasks = func(context.Context, string) ([]mesosapi.Task, error) { return []mesosapi.Task{{ID: id}}, nil }
		})
		m = s.subscribed()
		m.Update(id, "agent", mesos.TASK_RUNNING)
		reportAll(m)
		time.Sleep(time.Minute)
		assert.Equal(t, "the driver is unconfirmed", s.in(id, fsm.DriverRunning).Unconfirmed, false)
	})
}
