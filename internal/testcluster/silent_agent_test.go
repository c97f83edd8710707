package testcluster_test

import (
	"bytes"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

// tryPayroll asks for a named run, as a scheduler's try does, and returns its driver.
func (c *breakable) tryPayroll() string {
	job := launch.Submission{Properties: map[string]string{
		"spark.mesos.dispatcher.command": c.Journal.RunUntilEnd("payroll"), "spark.driver.cores": "0.1",
	}}
	got, err := c.WaitReady().Inside().Service().SubmitRun(c.Ctx(), api.NamedRun{Name: "payroll"}, job, dispatcher.Request{})
	c.Must(err)
	return got.DriverID
}

// silentPayroll starts a named run, and makes its agent unreachable.
func (c *breakable) silentPayroll() (id, agent string) {
	id = c.tryPayroll()
	agent = c.WaitDriverState(id, fsm.DriverRunning).Current().AgentID
	c.Must(c.Mesos.LoseAgent(agent))
	c.WaitDriver(id, (*fsm.Driver).AwaitsAgent)
	return id, agent
}

func TestANamedRunWaitsForItsAgentThroughFailovers(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := newBreakable(t, testcluster.Options{})
		id, agent := c.silentPayroll()
		assert.Contains(t, c.driver(id).Reason, "which is unreachable", "kill --give-up "+id)
		assert.Contains(t, c.settledWarnings(), "1 driver may still be running on silent agents")
		_, stuck, err := c.WaitReady().Get(c.Ctx(), "/v1/drivers?stuck=true", false)
		c.Must(err)
		assert.Contains(t, stuck, id)

		c.Mesos.LoseRegistry()
		c.WaitReady().Crash()
		c.WaitDriver(id, func(d *fsm.Driver) bool { return d.Current().Last.State == int32(fsmpb.TaskUnknown) })
		assert.Equal(t, "the driver of a retry", c.tryPayroll(), id)

		c.Journal.End("payroll", 0)
		time.Sleep(time.Second)
		c.Must(c.Mesos.ReturnAgent(agent))
		c.WaitDriverState(id, fsm.DriverFinished)
		assert.Equal(t, "runs", len(c.Journal.RunsOf("payroll")), 1)
	})
}

func TestAKillWaitsForASilentAgentUntilItIsGivenUp(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := newBreakable(t, oneNode)
		id, agent := c.silentPayroll()
		c.ok("POST", "/v1/submissions/kill/"+id, nil, new(api.SubmissionResponse))
		time.Sleep(time.Minute)
		assert.Equal(t, "the state after a kill", c.driver(id).State, "KILLING")
		_, page, err := c.WaitReady().Get(c.Ctx(), "/driver/"+id, true)
		c.Must(err)
		assert.Contains(t, page, "v1/drivers/"+id+"/give-up")

		c.ok("POST", "/v1/drivers/"+id+"/give-up", nil, new(api.SubmissionResponse))
		assert.Equal(t, "the state after giving up", c.driver(id).State, "KILLED")
		c.WaitDriverState(c.tryPayroll(), fsm.DriverRunning)
		c.Must(c.Mesos.ReturnAgent(agent))
		c.Until("the first task to be killed", func() bool { return c.Journal.RunsOf("payroll")[0].Ctx.Err() != nil })
	})
}

// The run is queued in the backup. It then starts, and the cluster that is restored knows nothing of its silent agent.
func TestARestoredRunWaitsForItsUnreachableTask(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := newBreakable(t, oneNode)
		c.WaitReady()
		cl := clientOf(t, c.Cluster)
		pauseQueue := func(paused bool) {
			_, err := cl.SetQuota(c.Ctx(), api.QuotaChange{Queue: "default", Paused: &paused})
			c.Must(err)
		}
		pauseQueue(true)
		c.tryPayroll()
		var backup bytes.Buffer
		c.Must(cl.SaveSnapshot(c.Ctx(), &backup))
		pauseQueue(false)
		id, agent := c.silentPayroll()

		c.Must(cl.RestoreSnapshot(c.Ctx(), &backup))
		pauseQueue(false)
		resume(t, c.Cluster)
		c.WaitDriver(id, func(d *fsm.Driver) bool { return d.AwaitsAgent() || d.State.Terminal() })
		node := c.WaitReady()
		node.Crash()
		node.Start()
		c.WaitReady()
		time.Sleep(time.Minute) // the new leader reconciles the task
		assert.Contains(t, c.driver(id).Reason, "waiting for its agent from before the restore", "it is not, use")
		assert.Equal(t, "the driver of a retry", c.tryPayroll(), id)

		c.Must(c.Mesos.ReturnAgent(agent))
		assert.Equal(t, "the agent", c.WaitDriverState(id, fsm.DriverRunning).Current().AgentID, agent)
		c.WaitDriver(id, func(d *fsm.Driver) bool { return !d.Unconfirmed && d.Current().AgentHost != "" })
		c.Journal.End("payroll", 0)
		c.WaitDriverState(id, fsm.DriverFinished)
		assert.Equal(t, "runs", len(c.Journal.RunsOf("payroll")), 1)
	})
}
