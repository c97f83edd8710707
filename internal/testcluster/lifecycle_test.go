package testcluster_test

import (
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

// TestADriverCanBeKilledInEveryState checks the response and the effect of a kill in each
// state of a driver.
func TestADriverCanBeKilledInEveryState(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		leader := c.WaitReady()
		follower := c.Others(leader)[0]
		kill := func(id, message string, outcome testcluster.Outcome) {
			t.Helper()
			if a := follower.Kill(c.Ctx(), id); a.Outcome != outcome || a.Message != message {
				t.Errorf("kill %s: %s %q, want %s %q", id, a.Outcome, a.Message, outcome, message)
			}
		}
		never := func(key string) {
			t.Helper()
			if runs := c.Journal.RunsOf(key); len(runs) > 0 {
				t.Errorf("%s has run: %+v", key, runs)
			}
		}

		queued := c.Submit(leader, testcluster.Submission{Key: "queued", Conf: huge})
		kill(queued, "Removed driver while it's still pending", testcluster.Acked)
		c.WaitDriverState(queued, fsm.DriverKilled)
		never("queued")

		fp := c.Arm(dispatcher.FailIntentCommitted, testcluster.ActionPause)
		launching := c.Submit(leader, testcluster.Submission{Key: "launching"})
		c.WaitTriggered(fp)
		c.WaitDriverState(launching, fsm.DriverLaunching)
		kill(launching, "Killing running driver", testcluster.Acked)
		c.WaitDriverState(launching, fsm.DriverKilling)
		kill(launching, "Killing running driver", testcluster.Acked) // in KILLING
		fp.Release()
		d := c.WaitDriverState(launching, fsm.DriverKilled)
		if len(d.Attempts) != 1 {
			t.Errorf("attempts of the driver that was killed during its launch = %s, want one", attempts(d))
		}

		running := c.Submit(leader, testcluster.Submission{Key: "running", Supervise: true})
		c.WaitRuns("running", 1)
		kill(running, "Killing running driver", testcluster.Acked)
		c.WaitDriverState(running, fsm.DriverKilled)
		kill(running, "Driver already terminated", testcluster.Refused)

		retrying := c.Submit(leader, testcluster.Submission{Key: "retrying", Supervise: true})
		c.End("retrying", 3)
		c.WaitDriverState(retrying, fsm.DriverRetrying)
		kill(retrying, "Removed driver while it's being retried", testcluster.Acked)
		c.WaitDriverState(retrying, fsm.DriverKilled)

		kill("driver-unknown", "Cannot find driver", testcluster.Refused)
		c.CheckConsistent()
	})
}

// TestRetryOutlivesTheLeader checks that the back-off continues under the next
// leader, which launches at the time set by the last one.
func TestRetryOutlivesTheLeader(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		leader := c.WaitReady()
		id := c.Submit(leader, testcluster.Submission{Key: "d", Supervise: true})
		c.End(id, 1)
		due := c.WaitDriverState(id, fsm.DriverRetrying).DueMs
		leader.Crash()
		c.End(fsm.TaskID(id, 1), 0)
		d := c.WaitDriverState(id, fsm.DriverFinished)
		if got := d.Attempts[1].LaunchedClockMs; got < due {
			t.Errorf("launched %d ms too early", due-got)
		}
		leader.Start()
		c.CheckConsistent()
	})
}

// Mesos has removed the framework. Nothing is launched or
// accepted until an operator intervenes; then it continues with a new id.
func TestARemovedFrameworkRefusesSubmissionsUntilItIsReset(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{
			Conf: map[string]string{"spark.mesos.dispatcher.failoverTimeout": "300ms"},
		})
		leader := c.WaitReady()
		plain := c.Submit(leader, testcluster.Submission{Key: "plain"})
		supervised := c.Submit(leader, testcluster.Submission{Key: "supervised", Supervise: true})
		c.WaitRuns("plain", 1)
		c.WaitRuns("supervised", 1)
		c.WaitDriverState(plain, fsm.DriverRunning)
		c.WaitDriverState(supervised, fsm.DriverRunning)
		old := c.Mesos.Frameworks()[0].ID
		for _, n := range c.Nodes() {
			n.CutMesos()
		}
		c.Until("Mesos to remove the framework", func() bool { return c.Mesos.Frameworks()[0].Completed })
		c.Heal()
		for _, n := range c.Nodes() {
			n.WaitState("the framework to be REMOVED", func(s *fsm.State) bool {
				return s.Framework().State == fsm.FrameworkRemoved
			})
			c.Until("readyz to name the verb", func() bool {
				status, body, err := n.Get(c.Ctx(), "/readyz", true)
				c.Must(err)
				return status == 503 && strings.Contains(body, "REMOVED") && strings.Contains(body, "reset-framework")
			})
		}
		a := c.Node(0).Submit(c.Ctx(), testcluster.Submission{Key: "refused", Command: c.Journal.RunUntilEnd("refused")})
		if a.Outcome != testcluster.Refused || !strings.Contains(a.Message, "reset-framework") {
			t.Errorf("submission = %+v, want a refusal that mentions reset-framework", a)
		}
		c.Must(c.Node(1).Inside().Service().ResetFramework(c.Ctx()))
		c.WaitDriverState(plain, fsm.DriverLost)
		leader = c.WaitReady()
		c.WaitDriverState(supervised, fsm.DriverRunning)
		after := c.Submit(leader, testcluster.Submission{Key: "after"})
		c.WaitDriverState(after, fsm.DriverRunning)
		if id := leader.State().Framework().ID; id == old || id == "" {
			t.Errorf("the framework ID: got %q, want a new one in place of %q", id, old)
		}
		c.End("after", 0)
		c.WaitDriverState(after, fsm.DriverFinished)
		c.CheckConsistent()
	})
}
