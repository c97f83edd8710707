package testcluster_test

import (
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

// failsWith returns a command that prints a line and fails.
func failsWith(c *testcluster.Cluster, file, line string) string {
	return c.Journal.Script(func(p *localmesos.Process, _ []string) int {
		p.Println(file, line)
		return 3
	})
}

// The leader dies when it has read why a driver failed, but has
// not committed it.
func TestNextLeaderExplainsAFailure(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		leader := c.WaitReady()
		fp := c.Arm(dispatcher.FailFailureRead, testcluster.ActionCrash)
		id := c.Submit(leader, testcluster.Submission{Key: "d", Command: failsWith(c, "stderr", "java.lang.Error: no input")})
		c.WaitTriggered(fp)
		d := c.WaitDriver(id, func(d *fsm.Driver) bool { return d.State == fsm.DriverFailed && d.Current().Failure != nil })
		assert.Equal(t, "the reason of the failure", d.Current().Failure.Reason, "java.lang.Error: no input")
		assert.Equal(t, "the number of attempts", len(d.Attempts), 1)
		c.Same()
	})
}

// Many programs print their errors there.
func TestTheReasonForAFailureIsAlsoFoundInStdout(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		id := c.Submit(c.WaitReady(), testcluster.Submission{Key: "d", Command: failsWith(c, "stdout", "ERROR: no database")})
		d := c.WaitDriver(id, func(d *fsm.Driver) bool { return d.State == fsm.DriverFailed && d.Current().Failure != nil })
		if why := d.Current().Failure.Reason; why != `the output ends with "ERROR: no database"` {
			t.Errorf("reason = %q, want it to say that the output ends with %q", why, "ERROR: no database")
		}
	})
}

func TestEachFailedAttemptKeepsItsReasonAcrossAnOutage(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		const why, failures = "java.lang.Error: no input", 5
		c := testcluster.New(t, testcluster.Options{})
		leader := c.WaitReady()
		fp := c.Arm(dispatcher.FailFailureRead, testcluster.ActionCrash)
		id := c.Submit(leader, testcluster.Submission{Key: "d", Supervise: true, Command: failsWith(c, "stderr", why)})
		crashed := c.WaitTriggered(fp)
		c.Others(crashed)[0].Crash()
		time.Sleep(2 * time.Minute)
		crashed.Start()
		d := c.WaitDriver(id, func(d *fsm.Driver) bool { return len(d.Attempts) > failures })
		for i, a := range d.Attempts[:failures] {
			if got := a.Failure.GetReason(); got != why {
				t.Errorf("the reason of attempt %d is %q, want %q", i, got, why)
			}
		}
	})
}
