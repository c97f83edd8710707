package membership

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

func TestAClusterThatHasServedForLongOutlastsARecoveryDuringAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := serviceTracker{outageAfter: 3 * time.Second}
		recovered := storage.Recovery{At: time.Now(), Started: time.Now()}
		for minutes := range 2 * storage.MaxServicePeriods {
			got := s.voidReason(recovered) != ""
			assert.Equal(t, fmt.Sprintf("whether the recovery is outlasted after %v minutes of service", minutes), got, minutes >= 10)
			if len(s.periods) > storage.MaxServicePeriods {
				t.Fatalf("the number of periods after %v minutes of service: got %v, want at most %v", minutes, len(s.periods),
					storage.MaxServicePeriods)
			}
			time.Sleep(time.Hour)
			for range 61 {
				s.observeLeader(time.Now(), 1)
				time.Sleep(time.Second)
			}
		}
	})
}

func TestAPauseThatOnlyTheWallClockShowsIsAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := serviceTracker{outageAfter: 3 * time.Second}
		for range 120 {
			time.Sleep(time.Second)
			s.observeLeader(time.Now(), 1)
		}
		s.seen.wall = s.seen.wall.Add(-time.Hour)
		s.detectOutage()
		during := time.Now().Add(-time.Minute)
		assert.Equal(t, "whether a new period begins after the pause", s.observeLeader(time.Now(), 1), true)
		if s.mayOutlast(during) {
			t.Errorf("with the periods %v, the service may outlast a recovery during the pause, want the pause to count as an outage",
				s.periods)
		}
		if s.voidReason(storage.Recovery{At: during, Started: during}) != "" {
			t.Errorf("with the periods %v, the service has outlasted a recovery during the pause, want the pause to count as an outage",
				s.periods)
		}
	})
}

func TestAnOldReinstatementDoesNotVoidALaterRecovery(t *testing.T) {
	for name, restarts := range map[string]bool{"its term outlasts the outage": false, "a restarted node replays it": true} {
		synctest.Test(t, func(t *testing.T) {
			s, term := serviceTracker{outageAfter: 3 * time.Second}, uint64(1)
			reinstatement := &Activity{Term: term, At: time.Now(), Reinstates: true}
			s.observeLeader(time.Now(), term)
			s.observeActivity(reinstatement)
			time.Sleep(time.Minute)
			recovered := storage.Recovery{At: time.Now(), Started: time.Now()}
			time.Sleep(time.Minute)
			if restarts {
				s, term = serviceTracker{outageAfter: s.outageAfter, periods: s.periods}, 2
			}
			s.detectOutage()
			s.observeLeader(time.Now(), term)
			s.observeActivity(reinstatement)
			if s.voidReason(recovered) != "" {
				t.Errorf("%s: the outage counts as service: %v", name, s.periods)
			}
		})
	}
}

func TestManyRestartsDoNotReviveAMistakenRecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, began := serviceTracker{outageAfter: 3 * time.Second}, time.Now()
		s.observeLeader(began, 1)
		s.observeActivity(&Activity{Term: 1, At: began})
		time.Sleep(2 * time.Second)
		for range storage.MaxServicePeriods + 1 {
			s.observeLeader(time.Now(), 1)
			time.Sleep(time.Minute)
		}
		for name, r := range map[string]storage.Recovery{
			"was serving":    {At: began.Add(time.Second)},
			"was back first": {At: began.Add(-time.Second), Started: began.Add(time.Second)},
		} {
			if s.voidReason(r) == "" {
				t.Errorf("the cluster has forgotten that it %s", name)
			}
		}
	})
}

func TestTheReasonToGoOnNamesItsCase(t *testing.T) {
	at := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	recovered := storage.Recovery{At: at, Started: at.Add(time.Minute)}
	later := at.Add(2 * time.Minute)
	for want, period := range map[string]storage.ServicePeriod{
		"serving at the time":   {From: at.Add(-time.Hour), Until: later},
		"back at work before":   {From: at.Add(time.Second), Resumed: at.Add(6 * time.Second), Until: later},
		"had accepted work":     {From: later, Until: later, HadActivity: true},
		"for ten minutes":       {From: later, Until: later.Add(time.Hour)},
		"revived or reinstated": {From: time.Unix(0, 0), Until: later},
	} {
		s := serviceTracker{periods: []storage.ServicePeriod{period}}
		assert.Contains(t, s.voidReason(recovered), want)
	}
}

func TestMergedPeriodsKeepTheActivityOfEither(t *testing.T) {
	for active := range 2 {
		s := serviceTracker{periods: make([]storage.ServicePeriod, storage.MaxServicePeriods)}
		s.periods[active].HadActivity = true
		s.observeLeader(time.Now(), 1)
		assert.Equal(t, fmt.Sprint("the activity of period ", active), s.periods[0].HadActivity, true)
	}
}

func TestANodeWithoutAHistoryCanBeReinstated(t *testing.T) {
	var s serviceTracker
	s.markAlwaysServed()
	assert.Equal(t, "the number of periods", len(s.periods), 0)
}

func TestServiceCountsOnlyUpToTheSlackAndResumesAfterFiveSeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, began := serviceTracker{outageAfter: 3 * time.Second, slack: 2 * time.Second}, time.Now()
		for second := range 10 {
			s.observeLeader(time.Now(), 1)
			assert.Equal(t, "the uncertain end of the period", time.Since(s.periods[0].Until), s.slack)
			assert.Equal(t, fmt.Sprint("resumed at second ", second), !s.periods[0].Resumed.IsZero(), second >= 7)
			time.Sleep(time.Second)
		}
		assert.Equal(t, "the time until it resumed", s.periods[0].Resumed.Sub(began), 5*time.Second)
	})
}

func TestAPeriodResumesWithItsFirstCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, began := serviceTracker{outageAfter: 3 * time.Second}, time.Now()
		s.observeLeader(began, 1)
		s.observeActivity(&Activity{Term: 1, At: began.Add(time.Second)})
		s.observeActivity(&Activity{Term: 2, At: began.Add(2 * time.Second)})
		assert.Equal(t, "the time until it resumed", s.periods[0].Resumed.Sub(began), time.Second)
		assert.Equal(t, "activity", s.periods[0].HadActivity, true)
	})
}

func TestBriefServiceDoesNotVoidARecoveryThatIsInUse(t *testing.T) {
	at := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	recovered := storage.Recovery{At: at, Started: at.Add(time.Minute), HadActivity: true}
	later := at.Add(time.Hour)
	for name, period := range map[string]storage.ServicePeriod{
		"before the recovery": {From: at.Add(-time.Hour), Resumed: at.Add(-time.Hour), Until: at.Add(-time.Second), HadActivity: true},
		"after its start":     {From: later, Resumed: later, Until: later.Add(establishedAfter - time.Second), HadActivity: true},
	} {
		s := serviceTracker{periods: []storage.ServicePeriod{period}}
		assert.Equal(t, name, s.voidReason(recovered), "")
	}
}
