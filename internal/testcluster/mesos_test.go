package testcluster_test

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

// first applies a fault to the first n calls of a type.
func first(n int32, typ scheduler.Call_Type, action localmesos.Action) localmesos.Faults {
	var left atomic.Int32
	left.Store(n)
	return localmesos.Faults{Call: func(c *scheduler.Call) localmesos.Action {
		if c.Type == typ && left.Add(-1) >= 0 {
			return action
		}
		return localmesos.Pass
	}}
}

// Whatever happens to an ACCEPT, the driver runs once.
func TestADriverRunsOnceHoweverItsAcceptFails(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		action   localmesos.Action
		attempts int
	}{
		"accepted and lost inside Mesos": {localmesos.Drop, 2},
		"answer lost":                    {localmesos.LoseAnswer, 1},
		"refused with 503":               {localmesos.Refuse, 2},
	} {
		subtest(t, name, func(t *testing.T) {
			tc := testcluster.New(t, testcluster.Options{})
			leader := tc.WaitReady()
			tc.Mesos.SetFaults(first(1, scheduler.Call_ACCEPT, c.action))
			id := tc.Submit(leader, testcluster.Submission{Key: "d"})
			tc.WaitDriverState(id, fsm.DriverRunning)
			tc.End("d", 0)
			d := tc.WaitDriverState(id, fsm.DriverFinished)
			if len(d.Attempts) != c.attempts || startedAttempts(d) != 1 {
				t.Errorf("%d attempts, want %d of which one ran: %+v", len(d.Attempts), c.attempts, d.Attempts)
			}
			tc.CheckConsistent()
		})
	}
}

// An ACCEPT arrives long after its leader has given up on it.
func TestADriverRunsOnceIfItsAcceptIsDelayed(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		leader := c.WaitReady()
		c.Mesos.SetFaults(first(1, scheduler.Call_ACCEPT, localmesos.Hold))
		id := c.Submit(leader, testcluster.Submission{Key: "d"})
		c.WaitDriverState(id, fsm.DriverRunning) // after the fence, in another attempt
		c.Mesos.Release()
		c.End("d", 0)
		c.WaitDriverState(id, fsm.DriverFinished)
		c.CheckConsistent()
		if runs := c.WaitRuns("d", 1); len(runs) != 1 {
			t.Errorf("runs = %+v, want one", runs)
		}
	})
}

// The agent's offers are rescinded between the
// decision and the ACCEPT.
func TestADriverIsRelaunchedIfItsOfferIsGoneBeforeTheAccept(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{Mesos: localmesos.Options{Agents: 1}})
		leader := c.WaitReady()
		fp := c.Arm(dispatcher.FailIntentCommitted, testcluster.ActionPause)
		id := c.Submit(leader, testcluster.Submission{Key: "d"})
		c.WaitTriggered(fp)
		agent := c.Mesos.Agents()[0].ID
		c.Must(c.Mesos.DisconnectAgent(agent))
		c.Must(c.Mesos.ReturnAgent(agent))
		fp.Release()
		c.WaitDriverState(id, fsm.DriverRunning)
		c.End("d", 0)
		d := c.WaitDriverState(id, fsm.DriverFinished)
		if len(d.Attempts) < 2 || !d.Attempts[0].Dropped {
			t.Errorf("attempts = %s, want a dropped one, then at least one more", attempts(d))
		}
		c.CheckConsistent()
	})
}

// Every update arrives twice, and some arrive after
// the end.
func TestDuplicateAndLateUpdatesAreHarmless(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		leader := c.WaitReady()
		isUpdate := func(e *scheduler.Event, s mesos.TaskState) bool {
			return e.Type == scheduler.Event_UPDATE && e.Update.Status.GetState() == s
		}
		c.Mesos.SetFaults(localmesos.Faults{Event: func(_ string, e *scheduler.Event) localmesos.Action {
			switch {
			case isUpdate(e, mesos.TASK_RUNNING):
				return localmesos.Hold
			case e.Type == scheduler.Event_UPDATE:
				return localmesos.Duplicate
			}
			return localmesos.Pass
		}})
		id := c.Submit(leader, testcluster.Submission{Key: "d", Supervise: true})
		c.WaitDriverState(id, fsm.DriverRunning) // TASK_STARTING is enough
		c.WaitRuns("d", 1)
		c.Mesos.SetFaults(localmesos.Faults{})
		c.WaitAcknowledged() // RUNNING was repeated, while older copies are on hold
		c.End("d", 0)
		c.WaitDriverState(id, fsm.DriverFinished)
		c.Mesos.Release()
		next := c.Submit(leader, testcluster.Submission{Key: "next", Command: c.Journal.RunFor("next", 0, 0)})
		c.WaitDriverState(next, fsm.DriverFinished) // the held updates have arrived by now
		if d := c.WaitDriverState(id, fsm.DriverFinished); len(d.Attempts) != 1 {
			t.Errorf("attempts = %s, want one", attempts(d))
		}
		c.CheckConsistent()
	})
}

// Two KILLs are lost.
func TestLostKillIsSentAgain(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		leader := c.WaitReady()
		id := c.Submit(leader, testcluster.Submission{Key: "d"})
		c.WaitRuns("d", 1)
		c.Mesos.SetFaults(first(2, scheduler.Call_KILL, localmesos.Drop))
		c.Kill(leader, id)
		c.WaitDriverState(id, fsm.DriverKilled)
		c.CheckConsistent()
	})
}

func attempts(d *fsm.Driver) (text string) {
	for _, a := range d.Attempts {
		text += fmt.Sprintf("%+v; ", *a)
	}
	return text
}

// TestDriversOnAnUnreachableAgentFollowTheConfiguredPolicy checks both policies for unreachable agents.
func TestDriversOnAnUnreachableAgentFollowTheConfiguredPolicy(t *testing.T) {
	t.Parallel()
	const wait = "spark.mesos.dispatcher.unreachable"
	for _, tc := range []struct {
		name      string
		policy    string
		supervise bool
		lost      fsm.DriverState // while the agent is unreachable
	}{
		{"relaunch, unsupervised", "relaunch", false, fsm.DriverLost},
		{"relaunch, supervised", "relaunch", true, fsm.DriverRunning},
		{"wait, supervised", "wait", true, fsm.DriverRunning},
		{"wait, unsupervised", "wait", false, fsm.DriverRunning},
	} {
		subtest(t, tc.name, func(t *testing.T) {
			c := testcluster.New(t, testcluster.Options{Conf: map[string]string{wait: tc.policy}})
			leader := c.WaitReady()
			id := c.Submit(leader, testcluster.Submission{Key: "d", Supervise: tc.supervise})
			c.WaitRuns("d", 1)
			d := c.WaitDriverState(id, fsm.DriverRunning)
			agent := d.Current().AgentID
			c.Must(c.Mesos.LoseAgent(agent))
			relaunched := tc.policy == "relaunch" && tc.supervise
			if relaunched {
				c.WaitRuns("d", 2)
			}
			c.WaitDriver(id, func(d *fsm.Driver) bool { // a node that lags behind may have no attempts yet
				if d.State != tc.lost || len(d.Attempts) == 0 || d.Attempts[0].Last == nil {
					return false
				}
				return fsm.TaskState(d.Attempts[0].Last.State) == fsmpb.TaskUnreachable
			})
			c.Must(c.Mesos.ReturnAgent(agent))
			if tc.policy == "relaunch" {
				c.Until("the old attempt to be killed", func() bool {
					runs := c.Journal.RunsOf("d")
					return runs[0].Killed
				})
				d = c.WaitDriver(id, func(d *fsm.Driver) bool {
					return len(d.Attempts) > 0 && d.Attempts[0].Last != nil && fsm.TaskState(d.Attempts[0].Last.State) == fsmpb.TaskKilled
				})
				if why := query.AttemptFailure(d.Attempts[0]); !strings.HasPrefix(why, "Mesos lost agent ") {
					t.Errorf("the first attempt ended because of %q", why)
				}
				if why := query.Reason(d); d.State == fsm.DriverLost && !strings.HasPrefix(why, "Mesos lost agent ") {
					t.Errorf("the driver is lost because of %q", why)
				}
			}
			if tc.lost != fsm.DriverLost {
				c.End("d", 0)
				d = c.WaitDriverState(id, fsm.DriverFinished)
				want := 1
				if relaunched {
					want = 2
				}
				if n := startedAttempts(d); n != want {
					t.Errorf("%d attempts were started, want %d: %s", n, want, attempts(d))
				}
			}
			c.Same()
			c.Must(c.Check(leader, relaunched))
		})
	}
}

func TestTheTaskOfAForgottenDriverIsKilledWhenItsAgentReturns(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		leader := c.WaitReady()
		id := c.Submit(leader, testcluster.Submission{Key: "d", Conf: map[string]string{"spark.mesos.dispatcher.driver.keepFor": "2s"}})
		agent := c.WaitDriverState(id, fsm.DriverRunning).Current().AgentID
		c.Must(c.Mesos.LoseAgent(agent))
		leader.WaitState("the driver to be forgotten", func(s *fsm.State) bool { return s.View().Len() == 0 })
		c.Must(c.Mesos.ReturnAgent(agent))
		c.Until("its process to be killed", func() bool { return c.WaitRuns("d", 1)[0].Killed })
	})
}

// The update about the returning attempt is lost with the old master. The new one learns of it only after the leader has
// subscribed, and still waits for another agent then.
func TestAReplacedAttemptIsKilledWhenItsAgentIsLateAtANewMaster(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{Conf: map[string]string{"spark.mesos.dispatcher.unreachable": "relaunch"}})
		id := c.Submit(c.WaitReady(), testcluster.Submission{Key: "d", Supervise: true})
		late := c.WaitDriverState(id, fsm.DriverRunning).Current().AgentID
		c.WaitAcknowledged()
		c.Must(c.Mesos.LoseAgent(late))
		c.WaitRuns("d", 2)
		absent := c.WaitDriverState(id, fsm.DriverRunning).Current().AgentID

		c.Mesos.CutStreams()
		c.Must(errors.Join(c.Mesos.ReturnAgent(late), c.Mesos.DisconnectAgent(late), c.Mesos.DisconnectAgent(absent)))
		c.Must(c.Mesos.FailoverMaster(t.Context()))
		time.Sleep(5 * time.Second)
		c.Must(c.Mesos.ReturnAgent(late))
		time.Sleep(10 * time.Second)
		if runs := c.WaitRuns("d", 2); !runs[0].Killed || runs[1].Killed {
			t.Errorf("the processes are %+v, want only the first one killed", runs)
		}
	})
}
