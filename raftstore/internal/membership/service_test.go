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
		recovered := time.Now()
		for minutes := range 2 * storage.MaxPeriods {
			if got := s.outlasted(recovered); got != (minutes >= 10) || len(s.periods) > storage.MaxPeriods {
				t.Fatalf("after %d minutes of service, got %v with %d periods", minutes, got, len(s.periods))
			}
			time.Sleep(time.Hour)
			for range 61 {
				s.note(time.Now())
				time.Sleep(time.Second)
			}
		}
	})
}
