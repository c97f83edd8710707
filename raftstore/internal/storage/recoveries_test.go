package storage

import "testing"

func TestAStopHoldsUntilTheLogGrows(t *testing.T) {
	info := NodeInfo{Cluster: "c"}
	info.SetRecoveries([]Recovery{{Of: "c", StoppedAt: 7}})
	if before, after := info.stillStopped(7), info.stillStopped(8); !before || after {
		t.Errorf("got %v, and %v after another entry", before, after)
	}
}
