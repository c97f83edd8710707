//go:build linux && !portable

package registry

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/diskfault"
)

func TestAcknowledgedRegistrationsSurviveAPowerFailure(t *testing.T) {
	if !diskfault.RequireOwnProcess(t) {
		return
	}
	// The power fails after more and more system calls, until all registrations succeed.
	for calls, interrupted := 0, true; interrupted; calls++ {
		interrupted = false
		t.Run(fmt.Sprint(calls), func(t *testing.T) {
			dir := t.TempDir()
			disk, cfg := diskfault.Watch(t, dir), Config{Path: filepath.Join(dir, "r.db"), DeferFailedWrites: true}
			r := mustOpen(t, cfg)
			disk.Break(append(slices.Repeat([]diskfault.Fault{diskfault.Works}, calls), diskfault.Tears)...)
			var acknowledged []string
			for _, id := range []string{"1", "2", "3"} {
				if _, err := r.RegisterExecutor("app", id, []string{"/a"}, 64, "sort", -1); err != nil {
					interrupted = true
				} else {
					acknowledged = append(acknowledged, id)
				}
			}
			disk.Break()
			r.Close()
			disk.Plan()
			assert.NoError(t, disk.LosePower())

			r = mustOpen(t, cfg)
			for _, id := range acknowledged {
				if _, ok := r.Executor("app", id); !ok {
					t.Errorf("executor %s is lost after %q, want all of %q", id, disk.Failures(), acknowledged)
				}
			}
			register(t, r, "app", "4", "/a")
		})
	}
}
