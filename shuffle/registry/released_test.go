//go:build linux && !portable

package registry

import (
	"path/filepath"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/released"
)

func TestRegistrationsOfAnEarlierReleaseOpen(t *testing.T) {
	r, err := Open(Config{Path: filepath.Join(released.Data(t, "34241c1"), "shuffle-registrations", "shuffle-registrations.db")})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if aside := r.SetAside(); aside != "" {
		t.Errorf("set aside as %s", aside)
	}
	for _, id := range []string{"0", "1", "2"} {
		if e, found := r.Executor("app-1", id); !found || e.ShuffleManager != "org.apache.spark.shuffle.sort.SortShuffleManager" {
			t.Errorf("executor %s: found %t, %+v, want it found with Spark's SortShuffleManager", id, found, e)
		}
	}
	if !r.Heartbeat("app-1") {
		t.Error("the driver's registration is gone")
	}
}
