package framework_test

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// stuckTask checks the tasks for some seconds, and returns the name of one that has not moved meanwhile, or "".
func stuckTask(tasks *syncutil.Tasks) (name string) {
	for range 5 {
		pass(time.Second)
		name, _ = tasks.Check()
	}
	return name
}

func TestASessionIsStuckOnlyIfItWaitsForNeitherWorkNorTheLog(t *testing.T) {
	var release chan struct{}
	run(t, func(r *rig) {
		release = make(chan struct{})
		r.cfg.AppID = app
		r.cfg.Failpoint = func(context.Context, string) error {
			<-release
			return nil
		}
	}, func(r *rig) {
		assert.Equal(t, "stuck without a subscription", stuckTask(&r.tasks), "")
		r.subscribe()
		assert.Equal(t, "stuck within a step", stuckTask(&r.tasks), "the engine of app")
		r.log.Intercept(func(context.Context) error {
			time.Sleep(time.Minute)
			return nil
		}, nil)
		close(release)
		assert.Equal(t, "stuck during a slow write", stuckTask(&r.tasks), "")
		pass(time.Minute)
		assert.Equal(t, "stuck without work", stuckTask(&r.tasks), "")
	})
}

func TestACheckForMesosThatIgnoresItsTimeoutIsStuck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tasks syncutil.Tasks
		h := framework.Handover{
			Check: func(context.Context) error { // as if it read credentials from a frozen file system
				<-t.Context().Done()
				return nil
			},
			StatusSince: time.Now, Logger: slog.New(slog.DiscardHandler),
		}
		go h.Try(tasks.NewContext(t.Context()), errGone)
		assert.Contains(t, stuckTask(&tasks), "can use Mesos")
	})
}
