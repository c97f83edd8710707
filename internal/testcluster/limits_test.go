package testcluster_test

import (
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

// Time limits and quotas go on under the next leader.
func TestLimitsOutliveTheirLeader(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		leader := c.WaitReady()
		cl := clientOf(t, c)
		one, none := uint32(1), uint32(0)
		if _, err := cl.SetQuota(c.Ctx(), api.QuotaChange{Queue: "default", Running: &one}); err != nil {
			t.Fatal(err)
		}
		short := c.Submit(leader, testcluster.Submission{Key: "short", Supervise: true, Conf: map[string]string{"spark.mesos.dispatcher.driver.maxRunTime": "3s"}})
		c.WaitDriverState(short, fsm.DriverRunning)
		second := c.Submit(leader, testcluster.Submission{Key: "second"})
		bored, err := cl.Submit(c.Ctx(), api.CreateRequest{SparkProperties: map[string]string{
			"spark.app.name": "bored", "spark.mesos.dispatcher.command": "true",
			"spark.mesos.dispatcher.driver.maxQueueTime": "1s", "spark.mesos.dispatcher.driver.keepFor": "2s",
		}}, "")
		if err != nil {
			t.Fatal(err)
		}
		c.Until("the reason why it waits", func() bool {
			d, err := cl.Get(c.Ctx(), second)
			return err == nil && d.Waiting != nil && strings.HasPrefix(d.Waiting.Reason, "queue 'default' runs 1 of 1 driver")
		})
		leader.Crash()
		next := c.WaitReady()
		killed := c.WaitDriverState(short, fsm.DriverKilled)
		assert.Equal(t, "the attempts of the driver that ran too long", len(killed.Attempts), 1)
		assert.Contains(t, killed.Reason, "maximum time of 3s")
		c.WaitDriverState(second, fsm.DriverRunning)
		next.WaitState("the driver that waited for too long to be forgotten", func(s *fsm.State) bool {
			_, found := s.Driver(bored.SubmissionID)
			return !found
		})
		third := c.Submit(next, testcluster.Submission{Key: "third"})
		if _, err := cl.SetQuota(c.Ctx(), api.QuotaChange{Queue: "default", Running: &none}); err != nil {
			t.Fatal(err)
		}
		c.WaitDriverState(third, fsm.DriverRunning)
		c.End("second", 0)
		c.End("third", 0)
		c.WaitDriverState(third, fsm.DriverFinished)
		leader.Start()
		c.CheckConsistent()
	})
}
