package testcluster_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// huge fits on no agent.
var huge = map[string]string{"spark.driver.cores": "1000"}

// TestDriversSurviveARestartOfAllNodes restarts all nodes while one driver is running, one is
// waiting and one is between two attempts.
func TestDriversSurviveARestartOfAllNodes(t *testing.T) {
	t.Parallel()
	for _, crash := range []bool{true, false} {
		subtest(t, fmt.Sprintf("crash=%v", crash), func(t *testing.T) {
			c := testcluster.New(t, testcluster.Options{})
			leader := c.WaitReady()
			running := c.Submit(leader, testcluster.Submission{Key: "running"})
			queued := c.Submit(leader, testcluster.Submission{Key: "queued", Conf: huge})
			retrying := c.Submit(leader, testcluster.Submission{Key: "retrying", Supervise: true})
			run := c.WaitRuns("running", 1)[0]
			c.WaitDriverState(running, fsm.DriverRunning)
			c.End(retrying, 1) // the first attempt
			c.WaitDriverState(retrying, fsm.DriverRetrying)
			var wg sync.WaitGroup
			for _, n := range c.Nodes() {
				if crash {
					n.Crash()
				} else {
					wg.Go(n.Stop)
				}
			}
			wg.Wait()
			for _, n := range c.Nodes() {
				n.Start()
			}
			c.WaitReady()
			c.End("running", 0)
			c.End("retrying", 0) // any later attempt: the crash may have cut off the launch of one
			c.WaitDriverState(running, fsm.DriverFinished)
			c.WaitDriverState(retrying, fsm.DriverFinished)
			c.WaitDriverState(queued, fsm.DriverQueued)
			c.Kill(c.Node(0), queued)
			c.WaitDriverState(queued, fsm.DriverKilled)
			if runs := c.WaitRuns("running", 1); len(runs) != 1 || runs[0].PID != run.PID {
				t.Errorf("runs after the restart = %+v, want only process %d", runs, run.PID)
			}
			c.CheckConsistent()
		})
	}
}

// A node that is behind the start of the log gets a
// snapshot, then has the same bytes and can lead.
func TestALaggingNodeCatchesUpFromASnapshot(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var opts testcluster.Options
		opts.Tune = func(_ *dispatcher.Config, r *raftstore.Config) {
			r.SnapshotThreshold, r.SnapshotInterval, r.TrailingLogs = 20, 50*time.Millisecond, 5
		}
		c := testcluster.New(t, opts)
		leader := c.WaitReady()
		away := c.Others(leader)[0]
		away.Crash()
		running := c.Submit(leader, testcluster.Submission{Key: "running"})
		for i := range 80 {
			c.Submit(leader, testcluster.Submission{Key: fmt.Sprintf("queued%d", i), Conf: huge})
		}
		c.Until("a snapshot", func() bool { return leader.Inside().Store().Status().SnapshotAt > 60 })
		away.Start()
		c.Until("the snapshot to be installed", func() bool { return away.Inside().Store().Status().Restores > 0 })
		c.Same()
		away.Lead()
		c.End("running", 0)
		c.WaitDriverState(running, fsm.DriverFinished)
		c.CheckConsistent()
	})
}

func TestStoppingTheLeaderFailsNoRequestAtTheOtherNodes(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		leader := c.WaitReady()
		others := c.Others(leader)
		var clients sync.WaitGroup
		for i := range 40 {
			clients.Go(func() {
				time.Sleep(time.Duration(i) * 200 * time.Microsecond)
				key := fmt.Sprint("d", i)
				a := others[i%2].Submit(t.Context(), testcluster.Submission{Key: key, Command: c.Journal.RunUntilEnd(key)})
				if a.Outcome != testcluster.Acked {
					t.Errorf("submission %d: %+v, want it acknowledged", i, a)
				}
			})
		}
		time.Sleep(2 * time.Millisecond)
		leader.Stop()
		clients.Wait()
	})
}
