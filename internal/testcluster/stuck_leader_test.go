package testcluster_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/apphost"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestALeaderWhoseEngineIsStuckGivesWay(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		fp := c.Arm(dispatcher.FailIntentCommitted, testcluster.ActionPause)
		id := c.Submit(c.WaitReady(), testcluster.Submission{Key: "job"})
		stuck := c.WaitTriggered(fp)
		time.Sleep(15 * time.Second)
		assert.Equal(t, "whether the stuck node leads", stuck.Leads(), false)
		assert.Equal(t, "the runs of the job within 15 seconds", len(c.Journal.RunsOf("job")), 1)
		c.End("job", 0)
		c.WaitDriverState(id, fsm.DriverFinished)
		c.CheckConsistent()
	})
}

// One step sends all the kills, so it lasts for longer than a step that counts as stuck.
func TestALeaderStaysWhileItWaitsForASlowMaster(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		leader := c.WaitReady()
		var ids []string
		for i := range 5 {
			ids = append(ids, c.Submit(leader, testcluster.Submission{Key: fmt.Sprint("job", i)}))
			c.WaitDriverState(ids[i], fsm.DriverRunning)
		}
		term := leader.Store().Status().Term
		c.Mesos.SetFaults(localmesos.Faults{Delay: func(bool) time.Duration { return 4 * time.Second }})
		for _, id := range ids {
			leader.Kill(c.Ctx(), id)
		}
		for range 30 {
			time.Sleep(time.Second)
			assert.NotContains(t, fmt.Sprint(leader.Store().Status().Members), "no progress")
		}
		assert.Equal(t, "the term", leader.Store().Status().Term, term)
		c.Mesos.SetFaults(localmesos.Faults{})
		for _, id := range ids {
			c.WaitDriverState(id, fsm.DriverKilled)
		}
	})
}

func TestALeaderThatCannotStartAnApplicationGivesWay(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var armed atomic.Bool
		var hosts atomic.Int32
		h := newHosting(t, testcluster.Options{TuneHost: func(c *apphost.Config) {
			isFirst := hosts.Add(1) == 1
			c.Tune = func(*backend.Config) {
				if isFirst && armed.Load() {
					<-t.Context().Done()
				}
			}
		}})
		h.WaitReady()
		h.Node(0).Lead()
		stuck := h.WaitReady()
		armed.Store(true)
		h.ask(h.Node(1).Inside().RESTURL(), "POST", "/v1/apps", application("a"), nil)
		time.Sleep(15 * time.Second)
		assert.Equal(t, "whether the stuck node leads", stuck.Leads(), false)
	})
}

func TestALeaderThatCannotStartAScheduledRunGivesWay(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		c.WaitReady()
		fp := c.Arm(dispatcher.FailRunDue, testcluster.ActionPause)
		assert.Must(clientOf(t, c).SetSchedule(c.Ctx(), "seconds", scheduled("@every 1s"), ""))
		stuck := c.WaitTriggered(fp)
		time.Sleep(15 * time.Second)
		assert.Equal(t, "whether the stuck node leads", stuck.Leads(), false)
	})
}

func TestAScheduledRunThatWaitsForAnOverloadedLogIsNotStuck(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var overloaded atomic.Bool
		c := testcluster.New(t, testcluster.Options{Tune: func(_ *dispatcher.Config, cfg *raftstore.Config) {
			cfg.Hooks.BeforeApply = func(raftstore.Entry) {
				if overloaded.Load() {
					time.Sleep(500 * time.Millisecond)
				}
			}
		}})
		leader := c.WaitReady()
		assert.Must(clientOf(t, c).SetSchedule(c.Ctx(), "often", scheduled("@every 2s"), ""))
		overloaded.Store(true)
		for i := range 40 {
			go leader.Submit(t.Context(), testcluster.Submission{Key: fmt.Sprint("job", i), Command: "true"})
		}
		for range 20 {
			time.Sleep(time.Second)
			assert.NotContains(t, fmt.Sprint(leader.Store().Status().Members), "no progress")
		}
		overloaded.Store(false)
		time.Sleep(time.Second)
	})
}
