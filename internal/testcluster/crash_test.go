package testcluster_test

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

// TestDriversOutliveTheirLeader is the main promise: the leader dies while a
// driver is running, and everything continues.
func TestDriversOutliveTheirLeader(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		leader := c.WaitReady()
		before := c.Submit(leader, testcluster.Submission{Key: "before"})
		c.WaitDriverState(before, fsm.DriverRunning)
		run := c.WaitRuns("before", 1)[0]
		leader.Crash()
		after := c.Submit(c.Running()[0], testcluster.Submission{Key: "after"})
		c.End("before", 0)
		c.End("after", 0)
		for _, id := range []string{before, after} {
			if d := c.WaitDriverState(id, fsm.DriverFinished); len(d.Attempts) != 1 {
				t.Errorf("%s took %d attempts, want 1", d.Name, len(d.Attempts))
			}
		}
		runs := c.WaitRuns("before", 1)
		assert.Equal(t, "the number of runs", len(runs), 1)
		assert.Equal(t, "the process after the crash", runs[0].PID, run.PID)
		leader.Start()
		c.CheckConsistent()
	})
}

// TestADriverRunsOnceWhereverTheLeaderCrashesInItsLaunch crashes the leader at each step of a
// launch, and expects exactly one process in the end.
func TestADriverRunsOnceWhereverTheLeaderCrashesInItsLaunch(t *testing.T) {
	t.Parallel()
	for _, place := range []string{
		dispatcher.FailSubmitted,       // acknowledged, nothing launched
		dispatcher.FailIntentCommitted, // after the intent, before ACCEPT
		dispatcher.FailAccepted,        // after ACCEPT, before its status
		dispatcher.FailStatusReceived,  // status received, not committed
		dispatcher.FailStatusCommitted, // committed, not acknowledged
	} {
		subtest(t, place, func(t *testing.T) {
			c := testcluster.New(t, testcluster.Options{})
			leader := c.WaitReady()
			fp := c.Arm(place, testcluster.ActionCrash)
			// The response may be lost with the leader.
			a := leader.Submit(c.Ctx(), testcluster.Submission{Key: "d", Command: c.Journal.RunUntilEnd("d")})
			if a.Outcome == testcluster.Refused {
				t.Fatalf("refused: %+v", a)
			}
			crashed := c.WaitTriggered(fp)
			next := c.WaitReady()
			id := c.WaitOnlyDriver(next, "d")
			c.WaitDriverState(id, fsm.DriverRunning)
			c.End("d", 0)
			d := c.WaitDriverState(id, fsm.DriverFinished)
			if runs := c.WaitRuns("d", 1); len(runs) != 1 {
				t.Errorf("%d processes: %+v", len(runs), runs)
			}
			if started := startedAttempts(d); started != 1 {
				t.Errorf("%d attempts were started", started)
			}
			crashed.Start()
			c.CheckConsistent()
			c.WaitAcknowledged()
		})
	}
}

func startedAttempts(d *fsm.Driver) int {
	n := 0
	for _, a := range d.Attempts {
		if a.StartedMs != 0 {
			n++
		}
	}
	return n
}

// TestAFinalUpdateThatIsRepeatedAfterALeaderCrashIsHarmless crashes the leader when a driver's last
// update is committed but not acknowledged; the next leader gets it again.
func TestAFinalUpdateThatIsRepeatedAfterALeaderCrashIsHarmless(t *testing.T) {
	t.Parallel()
	for _, place := range []string{dispatcher.FailStatusReceived, dispatcher.FailStatusCommitted} {
		subtest(t, place, func(t *testing.T) {
			c := testcluster.New(t, testcluster.Options{})
			leader := c.WaitReady()
			id := c.Submit(leader, testcluster.Submission{Key: "d", Supervise: true})
			c.WaitDriverState(id, fsm.DriverRunning)
			c.WaitAcknowledged()
			fp := c.Arm(place, testcluster.ActionCrash)
			c.End("d", 0)
			crashed := c.WaitTriggered(fp)
			c.WaitDriverState(id, fsm.DriverFinished)
			crashed.Start()
			c.WaitAcknowledged()
			c.CheckConsistent()
			if runs := c.WaitRuns("d", 1); len(runs) != 1 {
				t.Errorf("%d processes", len(runs))
			}
		})
	}
}

// TestTheNextLeaderSendsACommittedKillOfADriver crashes the leader when the kill is
// committed but not sent.
func TestTheNextLeaderSendsACommittedKillOfADriver(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		leader := c.WaitReady()
		id := c.Submit(leader, testcluster.Submission{Key: "d", Supervise: true})
		c.WaitRuns("d", 1)
		fp := c.Arm(dispatcher.FailKillCommitted, testcluster.ActionCrash)
		leader.Kill(c.Ctx(), id)
		crashed := c.WaitTriggered(fp)
		c.WaitDriverState(id, fsm.DriverKilled)
		crashed.Start()
		c.CheckConsistent()
		if runs := c.WaitRuns("d", 1); len(runs) != 1 || !runs[0].Killed {
			t.Errorf("runs = %+v, want one that was killed", runs)
		}
	})
}
