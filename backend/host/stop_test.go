package host

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/wait"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// refusingFixture has a Mesos that refuses all subscriptions while refuses is true. A leader never tries a second time.
func refusingFixture(t *testing.T) (f *fixture, refuses *atomic.Bool) {
	refuses = new(atomic.Bool)
	f = newFixture(t, func(c *Config) {
		accept := c.NewMesos
		c.Tune = func(b *backend.Config) { b.Clock, b.Resubscribe = time.Now, time.Hour }
		c.NewMesos = func(fw scheduler.Framework, who *mesosutil.Credentials, gate func(context.Context) error) (backend.Mesos, error) {
			if !refuses.Load() {
				return accept(fw, who, gate)
			}
			m := fake.NewMesos(fw, gate)
			m.End <- mesosutil.ErrUnauthorized
			return m, nil
		}
	})
	f.log.Clocked.Store(true)
	return f, refuses
}

func (f *fixture) hasProblem(id, text string) {
	f.t.Helper()
	wait.Until(f.t, "a problem with "+text, func() bool { return strings.Contains(f.status(id).Problem, text) })
}

func TestAnApplicationThatMesosRefusesEndsIfNothingOfItRuns(t *testing.T) {
	f, refuses := refusingFixture(t)
	stop := f.lead()
	f.register(app("idle"))
	f.in("idle", api.AppRunning)
	stop()
	refuses.Store(true)
	defer f.lead()()
	f.register(app("new"))
	for _, id := range []string{"new", "idle"} {
		f.hasProblem(id, mesosutil.ErrUnauthorized.Error())
		f.do(f.Stop(t.Context(), id, "", api.Request{}))
		f.in(id, api.AppStopped)
	}
}

func TestAnOperatorForcesTheEndOfAnApplicationWithExecutors(t *testing.T) {
	f, refuses := refusingFixture(t)
	stop := f.lead()
	f.register(app("a"))
	f.in("a", api.AppRunning)
	f.do(f.SetTotals(t.Context(), "a", executors(1), api.Request{}))
	f.offer("a", "o1")
	wait.Until(t, "the executor", func() bool { return f.status("a").Running == 1 })
	stop()
	refuses.Store(true)
	f.do(f.Stop(t.Context(), "a", "", api.Request{}))
	stop = f.lead()
	f.hasProblem("a", "apps stop --force a")
	f.in("a", api.AppStopping)

	force := api.Request{Force: true, Operator: true, User: "ann"}
	f.log.Version.Store(commandset.ForcedStopSince - 1)
	if err := f.Stop(t.Context(), "a", "", force); code(err) != fsm.CodeConflict {
		t.Errorf("beside an old node: %v, want CodeConflict", err)
	}
	f.log.Version.Store(commandset.ForcedStopSince)
	f.do(f.Stop(t.Context(), "a", "", force))
	stop()
	defer f.lead()()
	st := f.status("a")
	assert.Equal(t, "the state after the forced stop", st.State, api.AppStopped)
	assert.Equal(t, "the live executors after the forced stop", st.Live, 0)
	assert.Contains(t, st.Reason, "forced to end on request of ann")
}
