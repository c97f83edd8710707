package apphost

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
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
	testutil.WaitUntil(f.t, "a problem with "+text, func() bool { return strings.Contains(f.status(id).Problem, text) })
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
		f.do(f.Stop(t.Context(), id, "", propose.Request{}))
		f.in(id, api.AppStopped)
	}
}

func TestAnOperatorForcesTheEndOfAnApplicationWithExecutors(t *testing.T) {
	f, refuses := refusingFixture(t)
	stop := f.lead()
	f.register(app("a"))
	f.in("a", api.AppRunning)
	f.do(f.SetTotals(t.Context(), "a", executors(1), propose.Request{}))
	f.offer("a", "o1")
	testutil.WaitUntil(t, "the executor", func() bool { return f.status("a").Running == 1 })
	stop()
	refuses.Store(true)
	f.do(f.Stop(t.Context(), "a", "", propose.Request{}))
	stop = f.lead()
	f.hasProblem("a", "apps stop --force a")
	f.in("a", api.AppStopping)

	force := propose.Request{Force: true, Operator: true, User: "ann"}
	f.do(f.Stop(t.Context(), "a", "", force))
	stop()
	defer f.lead()()
	st := f.status("a")
	assert.Equal(t, "the state after the forced stop", st.State, api.AppStopped)
	assert.Equal(t, "the live executors after the forced stop", st.Live, 0)
	assert.Contains(t, st.Reason, "forced to end on request of ann")
}

// The node has lost a part of its configuration that the application needs.
func TestAnUnusableApplicationIsExplainedAndTornDownWithItsCredentials(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, func(c *Config) { c.TaskExecutor = []byte("jar") })
		f.register(app("a", "spark.mesos.coarse", "false", "spark.mesos.principal", "ann", "spark.mesos.secret", "xyzzy-1234"))
		stop := f.lead()
		f.in("a", api.AppRunning)
		stop()
		cfg := f.cfg
		var who *mesosutil.Credentials
		cfg.TaskExecutor = nil
		cfg.NewMesos = func(fw scheduler.Framework, c *mesosutil.Credentials, gate func(context.Context) error) (backend.Mesos, error) {
			who = c
			return f.newMesos(fw, c, gate)
		}
		f.Host = assert.Must(New(cfg))
		const why = "only coarse-grained backends are hosted"
		assert.ErrorContains(t, f.SetTotals(t.Context(), "a", executors(1), propose.Request{}), why)
		assert.Contains(t, assert.Must(f.Explain("a")).Reason, why)
		a, _ := f.state.App("a")
		assert.Equal(t, "the settings", f.Settings(a), nil)
		shortage, _ := f.Shortage(a)
		assert.Equal(t, "the shortage", shortage, nil)

		f.do(f.Stop(t.Context(), "a", "", propose.Request{}))
		entries := f.log.Entries()
		f.do(f.Away(t.Context(), "a"))
		assert.Equal(t, "entries after the driver has left", f.log.Entries(), entries)
		stop = f.lead()
		f.in("a", api.AppStopped)
		stop()
		assert.Equal(t, "the principal", who.Principal(), "ann")
		assert.Equal(t, "the secret", who.Secret(), "xyzzy-1234")
	})
}

func TestAForcedEndNeedsAnotherTeardownIfAnExecutorMayBeLeft(t *testing.T) {
	for _, c := range []struct {
		last []fsm.TaskState
		want bool
	}{
		{nil, true}, {[]fsm.TaskState{fsmpb.TaskRunning}, true},
		{[]fsm.TaskState{fsmpb.TaskKilled}, false}, {[]fsm.TaskState{fsmpb.TaskDropped}, false},
	} {
		f := newFixture(t, nil)
		f.log.Clocked.Store(true)
		st, _ := f.register(app("a", "spark.dynamicAllocation.enabled", "false"))
		f.write(fsmpb.NumberAppFrameworkEvent, &fsmpb.AppFrameworkEvent{
			AppId: "a", Event: &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: st.ApplicationID},
		})
		f.write(fsmpb.NumberLaunchExecutors, &fsmpb.LaunchExecutors{
			AppId: "a", Launches: []*fsmpb.ExecutorLaunch{{AgentId: "s", Host: "h", Cores: 1, MemMib: 1}},
		})
		for _, state := range c.last {
			f.write(fsmpb.NumberRecordExecutorStatuses, &fsmpb.RecordExecutorStatuses{
				AppId: "a", Statuses: []*fsm.Status{{TaskId: "0", State: int32(state)}},
			})
		}
		f.do(f.Stop(t.Context(), "a", "stuck", propose.Request{Force: true}))
		assert.Contains(t, f.status("a").Reason, "stuck; forced to end")
		a, _ := f.state.App("a")
		assert.Equal(t, fmt.Sprint("another teardown after ", c.last), needsAnotherTeardown(f.state.View(), a), c.want)
		yielded, removed := *a, *a
		yielded.Framework.Owner.YieldedTo, removed.Framework.State = "other", fsm.FrameworkRemoved
		assert.Equal(t, "a teardown of another cluster's framework", needsAnotherTeardown(f.state.View(), &yielded), false)
		assert.Equal(t, "a teardown of a removed framework", needsAnotherTeardown(f.state.View(), &removed), false)
	}
}
