package membership

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

func TestAClusterThatHasServedForLongOutlastsARecoveryDuringAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := service{outage: 3 * time.Second}
		recovered := storage.Recovery{At: time.Now(), Started: time.Now()}
		for minutes := range 2 * storage.MaxPeriods {
			if got := s.outlasted(recovered); got != (minutes >= 10) || len(s.periods) > storage.MaxPeriods {
				t.Fatalf("after %d minutes of service, got %v with %d periods", minutes, got, len(s.periods))
			}
			time.Sleep(time.Hour)
			for range 61 {
				s.note(time.Now(), 1)
				time.Sleep(time.Second)
			}
		}
	})
}

func TestAPauseThatOnlyTheWallClockShowsIsAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := service{outage: 3 * time.Second}
		for range 120 {
			time.Sleep(time.Second)
			s.note(time.Now(), 1)
		}
		s.seen.wall = s.seen.wall.Add(-time.Hour)
		s.noteOutage()
		during := time.Now().Add(-time.Minute)
		if !s.note(time.Now(), 1) || s.mayOutlast(during) || s.outlasted(storage.Recovery{At: during, Started: during}) {
			t.Errorf("the pause counts as service: %v", s.periods)
		}
	})
}
