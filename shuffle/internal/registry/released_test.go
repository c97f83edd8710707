//go:build linux && !portable

package registry

import (
	"path/filepath"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/released"
)

func TestReleasedRegistrationsOpen(t *testing.T) {
	const folder = "shuffle-registrations"
	executors := map[string]map[string][]string{ // by release and application
		"34241c1": {"app-1": {"0", "1", "2"}},
		"4242cae": {"app-1": {"0", "1", "2"}, "app-2": {"0"}},
		"f0d0a8a": {"app-1": {"0", "1", "2"}, "app-2": {"0"}},
		"5260f7a": {"app-1": {"0", "1", "2"}, "app-2": {"0"}},
		"cc63fb1": {"app-1": {"0", "1", "2"}, "app-2": {"0"}},
		"a07d268": {"app-1": {"0", "1", "2"}, "app-2": {"0"}},
	}
	for _, release := range released.With(t, folder) {
		t.Run(release.Commit, func(t *testing.T) {
			r, err := Open(Config{Path: filepath.Join(released.Folder(t, release.Commit, folder), "shuffle-registrations.db")})
			if err != nil {
				t.Fatal(err)
			}
			defer r.Close()
			if aside := r.SetAside(); aside != "" {
				t.Errorf("set aside as %s", aside)
			}
			if apps, _ := r.Counts(); apps != len(executors[release.Commit]) {
				t.Errorf("got %d applications, want %v", apps, executors[release.Commit])
			}
			for app, ids := range executors[release.Commit] {
				for _, id := range ids {
					if e, found := r.Executor(app, id); !found || e.ShuffleManager != "org.apache.spark.shuffle.sort.SortShuffleManager" {
						t.Errorf("executor %s of %s: found %t, %+v, want it found with Spark's SortShuffleManager", id, app, found, e)
					}
				}
			}
			if !r.Heartbeat("app-1") {
				t.Error("the driver's registration is gone")
			}
		})
	}
}
