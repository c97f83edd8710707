package testcluster_test

import (
	"bytes"
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/apphost"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// endBehindAnAgent ends the application a while the agent of its executor is cut off, and replaces the master. That one has
// never heard of the teardown.
func (h *hosting) endBehindAnAgent(a api.Application, cutOff func(agent string) error) (pids map[string]int, agent string) {
	h.WaitReady()
	h.register(a)
	h.scale(a.ID, 1)
	pids, agent = h.running(a.ID, 1), h.Mesos.Agents()[0].ID
	h.stopBehindAnAgent(a.ID, agent, cutOff)
	return pids, agent
}

func (h *hosting) stopBehindAnAgent(app, agent string, cutOff func(agent string) error) {
	assert.NoError(h.tb, cutOff(agent))
	time.Sleep(time.Second)
	h.ok("DELETE", "/v1/apps/"+app, nil, nil)
	h.Until("the teardown", func() bool {
		ended, _ := h.Leader().Inside().State().App(app)
		return ended.Over()
	})
	assert.NoError(h.tb, h.Mesos.FailoverMaster(h.Ctx()))
}

func TestExecutorsOfAnEndedApplicationDoNotOutliveAnAgentThatReturnsToAnotherMaster(t *testing.T) {
	for name, cutOff := range map[string]func(*localmesos.Mesos, string) error{
		"unreachable": (*localmesos.Mesos).LoseAgent, "not yet missed": (*localmesos.Mesos).DisconnectAgent,
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				h := newHosting(t, testcluster.Options{Mesos: localmesos.Options{Agents: 1}})
				pids, agent := h.endBehindAnAgent(application("a"), func(agent string) error { return cutOff(h.Mesos, agent) })
				assert.NoError(t, h.Mesos.ReturnAgent(agent))
				h.gone(pids)
			})
		})
	}
}

func TestARepeatedTeardownSparesAnotherApplicationWithTheSameFramework(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		h := newHosting(t, testcluster.Options{Mesos: localmesos.Options{Agents: 1}})
		withFramework := func(id string) api.Application { return application(id, "spark.mesos.driver.frameworkId", "mine") }
		_, agent := h.endBehindAnAgent(withFramework("a"), h.Mesos.LoseAgent)
		h.register(withFramework("b"))
		assert.NoError(t, h.Mesos.ReturnAgent(agent))
		time.Sleep(time.Minute)
		b, _ := h.Leader().Inside().State().App("b")
		assert.Equal(t, "the state of the second application's framework", b.Framework.State, fsm.FrameworkSubscribed)
	})
}

// The backup shows an application that has never subscribed. It has done so since, and has executors.
func TestAnApplicationThatStopsRightAfterARestoreLeavesNoExecutor(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		h := newHosting(t, testcluster.Options{})
		h.WaitReady()
		h.Mesos.StopMaster()
		h.register(application("a"))
		time.Sleep(time.Second)
		var backup bytes.Buffer
		h.Must(clientOf(t, h.Cluster).SaveSnapshot(h.Ctx(), &backup))
		assert.NoError(t, h.Mesos.FailoverMaster(t.Context()))
		h.scale("a", 1)
		pids := h.running("a", 1)

		h.Mesos.StopMaster()
		h.Must(clientOf(t, h.Cluster).RestoreSnapshot(h.Ctx(), &backup))
		h.ok("DELETE", "/v1/apps/a", nil, nil)
		time.Sleep(time.Minute)
		assert.NoError(t, h.Mesos.FailoverMaster(t.Context()))
		h.gone(pids)
	})
}

// connectFunc is how a host connects to Mesos as an application.
type connectFunc = func(gate func(context.Context) error) (backend.Mesos, error)

// intercepting returns the options of a cluster with one agent, in which each application connects to Mesos through intercept.
func intercepting(
	intercept func(app string, gate func(context.Context) error, connect connectFunc) (backend.Mesos, error),
) testcluster.Options {
	return testcluster.Options{Mesos: localmesos.Options{Agents: 1}, TuneHost: func(c *apphost.Config) {
		inner := c.NewMesos
		c.NewMesos = func(f scheduler.Framework, as *mesosutil.Credentials, gate func(context.Context) error) (backend.Mesos, error) {
			return intercept(f.Name, gate, func(gate func(context.Context) error) (backend.Mesos, error) { return inner(f, as, gate) })
		}
	}}
}

// The repeated teardown has subscribed by the time that it notices b. Without a failover timeout, its leaving would remove b.
func TestARepeatedTeardownSparesAnApplicationThatRegistersMeanwhile(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var ended atomic.Bool
		subscribing, registered := make(chan struct{}), make(chan struct{})
		pause := sync.OnceFunc(func() {
			close(subscribing)
			<-registered
		})
		h := newHosting(t, intercepting(func(app string, gate func(context.Context) error, connect connectFunc) (backend.Mesos, error) {
			if app != "a" || !ended.Load() {
				return connect(gate)
			}
			return connect(func(ctx context.Context) error {
				defer pause()
				return gate(ctx)
			})
		}))
		withFramework := func(id string) api.Application {
			return application(id, "spark.mesos.driver.frameworkId", "mine", "spark.mesos.driver.failoverTimeout", "0")
		}
		h.endBehindAnAgent(withFramework("a"), h.Mesos.LoseAgent)
		ended.Store(true)
		<-subscribing
		h.register(withFramework("b"))
		time.Sleep(time.Second)
		close(registered)
		time.Sleep(time.Minute)
		b, _ := h.Leader().Inside().State().App("b")
		assert.Equal(t, "the state of the second application's framework", b.Framework.State, fsm.FrameworkSubscribed)
	})
}

func TestATeardownThatKeepsFailingDelaysNoOther(t *testing.T) {
	testutil.Slow(t)
	inVirtualTime(t, func(t *testing.T) {
		var revoked atomic.Bool
		h := newHosting(t, intercepting(func(app string, gate func(context.Context) error, connect connectFunc) (backend.Mesos, error) {
			if app == "failing" && revoked.Load() {
				return nil, mesosutil.ErrUnauthorized
			}
			return connect(gate)
		}))
		_, agent := h.endBehindAnAgent(application("failing"), h.Mesos.LoseAgent)
		revoked.Store(true)
		assert.NoError(t, h.Mesos.ReturnAgent(agent))
		time.Sleep(6 * time.Minute)

		pids, agent := h.endBehindAnAgent(application("a"), h.Mesos.LoseAgent)
		assert.NoError(t, h.Mesos.ReturnAgent(agent))
		h.gone(pids)
	})
}

func TestARepeatedTeardownWaitsLongerForASlowMaster(t *testing.T) {
	testutil.Slow(t)
	inVirtualTime(t, func(t *testing.T) {
		var slow atomic.Bool
		h := newHosting(t, intercepting(func(_ string, gate func(context.Context) error, connect connectFunc) (backend.Mesos, error) {
			if !slow.Load() {
				return connect(gate)
			}
			ready := time.Now().Add(90 * time.Second)
			return connect(func(ctx context.Context) error {
				retry.Sleep(ctx, time.Until(ready))
				return cmp.Or(ctx.Err(), gate(ctx))
			})
		}))
		pids, agent := h.endBehindAnAgent(application("a"), h.Mesos.LoseAgent)
		slow.Store(true)
		assert.NoError(t, h.Mesos.ReturnAgent(agent))
		time.Sleep(4 * time.Minute)
		h.gone(pids)
	})
}

// All tasks have finished, so no record says that anything is left on the agent.
func TestAnIdleFineGrainedExecutorDoesNotOutliveItsApplication(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		h := newHosting(t, testcluster.Options{Mesos: localmesos.Options{Agents: 1}, TuneHost: echoExecutors})
		h.WaitReady()
		h.register(application("a", "spark.mesos.coarse", "false", "spark.dynamicAllocation.enabled", "false"))
		d := &taskDriver{hosting: h, running: map[int64]string{}, done: map[string]int{}, todo: []string{"the job"}, stopped: true}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		d.run(ctx)
		assert.Equal(t, "runs of the job", d.done["the job"], 1)

		agent := h.Mesos.Agents()[0].ID
		h.stopBehindAnAgent("a", agent, h.Mesos.DisconnectAgent)
		assert.NoError(t, h.Mesos.ReturnAgent(agent))
		h.Until("the executor to end", func() bool { return h.Mesos.Executors()[0].State == "TERMINATED" })
	})
}

func TestATeardownThatMesosRemembersIsNoError(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		h := newHosting(t, testcluster.Options{Mesos: localmesos.Options{Agents: 1}})
		h.WaitReady()
		h.register(application("a"))
		h.scale("a", 1)
		h.running("a", 1)
		h.stopBehindAnAgent("a", h.Mesos.Agents()[0].ID, h.Mesos.LoseAgent)
		time.Sleep(time.Minute) // the new master hears of the teardown
		h.Others(h.Leader())[0].Lead()
		time.Sleep(time.Minute)
		assert.NotContains(t, h.LogTail(), "stopping the Mesos client", "could not repeat")
	})
}
