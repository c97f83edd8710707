package testcluster_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

// A leader that is cut off from the other nodes, but
// not from Mesos and its clients, accepts nothing, stops acting, and does not
// regain its subscription.
func TestALeaderInTheMinorityAcceptsNothingAndStepsDown(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		old := c.WaitReady()
		id := c.Submit(old, testcluster.Submission{Key: "before"})
		c.WaitDriverState(id, fsm.DriverRunning)
		c.Applied()
		old.Isolate()
		if a := old.Submit(c.Ctx(), testcluster.Submission{Key: "lost", Command: c.Journal.RunUntilEnd("lost")}); a.Outcome == testcluster.Acked {
			t.Errorf("acknowledged without a majority: %+v", a)
		}
		next := c.WaitReady()
		if next == old {
			t.Fatal("the leader in the minority still leads")
		}
		c.Until("the old leader to let go of Mesos", func() bool { return !old.Inside().LeaderStatus().Leading })
		if fws := c.Mesos.Frameworks(); len(fws) != 1 || !fws[0].Connected {
			t.Errorf("frameworks = %+v, want one that is connected", fws)
		}
		if a := old.Status(c.Ctx(), id, false); a.StatusCode != http.StatusServiceUnavailable {
			t.Errorf("a linearizable read in the minority: got %+v, want the status 503", a)
		} else if !strings.Contains(a.Message, "no leader") {
			t.Errorf("a linearizable read in the minority: got the message %q, want \"no leader\" in it", a.Message)
		}
		if a := old.Status(c.Ctx(), id, true); a.StatusCode != http.StatusOK {
			t.Errorf("a stale read in the minority: got %+v, want the status 200", a)
		} else if a.DriverState != "RUNNING" {
			t.Errorf("a stale read in the minority: got the state %q, want RUNNING", a.DriverState)
		}
		if a := old.Status(c.Ctx(), "driver-unknown", true); !strings.Contains(a.Message, "may be behind") {
			t.Errorf("a stale response is not marked as stale: %+v", a)
		}
		after := c.Submit(next, testcluster.Submission{Key: "after"})
		c.WaitDriverState(after, fsm.DriverRunning)
		c.Heal()
		c.End("before", 0)
		c.End("after", 0)
		c.WaitDriverState(id, fsm.DriverFinished)
		c.WaitDriverState(after, fsm.DriverFinished)
		c.CheckConsistent()
		if runs := c.Journal.RunsOf("lost"); len(runs) > 0 {
			t.Errorf("a submission ran that no majority had accepted: %+v", runs)
		}
	})
}

// Calls of the deposed leader reach Mesos late,
// and have no effect.
func TestLateCallsOfADeposedLeaderHaveNoEffect(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		warm := c.Submit(c.WaitReady(), testcluster.Submission{Key: "warm", Command: c.Journal.RunFor("warm", 0, 0)})
		c.WaitDriverState(warm, fsm.DriverFinished)
		fp := c.Arm(dispatcher.FailIntentCommitted, testcluster.ActionPause)
		id := c.Submit(c.WaitReady(), testcluster.Submission{Key: "d"})
		old := c.WaitTriggered(fp)
		old.SilenceMesos() // its ACCEPT is sent, but does not arrive
		c.Until("heartbeats to be held back", func() bool { return old.DelayedConns() > 0 })
		before := old.DelayedConns()
		fp.Release()
		c.Until("the ACCEPT to be held back", func() bool { return old.DelayedConns() > before })
		old.Isolate()
		c.Until("another leader", func() bool {
			for _, n := range c.Others(old) {
				if n.Leads() {
					return true
				}
			}
			return false
		})
		c.WaitDriverState(id, fsm.DriverRunning)
		c.Heal() // now it arrives
		c.End("d", 0)
		c.WaitDriverState(id, fsm.DriverFinished)
		c.CheckConsistent()
		if runs := c.WaitRuns("d", 1); len(runs) != 1 {
			t.Errorf("%d processes: %+v", len(runs), runs)
		}
	})
}

// The SUBSCRIBE of a deposed leader
// reaches Mesos after that of its successor, who retakes the subscription.
func TestTheLeaderResubscribesAfterALateSubscribeOfItsPredecessor(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		old := c.WaitReady()
		old.CutMesos()
		c.Until("the subscription to end", func() bool { return !old.Inside().LeaderStatus().Subscribed })
		old.SilenceMesos()
		c.Until("a SUBSCRIBE on its way", func() bool { return old.DelayedConns() > 0 })
		old.Isolate()
		next := c.WaitReady()
		if next == old {
			t.Fatal("the isolated leader leads")
		}
		first := c.Submit(next, testcluster.Submission{Key: "first"})
		c.WaitDriverState(first, fsm.DriverRunning)
		old.HealMesos() // now it arrives
		second := c.Submit(next, testcluster.Submission{Key: "second"})
		c.WaitDriverState(second, fsm.DriverRunning)
		c.Heal()
		c.Until("a subscription that stays", func() bool {
			fw := c.Mesos.Frameworks()
			return len(fw) == 1 && fw[0].Connected && c.WaitReady().Leads()
		})
		c.End("first", 0)
		c.End("second", 0)
		c.WaitDriverState(first, fsm.DriverFinished)
		c.WaitDriverState(second, fsm.DriverFinished)
		c.CheckConsistent()
	})
}

// A leader that cannot reach Mesos hands over to a node that can.
func TestALeaderThatCannotReachMesosHandsOver(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		leader := c.WaitReady()
		id := c.Submit(leader, testcluster.Submission{Key: "d"})
		c.WaitDriverState(id, fsm.DriverRunning)
		leader.CutMesos()
		c.WaitDriverState(c.Submit(leader, testcluster.Submission{Key: "queued"}), fsm.DriverRunning)
		if now := c.Leader(); now == leader {
			t.Error("it still leads")
		}
		c.End("d", 0)
		c.WaitDriverState(id, fsm.DriverFinished)
		c.CheckConsistent()
	})
}

// If no node can reach Mesos, the leader remains the leader.
func TestTheLeaderStaysIfNoNodeCanReachMesos(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		leader := c.WaitReady()
		_, term, _ := leader.Store().Leader()
		for _, n := range c.Nodes() {
			n.CutMesos()
		}
		c.Until("readyz to tell", func() bool {
			status, body, err := leader.Get(c.Ctx(), "/readyz", true)
			c.Must(err)
			return status == 503 && strings.Contains(body, "mesos")
		})
		queued := c.Submit(leader, testcluster.Submission{Key: "queued"})
		time.Sleep(5 * time.Second) // enough for it to ask the others twice
		now, then, _ := leader.Store().Leader()
		assert.Equal(t, "the leader without Mesos", now.ID, leader.ID)
		assert.Equal(t, "the term without Mesos", then, term)
		for _, n := range c.Nodes() {
			n.HealMesos()
		}
		c.WaitDriverState(queued, fsm.DriverRunning)
		c.CheckConsistent()
	})
}

// Leadership is transferred repeatedly while clients
// submit.
func TestSubmissionsSucceedWhileTheLeaderKeepsChanging(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		c.WaitReady()
		done := make(chan []string)
		go func() {
			var ids []string
			for i := range 20 {
				key := fmt.Sprintf("d%d", i)
				a := c.Node(i%3).Submit(c.Ctx(), testcluster.Submission{Key: key, Command: c.Journal.RunFor(key, 0, 0), IdempotencyKey: key})
				if a.Outcome != testcluster.Acked {
					t.Errorf("submission %s = %+v, want it acknowledged", key, a)
				}
				ids = append(ids, a.SubmissionID)
			}
			done <- ids
		}()
		for range 6 {
			leader := c.Leader()
			if err := leader.Store().Transfer(c.Ctx(), ""); err != nil {
				t.Errorf("transfer from %s: %v", leader.ID, err)
			}
		}
		for _, id := range <-done {
			c.WaitDriverState(id, fsm.DriverFinished)
		}
		c.CheckConsistent()
	})
}

// If the leader's disk hangs or fails, it loses leadership,
// but no submission is lost.
func TestNoSubmissionIsLostWhenTheLeadersDiskFails(t *testing.T) {
	t.Parallel()
	for name, harm := range map[string]func(*testcluster.Node){
		"hangs": func(n *testcluster.Node) { n.Disk.Hang() },
		"fails": func(n *testcluster.Node) { n.Disk.Fail(errors.New("injected by the test")) },
		"slow":  func(n *testcluster.Node) { n.Disk.Slow(30 * time.Millisecond) },
	} {
		subtest(t, name, func(t *testing.T) {
			c := testcluster.New(t, testcluster.Options{})
			leader := c.WaitReady()
			other := c.Others(leader)[0]
			before := c.Submit(leader, testcluster.Submission{Key: "before"})
			c.WaitDriverState(before, fsm.DriverRunning)
			harm(leader)
			after := c.Submit(other, testcluster.Submission{Key: "after", IdempotencyKey: "after"})
			c.WaitDriverState(after, fsm.DriverRunning)
			leader.Disk.Heal()
			if name == "fails" { // the data on a failed disk cannot be trusted
				leader.Crash()
				leader.Start()
			}
			c.End("before", 0)
			c.End("after", 0)
			c.WaitDriverState(before, fsm.DriverFinished)
			c.WaitDriverState(after, fsm.DriverFinished)
			c.CheckConsistent()
		})
	}
}
