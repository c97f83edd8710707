package testcluster_test

import (
	"strings"
	"sync"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

// slowToStop returns a supervised driver that outlives a kill until the test ends it.
func slowToStop(c *testcluster.Cluster, name string) api.CreateRequest {
	c.Journal.Install("slow-to-stop", func(p *localmesos.Process, _ []string) int {
		p.CatchTerm()
		return c.Journal.RunDriver(p, "stream")
	})
	return api.CreateRequest{SparkProperties: map[string]string{
		"spark.app.name": name, "spark.mesos.dispatcher.command": "slow-to-stop",
		"spark.driver.supervise": "true", "spark.driver.cores": "0.1", "spark.driver.memory": "32m",
		"spark.mesos.dispatcher.driver.killGracePeriod": "5m",
	}}
}

func TestOnlyTheLastOfConcurrentReplacementsRunsWhereverTheLeaderCrashes(t *testing.T) {
	t.Parallel()
	for place, early := range map[string]bool{ // early: while the old driver runs
		dispatcher.FailSubmitted: true, dispatcher.FailKillCommitted: true,
		dispatcher.FailStatusCommitted: false, dispatcher.FailIntentCommitted: false,
	} {
		subtest(t, place, func(t *testing.T) {
			c := testcluster.New(t, testcluster.Options{})
			leader := c.WaitReady()
			servers := []string{leader.Inside().RESTURL()} // first, so that it is the one to crash
			for _, n := range c.Others(leader) {
				servers = append(servers, n.Inside().RESTURL())
			}
			cl, err := client.New(client.Config{Dialer: c.Loopback, Servers: servers})
			c.Must(err)
			defer cl.Close()
			first, err := cl.Submit(c.Ctx(), slowToStop(c, "stream"), client.NewKey())
			c.Must(err)
			old := c.WaitDriverState(first.SubmissionID, fsm.DriverRunning)
			c.WaitRuns("stream", 1)
			var fp *testcluster.Failpoint
			if early {
				fp = c.Arm(place, testcluster.ActionCrash)
			}
			var deployments sync.WaitGroup
			for range 3 {
				deployments.Go(func() {
					if _, err := cl.Replace(c.Ctx(), slowToStop(c, "stream"), client.NewKey()); err != nil {
						t.Error(err)
					}
				})
			}
			deployments.Wait()
			if early {
				c.WaitTriggered(fp)
			}
			c.WaitReady()
			var ids []string // latest first
			for d, err := range cl.Drivers(c.Ctx(), client.ListOptions{}) {
				c.Must(err)
				ids = append(ids, d.ID)
			}
			d, err := cl.Get(c.Ctx(), ids[0])
			c.Must(err)
			if len(ids) != 4 || !d.Replacing || !strings.Contains(d.Waiting.Reason, old.ID) {
				t.Errorf("the latest of %d drivers is %s, waiting: %+v; want the latest of 4 to wait for %s", len(ids), d.State, d.Waiting, old.ID)
			}
			if !early {
				fp = c.Arm(place, testcluster.ActionCrash)
			}
			c.End(old.Current().TaskID, 1)
			if !early {
				c.WaitTriggered(fp)
			}
			c.WaitDriverState(d.ID, fsm.DriverRunning)
			for _, id := range ids[1:] {
				c.WaitDriverState(id, fsm.DriverKilled)
			}
			if runs := c.WaitRuns("stream", 2); len(runs) != 2 || runs[1].Overlap {
				t.Errorf("runs = %+v, want two, one after the other", runs)
			}
			c.End("stream", 0)
			c.WaitDriverState(d.ID, fsm.DriverFinished)
			c.CheckConsistent()
		})
	}
}
