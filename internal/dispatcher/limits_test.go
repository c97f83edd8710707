package dispatcher_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
)

// While a driver waits for its next attempt, another one of its queue can run.
func TestARetriedDriverFreesItsQuota(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, m *fake.Mesos) {
		one := uint32(1)
		if err := s.svc.SetQuota(t.Context(), api.QuotaChange{Queue: "default", Running: &one}, dispatcher.Request{}); err != nil {
			t.Fatal(err)
		}
		first := s.launch(m, map[string]string{"spark.driver.supervise": "true"})
		second := s.submit(nil)
		offers(m, "o1")
		s.want(m, "DECLINE")
		s.quiet(m, "REVIVE")
		m.Update(first, "agent", mesos.TASK_FAILED)
		s.in(first, fsm.DriverRetrying)
		s.want(m, "REVIVE")
		offers(m, "o2")
		if c := s.want(m, "ACCEPT"); c.IDs[0] != second {
			t.Errorf("%+v, want %s", c, second)
		}
	})
}

func TestARepeatedChangeOfAQuotaDoesNotUndoALaterOne(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, _ *fake.Mesos) {
		s.log.Clocked.Store(true)
		for _, key := range []string{"resume", "pause", "resume"} {
			assert.NoError(t, s.svc.SetQuota(t.Context(), api.QuotaChange{Queue: "default", Paused: new(key == "pause")},
				dispatcher.Request{Key: key}))
		}
		v, err := s.svc.View(t.Context(), dispatcher.Linearizable)
		assert.NoError(t, err)
		if !v.Quota("default", "").GetPaused() {
			t.Error("the queue runs, want it paused")
		}
	})
}

func (s *stage) schedule(name, cron string) {
	s.t.Helper()
	sub := launch.Submission{AppResource: "http://h/app.jar", Properties: map[string]string{"spark.app.name": "d", "spark.mesos.dispatcher.command": "true"}}
	if _, err := s.svc.SetSchedule(s.t.Context(), name, dispatcher.ScheduleTimes{Cron: cron, Overlap: schedule.OverlapAllow}, sub, 0,
		dispatcher.Request{}); err != nil {
		s.t.Fatal(err)
	}
}

// The state accepts no times after the year 9999. A leader whose clock is there asks once a minute.
func TestARefusedScheduledRunIsNotRetriedAtOnce(t *testing.T) {
	end := time.UnixMilli(fsmpb.MaxTimeMs)
	onStage(t, func(c *dispatcher.Config) { c.Clock = func() time.Time { return end } }, func(t *testing.T, s *stage, _ *fake.Mesos) {
		var tries atomic.Int32
		s.log.Intercept(func(context.Context) error {
			if tries.Add(1) > 1000 {
				return context.Canceled
			}
			return nil
		}, nil)
		s.schedule("minutes", "* * * * *")
		time.Sleep(10 * time.Minute)
		if n := tries.Load(); n > 20 {
			t.Errorf("%d tries within ten minutes", n)
		}
	})
}

func TestADriverThatIsLargerThanItsLimitIsImpossible(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, m *fake.Mesos) {
		s.members("n1")
		assert.NoError(t, s.svc.SetQuota(t.Context(), api.QuotaChange{Queue: "default", Cores: new(2.0)}, dispatcher.Request{}))
		large := s.submit(props{"spark.driver.cores": "3"})
		offers(m, "o1")
		s.want(m, "DECLINE")
		assert.Contains(t, assert.Must(s.svc.Impossible(t.Context(), nil))[large], "limited to 2 cores")
		assert.Contains(t, s.svc.Waiting(t.Context(), s.in(s.submit(props{"spark.driver.cores": "9"}), fsm.DriverQueued)).Reason,
			"9 cpus", "limited to 2 cores")
	})
}

func TestADryRunHasTheWarningsOfTheSubmission(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, _ *fake.Mesos) {
		out, err := s.svc.DryRun(t.Context(), commandWith("spark.mesos.maxDrivers", "5"), "ann")
		assert.NoError(t, err)
		assert.Contains(t, fmt.Sprint(out.Warnings), "spark.mesos.maxDrivers")
	})
}

func TestRetriesThatAreDueAreAheadOfANewDriver(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, m *fake.Mesos) {
		s.members("n1")
		first := s.launch(m, props{"spark.driver.supervise": "true"})
		m.Update(first, "agent", mesos.TASK_FAILED)
		s.in(first, fsm.DriverRetrying)
		d := s.in(s.submit(nil), fsm.DriverQueued)
		assert.Equal(t, "ahead before the retry is due", s.svc.Waiting(t.Context(), d).Ahead, 0)
		time.Sleep(10 * time.Second)
		assert.Equal(t, "ahead once it is due", s.svc.Waiting(t.Context(), d).Ahead, 1)
	})
}
