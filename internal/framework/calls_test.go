package framework_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// The interval doubles up to 32 s, and starts again with each subscription.
func TestAKillIsRepeatedUntilTheTaskHasEnded(t *testing.T) {
	run(t, nil, func(r *rig) {
		m := r.subscribe()
		task := r.launch(0)
		r.kill(task)
		pass(100 * time.Second)
		m.Stream <- scheduler.EventDisconnected{Err: errGone}
		m.Stream <- scheduler.EventSubscribed{FrameworkID: "fw", Resubscribed: true}
		pass(10 * time.Second)
		m.End <- errGone
		m = r.subscribe() // after 15 s
		pass(2 * time.Second)
		m.Update(task, "agent", mesos.TASK_KILLED)
		pass(time.Hour)
		r.want("killed", r.seconds("KILL", task), "[0 1 3 7 15 31 63 95 100 101 103 107 125 126]")
	})
}

// The interval doubles up to 64 s, and starts again with each round.
func TestMesosIsAskedAboutATaskUntilItAnswers(t *testing.T) {
	run(t, func(r *rig) { r.launch(0) }, func(r *rig) {
		m := r.subscribe()
		pass(305 * time.Second)
		m.Update("0", "agent", mesos.TASK_RUNNING)
		pass(290 * time.Second)
		r.want("asked about the task", r.seconds("RECONCILE", "0"), "[0 1 3 7 15 31 63 127 191 255 300 301 303]")
		r.want("asked about all", r.seconds("RECONCILE", ""), "[0 300]")
	})
}

// Its ACCEPT may have been lost in the master.
func TestMesosIsAskedAboutASilentLaunch(t *testing.T) {
	run(t, nil, func(r *rig) {
		m := r.subscribe()
		silent, over := r.launch(0), r.launch(1)
		m.Update(over, "agent", mesos.TASK_FINISHED)
		pass(14 * time.Second)
		r.want("asked about the silent one", r.seconds("RECONCILE", silent), "[10 11 13]")
		r.want("asked about the other one", r.seconds("RECONCILE", over), "[]")
	})
}

func TestLaunchesAndKillsAreFollowedIfTheirChangesWereMissed(t *testing.T) {
	run(t, func(r *rig) { r.cfg.Feed = fake.Overrun{Feed: r.state.Feed()}; r.launch(0) }, func(r *rig) {
		r.subscribe()
		r.kill("0") // while a question about it is open
		silent := r.launch(1)
		pass(14 * time.Second)
		r.want("killed", r.seconds("KILL", "0"), "[0 1 3 7]")
		r.want("asked about the silent one", r.seconds("RECONCILE", silent), "[10 11 13]")
	})
}

// Only its own status can report that an unknown task has ended.
func TestKillsOfAnUnknownTaskAreRetriedForALimitedTime(t *testing.T) {
	run(t, nil, func(r *rig) {
		m := r.subscribe()
		const silent = "not even \xff is known"
		m.Update(silent, "agent", mesos.TASK_RUNNING)
		m.Update("78", "agent", mesos.TASK_RUNNING)
		pass(5 * time.Second)
		m.Update("78", "agent", mesos.TASK_KILLED)
		pass(time.Hour)
		r.want("killed the silent one", r.seconds("KILL", silent), "[0 1 3 7 15 31 63 95]")
		r.want("killed the other one", r.seconds("KILL", "78"), "[0 1 3]")
	})
}

func TestADeclineIsRepeatedUntilMesosTakesIt(t *testing.T) {
	run(t, func(r *rig) {
		r.cfg.NewPolicy = func(s *framework.Session) framework.Policy { return &declining{session: s} }
		failures := 3
		r.refuse = func(c fake.Call) error {
			if c.Name != "DECLINE" || failures == 0 {
				return nil
			}
			failures--
			return errGone
		}
	}, func(r *rig) {
		m := r.subscribe()
		m.Offer(mesos.Offer{ID: mesos.OfferID{Value: "o"}})
		pass(10 * time.Second)
		r.want("declined", r.seconds("DECLINE", "o"), "[3]")
	})
}

// declining is a policy that declines all offers.
type declining struct {
	idle
	session *framework.Session
}

func (p *declining) Place(context.Context) (framework.Demand, error) {
	for _, o := range p.session.Offers() {
		p.session.Decline(time.Minute, o.ID.Value)
	}
	return framework.DemandLater, nil
}

// The state still contains the previous leader's subscription.
func TestALeaderThatCannotReachMesosSaysSo(t *testing.T) {
	for why, err := range map[string]error{errGone.Error(): errGone, "no answer from Mesos": nil} {
		run(t, func(r *rig) { r.err = err }, func(r *rig) {
			<-r.sessions
			pass(time.Second)
			if fw := r.cfg.Record.Framework(); fw.State != fsm.FrameworkSubscribed {
				t.Errorf("after 1 s: %+v", fw)
			}
			pass(2 * time.Second)
			fw := r.cfg.Record.Framework()
			assert.Equal(t, "the framework's state after 3 s", fw.State, fsm.FrameworkDisconnected)
			assert.Equal(t, "the framework's message after 3 s", fw.Message, why)
		})
	}
}

// What a deposed leader has decided must not be written in a later term.
func TestADeposedLeaderWritesNothing(t *testing.T) {
	run(t, nil, func(r *rig) {
		m := r.subscribe()
		r.launch(0)
		r.log.Term.Store(2)
		m.Update("0", "agent", mesos.TASK_RUNNING)
		synctest.Wait()
		if e, _ := r.state.Executor(app, "0"); e.State != fsm.ExecutorLaunching {
			t.Errorf("the executor is %s, want it to stay %s", e.State, fsm.ExecutorLaunching)
		}
		if slices.Contains(r.seconds("ACKNOWLEDGE", "0"), 0) {
			t.Error("the deposed leader acknowledged the update, want it left for the next leader")
		}
	})
}

// restored is the record of a state that came from a backup.
type restored struct{ appRecord }

func (r restored) Framework() fsm.Framework {
	fw := r.appRecord.Framework()
	fw.Restored = true
	return fw
}

// A new master does not respond for the first sentinel while an agent is missing.
func TestARestoredStateIsCompleteOnceMesosKnowsAllAgents(t *testing.T) {
	var s *framework.Session
	run(t, func(r *rig) {
		r.cfg.Record = restored{appRecord{r.state}}
		r.cfg.NewPolicy = func(session *framework.Session) framework.Policy { s = session; return idle{} }
	}, func(r *rig) {
		const first, last = "ha-dispatcher-first-task", "ha-dispatcher-last-task"
		m := <-r.sessions
		m.AwaitsAgents = true
		m.Subscribe()
		pass(30 * time.Second)
		r.want("asked for the first task", r.seconds("RECONCILE", first), "[0 1 3 7 15]")
		r.want("asked for all tasks", r.seconds("RECONCILE", ""), "[0 1 3 7 15]")
		r.want("asked for the last task", r.seconds("RECONCILE", last), "[]")
		m.Update(first, "", mesos.TASK_UNKNOWN)
		pass(time.Minute)
		r.want("asked for all tasks", r.seconds("RECONCILE", ""), "[0 1 3 7 15 30]")
		r.want("asked for the last task", r.seconds("RECONCILE", last), "[30]")
		if s.KnowsAllTasks() {
			t.Error("complete before Mesos has reported all tasks")
		}
		m.Update(last, "", mesos.TASK_UNKNOWN)
		pass(time.Second)
		if !s.KnowsAllTasks() {
			t.Error("not complete")
		}
	})
}

func TestAKillIsRepeatedAlthoughItsTaskReportsAndOthersAreRejected(t *testing.T) {
	run(t, func(r *rig) {
		r.kill(r.launch(0))
		r.kill(r.launch(1))
		r.failUntil(time.Hour, mesosutil.ErrCallRejected, "KILL", "0")
	}, func(r *rig) {
		m := r.subscribe()
		for range 2 {
			m.Update("1", "agent", mesos.TASK_RUNNING)
			pass(2 * time.Second)
		}
		r.want("killed", r.seconds("KILL", "1"), "[0 1 3]")
	})
}

func TestATaskThatReturnsRightAfterItsEndIsKilledUntilItStops(t *testing.T) {
	t.Run("in the same log entry", func(t *testing.T) {
		run(t, func(r *rig) { r.launch(0) }, func(r *rig) {
			r.slowLog()
			m := r.subscribe()
			m.Update("0", "agent", mesos.TASK_UNREACHABLE)
			m.Update("0", "agent", mesos.TASK_RUNNING)
			pass(5 * time.Second)
			r.want("killed", r.seconds("KILL", "0"), "[0 1 3]")
		})
	})
	t.Run("while a question about it is open", func(t *testing.T) {
		run(t, func(r *rig) {
			r.cfg.Feed = fake.Overrun{Feed: r.state.Feed()}
			r.launch(0)
		}, func(r *rig) {
			m := r.subscribe()
			r.write(r.cfg.Record.StatusCommand([]*fsm.Status{{TaskId: "0", State: int32(fsmpb.TaskUnreachable)}}))
			m.Update("0", "agent", mesos.TASK_RUNNING)
			pass(5 * time.Second)
			r.want("killed", r.seconds("KILL", "0"), "[0 1 3]")
		})
	})
}

// What the previous master has said about tasks and agents no longer holds.
func TestANewMasterIsAskedEverythingAgain(t *testing.T) {
	run(t, func(r *rig) {
		r.cfg.Record = restored{appRecord{r.state}}
		r.launch(0)
	}, func(r *rig) {
		m := r.subscribe()
		m.Update("0", "agent", mesos.TASK_RUNNING)
		pass(time.Minute)
		m.AwaitsAgents = true
		m.Stream <- scheduler.EventDisconnected{Err: errGone}
		m.Subscribe()
		pass(2 * time.Second)
		r.want("asked about the task", r.seconds("RECONCILE", "0"), "[0 60 61]")
		r.want("asked for the end of the list", r.seconds("RECONCILE", "ha-dispatcher-last-task"), "[0]")
	})
}

func TestTheListOfTasksDoesNotEndBeforeMesosHasTakenTheQuestion(t *testing.T) {
	run(t, func(r *rig) {
		r.cfg.Record = restored{appRecord{r.state}}
		r.failUntil(5*time.Second, errGone, "RECONCILE")
	}, func(r *rig) {
		r.subscribe()
		pass(time.Minute)
		r.want("asked for all tasks", r.seconds("RECONCILE", ""), "[5]")
		r.want("asked for the end of the list", r.seconds("RECONCILE", "ha-dispatcher-last-task"), "[5]")
	})
}

func TestEveryKillNamesTheAgentOfItsTask(t *testing.T) {
	run(t, func(r *rig) { r.kill(r.launch(0)) }, func(r *rig) {
		m := r.subscribe()
		m.Update("77", "other", mesos.TASK_RUNNING)
		pass(1500 * time.Millisecond)
		var got []string
		for _, c := range m.Calls("KILL") {
			got = append(got, c.IDs[0]+" on "+c.Agent)
		}
		slices.Sort(got)
		assert.Elements(t, "the kills", got, []string{"0 on agent", "0 on agent", "77 on other", "77 on other"})
	})
}

func TestManyTasksAreReconciledInBatches(t *testing.T) {
	run(t, func(r *rig) {
		r.cfg.NewPolicy = func(s *framework.Session) framework.Policy {
			for i := range 1001 {
				s.ReconcileUntilConclusive(fmt.Sprint(i), "agent")
			}
			return idle{}
		}
	}, func(r *rig) {
		asked, largest := make(map[string]bool), 0
		for _, c := range r.subscribe().Calls("RECONCILE") {
			largest = max(largest, len(c.IDs))
			for _, id := range c.IDs {
				asked[id] = true
			}
		}
		assert.Equal(t, "the tasks that Mesos was asked about", len(asked), 1001)
		assert.Equal(t, "the largest call", largest, 500)
	})
}
