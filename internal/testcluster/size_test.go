package testcluster_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesossize"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Drivers that fit on one agent, but not into one ACCEPT, wait for its next offer without an
// attempt, also if the leader dies between the two.
func TestLargeDriversAreSpreadOverSeveralAccepts(t *testing.T) {
	testutil.Slow(t)
	t.Parallel()
	const size, perAccept = 110_000, mesossize.MaxBatch / 110_000
	for rule, crash := range map[string]bool{"one leader": false, "leader dies": true} {
		subtest(t, rule, func(t *testing.T) {
			c := testcluster.New(t, testcluster.Options{Mesos: localmesos.Options{Agents: 1, Resources: "cpus:64;mem:65536", Simulated: true}})
			leader, agent := c.WaitReady(), c.Mesos.Agents()[0].ID
			c.Must(c.Mesos.StopAgent(agent))
			var ids []string
			for i := range perAccept + 5 {
				ids = append(ids, c.Submit(leader, testcluster.Submission{Key: fmt.Sprint("d", i), Command: ": " + strings.Repeat("x", size)}))
			}
			state := leader.State()
			var fp *testcluster.Failpoint
			if crash {
				fp = c.Arm(dispatcher.FailAccepted, testcluster.ActionCrash)
			}
			c.Must(c.Mesos.StartAgent(agent))
			if crash {
				c.WaitTriggered(fp)
				if waiting := state.Counts().Waiting; waiting < 5 || waiting == len(ids) {
					t.Errorf("the drivers that wait after the first ACCEPT: got %d, want at least 5 but not all %d", waiting, len(ids))
				}
			}
			for _, id := range ids {
				if d := c.WaitDriverState(id, fsm.DriverRunning); len(d.Attempts) != 1 {
					t.Errorf("%s has %d attempts", id, len(d.Attempts))
				}
			}
			if tasks := c.Mesos.Tasks(); len(tasks) != len(ids) {
				t.Errorf("%d tasks for %d drivers", len(tasks), len(ids))
			}
		})
	}
}

func TestADriverAboveTheLibrarysLimitOnCommandsIsImported(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{Tune: func(d *dispatcher.Config, _ *raftstore.Config) { d.AwaitImport = true }})
		const id = "driver-20260101000000-0001"
		large := dispatcher.ImportedDriver{ID: id, TaskID: id, AgentID: "a", State: fsm.DriverRunning}
		large.Submission.Args = []string{strings.Repeat("x", 1<<20)}
		out, err := c.Leader().Inside().Service().Import(c.Ctx(), "fw", []dispatcher.ImportedDriver{large}, false)
		c.Must(err)
		c.Must(out[0].Err)
	})
}
